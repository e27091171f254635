package main

import (
	"fmt"
	"os"

	"github.com/ctl-sh/ctl/internal/util/subprocess"
)

// runAsInitIfProcess1 returns immediately unless this process is process 1 of a container. In that case it runs the
// command in a child process, reaps the orphans that script checks and handlers leave behind, and exits with the
// child's exit code. This is not left to the image's entrypoint, because a Kubernetes command replaces that.
func runAsInitIfProcess1() {
	if os.Getpid() != 1 {
		return
	}
	binary, err := os.Executable()
	if err != nil {
		return // there is no /proc; the command works without an init
	}
	code, err := subprocess.RunAsInit(binary, os.Args)
	if err != nil {
		fmt.Fprintln(os.Stderr, "ctl: cannot run as process 1:", err)
		code = 1
	}
	os.Exit(code)
}
