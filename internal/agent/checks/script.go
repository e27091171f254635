package checks

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/subprocess"
)

// scriptWaitDelay is how long child processes may keep a script's output open after it has exited.
const scriptWaitDelay = 2 * time.Second

// newScriptProbe runs a command in its own process group. At the timeout it kills the whole group. It also kills child
// processes that keep the output open after the command has exited, because otherwise every run would leak one.
func newScriptProbe(d *Definition, maxOutputBytes int) probe {
	return func(ctx context.Context) (string, string) {
		cmd := exec.CommandContext(ctx, d.ScriptArgs[0], d.ScriptArgs[1:]...)
		subprocess.SetProcessGroup(cmd)
		cmd.WaitDelay = scriptWaitDelay
		tail := subprocess.NewTailBuffer(maxOutputBytes)
		cmd.Stdout, cmd.Stderr = tail, tail
		err := cmd.Run()
		if errors.Is(err, exec.ErrWaitDelay) {
			_ = cmd.Cancel() // fails if it has just exited
		}
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			text := fmt.Sprintf("Timed out (%s) running check", d.effectiveTimeout())
			if tail.Written() > 0 {
				text += "\n" + tail.String()
			}
			return api.Critical, text
		}
		var exit *exec.ExitError
		switch {
		case err == nil, errors.Is(err, exec.ErrWaitDelay):
			return api.Passing, tail.String()
		case errors.As(err, &exit):
			return statusForExitCode(exit.ExitCode()), tail.String()
		default:
			return api.Critical, err.Error()
		}
	}
}

func statusForExitCode(code int) string {
	switch code {
	case 0:
		return api.Passing
	case 1:
		return api.Warning
	default:
		return api.Critical
	}
}
