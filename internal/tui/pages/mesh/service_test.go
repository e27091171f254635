package mesh

import "testing"

// TestCommandWithFlagAsName checks that a copied command never uses the name of a service as a flag.
func TestCommandWithFlagAsName(t *testing.T) {
	c := connection{From: "-x", To: "db"}
	if got, want := c.explainCommandLine(), "ctl intention check -- -x db"; got != want {
		t.Errorf("the command is %q, want %q", got, want)
	}
}
