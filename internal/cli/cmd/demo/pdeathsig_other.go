//go:build !linux

package demo

import "os/exec"

// killOnParentExit does nothing: only Linux can kill a process when its parent exits.
func killOnParentExit(*exec.Cmd) {}
