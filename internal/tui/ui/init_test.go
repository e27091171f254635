//go:build unix

package ui

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// TestInitRunsNoExecutable starts this binary as if in a tmux pane, where Lip Gloss would run tmux during its
// initialization; see package initguard.
func TestInitRunsNoExecutable(t *testing.T) {
	if want := os.Getenv("WANT_PATH"); want != "" { // in the child process
		if got := os.Getenv("PATH"); got != want {
			t.Errorf("PATH after initialization = %q, want %q", got, want)
		}
		return
	}
	dir := t.TempDir()
	tmux := filepath.Join(dir, "tmux")
	if err := os.WriteFile(tmux, []byte("#!/bin/sh\n: >\"$0.ran\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = []string{"PATH=" + dir, "WANT_PATH=" + dir, "TTY_FORCE=1", "TERM=tmux-256color", "TMUX=socket,1,0"}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if _, err := os.Stat(tmux + ".ran"); err == nil {
		t.Error("package initialization ran tmux, want no executable to be run")
	}
}
