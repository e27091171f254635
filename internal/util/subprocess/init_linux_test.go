package subprocess

import (
	"context"
	"os"
	"os/exec"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// initScriptVar makes the test binary run a shell script with RunAsInit.
const initScriptVar = "CTL_TEST_INIT_SCRIPT"

func TestMain(m *testing.M) {
	script := os.Getenv(initScriptVar)
	if script == "" {
		os.Exit(m.Run())
	}
	// A subreaper inherits orphans as process 1 does, and needs no privileges.
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		panic(err)
	}
	code, err := RunAsInit("/bin/sh", []string{"sh", "-c", script})
	if err != nil {
		panic(err)
	}
	os.Exit(code)
}

func TestRunAsInit(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, script string
		want         int
	}{
		{"exit code", `exit 7`, 7},
		{"killed by a signal", `kill -KILL $$`, 137},
		{"SIGTERM is forwarded", `trap 'exit 3' TERM; kill -TERM $PPID; while :; do :; done`, 3},
		{"SIGHUP is forwarded", `trap 'exit 4' HUP; kill -HUP $PPID; while :; do :; done`, 4},
		// A zombie can be signaled until it is reaped.
		{"orphans are reaped", `orphan=$(sh -c 'exit 9' & echo $!); while kill -0 $orphan; do :; done; exit 5`, 5},
		{"the child gets its own children's status", `sh -c 'exit 6' & wait $!`, 6},
		{"Ctrl-Z does not stop the child", `kill -TSTP $$; exit 8`, 8},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			cmd := exec.CommandContext(ctx, os.Args[0])
			cmd.Env = append(os.Environ(), initScriptVar+"="+c.script)
			if err := cmd.Run(); cmd.ProcessState.ExitCode() != c.want {
				t.Errorf("%s: got %v, want exit code %d", c.script, err, c.want)
			}
		})
	}
}
