// Package clitest runs commands in tests, against a fake agent with canned responses and with in-memory streams. It is
// not for production code.
package clitest

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"
)

// Response is the agent's response to a request. A zero Status means 200.
type Response struct {
	Status int
	Header http.Header
	Body   string
	// Then replaces the responses to later requests.
	Then map[string]Response
}

// Agent is a fake agent: an HTTP server that responds to "METHOD /path?query" with the matching entry of Responses, and
// to all other requests with 404 "no answer planned". It records the requests. Repeated requests get the same response
// unless Response.Then changes it.
type Agent struct {
	URL       string
	Responses map[string]Response

	mu       sync.Mutex
	requests []Request
}

// Request is a request that an Agent received.
type Request struct {
	Line   string // METHOD /path?query
	Header http.Header
	Body   string
}

// NewAgent starts an agent that stops at the end of the test.
func NewAgent(t *testing.T, responses map[string]Response) *Agent {
	t.Helper()
	a := &Agent{Responses: maps.Clone(responses)}
	srv := httptest.NewServer(a)
	t.Cleanup(srv.Close)
	a.URL = srv.URL
	return a
}

// ServeHTTP implements http.Handler.
func (a *Agent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	line := r.Method + " " + r.URL.RequestURI()
	a.mu.Lock()
	a.requests = append(a.requests, Request{Line: line, Header: r.Header, Body: string(body)})
	resp, ok := a.Responses[line]
	if resp.Then != nil {
		maps.Copy(a.Responses, resp.Then)
	}
	a.mu.Unlock()
	if !ok {
		http.Error(w, "no answer planned: "+line, http.StatusNotFound)
		return
	}
	maps.Copy(w.Header(), resp.Header)
	if resp.Status != 0 {
		w.WriteHeader(resp.Status)
	}
	_, _ = io.WriteString(w, resp.Body)
}

// Requests returns the requests that the agent received, in order.
func (a *Agent) Requests() []Request {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]Request(nil), a.requests...)
}

// RequestLines returns the request lines that the agent received, in order.
func (a *Agent) RequestLines() []string {
	var lines []string
	for _, r := range a.Requests() {
		lines = append(lines, r.Line)
	}
	return lines
}

// Run is one execution of a command.
type Run struct {
	Args []string
	In   string
	// Env is the whole environment. Agent is added to it as the address.
	Env   map[string]string
	Agent *Agent
	Build buildinfo.Info
	// Terminal makes all three streams terminals.
	Terminal bool
	// CompletionTimeout and Dial are passed to the factory.
	CompletionTimeout time.Duration
	Dial              Dialer
}

// Result is the output and exit code of a run.
type Result struct {
	Code     int
	Out, Err string
}

// Do runs the command that build returns, as `ctl Args...`.
func Do(t *testing.T, build func(*cli.Factory) *cobra.Command, run Run) Result {
	t.Helper()
	return DoContext(t.Context(), build, run)
}

// DoContext is Do with a context.
func DoContext(ctx context.Context, build func(*cli.Factory) *cobra.Command, run Run) Result {
	streams, out, errOut := iostreams.NewForTest(run.In)
	env := map[string]string{}
	if run.Agent != nil {
		env["CTL_HTTP_ADDR"] = run.Agent.URL
	}
	maps.Copy(env, run.Env)
	f := &cli.Factory{
		Streams: streams,
		Build:   run.Build,

		CompletionTimeout: run.CompletionTimeout,
		Dial:              run.Dial,
		LookupEnv: func(name string) (string, bool) {
			v, ok := env[name]
			return v, ok
		},
	}
	streams.LookupEnv = f.LookupEnv
	streams.InTerminal, streams.OutTerminal, streams.ErrTerminal = run.Terminal, run.Terminal, run.Terminal
	version := &cobra.Command{Use: "version", Short: "Show the version", RunE: func(*cobra.Command, []string) error { return nil }}
	cmd := build(f)
	if cmd.Name() == "version" {
		version = &cobra.Command{Use: "other", Hidden: true, RunE: version.RunE}
	}
	root := f.Root("ctl", "Test", "Test.", version, cmd)
	code := f.Run(ctx, root, run.Args)
	return Result{Code: code, Out: out.String(), Err: errOut.String()}
}

// Case is a row of a table test: a command line and its expected results.
type Case struct {
	Name         string
	Args         string // split at spaces; '' is an empty argument
	In           string
	Responses    map[string]Response
	Code         int
	Out          string
	Err          string   // expected start of standard error; empty means no output
	WantRequests []string // expected request lines; nil skips the check
}

// Check runs every case, each against its own agent.
func Check(t *testing.T, build func(*cli.Factory) *cobra.Command, cases []Case) {
	t.Helper()
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			t.Parallel()
			agent := NewAgent(t, c.Responses)
			got := Do(t, build, Run{Args: splitArgs(c.Args), In: c.In, Agent: agent})
			if got.Code != c.Code {
				t.Errorf("exit code %d, want %d", got.Code, c.Code)
			}
			if d := cmp.Diff(got.Out, c.Out); d != "" {
				t.Errorf("standard output (- got, + want):\n%s", d)
			}
			if (c.Err == "") != (got.Err == "") || !strings.HasPrefix(got.Err, c.Err) {
				t.Errorf("standard error\n%s, want it to begin with\n%s", got.Err, c.Err)
			}
			if c.WantRequests != nil {
				if d := cmp.Diff(agent.RequestLines(), c.WantRequests); d != "" {
					t.Errorf("requests (- got, + want):\n%s", d)
				}
			}
		})
	}
}

func splitArgs(line string) []string {
	args := strings.Fields(line)
	for i, a := range args {
		if a == "''" {
			args[i] = ""
		}
	}
	return args
}
