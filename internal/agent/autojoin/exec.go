package autojoin

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/config/joinspec"
	running "github.com/ctl-sh/ctl/internal/util/subprocess"
)

const (
	// maxOutputBytes is enough for tens of thousands of addresses.
	maxOutputBytes = 1 << 20
	// maxReasonBytes limits the part of the program's error output that is returned.
	maxReasonBytes = 500
	// keptReasonBytes limits the part that is kept until the secrets are hidden. It is larger,
	// because half a secret at the cut would not be recognised.
	keptReasonBytes = 64 << 10
)

// program runs a program without a shell. The program prints addresses separated by white space.
type program struct{}

func (program) addresses(ctx context.Context, e joinspec.Entry) ([]string, error) {
	command := e.Command()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...) //nolint:gosec // running it is what was asked
	running.SetProcessGroup(cmd)
	cmd.WaitDelay = time.Second // child processes may keep its output open
	out, reason := &bounded{}, running.NewTailBuffer(keptReasonBytes)
	cmd.Stdout, cmd.Stderr = out, reason
	err := cmd.Run()
	found := strings.Fields(out.text.String())
	switch {
	case err == nil && len(found) == 0:
		return nil, fmt.Errorf("run %s: it printed no address", command[0])
	case err == nil:
		return found, nil
	case cmd.ProcessState == nil:
		return nil, err // the program did not start
	case out.full:
		return nil, fmt.Errorf("run %s: it printed more than %d MiB", command[0], maxOutputBytes>>20)
	case reason.Written() == 0:
		return nil, fmt.Errorf("run %s: %w", command[0], err)
	default:
		return nil, fmt.Errorf("run %s: %w: %s", command[0], err, end(e.RedactSecrets(reason.Contents())))
	}
}

// end returns the last maxReasonBytes of a text.
func end(text string) string {
	if len(text) <= maxReasonBytes {
		return text
	}
	return "… " + strings.ToValidUTF8(text[len(text)-maxReasonBytes:], "")
}

// bounded stores the output of a program. It fails at the limit, which ends the program.
type bounded struct {
	text bytes.Buffer
	full bool
}

// Write implements io.Writer.
func (b *bounded) Write(p []byte) (int, error) {
	if b.text.Len()+len(p) > maxOutputBytes {
		b.full = true
		return 0, io.ErrShortWrite
	}
	return b.text.Write(p)
}
