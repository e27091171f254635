package delegation_test

import (
	"context"
	"encoding/base64"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	agentacl "github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/agent/delegation"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/test/simulation"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	root        = "secret-of-the-operator"
	maintenance = "/v1/agent/maintenance?enable=true"
	setToken    = "/v1/agent/token/agent?accessor=a1"
)

// fakeServer is a server with an issuer, on an in-memory network.
type fakeServer struct {
	httpapi.Dispatcher
	mux *httpapi.Mux

	mu     sync.Mutex
	tokens map[string]authz.Authorizer
	caller tlsconf.Peer
	off    bool
	// limited is a token with a rate of 0, and usage has the counts by token.
	limited string
	usage   map[string]api.Usage
}

func (s *fakeServer) charge(token, _ string) (excess *httpapi.Excess) {
	s.withLock(func() {
		if token == s.limited {
			excess = &httpapi.Excess{Text: "too many"}
		}
	})
	return excess
}

func (s *fakeServer) count(k api.UsageKey, u api.Usage) {
	s.withLock(func() {
		u.Add(s.usage[k.Token])
		s.usage[k.Token] = u
	})
}

func (s *fakeServer) CanServeLocally(httpapi.Placement, string) bool { return true }
func (s *fakeServer) Strict() authz.Resolver                         { return s }

func (s *fakeServer) Enabled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.off
}

func (s *fakeServer) Resolve(ctx context.Context, token string) (authz.Authorizer, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if resolver := s.tokens[token]; resolver != nil {
		authz.TraceFromContext(ctx).RecordResolve()
		return resolver, nil
	}
	return nil, failure.New(failure.PermissionDenied, failure.TextACLNotFound)
}

func (s *fakeServer) withLock(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// Do is the HTTP API of every agent. Only 10.0.0.1 is in the Raft configuration.
func (s *fakeServer) Do(ctx context.Context, method, path string, q url.Values, body []byte) (int, http.Header, []byte, error) {
	switch path {
	case delegation.Path:
		return inprocess.Transport(s.mux.Do).Do(ctx, method, path, q, body)
	case "/v1/status/peers":
		return http.StatusOK, nil, []byte(`["10.0.0.1:8300"]`), nil
	case "/v1/acl/token/a1":
		return http.StatusOK, nil, []byte(`{"SecretID":"secret-of-db"}`), nil
	}
	return http.StatusForbidden, nil, []byte(failure.TextACLNotFound), nil
}

func authorizerWithRules(list ...rules.Rule) authz.Authorizer {
	return rules.NewSet([]rules.Policy{{Name: "p", Rules: list}}, false)
}

// cluster is a network with the server at 10.0.0.1.
type cluster struct {
	*fakeServer
	t    *testing.T
	net  *simulation.Network
	pool *rpc.Pool
}

func runWithCluster(t *testing.T, test func(t *testing.T, c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, net: simulation.NewNetwork(1)}
		c.fakeServer = c.startServer("10.0.0.1")
		c.pool = rpc.NewPool(rpc.PoolConfig{Dial: c.net.NewHost(netip.MustParseAddr("10.0.0.5")).Dial})
		defer c.pool.Close()
		test(t, c)
	})
}

func (c *cluster) startServer(ip string) *fakeServer {
	all, _ := authz.Open{}.Resolve(c.t.Context(), "")
	s := &fakeServer{tokens: map[string]authz.Authorizer{root: all}, caller: tlsconf.Peer{Node: "db"}}
	s.usage = map[string]api.Usage{}
	issuer, err := delegation.NewIssuer(delegation.IssuerConfig{
		Charge:  s.charge,
		Count:   s.count,
		Address: ip + ":8300",
		ACLs:    s,
		API:     s,
		Members: func() []string { return []string{"db", "web"} },
		Caller: func(context.Context) (p tlsconf.Peer) {
			s.withLock(func() { p = s.caller })
			return p
		},
	})
	c.requireNoError(err)
	s.mux, err = httpapi.NewMux(httpapi.Config{Routes: issuer.Routes(), Dispatcher: s})
	c.requireNoError(err)
	host := c.net.NewHost(netip.MustParseAddr(ip))
	ln, err := host.Listen("tcp", ip+":8300")
	c.requireNoError(err)
	calls, err := rpc.NewServer(rpc.ServerConfig{Listener: ln}, issuer.RegisterRPC())
	c.requireNoError(err)
	var running sync.WaitGroup
	running.Go(func() { _ = calls.Run(c.t.Context(), func() {}) })
	c.t.Cleanup(func() {
		host.Kill()
		running.Wait()
	})
	return s
}

func (c *cluster) requireNoError(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) newAgent(node string, api client.Transport) *delegation.Agent {
	return &delegation.Agent{
		Node:        node,
		ACLsEnabled: func() bool { return true },
		API:         api,
		Pool:        c.pool,
		ServiceName: func(id string) string { return strings.TrimSuffix(id, "-1") },
	}
}

// issueCredential returns a credential for a request to the node db.
func (c *cluster) issueCredential(token, method, uri string) string {
	c.t.Helper()
	req := delegation.Request{Node: "db", Method: method, URI: uri}
	credential, err := c.newAgent("s1", c).Exchange(c.t.Context(), token, req)
	c.requireNoError(err)
	return credential
}

// sendRequest sends a request to the agent of a node. It returns what the handler resolves the credential to, and the
// body.
func (c *cluster) sendRequest(node, credential, method, uri string) (auth authz.Authorizer, body string, err error) {
	resolver, err := agentacl.NewResolver(agentacl.Config{Enabled: true, Node: node, API: client.New(c)})
	c.requireNoError(err)
	r := httptest.NewRequestWithContext(c.t.Context(), method, uri, nil)
	r.Header.Set("X-Consul-Token", credential)
	c.newAgent(node, c).Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		body = string(text)
		auth, err = resolver.Resolve(r.Context(), credential)
	})).ServeHTTP(httptest.NewRecorder(), r)
	return auth, body, err
}

func TestEveryUseOfACredentialIsChargedToItsToken(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *cluster) {
		credential := c.issueCredential(root, "PUT", maintenance)
		_, _, err := c.sendRequest("db", credential, "PUT", maintenance)
		c.requireNoError(err)
		c.withLock(func() { c.limited = root })
		start := time.Now()
		_, _, err = c.sendRequest("db", credential, "PUT", maintenance)
		if took := time.Since(start); !failure.Is(err, failure.RateLimited) || took < httpapi.ExcessDelay {
			t.Errorf("with a limit: got %v after %v, want a delayed rate limit error", err, took)
		}
		c.withLock(func() {
			if got, want := c.usage[root], (api.Usage{Reads: 1, Rejections: 1}); got != want {
				t.Errorf("counted %+v, want %+v", got, want)
			}
		})
	})
}

func TestCredentialIsValidForOneRequestOnOneNode(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *cluster) {
		credential := c.issueCredential(root, "PUT", maintenance)
		for part := range strings.SplitSeq(credential, ".") {
			if decoded, _ := base64.RawURLEncoding.DecodeString(part); strings.Contains(part+string(decoded), root) {
				t.Fatalf("the credential %q contains the token", credential)
			}
		}
		resolver, _, err := c.sendRequest("DB", credential, "PUT", maintenance)
		if err != nil || !resolver.Allow(authz.Node, "db", authz.Write) {
			t.Fatalf("the request that it is for: got %v, want node:write on db", err)
		}
		if resolver.Allow(authz.Node, "web", authz.Read) || resolver.Allow(authz.Agent, "db", authz.Read) ||
			resolver.Allow(authz.Key, "a", authz.Read) || resolver.Allow(authz.ACL, "", authz.Read) {
			t.Error("the credential of a management token grants more than its request needs")
		}
		issuer := credential[:strings.LastIndex(credential, ".")+1]
		for _, r := range []struct{ name, node, credential, method, uri string }{
			{"another node", "web", credential, "PUT", maintenance},
			{"another parameter", "db", credential, "PUT", "/v1/agent/maintenance?enable=false"},
			{"one more parameter", "db", credential, "PUT", maintenance + "&reason=x"},
			{"another method", "db", credential, "GET", maintenance},
			{"another operation", "db", credential, "GET", "/v1/agent/monitor"},
			{"a route with the same permission", "db", credential, "PUT", "/v1/agent/check/register"},
			{"a route of the servers", "db", credential, "PUT", "/v1/catalog/register"},
			{"a new credential", "db", credential, "GET", delegation.Path + "?node=db&method=GET&uri=/v1/agent/self"},
			{"truncated", "db", credential[:len(credential)-4], "PUT", maintenance},
			{"empty", "db", issuer, "PUT", maintenance},
			{"not base64", "db", issuer + "!", "PUT", maintenance},
			{"oversized", "db", issuer + strings.Repeat("A", 1<<20), "PUT", maintenance},
		} {
			if _, _, err := c.sendRequest(r.node, r.credential, r.method, r.uri); !failure.Is(err, failure.PermissionDenied) {
				t.Errorf("%s: got %v, want PermissionDenied", r.name, err)
			}
		}
		time.Sleep(delegation.Lifetime) // fake time
		if _, _, err := c.sendRequest("db", credential, "PUT", maintenance); !failure.Is(err, failure.PermissionDenied) {
			t.Errorf("after its lifetime: got %v, want PermissionDenied", err)
		}
		if got := c.issueCredential(root, "PUT", "/v1/agent/leave"); got != "" {
			t.Errorf("a request that cannot be delegated has the credential %q", got)
		}
	})
}

func TestCredentialHasOnlyPermissionsOfItsToken(t *testing.T) {
	for _, r := range []struct {
		method, uri string
		rule        rules.Rule
		access      authz.Access
	}{
		{"GET", "/v1/agent/self", rules.Rule{Resource: authz.Agent, Name: "db", Level: rules.Read}, authz.Read},
		{"GET", "/v1/agent/metrics", rules.Rule{Resource: authz.Agent, Name: "db", Level: rules.Read}, authz.Read},
		{"GET", "/v1/agent/monitor", rules.Rule{Resource: authz.Agent, Name: "db", Level: rules.Read}, authz.Read},
		{"GET", "/v1/ctl/acl/refused", rules.Rule{Resource: authz.Agent, Name: "db", Level: rules.Read}, authz.Read},
		{"GET", "/v1/agent/members", rules.Rule{Resource: authz.Node, Name: "web", Level: rules.Read}, authz.Read},
		{"GET", "/v1/ctl/diagnose?member=a", rules.Rule{Resource: authz.Operator, Level: rules.Read}, authz.Read},
		{"PUT", maintenance, rules.Rule{Resource: authz.Node, Name: "db", Level: rules.Write}, authz.Write},
		{"PUT", "/v1/agent/service/maintenance/api-1", rules.Rule{Resource: authz.Service, Name: "api", Level: rules.Write}, authz.Write},
	} {
		runWithCluster(t, func(t *testing.T, c *cluster) {
			c.tokens["enough"], c.tokens["nothing"] = authorizerWithRules(r.rule), authorizerWithRules()
			for token, want := range map[string]bool{"enough": true, "nothing": false} {
				resolver, _, err := c.sendRequest("db", c.issueCredential(token, r.method, r.uri), r.method, r.uri)
				c.requireNoError(err)
				if got := resolver.Allow(r.rule.Resource, r.rule.Name, r.access); got != want {
					t.Errorf("%s %s with the token %q: allowed = %t, want %t", r.method, r.uri, token, got, want)
				}
			}
		})
	}
}

func TestOnlyServersOfTheRaftConfigurationIssueCredentials(t *testing.T) {
	runWithCluster(t, func(t *testing.T, c *cluster) {
		req := delegation.Request{Node: "db", Method: "PUT", URI: maintenance}
		forged, err := c.newAgent("evil", c.startServer("10.0.0.66")).Exchange(t.Context(), root, req)
		c.requireNoError(err)
		if _, _, err := c.sendRequest("db", forged, "PUT", maintenance); !failure.Is(err, failure.PermissionDenied) {
			t.Errorf("a credential of another issuer: got %v, want PermissionDenied", err)
		}
		credential := c.issueCredential(root, "PUT", maintenance)
		c.withLock(func() { c.off = true })
		if _, _, err := c.sendRequest("db", credential, "PUT", maintenance); err == nil {
			t.Error("a server that checks no tokens has granted permissions")
		}
	})
}

func TestTokenOfANodeGoesOnlyToThatNode(t *testing.T) {
	const secret = `{"Token":"secret-of-db"}`
	for _, r := range []struct {
		name, token string
		caller      tlsconf.Peer
		want        string
	}{
		{"the node", root, tlsconf.Peer{Node: "db"}, secret},
		{"a server", root, tlsconf.Peer{Server: true}, secret},
		{"another node that claims the name", root, tlsconf.Peer{Node: "web"}, ""},
		{"a certificate without a node", root, tlsconf.Peer{}, ""},
		{"an operator without acl:write", "agent", tlsconf.Peer{Node: "db"}, ""},
	} {
		runWithCluster(t, func(t *testing.T, c *cluster) {
			c.caller = r.caller
			c.tokens["agent"] = authorizerWithRules(rules.Rule{Resource: authz.Agent, Name: "db", Level: rules.Write})
			_, body, err := c.sendRequest("db", c.issueCredential(r.token, "PUT", setToken), "PUT", setToken)
			if body != r.want || (err == nil) != (r.want != "") {
				t.Errorf("%s: got %q, %v, want %q", r.name, body, err, r.want)
			}
		})
	}
}

func TestStreamClosesWhenTokenIsDeleted(t *testing.T) {
	for deleted, want := range map[time.Duration]time.Duration{
		5 * delegation.Lifetime:      5 * delegation.Lifetime,
		2 * delegation.MaxStreamTime: delegation.MaxStreamTime,
	} {
		runWithCluster(t, func(t *testing.T, c *cluster) {
			const uri = "/v1/agent/monitor"
			start := time.Now()
			defer time.AfterFunc(deleted, func() { c.withLock(func() { delete(c.tokens, root) }) }).Stop()
			c.newAgent("db", c).Serve(t.Context(), c.issueCredential(root, "GET", uri), "GET", uri, func(ctx context.Context) { <-ctx.Done() })
			if got := time.Since(start); (got - want).Abs() > 5*time.Second {
				t.Errorf("token deleted after %v: the stream ended after %v, want %v", deleted, got, want)
			}
		})
	}
}
