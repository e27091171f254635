package monitor

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

const loopbackMembers = `[{"Name":"n1","Addr":"127.0.0.1"},{"Name":"other","Addr":"127.0.0.2"}]`

// startAgent starts an agent that calls monitor for each request for its log.
func startAgent(t *testing.T, address, name string, monitor http.HandlerFunc) (port string) {
	t.Helper()
	ln, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/v1/agent/self", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintf(w, `{"Config":{"NodeName":%q}}`, name) })
	mux.HandleFunc("/v1/agent/members", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, loopbackMembers) })
	mux.HandleFunc("/v1/agent/monitor", monitor)
	srv := httptest.NewUnstartedServer(mux)
	_ = srv.Listener.Close()
	srv.Listener = ln
	srv.Start()
	t.Cleanup(srv.Close)
	_, port, _ = net.SplitHostPort(ln.Addr().String())
	return port
}

func TestLogsOfTwoAgentsThatRestart(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	var again atomic.Int32
	// Each agent stops after one line. A second request proves that the line was written.
	agent := func(line string) http.HandlerFunc {
		var streams atomic.Int32
		return func(w http.ResponseWriter, r *http.Request) {
			if streams.Add(1) == 1 {
				fmt.Fprintln(w, line)
				return
			}
			if again.Add(1) == 2 {
				interrupt()
			}
			<-r.Context().Done()
		}
	}
	port := startAgent(t, "127.0.0.1:0", "n1", agent("[INFO] a"))
	startAgent(t, "127.0.0.2:"+port, "other", agent("[INFO] b"))
	got := clitest.DoContext(ctx, NewLogsCommand, clitest.Run{Args: []string{"logs", "-http-addr=127.0.0.1:" + port, "n1", "other", "N1"}})
	lines := strings.Split(got.Out, "\n")
	slices.Sort(lines)
	if want := []string{"", "n1     [INFO] a", "other  [INFO] b"}; !slices.Equal(lines, want) || got.Code != 0 {
		t.Errorf("lines %q and code %d, want %q and 0", lines, got.Code, want)
	}
	if want := "n1: log stream closed (EOF); waiting for the agent\n"; !strings.Contains(got.Err, want) {
		t.Errorf("standard error %q, want it to contain %q", got.Err, want)
	}
}

func TestLogs(t *testing.T) {
	const self, members = "GET /v1/agent/self", "GET /v1/agent/members"
	n1 := map[string]clitest.Response{
		self: {Body: `{"Config":{"NodeName":"n1"}}`}, members: {Body: loopbackMembers},
		"GET /v1/agent/monitor?loglevel=loud": {Status: 400, Body: "Unknown log level: loud"},
	}
	clitest.Check(t, NewLogsCommand, []clitest.Case{
		{
			Name: "a refused request is not repeated", Args: "logs -log-level=loud n1", Responses: n1, Code: 1,
			Err: "n1: cannot stream logs: Unexpected response code: 400 (Unknown log level: loud)\n",
		},
		{Name: "an agent that cannot be reached", Args: "logs other", Responses: n1, Code: 1, Err: "other: cannot stream logs: the agent on node other is unreachable at http://127.0.0.2:"},
		{Name: "no such node", Args: "logs n1 x", Responses: n1, Code: 13, Err: "Node \"x\" not found. Run `ctl members` to list all nodes.\n"},
		{Name: "no name", Args: "logs", Code: 1, Err: "at least one node name is required; run `ctl members` to list the nodes\n"},
	})
}

// TestLogOfANodeThatRestarts reads the log of a node through the queried agent, which cannot reach the
// node's agent for some time.
func TestLogOfANodeThatRestarts(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	var requests atomic.Int32
	mux := http.NewServeMux()
	mux.HandleFunc("/v1/agent/self", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `{"Config":{"NodeName":"n1"},"DebugConfig":{"RemoteActs":false}}`)
	})
	mux.HandleFunc("/v1/agent/members", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprint(w, `[{"Name":"n1"},{"Name":"other","Addr":"127.0.0.9","Tags":{"remote_acts":"1"}}]`)
	})
	mux.HandleFunc("GET /v1/ctl/node/other/monitor", func(w http.ResponseWriter, r *http.Request) {
		switch requests.Add(1) {
		case 1:
			http.Error(w, "the agent of node other does not run", http.StatusConflict)
		case 2:
			fmt.Fprintln(w, "[INFO] a")
		default:
			interrupt()
		}
	})
	srv := httptest.NewServer(mux)
	t.Cleanup(srv.Close)
	got := clitest.DoContext(ctx, NewLogsCommand, clitest.Run{Args: []string{"logs", "-http-addr=" + srv.URL, "other"}})
	if got.Code != 0 || got.Out != "other  [INFO] a\n" || !strings.Contains(got.Err, "other: logs unavailable: the agent of node other does not run; waiting for the agent\nother: reconnected\n") {
		t.Errorf("got %+v, want the line after two requests", got)
	}
}

func TestJSONLinesNameTheNode(t *testing.T) {
	ctx, interrupt := context.WithCancel(t.Context())
	var streams atomic.Int32
	port := startAgent(t, "127.0.0.1:0", "n1", func(w http.ResponseWriter, _ *http.Request) {
		if streams.Add(1) == 1 {
			fmt.Fprintln(w, `{"@level":"info"}`)
			return
		}
		interrupt()
	})
	got := clitest.DoContext(ctx, NewLogsCommand, clitest.Run{Args: []string{"logs", "-log-json", "-http-addr=127.0.0.1:" + port, "n1"}})
	if want := "{\"@node\":\"n1\",\"@level\":\"info\"}\n"; got.Out != want {
		t.Errorf("got %+v, want %q", got, want)
	}
}
