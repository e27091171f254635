package watcher_test

import (
	"errors"
	"net/http"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/watcher"
)

// fakeNetwork routes requests to agents by host, and records which hosts received any.
type fakeNetwork struct {
	mu        sync.Mutex
	agents    map[string]*fakeAgent
	contacted []string
}

// RoundTrip implements http.RoundTripper.
func (n *fakeNetwork) RoundTrip(r *http.Request) (*http.Response, error) {
	n.mu.Lock()
	a := n.agents[r.URL.Host]
	if !slices.Contains(n.contacted, r.URL.Host) {
		n.contacted = append(n.contacted, r.URL.Host)
	}
	n.mu.Unlock()
	if a == nil {
		return nil, errors.New("connection refused")
	}
	return a.RoundTrip(r)
}

// TestFallbackToAnotherMember loses the configured agent: the watcher must use a member that was
// alive, and return to the configured agent.
func TestFallbackToAnotherMember(t *testing.T) {
	const members = `[{"Name":"n1","Addr":"10.0.0.1","Status":1},{"Name":"n2","Addr":"10.0.0.2","Status":1},
		{"Name":"s3","Addr":"10.0.0.3","Status":1,"Tags":{"role":"consul"}},{"Name":"n4","Addr":"10.0.0.4","Status":4},{"Name":"n5","Addr":"10.0.0.5","Status":1}]`
	named := func(name string) *fakeAgent {
		return &fakeAgent{responses: map[string]string{
			"/v1/agent/members": members, "/v1/agent/self": `{"Config":{"NodeName":"` + name + `"}}`,
			"/v1/status/peers": `["10.0.0.2:8300"]`, // s3 is a server only according to gossip
		}}
	}
	for _, c := range []struct {
		name, own, token string
		agents           map[string]*fakeAgent // besides the configured one
		used             string
		contacted        []string
	}{
		{"a server first", "http://10.0.0.1:8500", "", map[string]*fakeAgent{"10.0.0.3:8500": named("s3"), "10.0.0.2:8500": named("n2")}, "s3",
			[]string{"10.0.0.1:8500", "10.0.0.3:8500"}},
		{"a server that listens on loopback", "http://10.0.0.1:8500", "", map[string]*fakeAgent{"10.0.0.2:8500": named("n2")}, "n2",
			[]string{"10.0.0.1:8500", "10.0.0.3:8500", "10.0.0.2:8500"}},
		{"an address of another node", "http://10.0.0.1:8500", "", map[string]*fakeAgent{"10.0.0.2:8500": named("x"), "10.0.0.5:8500": named("n5")}, "n5",
			[]string{"10.0.0.1:8500", "10.0.0.3:8500", "10.0.0.2:8500", "10.0.0.5:8500"}},
		{"no token without encryption", "http://10.0.0.1:8500", "flag", map[string]*fakeAgent{"10.0.0.2:8500": named("n2")}, "", []string{"10.0.0.1:8500"}},
		{"a token only for the Raft configuration", "https://127.0.0.1:8501", "flag", map[string]*fakeAgent{"10.0.0.2:8501": named("n2")}, "n2",
			[]string{"127.0.0.1:8501", "10.0.0.2:8501"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				configured := named("n1")
				n := &fakeNetwork{agents: c.agents}
				n.agents[c.contacted[0]] = configured
				endpoint := func(address string) (api.Endpoint, error) {
					return api.Endpoint{Name: address, URL: address, HTTP: &http.Client{Transport: n}}, nil
				}
				first, _ := endpoint(c.own)
				s, err := watcher.New(watcher.Config{Endpoints: []api.Endpoint{first}, MemberEndpoint: endpoint, TokenSource: c.token})
				if err != nil {
					t.Fatal(err)
				}
				defer runInBackground(s)()
				time.Sleep(10 * time.Second)
				configured.set(func(a *fakeAgent) { a.down = true })
				time.Sleep(10 * time.Second)
				conn := s.Current().Connection
				if c.used == "" {
					if conn.Link != source.Lost {
						t.Errorf("connected to %s at %s", conn.Agent.Node, conn.Address)
					}
				} else if conn.Link != source.Connected || conn.Agent.Node != c.used || conn.Instead != c.own {
					t.Errorf("%v to %s at %s instead of %q, want %s", conn.Link, conn.Agent.Node, conn.Address, conn.Instead, c.used)
				}
				if !slices.Equal(n.contacted, c.contacted) {
					t.Errorf("requests to %v, want %v", n.contacted, c.contacted)
				}
				configured.set(func(a *fakeAgent) { a.down = false })
				time.Sleep(10 * time.Second)
				if conn := s.Current().Connection; conn.Link != source.Connected || conn.Agent.Node != "n1" || conn.Instead != "" || conn.Address != c.own {
					t.Errorf("afterwards %v to %s at %s instead of %q", conn.Link, conn.Agent.Node, conn.Address, conn.Instead)
				}
			})
		})
	}
}
