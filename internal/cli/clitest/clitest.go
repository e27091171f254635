// Package clitest runs commands in tests: against an agent with prepared responses and with streams
// in memory. It is not for production code.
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

// Answer is the agent's response to a request. A zero Status means 200.
type Answer struct {
	Status int
	Header http.Header
	Body   string
	// Then replaces the answers to later requests.
	Then map[string]Answer
}

// Agent is an HTTP server that responds to "METHOD /path?query" with the entry of Answers, and with
// 404 "no answer planned" to all other requests. It records the requests. Repeated requests get the
// same response, unless an answer changes it.
type Agent struct {
	URL     string
	Answers map[string]Answer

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
func NewAgent(t *testing.T, answers map[string]Answer) *Agent {
	t.Helper()
	a := &Agent{Answers: maps.Clone(answers)}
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
	answer, ok := a.Answers[line]
	if answer.Then != nil {
		maps.Copy(a.Answers, answer.Then)
	}
	a.mu.Unlock()
	if !ok {
		http.Error(w, "no answer planned: "+line, http.StatusNotFound)
		return
	}
	maps.Copy(w.Header(), answer.Header)
	if answer.Status != 0 {
		w.WriteHeader(answer.Status)
	}
	_, _ = io.WriteString(w, answer.Body)
}

// Requests returns the requests that the agent received, in order.
func (a *Agent) Requests() []Request {
	a.mu.Lock()
	defer a.mu.Unlock()
	return append([]Request(nil), a.requests...)
}

// Lines returns the request lines that the agent received, in order.
func (a *Agent) Lines() []string {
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
	// CompletionTime and Dial are passed to the factory.
	CompletionTime time.Duration
	Dial           Dialer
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

		CompletionTime: run.CompletionTime,
		Dial:           run.Dial,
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
	Name    string
	Args    string // split at spaces; '' is an empty argument
	In      string
	Answers map[string]Answer
	Code    int
	Out     string
	Err     string   // expected start of standard error; empty means no output
	Asked   []string // expected request lines; nil skips the check
}

// Check runs every case, each against its own agent.
func Check(t *testing.T, build func(*cli.Factory) *cobra.Command, cases []Case) {
	t.Helper()
	for _, c := range cases {
		t.Run(c.Name, func(t *testing.T) {
			t.Parallel()
			agent := NewAgent(t, c.Answers)
			got := Do(t, build, Run{Args: split(c.Args), In: c.In, Agent: agent})
			if got.Code != c.Code {
				t.Errorf("exit code %d, want %d", got.Code, c.Code)
			}
			if d := cmp.Diff(got.Out, c.Out); d != "" {
				t.Errorf("standard output (- got, + want):\n%s", d)
			}
			if (c.Err == "") != (got.Err == "") || !strings.HasPrefix(got.Err, c.Err) {
				t.Errorf("standard error\n%s, want it to begin with\n%s", got.Err, c.Err)
			}
			if c.Asked != nil {
				if d := cmp.Diff(agent.Lines(), c.Asked); d != "" {
					t.Errorf("requests (- got, + want):\n%s", d)
				}
			}
		})
	}
}

func split(line string) []string {
	args := strings.Fields(line)
	for i, a := range args {
		if a == "''" {
			args[i] = ""
		}
	}
	return args
}
