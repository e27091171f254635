package checks

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/ctl-sh/ctl/internal/util/subprocess"
)

// lingering is how long child processes may keep the output of a program open after it has ended.
const lingering = 2 * time.Second

// scriptProbe runs a program in its own process group. At the timeout it kills the whole group. It
// also kills child processes that keep the output open after the program has ended, because
// otherwise every run would leave another.
func scriptProbe(d *Definition, limit int) probe {
	return func(ctx context.Context) (string, string) {
		cmd := exec.CommandContext(ctx, d.ScriptArgs[0], d.ScriptArgs[1:]...) //nolint:gosec // the user configured the program
		subprocess.SetProcessGroup(cmd)
		cmd.WaitDelay = lingering
		seen := subprocess.NewTailBuffer(limit)
		cmd.Stdout, cmd.Stderr = seen, seen
		err := cmd.Run()
		if errors.Is(err, exec.ErrWaitDelay) {
			_ = cmd.Cancel() // fails if it has just ended
		}
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			text := fmt.Sprintf("Timed out (%s) running check", d.limit())
			if seen.Written() > 0 {
				text += "\n" + seen.String()
			}
			return Critical, text
		}
		var exit *exec.ExitError
		switch {
		case err == nil, errors.Is(err, exec.ErrWaitDelay):
			return Passing, seen.String()
		case errors.As(err, &exit):
			return exitStatus(exit.ExitCode()), seen.String()
		default:
			return Critical, err.Error()
		}
	}
}

// exitStatus returns the status for a program's exit code.
func exitStatus(code int) string {
	switch code {
	case 0:
		return Passing
	case 1:
		return Warning
	default:
		return Critical
	}
}

// osServiceProbe queries the operating system's service manager.
func osServiceProbe(d *Definition) probe {
	return func(ctx context.Context) (string, string) { return osService(ctx, d.OSService) }
}
