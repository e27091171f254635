package dnsapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
)

// zone answers queries with the records of their name and type.
type zone map[string]string

// HandleQuery implements Server.
func (z zone) HandleQuery(_ context.Context, packet []byte, _ netip.Addr) []byte {
	var q, m dns.Msg
	if q.Unpack(packet) != nil {
		return nil
	}
	m.SetReply(&q)
	if text := z[q.Question[0].Name+" "+dns.TypeToString[q.Question[0].Qtype]]; text != "" {
		rr, err := dns.NewRR(q.Question[0].Name + " 5 IN " + text)
		if err != nil {
			panic(err)
		}
		m.Answer = append(m.Answer, rr)
	} else {
		m.Rcode = dns.RcodeNameError
	}
	out, err := m.Pack()
	if err != nil {
		panic(err)
	}
	return out
}

type localDispatcher struct{}

func (localDispatcher) CanServeLocally(httpapi.Placement, string) bool { return true }
func (localDispatcher) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("the route is local")
}

// rulesAsToken resolves a token whose secret is the text of its rules.
type rulesAsToken struct{}

func (rulesAsToken) Resolve(_ context.Context, token string) (authz.Authorizer, error) {
	list, err := rules.Parse(token)
	return rules.NewSet([]rules.Policy{{Name: "p", Rules: list}}, false), err
}

func TestDNSTokenRevealsNothingToNarrowerTokens(t *testing.T) {
	const (
		agent    = `agent "n1" { policy = "read" } `
		services = `service_prefix "" { policy = "read" } `
		nodes    = `node_prefix "" { policy = "read" } `
	)
	for _, c := range []struct {
		name, dnsToken, token string
		want                  int
	}{
		{"the server is anonymous", "", agent, 200},
		{"the client has the DNS token", agent, agent, 200},
		{"the client may read everything", "dns", agent + services + nodes, 200},
		{"no permission for the agent", "", services + nodes, 403},
		{"no permission for services", "dns", agent + nodes, 403},
		{"no permission for nodes", "dns", agent + services, 403},
		{"one service is denied", "dns", agent + services + nodes + `service "db" { policy = "deny" }`, 403},
	} {
		a := &API{Server: zone{}, Authz: rulesAsToken{}, DNSToken: func() string { return c.dnsToken }, NodeName: "n1"}
		mux, err := httpapi.NewMux(httpapi.Config{Routes: a.Routes(), Dispatcher: localDispatcher{}})
		if err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		target := "/v1/ctl/dns?name=db.service.consul&token=" + url.QueryEscape(c.token)
		if mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil)); w.Code != c.want {
			t.Errorf("%s: got %d %s, want %d", c.name, w.Code, w.Body, c.want)
		}
	}
}

func TestQueries(t *testing.T) {
	z := zone{"web.service.consul. SRV": "SRV 1 1 8080 n1.node.dc1.consul.", "n1.node.consul. A": "A 10.0.0.1", "web.service.consul. A": "A 10.0.0.9"}
	for _, c := range []struct {
		name, query string
		server      Server
		status      int
		want        string
	}{
		{"the first type with records", "name=web.service.consul", z, 200, "NOERROR SRV 5 1 1 8080 n1.node.dc1.consul."},
		{"another type if there are none", "name=n1.node.consul.", z, 200, "NOERROR A 5 10.0.0.1"},
		{"the requested type", "name=web.service.consul&type=a", z, 200, "NOERROR A 5 10.0.0.9"},
		{"no records", "name=none.service.consul", z, 200, "NXDOMAIN"},
		{"no name", "", z, 400, "valid DNS name, such as web.service.consul"},
		{"a label that is too long", "name=" + strings.Repeat("a", 64) + ".consul", z, 400, "is not a valid DNS name"},
		{"an unknown type", "name=web.service.consul&type=none", z, 400, "type=none is not a valid record type"},
		{"DNS is disabled", "name=web.service.consul", nil, 404, "ports.dns"},
	} {
		t.Run(c.name, func(t *testing.T) {
			a := &API{Server: c.server, Authz: authz.Open{}, NodeName: "n1", Domains: []string{"consul"}, Address: "10.0.0.1:8600"}
			mux, err := httpapi.NewMux(httpapi.Config{Routes: a.Routes(), Dispatcher: localDispatcher{}})
			if err != nil {
				t.Fatal(err)
			}
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/ctl/dns?"+c.query, nil))
			if w.Code != c.status {
				t.Fatalf("%s: status = %d (%s), want %d", c.query, w.Code, w.Body, c.status)
			}
			if c.status != http.StatusOK {
				if !strings.Contains(w.Body.String(), c.want) {
					t.Errorf("%s: response = %q, want one with %q", c.query, w.Body, c.want)
				}
				return
			}
			var got queryResponse
			if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil {
				t.Fatal(err)
			}
			text := got.Code
			for _, r := range got.Answers {
				text += fmt.Sprintf(" %s %d %s", r.Type, r.TTL, r.Data)
			}
			if q, _ := url.ParseQuery(c.query); text != c.want || got.Name != q.Get("name") || got.Server != a.Address {
				t.Errorf("%s: response = %q for %q of %q, want %q", c.query, text, got.Name, got.Server, c.want)
			}
		})
	}
}

func TestHiddenNodes(t *testing.T) {
	const (
		db = `service "db" { policy = "read" } `
		a  = `node "a" { policy = "read" } `
		b  = `node "b" { policy = "read" } `
	)
	for _, c := range []struct{ name, dnsToken, token, want string }{
		{"nothing", db + a + b, db + a + b, `{}`},
		{"the service", a + b, db + a + b, `{"a":"lacks service:read","b":"lacks service:read"}`},
		{"a node", db + a, db + a + b, `{"b":"lacks node:read"}`},
		{"a node that the client may not read", db + a, db + a, `{}`},
		{"a service that the client may not read", a + b, a + b, `{}`},
	} {
		api := &API{Authz: rulesAsToken{}, DNSToken: func() string { return c.dnsToken }}
		mux, err := httpapi.NewMux(httpapi.Config{Routes: api.Routes(), Dispatcher: localDispatcher{}})
		if err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/ctl/dns/hidden?service=db&node=a&node=b&token="+url.QueryEscape(c.token), nil))
		if got := strings.TrimSpace(w.Body.String()); got != c.want {
			t.Errorf("%s: got %d %s, want %s", c.name, w.Code, got, c.want)
		}
	}
}
