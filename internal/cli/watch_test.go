package cli_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/signal"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
)

// newKeysCommand returns a command that watches keys.
func newKeysCommand(f *cli.Factory) *cobra.Command {
	var conn *agentconn.Conn
	var watch *cli.Watch
	view := cli.View[*api.KVPair]{Columns: []cli.Column[*api.KVPair]{
		{Name: "Key", Value: func(p *api.KVPair) string { return p.Key }},
		{Name: "Value", Value: func(p *api.KVPair) string { return string(p.Value) }},
	}, JSON: func(p *api.KVPair) any { return string(p.Value) }}
	cmd := &cobra.Command{Use: "keys", RunE: func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		_, err = cli.Read(cmd.Context(), watch, view, func(p *api.KVPair) string { return p.Key },
			func(q *api.QueryOptions) ([]*api.KVPair, *api.QueryMeta, error) { return client.KV().List("", q) })
		return err
	}}
	out := f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

// step is one response of the scripted agent.
type step struct {
	status, index int
	keys          string // k=v k=v
}

// scriptedAgent returns its responses in order and blocks the request after the last one. It records the requested
// indexes.
type scriptedAgent struct {
	mu       sync.Mutex
	steps    []step
	requests []string
	done     chan struct{} // closed when a request follows the last response
}

func (s *scriptedAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.requests = append(s.requests, r.URL.Query().Get("index"))
	if len(s.steps) == 0 {
		if s.done != nil {
			close(s.done)
			s.done = nil
		}
		s.mu.Unlock()
		<-r.Context().Done()
		return
	}
	now := s.steps[0]
	s.steps = s.steps[1:]
	s.mu.Unlock()
	w.Header().Set("X-Consul-Index", fmt.Sprint(now.index))
	if now.status != 0 {
		w.WriteHeader(now.status)
		io.WriteString(w, "trouble")
		return
	}
	pairs := []string{}
	for p := range strings.FieldsSeq(now.keys) {
		k, v, _ := strings.Cut(p, "=")
		pairs = append(pairs, fmt.Sprintf(`{"Key":%q,"Value":%q}`, k, base64.StdEncoding.EncodeToString([]byte(v))))
	}
	io.WriteString(w, "["+strings.Join(pairs, ",")+"]")
}

func TestWatchShowsChanges(t *testing.T) {
	t.Parallel()
	agent := &scriptedAgent{done: make(chan struct{}), steps: []step{
		{index: 10, keys: "a=1 b=1"},
		{index: 12, keys: "a=2 b=1"},
		{status: 500},
		{index: 15, keys: "b=1 c=1"}, // returned immediately
		{index: 16, keys: "b=1 c=1"}, // caused by another key: nothing to show
		{index: 4, keys: "b=9"},      // the servers were restored
	}}
	srv := httptest.NewServer(agent)
	defer srv.Close()
	done := agent.done
	f, out, errOut := newTestFactory(srv.URL)
	root := f.Root("ctl", "Test", "Test.", &cobra.Command{Use: "version", Run: func(*cobra.Command, []string) {}}, newKeysCommand(f))
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		<-done
		cancel()
	}()
	if code := f.Run(ctx, root, []string{"keys", "-watch"}); code != 130 {
		t.Errorf("exit code %d, want 130", code)
	}
	want := `{"Event":"current","Index":10,"Key":"a","Row":"1"}
{"Event":"current","Index":10,"Key":"b","Row":"1"}
{"Event":"changed","Index":12,"Key":"a","Row":"2"}
{"Event":"added","Index":15,"Key":"c","Row":"1"}
{"Event":"removed","Index":15,"Key":"a","Row":"2"}
{"Event":"changed","Index":4,"Key":"b","Row":"9"}
{"Event":"removed","Index":4,"Key":"c","Row":"1"}
`
	if d := cmp.Diff(out.String(), want); d != "" {
		t.Errorf("events (- got, + want):\n%s", d)
	}
	if want := "Unexpected response code: 500 (trouble); retrying in 250ms\n"; errOut.String() != want {
		t.Errorf("standard error %q, want %q", errOut, want)
	}
	agent.mu.Lock()
	defer agent.mu.Unlock()
	if d := cmp.Diff(agent.requests, []string{"", "10", "12", "", "15", "16", "4"}); d != "" {
		t.Errorf("indexes asked for (- got, + want):\n%s", d)
	}
}

func TestWatchExits(t *testing.T) {
	// The first call of Go's signal package starts a goroutine, which must not belong to a bubble.
	_, stop := signal.NotifyContext(t.Context(), os.Interrupt)
	stop()
	t.Parallel()
	for _, c := range []struct {
		name, args string
		steps      []step
		terminal   bool
		code       int
		out, err   string
	}{
		{name: "no watch", args: "keys", steps: []step{{index: 1, keys: "a=1"}}, out: "Key  Value\na    1\n"},
		{name: "--once ends with the first change", args: "keys -watch -once", steps: []step{{index: 1, keys: "a=1"}, {index: 2, keys: "a=1"}, {index: 3, keys: "a=2"}},
			out: `{"Event":"current","Index":1,"Key":"a","Row":"1"}` + "\n" + `{"Event":"changed","Index":3,"Key":"a","Row":"2"}` + "\n"},
		{name: "--once alone", args: "keys -once", code: 1, err: "--once requires --watch\n"},
		{name: "negative time", args: "keys -timeout -1s", code: 1, err: "--timeout -1s is negative\n"},
		{name: "time ran out: a watch ends well", args: "keys -watch -timeout 100ms", steps: []step{{index: 1, keys: "a=1"}}, out: `{"Event":"current","Index":1,"Key":"a","Row":"1"}` + "\n"},
		{name: "time ran out waiting for a change", args: "keys -watch -once -timeout 100ms -exit-codes detailed", steps: []step{{index: 1, keys: "a=1"}}, code: 15,
			out: `{"Event":"current","Index":1,"Key":"a","Row":"1"}` + "\n", err: "Nothing changed within 100ms.\n"},
		{name: "time ran out before the first answer", args: "keys -timeout 50ms -exit-codes detailed", code: 15, err: "no response within 50ms (--timeout): Get \""},
		{name: "the first read fails", args: "keys -watch", steps: []step{{status: 500}}, code: 1, err: "Unexpected response code: 500 (trouble)"},
		{name: "no rows at first", args: "keys -watch -once", steps: []step{{index: 1}, {index: 2, keys: "a=1"}}, out: `{"Event":"added","Index":2,"Key":"a","Row":"1"}` + "\n"},
		{name: "a terminal is painted anew", args: "keys -watch -once -color never", terminal: true, steps: []step{{index: 1, keys: "a=1"}, {index: 2, keys: "a=2"}},
			out: "\x1b[H\x1b[2J\x1b[3JTIME, watching for changes; press Ctrl-C to exit\n\nKey  Value\na    1\n\x1b[H\x1b[2J\x1b[3JTIME, watching for changes; press Ctrl-C to exit\n\nKey  Value\na    2\n"},
		{name: "--jq is applied to every version", args: "keys -watch -once --jq .", steps: []step{{index: 1, keys: "a=1"}, {index: 2, keys: "a=1"}, {index: 3, keys: "a=1 b=2"}},
			out: `["1"]` + "\n" + `["1","2"]` + "\n"},
		{name: "--jq on a terminal", args: "keys -watch -once --jq .[]", terminal: true, steps: []step{{index: 1, keys: "a=1"}, {index: 2, keys: "a=2"}},
			out: "\x1b[H\x1b[2J\x1b[3JTIME, watching for changes; press Ctrl-C to exit\n\n1\n\x1b[H\x1b[2J\x1b[3JTIME, watching for changes; press Ctrl-C to exit\n\n2\n"},
		{name: "--jq with jsonl is applied to every event", args: "keys -watch -once -o jsonl --jq .Event+.Key", steps: []step{{index: 1, keys: "a=1"}, {index: 2, keys: "b=1"}},
			out: "currenta\naddedb\nremoveda\n"},
		{name: "--jq that fails ends a watch", args: "keys -watch --jq .[].x", steps: []step{{index: 1, keys: "a=1"}}, code: 1, err: `--jq: expected an object but got: string ("1")`},
		{name: "a terminal with jsonl gets events", args: "keys -watch -once -o jsonl", terminal: true, steps: []step{{index: 1}, {index: 2, keys: "a=2"}}, out: `{"Event":"added","Index":2,"Key":"a","Row":"2"}` + "\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				got := clitest.Do(t, newKeysCommand, clitest.Run{
					Args: strings.Fields(c.args), Env: map[string]string{"NO_COLOR": "1"}, Terminal: c.terminal,
					Dial: clitest.ServeInMemory(t, &scriptedAgent{steps: c.steps}),
				})
				if got.Code != c.code || !strings.HasPrefix(got.Err, c.err) || (c.err == "") != (got.Err == "") {
					t.Errorf("exit code %d, error %q, want %d, %q", got.Code, got.Err, c.code, c.err)
				}
				if out := clockPattern.ReplaceAllString(got.Out, "TIME"); out != c.out {
					t.Errorf("output\n%q, want\n%q", out, c.out)
				}
			})
		})
	}
}

// cancelingWriter cancels a context on the first write.
type cancelingWriter struct{ cancel context.CancelFunc }

func (c cancelingWriter) Write(p []byte) (int, error) {
	c.cancel()
	return len(p), nil
}

// TestContextCancelsFilter runs an expression with endless results. It does not use the fake clock, which stands still
// while a goroutine runs.
func TestContextCancelsFilter(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, args string
		code       int
	}{
		{"of a read", "keys --jq repeat(1)", 1},
		{"of a watch", "keys -watch --jq repeat(1)", 130},
		{"of an event", "keys -watch -o jsonl --jq repeat(1)", 130},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			srv := httptest.NewServer(&scriptedAgent{steps: []step{{index: 1, keys: "a=1"}}})
			defer srv.Close()
			f, _, _ := newTestFactory(srv.URL)
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			f.Streams.Out = iostreams.NewWriter(cancelingWriter{cancel})
			root := f.Root("ctl", "Test", "Test.", &cobra.Command{Use: "version", Run: func(*cobra.Command, []string) {}}, newKeysCommand(f))
			if code := f.Run(ctx, root, strings.Fields(c.args)); code != c.code {
				t.Errorf("exit code %d, want %d", code, c.code)
			}
		})
	}
}

// newCountCommand returns a command that watches keys and their count.
func newCountCommand(f *cli.Factory) *cobra.Command {
	var conn *agentconn.Conn
	var watch *cli.Watch
	view := cli.View[string]{Columns: []cli.Column[string]{{Name: "Key", Value: func(k string) string { return k }}}}
	cmd := &cobra.Command{Use: "count", RunE: func(cmd *cobra.Command, _ []string) error {
		client, err := conn.Client()
		if err != nil {
			return err
		}
		_, err = cli.ReadDocument(cmd.Context(), watch, view, strings.ToLower, func(q *api.QueryOptions) (cli.Document[string], *api.QueryMeta, error) {
			pairs, meta, err := client.KV().List("", q)
			var d cli.Document[string]
			for _, p := range pairs {
				d.Rows = append(d.Rows, p.Key)
			}
			d.JSON, d.Head = map[string]any{"Keys": d.Rows, "Count": len(d.Rows)}, len(d.Rows)
			d.Text = func(w io.Writer) error {
				_, err := fmt.Fprintln(w, len(d.Rows), "keys")
				return err
			}
			return d, meta, err
		})
		return err
	}}
	out := f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

func TestLongListIsNotRereadForEachChange(t *testing.T) {
	_, stop := signal.NotifyContext(t.Context(), os.Interrupt) // see TestWatchExits
	stop()
	for rows, want := range map[int]int{2_000: 50, 100_000: 11} {
		synctest.Test(t, func(t *testing.T) {
			reads := 0
			newCommand := func(f *cli.Factory) *cobra.Command {
				cmd := &cobra.Command{Use: "list"}
				out, conn := f.Output(cmd), f.ConnectServer(cmd)
				watch := f.Watch(cmd, out, conn)
				cmd.RunE = func(cmd *cobra.Command, _ []string) error {
					if _, err := conn.Client(); err != nil {
						return err
					}
					source := func(*api.QueryOptions) (cli.Document[string], *api.QueryMeta, error) {
						if reads++; reads > 1000 {
							t.Fatal("the watch does not wait between reads")
						}
						return cli.Document[string]{OtherRows: rows}, &api.QueryMeta{LastIndex: uint64(reads)}, nil
					}
					_, err := cli.ReadDocument(cmd.Context(), watch, cli.View[string]{}, strings.Clone, source)
					return err
				}
				return cmd
			}
			got := clitest.Do(t, newCommand, clitest.Run{Args: strings.Fields("list -watch -timeout 9.7s")})
			if reads != want || got.Code != 0 {
				t.Errorf("%d rows: got %d reads, want %d; %+v", rows, reads, want, got)
			}
		})
	}
}

func TestWatchDocument(t *testing.T) {
	t.Parallel()
	steps := []step{{index: 1, keys: "a=1"}, {index: 2, keys: "a=2"}, {index: 3, keys: "a=1 b=1"}}
	for _, c := range []struct {
		name, args string
		terminal   bool
		out        string
	}{
		{"no watch", "count", false, "1 keys\n"},
		{"no watch, as JSON", "count -o json", false, "{\n    \"Count\": 1,\n    \"Keys\": [\n        \"a\"\n    ]\n}\n"},
		{"no watch, filtered", "count --jq .Count", false, "1\n"},
		{"every version of it, filtered", "count -watch -once --jq .Count", false, "1\n2\n"},
		{"a change of the other data is reported, too", "count -watch -once", false, `{"Event":"current","Index":1,"Key":"","Row":1}
{"Event":"current","Index":1,"Key":"a","Row":"a"}
{"Event":"changed","Index":3,"Key":"","Row":2}
{"Event":"added","Index":3,"Key":"b","Row":"b"}
`},
		{"its text is painted anew", "count -watch -once", true, "\x1b[H\x1b[2J\x1b[3JTIME, watching for changes; press Ctrl-C to exit\n\n1 keys\n\x1b[H\x1b[2J\x1b[3JTIME, watching for changes; press Ctrl-C to exit\n\n2 keys\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			srv := httptest.NewServer(&scriptedAgent{steps: steps})
			defer srv.Close()
			got := clitest.Do(t, newCountCommand, clitest.Run{Args: strings.Fields(c.args), Env: map[string]string{"CTL_HTTP_ADDR": srv.URL}, Terminal: c.terminal})
			if out := clockPattern.ReplaceAllString(got.Out, "TIME"); out != c.out || got.Code != 0 || got.Err != "" {
				t.Errorf("%+v\nwant %q", got, c.out)
			}
		})
	}
}

var clockPattern = regexp.MustCompile(`\d\d:\d\d:\d\d`)

func newTestFactory(address string) (f *cli.Factory, out, errOut *bytes.Buffer) {
	streams, out, errOut := iostreams.NewForTest("")
	return &cli.Factory{Streams: streams, LookupEnv: func(name string) (string, bool) { return address, name == "CTL_HTTP_ADDR" }}, out, errOut
}
