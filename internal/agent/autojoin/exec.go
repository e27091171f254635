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
	// maxStderrBytes limits how much of the command's stderr is included in an error.
	maxStderrBytes = 500
	// stderrBufferBytes limits how much stderr is buffered before secrets are redacted. It is larger, because a secret
	// that is cut in half would not be recognized.
	stderrBufferBytes = 64 << 10
)

// execProvider runs a command without a shell. The command prints addresses separated by white space.
type execProvider struct{}

func (execProvider) listAddresses(ctx context.Context, e joinspec.Entry) ([]string, error) {
	command := e.Command()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	running.SetProcessGroup(cmd)
	cmd.WaitDelay = time.Second // child processes may keep its output open
	out, stderr := &limitedBuffer{}, running.NewTailBuffer(stderrBufferBytes)
	cmd.Stdout, cmd.Stderr = out, stderr
	err := cmd.Run()
	found := strings.Fields(out.buf.String())
	switch {
	case err == nil && len(found) == 0:
		return nil, fmt.Errorf("run %s: the command printed no addresses", command[0])
	case err == nil:
		return found, nil
	case cmd.ProcessState == nil:
		return nil, err // the process did not start
	case out.full:
		return nil, fmt.Errorf("run %s: output exceeds %d MiB", command[0], maxOutputBytes>>20)
	case stderr.Written() == 0:
		return nil, fmt.Errorf("run %s: %w", command[0], err)
	default:
		return nil, fmt.Errorf("run %s: %w: %s", command[0], err, stderrTail(e.RedactSecrets(stderr.Contents())))
	}
}

// stderrTail returns the last maxStderrBytes of text.
func stderrTail(text string) string {
	if len(text) <= maxStderrBytes {
		return text
	}
	return "… " + strings.ToValidUTF8(text[len(text)-maxStderrBytes:], "")
}

// limitedBuffer stores a command's output. Writes fail at the limit, which terminates the command.
type limitedBuffer struct {
	buf  bytes.Buffer
	full bool
}

// Write implements io.Writer.
func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.buf.Len()+len(p) > maxOutputBytes {
		b.full = true
		return 0, io.ErrShortWrite
	}
	return b.buf.Write(p)
}
