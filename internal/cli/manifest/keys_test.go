package manifest

import "testing"

func TestNeedsTransaction(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]bool{
		"a": false, "a/b": false, "a/": false, "ü ?#%": false,
		"/a": true, "a//b": true, "a//": true, "a/../b": true, "./a": true, "a\tb": true, "..": true,
	} {
		if NeedsTransaction(name) != want {
			t.Errorf("NeedsTransaction(%q) = %t, want %t", name, !want, want)
		}
	}
}
