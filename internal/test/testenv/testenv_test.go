package testenv

import "testing"

// recorder is a test that records how it was ended.
type recorder struct {
	testing.TB
	name, outcome string
}

func (r *recorder) Name() string          { return r.name }
func (r *recorder) Fatal(...any)          { r.outcome = "failed" }
func (r *recorder) Fatalf(string, ...any) { r.outcome = "failed" }
func (r *recorder) Skip(...any)           { r.outcome = "skipped" }

func TestRequireProgram(t *testing.T) {
	for _, tt := range []struct{ name, program, ci, want string }{
		{"TestIntegrationX/sub", "go", "true", "ran"},
		{"TestIntegrationX", "no-such-program", "", "skipped"},
		{"TestIntegrationX", "no-such-program", "true", "failed"},
		{"TestX", "go", "", "failed"},
		{"TestX", "no-such-program", "", "failed"},
	} {
		t.Setenv("CI", tt.ci)
		r := &recorder{TB: t, name: tt.name, outcome: "ran"}
		RequireProgram(r, tt.program)
		if r.outcome != tt.want {
			t.Errorf("%s requires %s with CI=%q: %s, want %s", tt.name, tt.program, tt.ci, r.outcome, tt.want)
		}
	}
}
