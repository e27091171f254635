package watch_test

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api/watch"
)

var change = watch.Change{Index: "7", Body: []byte(`{"a":1}`)}

func TestExecHandlerReceivesContent(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	p := &watch.ExecHandler{Args: []string{"sh", "-c", `cat; echo "at $CONSUL_INDEX"; exit 3`}, Stdout: &out, Stderr: io.Discard}
	err := p.Handle(t.Context(), change)
	if got, want := out.String(), "{\"a\":1}\nat 7\n"; got != want {
		t.Errorf("printed %q, want %q", got, want)
	}
	if err == nil || !strings.Contains(err.Error(), "exit status 3") {
		t.Errorf("error %v", err)
	}
}

func TestExecHandlerIsKilledOnCancel(t *testing.T) {
	t.Parallel()
	r, w := io.Pipe()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- (&watch.ExecHandler{Args: []string{"sh", "-c", "sleep 600 & echo started; wait"}, Stdout: w, Stderr: io.Discard}).Handle(ctx, change)
	}()
	if _, err := io.ReadFull(r, make([]byte, len("started\n"))); err != nil {
		t.Fatal(err)
	}
	cancel()
	if err := <-done; err == nil {
		t.Error("no error for a program that was killed")
	}
}

// TestChildProcessDelaysNoChange leaves a child process in the background that keeps the output
// open until the test ends: the next change must not wait for it.
func TestChildProcessDelaysNoChange(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	dir := t.TempDir()
	var out bytes.Buffer
	p := &watch.ExecHandler{Args: []string{"sh", "-c", `echo reported; while [ -e "$0" ]; do sleep 0.1; done &`, dir}, Stdout: &out, Stderr: io.Discard}
	if err := p.Handle(ctx, change); err != nil || out.String() != "reported\n" || ctx.Err() != nil {
		t.Errorf("printed %q, error %v, want reported before the child ends", out.String(), err)
	}
}

func TestPost(t *testing.T) {
	t.Parallel()
	got := make(chan string, 1)
	status := http.StatusOK
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		got <- r.Method + " " + r.Header.Get("X-Consul-Index") + " " + r.Header.Get("X-Mine") + " " + string(body)
		w.WriteHeader(status)
	}))
	defer s.Close()
	p := &watch.Post{URL: s.URL, Header: http.Header{"x-mine": {"yes"}}}
	if err := p.Handle(t.Context(), change); err != nil {
		t.Fatal(err)
	}
	if g, want := <-got, `POST 7 yes {"a":1}`; g != want {
		t.Errorf("sent %q, want %q", g, want)
	}
	status = http.StatusBadGateway
	p.Method = http.MethodPut
	if err := p.Handle(t.Context(), change); err == nil || !strings.Contains(err.Error(), "502") {
		t.Errorf("error %v, want one with 502", err)
	}
	if g := <-got; !strings.HasPrefix(g, "PUT ") {
		t.Errorf("sent %q", g)
	}
}

func TestDefinitions(t *testing.T) {
	t.Parallel()
	tests := []struct{ name, text, want string }{
		{"a program", `{"type": "key", "key": "a", "args": ["cat"]}`, ""},
		{"a command line", `{"type": "service", "service": "a", "tag": "b", "handler": "cat"}`, ""},
		{"tags", `{"type": "service", "service": "a", "tag": ["b", "c"], "handler": "cat"}`, ""},
		{"an address", `{"type": "nodes", "handler_type": "http", "http_handler_config": {"path": "http://a/", "timeout": "2s", "header": {"x": ["y"]}}}`, ""},
		{"no handler", `{"type": "nodes"}`, "requires a handler"},
		{"two handlers", `{"type": "nodes", "args": ["a"], "handler": "b"}`, "mutually exclusive"},
		{"an address and a program", `{"type": "nodes", "args": ["a"], "handler_type": "http", "http_handler_config": {"path": "x"}}`, "does not accept \"args\""},
		{"an address without one", `{"type": "nodes", "handler_type": "http"}`, "http_handler_config.path"},
		{"another type of handler", `{"type": "nodes", "handler_type": "grpc", "args": ["a"]}`, `"script" or "http"`},
		{"an invalid timeout", `{"type": "nodes", "handler_type": "http", "http_handler_config": {"path": "x", "timeout": "soon"}}`, "timeout"},
		{"an event", `{"type": "event", "name": "deploy", "args": ["a"]}`, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			d, err := watch.Parse([]byte(tt.text), "", func(string) {})
			if tt.want == "" {
				if err != nil || d.Handler == nil {
					t.Errorf("%+v, %v", d, err)
				}
				return
			}
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("error %v, want one with %q", err, tt.want)
			}
		})
	}
}

func TestOutputOfHandlersIsBounded(t *testing.T) {
	t.Parallel()
	output := make(chan string, 1)
	d, err := watch.Parse([]byte(`{"type": "nodes", "handler": "head -c 9000 /dev/zero | tr '\\0' x"}`), "", func(s string) { output <- s })
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := d.Handler.Handle(ctx, change); err != nil {
		t.Fatal(err)
	}
	if s := <-output; !strings.HasPrefix(s, "Captured 4096 of 9000 bytes") {
		t.Errorf("output = %.60q, want the last 4096 of 9000 bytes", s)
	}
}
