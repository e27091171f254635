// Package initguard hides PATH while Lip Gloss and Bubbles are initialized.
//
// Package initialization runs for every ctl command, including the agent. During it, Lip Gloss runs "tmux info" if the
// output is a tmux pane, and the clipboard library that Bubbles imports searches PATH for several executables. The
// dashboard uses neither result.
//
// Go initializes packages after their imports, and otherwise in the order of their import paths. This package must
// therefore import nothing but os: both libraries also import os/exec, which sorts after it.
package initguard

import "os"

var path, pathIsSet = os.LookupEnv("PATH")

func init() {
	if pathIsSet {
		_ = os.Setenv("PATH", "") // the name is valid
	}
}

// RestorePath restores PATH. The package that imports the libraries must call it from an init function.
func RestorePath() {
	if pathIsSet {
		_ = os.Setenv("PATH", path) // the value came from the environment
	}
}
