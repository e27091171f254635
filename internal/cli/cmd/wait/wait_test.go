package wait

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/spf13/cobra"
)

// newFastCommand is the command with very short intervals.
func newFastCommand(f *cli.Factory) *cobra.Command {
	return newWaitCommand(f, time.Millisecond, time.Millisecond)
}

// response is one response of an agent whose state changes.
type response struct {
	status int
	index  int
	body   string
}

// scriptedAgent returns its responses in order, and blocks after the last one until the client disconnects. It records
// the requests.
type scriptedAgent struct {
	responses []response

	mu       sync.Mutex
	requests []string
}

func (c *scriptedAgent) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.mu.Lock()
	n := len(c.requests)
	c.requests = append(c.requests, r.URL.RequestURI())
	c.mu.Unlock()
	if n >= len(c.responses) {
		<-r.Context().Done()
		return
	}
	a := c.responses[n]
	w.Header().Set("X-Consul-Index", fmt.Sprint(a.index))
	if a.status != 0 {
		w.WriteHeader(a.status)
	}
	_, _ = w.Write([]byte(a.body))
}

func instanceJSON(id, status string) string {
	return fmt.Sprintf(`{"Node":{"Node":"n1"},"Service":{"ID":%q,"Service":"web"},"Checks":[{"Status":%q}]}`, id, status)
}

func TestWait(t *testing.T) {
	const web = "/v1/health/service/web"
	tests := []struct {
		name      string
		args      string
		responses []response
		code      int
		out       string
		err       string
		requests  []string // not checked if nil
	}{
		{
			name: "leader, through no leader and a failing agent", args: "leader",
			responses: []response{{body: `""`}, {status: 500, body: "No cluster leader"}, {body: `"10.0.0.1:8300"`}},
			out:       "leader: 10.0.0.1:8300\n",
		},
		{
			name: "only members that are alive count", args: "members=2",
			responses: []response{
				{body: `[{"Name":"a","Status":1},{"Name":"b","Status":4},{"Name":"c","Status":3}]`},
				{body: `[{"Name":"b","Status":1},{"Name":"a","Status":1}]`},
			},
			out: "members=2: 2 alive (a, b)\n",
		},
		{
			name: "exactly so many members", args: "-timeout=100ms members=1", code: 15,
			responses: []response{{body: `[{"Name":"a","Status":1},{"Name":"b","Status":1}]`}},
			err:       "Condition not met after 100ms (-timeout): members=1. Last state: 2 alive (a, b)\n",
		},
		{
			name: "a service, by its index", args: "service/web passing>=2",
			responses: []response{
				{index: 7, body: `[]`},
				{index: 9, body: "[" + instanceJSON("w1", "passing") + "," + instanceJSON("w2", "warning") + "]"},
				{index: 12, body: "[" + instanceJSON("w1", "passing") + "," + instanceJSON("w2", "passing") + "]"},
			},
			out:      "service/web passing>=2: 2 passing (w1 on n1, w2 on n1), of 2 registered\n",
			requests: []string{web, web + "?index=7", web + "?index=9"},
		},
		{
			name: "an index that went back begins anew", args: "service/web",
			responses: []response{{index: 9, body: `[]`}, {index: 3, body: `[]`}, {index: 4, body: "[" + instanceJSON("w1", "passing") + "]"}},
			out:       "service/web passing>=1: 1 passing (w1 on n1), of 1 registered\n",
			requests:  []string{web, web + "?index=9", web},
		},
		{
			name: "no instance any more", args: "service/web passing=0",
			responses: []response{{index: 5, body: "[" + instanceJSON("w1", "passing") + "]"}, {index: 6, body: `[]`}},
			out:       "service/web passing=0: 0 passing, of 0 registered\n",
		},
		{
			name: "a key that comes", args: "kv /a/b",
			responses: []response{{status: 404, index: 4}, {index: 5, body: `[{"Key":"a/b","Value":"eA=="}]`}},
			out:       "kv a/b: exists\n", requests: []string{"/v1/kv/a/b", "/v1/kv/a/b?index=4"},
		},
		{
			name: "a key's value", args: "kv a=x=y",
			responses: []response{{index: 4, body: `[{"Key":"a","Value":"eA=="}]`}, {index: 5, body: `[{"Key":"a","Value":"eD15"}]`}},
			out:       "kv a=x=y: the value matches\n",
		},
		{
			name: "the same without saying that it is a key", args: "a/b=x",
			responses: []response{{index: 4, body: `[{"Key":"a/b","Value":"eA=="}]`}},
			out:       "kv a/b=x: the value matches\n",
		},
		{
			name: "an empty value", args: "kv a=", responses: []response{{index: 4, body: `[{"Key":"a","Value":null}]`}},
			out: "kv a=: the value matches\n",
		},
		{
			name: "time runs out while it blocks", args: "-timeout=100ms kv a=y", code: 15,
			responses: []response{{index: 4, body: `[{"Key":"a","Value":"eA=="}]`}},
			err:       "Condition not met after 100ms (-timeout): kv a=y. Last state: the key has a different value (1 byte)\n",
		},
		{
			name: "a refused token ends it at once", args: "kv a", code: 12,
			responses: []response{{status: 403, body: "Permission denied"}},
			err:       "Error waiting for kv a: ",
		},
		{
			name: "a new cluster has no tokens yet", args: "leader",
			responses: []response{
				{status: 403, body: "ACL system must be bootstrapped before making any requests that require authorization: ACL not found"},
				{body: `"10.0.0.1:8300"`},
			},
			out: "leader: 10.0.0.1:8300\n",
		},
		{
			name: "as data", args: "-o name leader", responses: []response{{body: `"10.0.0.1:8300"`}}, out: "leader\n",
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				agent := &scriptedAgent{responses: test.responses}
				got := clitest.Do(t, newFastCommand, clitest.Run{Args: append([]string{"wait"}, strings.Fields(test.args)...), Dial: clitest.ServeInMemory(t, agent)})
				if got.Code != test.code || got.Out != test.out {
					t.Errorf("got %d %q, want %d %q", got.Code, got.Out, test.code, test.out)
				}
				if (test.err == "") != (got.Err == "") || !strings.HasPrefix(got.Err, test.err) {
					t.Errorf("standard error %q, want it to begin with %q", got.Err, test.err)
				}
				if test.requests != nil && strings.Join(agent.requests, " ") != strings.Join(test.requests, " ") {
					t.Errorf("asked %q, want %q", agent.requests, test.requests)
				}
			})
		})
	}
}

func TestUnreachableIsWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nobody := func(context.Context, string, string) (net.Conn, error) { return nil, syscall.ECONNREFUSED }
		got := clitest.Do(t, newFastCommand, clitest.Run{Args: []string{"wait", "-timeout=50ms", "leader"}, Dial: nobody})
		if got.Code != 15 || !strings.Contains(got.Err, "connection refused") {
			t.Errorf("got %d %q, want 15 and why nothing was answered", got.Code, got.Err)
		}
	})
}

func TestInvalidConditions(t *testing.T) {
	clitest.Check(t, newFastCommand, []clitest.Case{
		{Name: "none", Args: "wait", Code: 1, Err: "missing condition: use leader, members=N, service/NAME or kv KEY\n"},
		{Name: "unknown", Args: "wait node/n1", Code: 1, Err: `unknown condition "node/n1": use leader,`},
		{Name: "a misspelt condition is no key", Args: "wait member=3", Code: 1, Err: `unknown condition "member=3": use leader,`},
		{Name: "a value without a key", Args: "wait =3", Code: 1, Err: `unknown condition "=3": use leader,`},
		{Name: "no number", Args: "wait members=many", Code: 1, Err: `invalid condition "members=many": use members=N or members>=N`},
		{Name: "negative", Args: "wait members=-1", Code: 1, Err: `invalid condition "members=-1"`},
		{Name: "no equal sign", Args: "wait members>3", Code: 1, Err: `invalid condition "members>3"`},
		{Name: "no service", Args: "wait service/", Code: 1, Err: "missing service name: use service/NAME\n"},
		{Name: "another word behind a service", Args: "wait service/web failing>=1", Code: 1, Err: `invalid condition "failing>=1": use passing=N`},
		{Name: "no key", Args: "wait kv", Code: 1, Err: "missing key: "},
		{Name: "empty key", Args: "wait kv =x", Code: 1, Err: `missing key in "=x"`},
		{Name: "two", Args: "wait leader kv", Code: 1, Err: `unexpected "kv" after leader: specify only one condition`},
		{Name: "negative time", Args: "wait -timeout=-1s leader", Code: 1, Err: "-timeout -1s is negative; use 0 for no timeout\n"},
	})
}
