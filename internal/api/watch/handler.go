package watch

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/subprocess"
)

// A Handler processes changes, one at a time.
type Handler interface {
	// Handle blocks until the change is processed or ctx is done. The caller logs an error and continues with the next
	// change.
	Handle(ctx context.Context, c Change) error
}

// ExecHandler is a Handler that runs a command, with the content on standard input and the index in the environment
// variable CONSUL_INDEX. When the context is canceled, the process and its children are killed.
type ExecHandler struct {
	Args   []string // command and arguments
	Stdout io.Writer
	Stderr io.Writer
}

// outputDelay is how long output is read after the process has exited. A child process that is still running may keep
// the output open, and must not delay the next change.
const outputDelay = 100 * time.Millisecond

// Handle implements Handler.
func (p *ExecHandler) Handle(ctx context.Context, c Change) error {
	cmd := exec.CommandContext(ctx, p.Args[0], p.Args[1:]...)
	subprocess.SetProcessGroup(cmd)
	cmd.WaitDelay = outputDelay
	cmd.Env = append(os.Environ(), "CONSUL_INDEX="+c.Index)
	cmd.Stdin = bytes.NewReader(append(bytes.Clone(c.Body), '\n'))
	cmd.Stdout, cmd.Stderr = p.Stdout, p.Stderr
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return fmt.Errorf("run %s: %w", strings.Join(p.Args, " "), err)
	}
	return nil
}

// Post is a Handler that sends the content to a URL, with the index in
// X-Consul-Index.
type Post struct {
	URL           string
	Method        string        // POST if empty
	Header        http.Header   // additional headers
	Timeout       time.Duration // 10 s if 0
	TLSSkipVerify bool
	Body          io.Writer // receives the response body; may be nil
}

const maxResponseBytes = 4096

// Handle implements Handler. A non-2xx response is a failure.
func (p *Post) Handle(ctx context.Context, c Change) error {
	timeout, method := p.Timeout, p.Method
	if timeout <= 0 {
		timeout = 10 * time.Second
	}
	if method == "" {
		method = http.MethodPost
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, p.URL, bytes.NewReader(c.Body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	for k, v := range p.Header {
		req.Header[http.CanonicalHeaderKey(k)] = v
	}
	req.Header.Set(api.IndexHeader, c.Index)
	t := http.DefaultTransport.(*http.Transport).Clone()
	t.DisableKeepAlives = true
	t.TLSClientConfig = &tls.Config{InsecureSkipVerify: p.TLSSkipVerify} // set by the configuration
	resp, err := (&http.Client{Transport: t}).Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if p.Body != nil {
		_, _ = p.Body.Write(body) // only for the log
	}
	if resp.StatusCode/100 != 2 {
		return fmt.Errorf("%s %s returned %s", method, p.URL, resp.Status)
	}
	return nil
}
