package failpoint

import "testing"

func TestNamesAreDistinct(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, name := range Names() {
		if name == "" || seen[name] {
			t.Errorf("fault name %q is empty or used twice", name)
		}
		seen[name] = true
	}
}

func TestNormalBuildInjectsNothing(t *testing.T) {
	t.Parallel()
	for _, name := range append(Names(), "") {
		if !Enabled && On(name) {
			t.Errorf("On(%q) in a build without the tag", name)
		}
	}
}

func TestValidateNames(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, list string
		valid      bool
	}{
		{"no fault", "", true},
		{"one fault", StaleRead, true},
		{"two faults", StaleRead + "," + EarlyAck, true},
		{"an unknown fault", "stale-reed", false},
		{"a known and an unknown fault", StaleRead + ",early", false},
		{"an empty name", StaleRead + ",", false},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if err := ValidateNames(tt.list); (err == nil) != tt.valid {
				t.Errorf("Check(%q) = %v, want an error: %t", tt.list, err, !tt.valid)
			}
		})
	}
}
