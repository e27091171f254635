package cli_test

import (
	"bufio"
	"encoding/json"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/contextfile"
)

// writeContextsFile writes a contexts file and returns the environment with which commands find it.
func writeContextsFile(t *testing.T, current string, contexts map[string]*contextfile.Context) map[string]string {
	t.Helper()
	dir := t.TempDir()
	f := &contextfile.File{Current: current, Contexts: contexts}
	if err := f.Save(filepath.Join(dir, "ctl", "config.json")); err != nil {
		t.Fatal(err)
	}
	return map[string]string{"XDG_CONFIG_HOME": dir}
}

// unusedAddress returns an address without a listener.
func unusedAddress(t *testing.T) string {
	t.Helper()
	return "http://" + closedAddress(t)
}

// TestInvalidContextsFile checks that an invalid contexts file does not matter if the operator
// gives an address.
func TestInvalidContextsFile(t *testing.T) {
	agent := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/kv/k": {Status: 404}})
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "ctl"), 0o700); err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "ctl", "config.json")
	if err := os.WriteFile(file, []byte("{\n\"contexts\":"), 0o600); err != nil {
		t.Fatal(err)
	}
	broken := "Error connecting to the agent: " + file + ":2: unexpected EOF; fix or remove the contexts file\n"
	for _, c := range []struct {
		name, args, variable string
		err                  string
	}{
		{"nothing names the agent", "trial get", "", broken},
		{"a flag does", "trial get -http-addr " + agent.URL, "", ""},
		{"a variable does", "trial get", "CONSUL_HTTP_ADDR", ""},
		{"a variable of our own does", "trial get", "CTL_HTTP_ADDR", ""},
		{"but a context is wanted", "trial get -context prod -http-addr " + agent.URL, "", broken},
	} {
		t.Run(c.name, func(t *testing.T) {
			env := map[string]string{"XDG_CONFIG_HOME": dir}
			if c.variable != "" {
				env[c.variable] = agent.URL
			}
			got := clitest.Do(t, newTrialCommand, clitest.Run{Args: strings.Fields(c.args), Env: env})
			if got.Err != c.err || (got.Code != 0) != (c.err != "") {
				t.Errorf("got %d %q, want %q", got.Code, got.Err, c.err)
			}
		})
	}
}

// newTrialCommand returns a group with a read command and a write command.
func newTrialCommand(f *cli.Factory) *cobra.Command {
	var conn, other *agentconn.Conn
	var change *cli.Change
	get := &cobra.Command{Use: "get", RunE: func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		_, _, err = client.KV().Get("k", conn.QueryOptions(cmd.Context()))
		return err
	}}
	conn = f.ConnectServer(get)
	put := &cobra.Command{Use: "put", RunE: func(cmd *cobra.Command, _ []string) error {
		client, err := other.Client()
		if err != nil {
			return err
		}
		if ok, err := change.Begin("write key %s", "k"); !ok {
			return err
		}
		if _, err := client.KV().Put(&api.KVPair{Key: "k", Value: []byte("v")}, other.WriteOptions(cmd.Context())); err != nil {
			return err
		}
		return change.Printf("Written: %s", "k")
	}}
	other = f.ConnectServer(put)
	change = f.Change(put, other)
	sneak := &cobra.Command{Use: "sneak", RunE: func(cmd *cobra.Command, _ []string) error {
		client, err := other.Client()
		if err != nil {
			return err
		}
		_, err = client.KV().Delete("k", nil)
		return err
	}}
	return cli.Group("trial", "Try", "", get, put, sneak)
}

var kvResponses = map[string]clitest.Response{
	"GET /v1/kv/k": {Body: `[]`}, "PUT /v1/kv/k": {Body: "true"}, "GET /v1/kv/k?dc=dc7": {Body: `[]`},
	"DELETE /v1/kv/k": {Body: "true"},
}

func TestContextsReachTheirCluster(t *testing.T) {
	t.Parallel()
	agent, otherAgent := clitest.NewAgent(t, kvResponses), clitest.NewAgent(t, kvResponses)
	token := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(token, []byte("of-file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	contexts := map[string]*contextfile.Context{
		"here":  {Addresses: []string{agent.URL}, TokenFile: token},
		"dc7":   {Addresses: []string{agent.URL}, Datacenter: "dc7", TokenCommand: "echo of-command"},
		"there": {Addresses: []string{otherAgent.URL}, Token: "inline"},
		"spare": {Addresses: []string{unusedAddress(t), unusedAddress(t), agent.URL}},
		"gone":  {Addresses: []string{unusedAddress(t), unusedAddress(t)}},
	}
	for _, c := range []struct {
		name, current string
		env           map[string]string
		args          string
		useOtherAgent bool // the other agent must receive the request
		line, token   string
		wantErr       string
	}{
		{name: "the one chosen", current: "here", args: "trial get", line: "GET /v1/kv/k", token: "of-file"},
		{name: "by flag", current: "there", args: "trial get -context here", line: "GET /v1/kv/k", token: "of-file"},
		{name: "flag before the command", current: "there", args: "--context here trial get", line: "GET /v1/kv/k", token: "of-file"},
		{name: "by variable", current: "there", env: map[string]string{"CTL_CONTEXT": "here"}, args: "trial get", line: "GET /v1/kv/k", token: "of-file"},
		{name: "flag over variable", current: "there", env: map[string]string{"CTL_CONTEXT": "there"}, args: "trial get -context dc7", line: "GET /v1/kv/k?dc=dc7", token: "of-command"},
		{name: "flag for one setting over the context", current: "there", args: "trial get -context here -datacenter dc7", line: "GET /v1/kv/k?dc=dc7", token: "of-file"},
		{name: "token flag over the context", current: "here", args: "trial get -token mine", line: "GET /v1/kv/k", token: "mine"},
		{name: "token variable over the chosen context", current: "here", env: map[string]string{"CONSUL_HTTP_TOKEN": "env"}, args: "trial get", line: "GET /v1/kv/k", token: "env"},
		{name: "context named by flag over token variable", current: "", env: map[string]string{"CTL_HTTP_TOKEN": "env"}, args: "trial get -context here", line: "GET /v1/kv/k", token: "of-file"},
		{name: "context named by variable over CONSUL_", current: "", env: map[string]string{"CTL_CONTEXT": "here", "CONSUL_HTTP_TOKEN": "env", "CONSUL_HTTP_ADDR": otherAgent.URL}, args: "trial get", line: "GET /v1/kv/k", token: "of-file"},
		{name: "address variable leaves the chosen context aside, with its token", current: "here", env: map[string]string{"CONSUL_HTTP_ADDR": otherAgent.URL}, args: "trial get", useOtherAgent: true, line: "GET /v1/kv/k", token: ""},
		{name: "address flag leaves the chosen context aside", current: "here", args: "trial get -http-addr " + otherAgent.URL, useOtherAgent: true, line: "GET /v1/kv/k", token: ""},
		{name: "context flag overrides address variable", current: "", env: map[string]string{"CTL_HTTP_ADDR": otherAgent.URL}, args: "trial get -context here", line: "GET /v1/kv/k", token: "of-file"},
		{name: "context and address by flag: same cluster, another way", current: "", args: "trial get -context here -http-addr " + otherAgent.URL, useOtherAgent: true, line: "GET /v1/kv/k", token: "of-file"},
		{name: "next address where one cannot be reached", current: "spare", args: "trial get", line: "GET /v1/kv/k"},
		{name: "a write fails over too, with its body", current: "spare", args: "trial put", line: "PUT /v1/kv/k"},
		{name: "no address answers", current: "gone", args: "trial get", wantErr: "none of the 2 addresses could be reached: http://127.0.0.1:"},
		{name: "unknown context", current: "", args: "trial get -context her", wantErr: `Error connecting to the agent: --context: context "her" does not exist; known contexts: dc7, gone, here, spare, there; did you mean here?`},
		{name: "unknown context by variable", current: "", env: map[string]string{"CTL_CONTEXT": "x"}, args: "trial get", wantErr: `Error connecting to the agent: CTL_CONTEXT: context "x" does not exist`},
	} {
		t.Run(c.name, func(t *testing.T) {
			env := writeContextsFile(t, c.current, contexts)
			maps.Copy(env, c.env)
			target := agent
			if c.useOtherAgent {
				target = otherAgent
			}
			before, all := len(target.Requests()), len(agent.Requests())+len(otherAgent.Requests())
			got := clitest.Do(t, newTrialCommand, clitest.Run{Args: strings.Fields(c.args), Env: env})
			if c.wantErr != "" {
				if got.Code != 1 || !strings.Contains(got.Err, c.wantErr) {
					t.Errorf("exit code %d, error %q, want %q", got.Code, got.Err, c.wantErr)
				}
				if len(agent.Requests())+len(otherAgent.Requests()) != all {
					t.Error("somebody was asked")
				}
				return
			}
			if got.Code != 0 {
				t.Fatalf("exit code %d: %s", got.Code, got.Err)
			}
			requests := target.Requests()[before:]
			if len(requests) != 1 || requests[0].Line != c.line || requests[0].Header.Get("X-Consul-Token") != c.token {
				t.Errorf("asked %+v, want %q with token %q", requests, c.line, c.token)
			}
			if strings.HasPrefix(c.line, "PUT") && requests[0].Body != "v" {
				t.Errorf("the body was %q", requests[0].Body)
			}
		})
	}
}

func TestReadOnlyAndProtectedContexts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, args, in string
		terminal       bool
		env            map[string]string
		context        contextfile.Context
		code           int
		out, err       string
		requests       int
	}{
		{name: "read-only: reading works", args: "trial get", context: contextfile.Context{ReadOnly: true}, requests: 1},
		{name: "read-only: writing is refused before any request", args: "trial put", context: contextfile.Context{ReadOnly: true}, code: 1,
			err: "Context prod is read-only and this command makes changes, so no request was sent."},
		{name: "read-only: --yes does not help", args: "trial put --yes=prod", context: contextfile.Context{ReadOnly: true}, code: 1, err: "Context prod is read-only"},
		{name: "read-only: detailed exit code", args: "trial put -exit-codes=detailed", context: contextfile.Context{ReadOnly: true}, code: 12, err: "Context prod is read-only"},
		{name: "read-only: a command that does not ask is refused by the client", args: "trial sneak", context: contextfile.Context{ReadOnly: true}, code: 1, err: "Delete \""},
		{name: "protected: without a terminal the name is demanded", args: "trial put", context: contextfile.Context{Protected: true}, code: 1,
			err: "Context prod is protected. To write key k, pass --yes=prod. Nothing was changed.\n"},
		{name: "protected: --yes alone is not enough", args: "trial put --yes", context: contextfile.Context{Protected: true}, code: 1, err: "Context prod is protected."},
		{name: "protected: another name is refused", args: "trial put --yes=staging", context: contextfile.Context{Protected: true}, code: 1, err: "--yes=staging does not match the current context, prod."},
		{name: "protected: the name", args: "trial put -yes=prod", context: contextfile.Context{Protected: true}, out: "Written: k\n", requests: 1},
		{name: "protected: the name typed", args: "trial put", in: "prod\n", terminal: true, context: contextfile.Context{Protected: true}, out: "Written: k\n", requests: 1,
			err: "About to write key k, in context prod (http://127.0.0.1:"},
		{name: "protected: something else typed", args: "trial put", in: "y\n", terminal: true, context: contextfile.Context{Protected: true}, code: 1, err: "About to write key k, in context prod"},
		{name: "protected: nothing typed", args: "trial put", terminal: true, context: contextfile.Context{Protected: true}, code: 1, err: "About to write key k, in context prod"},
		{name: "protected: a terminal with CTL_NO_PROMPT", args: "trial put", in: "prod\n", terminal: true, env: map[string]string{"CTL_NO_PROMPT": "1", "NO_COLOR": "1"}, context: contextfile.Context{Protected: true}, code: 1, err: "Context prod is protected."},
		{name: "plain: nothing is asked, as Consul", args: "trial put", terminal: true, out: "Written: k\n", requests: 1},
		{name: "plain: --yes for another context", args: "trial put --yes=prod2", code: 1, err: "--yes=prod2 was specified, but no protected context is in use"},
		{name: "dry run", args: "trial put -dry-run", out: "Dry run, nothing was changed. Would write key k, in context prod (AGENT)\n"},
		{name: "dry run in a protected context", args: "trial put -dry-run", context: contextfile.Context{Protected: true}, out: "Dry run, nothing was changed. Would write key k, in context prod (AGENT)\n"},
		{name: "dry run as data", args: "trial put -dry-run -ojsonl", out: `{"Action":"trial put","Message":"Dry run, nothing was changed. Would write key k, in context prod (AGENT)","DryRun":true}` + "\n"},
		{name: "result as data", args: "trial put -ojsonl", out: `{"Action":"trial put","Message":"Written: k"}` + "\n", requests: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			agent := clitest.NewAgent(t, kvResponses)
			c.context.Addresses = []string{agent.URL}
			env := writeContextsFile(t, "prod", map[string]*contextfile.Context{"prod": &c.context})
			maps.Copy(env, c.env)
			got := clitest.Do(t, newTrialCommand, clitest.Run{Args: strings.Fields(c.args), In: c.in, Env: env, Terminal: c.terminal})
			if got.Code != c.code || !strings.HasPrefix(got.Err, c.err) || (c.err == "" && got.Err != "") {
				t.Errorf("exit code %d, error %q, want %d, %q", got.Code, got.Err, c.code, c.err)
			}
			if want := strings.ReplaceAll(c.out, "AGENT", agent.URL); got.Out != want {
				t.Errorf("output %q, want %q", got.Out, want)
			}
			if n := len(agent.Requests()); n != c.requests {
				t.Errorf("%d requests, want %d: %q", n, c.requests, agent.RequestLines())
			}
		})
	}
}

// TestNothingIsSentTwice checks that a write that may have arrived is not sent
// to the next agent.
func TestNothingIsSentTwice(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			http.ReadRequest(bufio.NewReader(c)) // reads the request and closes the connection
			c.Close()
		}
	}()
	agent := clitest.NewAgent(t, kvResponses)
	env := writeContextsFile(t, "a", map[string]*contextfile.Context{"a": {Addresses: []string{"http://" + l.Addr().String(), agent.URL}}})
	got := clitest.Do(t, newTrialCommand, clitest.Run{Args: []string{"trial", "put"}, Env: env})
	if got.Code != 1 || !strings.Contains(got.Err, "outcome unknown") || len(agent.Requests()) != 0 {
		t.Errorf("exit code %d, error %q, asked %q", got.Code, got.Err, agent.RequestLines())
	}
	if got := clitest.Do(t, newTrialCommand, clitest.Run{Args: []string{"trial", "get"}, Env: env}); got.Code != 0 || len(agent.Requests()) != 1 {
		t.Errorf("a read was not sent on: exit code %d, %s", got.Code, got.Err)
	}
}

func TestTokenCommands(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, command, token, err string }{
		{"output of the command", "echo secret", "secret", ""},
		{"blanks around it", "printf '  secret  \\n\\n'", "secret", ""},
		{"fails", "echo no >&2; exit 3", "", "no\nError connecting to the agent: token command from --token-command: \"echo no >&2; exit 3\": exit status 3"},
		{"prints nothing", "true", "", "Error connecting to the agent: token command from --token-command: \"true\" produced no output"},
		{"prints two lines", "echo a; echo b", "", "Error connecting to the agent: token command from --token-command: \"echo a; echo b\" printed more than one line"},
	} {
		t.Run(c.name, func(t *testing.T) {
			agent := clitest.NewAgent(t, kvResponses)
			got := clitest.Do(t, newTrialCommand, clitest.Run{Args: []string{"trial", "get", "-token-command", c.command}, Agent: agent})
			if !strings.HasPrefix(got.Err, c.err) || (c.err == "") != (got.Code == 0) {
				t.Fatalf("exit code %d, error %q, want %q", got.Code, got.Err, c.err)
			}
			if c.err == "" && agent.Requests()[0].Header.Get("X-Consul-Token") != c.token {
				t.Errorf("token %q was sent", agent.Requests()[0].Header.Get("X-Consul-Token"))
			}
		})
	}
}

func TestTarget(t *testing.T) {
	t.Parallel()
	agent := clitest.NewAgent(t, kvResponses)
	env := writeContextsFile(t, "", map[string]*contextfile.Context{"prod": {
		Addresses: []string{agent.URL, "unix:///run/x.sock"}, Token: "t", Datacenter: "dc7", ReadOnly: true, Protected: true, Color: "red",
	}})
	f := &cli.Factory{LookupEnv: func(name string) (string, bool) { v, ok := env[name]; return v, ok }}
	target, err := f.Target("prod")
	if err != nil {
		t.Fatal(err)
	}
	got := *target
	got.Client, got.Endpoints, got.Environ = nil, nil, nil // Environ is covered by TestEnvironReachesSameTarget
	want := agentconn.Target{Context: "prod", AddressFrom: `context "prod"`, TokenFrom: `context "prod"`, Datacenter: "dc7", ReadOnly: got.ReadOnly, Protected: true, Color: "red"}
	if d := cmp.Diff(got, want, cmpopts.IgnoreUnexported(got)); d != "" || !strings.Contains(got.ReadOnly, "read-only") {
		t.Errorf("(- got, + want):\n%s", d)
	}
	if e := target.Endpoints; len(e) != 2 || e[0].URL != agent.URL || e[1].URL != "http://localhost" || e[1].Address != "unix:///run/x.sock" {
		t.Errorf("endpoints %+v", e)
	}
	resp, err := target.Endpoints[0].HTTP.Get(target.Endpoints[0].URL + "/v1/kv/k")
	if err != nil || resp.StatusCode != 200 || agent.Requests()[0].Header.Get("X-Consul-Token") != "t" {
		t.Errorf("ask: %v, %v", resp, err)
	}
	if _, err := target.Endpoints[0].HTTP.Post(agent.URL, "", nil); err == nil || !strings.Contains(err.Error(), "read-only") {
		t.Errorf("a write in a read-only context: %v", err)
	}
	if _, err := f.Target("nope"); err == nil {
		t.Error("an unknown context has a target")
	}
}

func TestErrorsNameTheContext(t *testing.T) {
	t.Parallel()
	env := writeContextsFile(t, "prod", map[string]*contextfile.Context{"prod": {Addresses: []string{unusedAddress(t)}}})
	got := clitest.Do(t, newTrialCommand, clitest.Run{Args: []string{"trial", "put", "-o", "json"}, Env: env})
	var object struct{ Class, Context, Address, AddressFrom, Hint string }
	if err := json.Unmarshal([]byte(got.Err), &object); err != nil {
		t.Fatalf("%v: %s", err, got.Err)
	}
	if object.Class != "unavailable" || object.Context != "prod" || object.AddressFrom != `context "prod"` || object.Hint == "" {
		t.Errorf("error object %+v", object)
	}
}

// TestIgnoredContextIsSuggested checks that an error suggests -context only if the ignored context could fix it.
func TestIgnoredContextIsSuggested(t *testing.T) {
	respond := func(status int, body string) string {
		return clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/kv/k": {Status: status, Body: body}}).URL
	}
	denying, failing := respond(403, "Permission denied"), respond(500, "boom")
	untrusted := httptest.NewTLSServer(http.NotFoundHandler())
	defer untrusted.Close()
	addresses := []string{denying}
	withToken := &contextfile.Context{Addresses: addresses, TokenCommand: "echo secret"}
	withCA := &contextfile.Context{Addresses: addresses, CAFile: "/ca.pem"}
	for _, c := range []struct {
		name, flags, envAddress string
		context                 *contextfile.Context
		want                    string // suggested flags; empty for no suggestion
	}{
		{"ACL error", "-http-addr " + denying, "", withToken, "-context prod"},
		{"TLS error", "-http-addr " + untrusted.URL, "", withCA, "-context prod"},
		{"address from the environment", "", denying, withToken, "-context prod -http-addr " + denying},
		{"context without a token", "-http-addr " + denying, "", withCA, ""},
		{"context without TLS settings", "-http-addr " + untrusted.URL, "", withToken, ""},
		{"explicit token", "-token other -http-addr " + denying, "", withToken, ""},
		{"context in use", "-context prod -http-addr " + denying, "", withToken, ""},
		{"unrelated error", "-http-addr " + failing, "", withToken, ""},
	} {
		env := writeContextsFile(t, "prod", map[string]*contextfile.Context{"prod": c.context})
		env["CTL_HTTP_ADDR"] = c.envAddress
		got := clitest.Do(t, newTrialCommand, clitest.Run{Args: strings.Fields("trial get " + c.flags), Env: env})
		_, rest, _ := strings.Cut(got.Err, "same cluster, add `")
		if suggested, _, _ := strings.Cut(rest, "`"); got.Code == 0 || suggested != c.want {
			t.Errorf("%s: exit code %d and %q, want an error that suggests %q", c.name, got.Code, got.Err, c.want)
		}
	}
}
