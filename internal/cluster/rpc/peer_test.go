package rpc

import (
	"context"
	"testing"

	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestOnlyServersMayCallByDefault(t *testing.T) {
	p := newPKI(t)
	m, _ := startMux(t, MuxConfig{Security: p.newTLSStore(nil, nil), Datacenter: "dc1"})
	noMessages := func(context.Context, *testMessage, func(*testMessage) error) error { return nil }
	s, err := NewServer(ServerConfig{Listener: m.GRPCListener()},
		Handle(Method[testMessage, testMessage]{Name: "default.call"}, echoHandler),
		Handle(Method[testMessage, testMessage]{Name: "agents.call", Callers: Agents}, echoHandler),
		HandleStream(Stream[testMessage, testMessage]{Name: "default.stream"}, noMessages),
		HandleStream(Stream[testMessage, testMessage]{Name: "agents.stream", Callers: Agents}, noMessages))
	if err != nil {
		t.Fatal(err)
	}
	startComponent(t, s.Run)
	addr := m.cfg.Listener.Addr().String()
	for _, c := range []struct {
		name   string
		cert   certgen.Options
		server bool
	}{
		{"server", certgen.Options{Role: certgen.Server}, true},
		{"client agent", certgen.Options{Role: certgen.Client}, false},
		{"command line", certgen.Options{Role: certgen.CLI}, false},
		{"server of another datacenter", certgen.Options{Role: certgen.Server, Datacenter: "dc2"}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			pool := newPool(t, PoolConfig{Dial: overTLS(tlsconf.ProtocolRPC, p.issueKeyPair("caller", c.cert))})
			for prefix, allowed := range map[string]bool{"default": c.server, "agents": true} {
				// The declaration of the server counts, not that of the caller.
				call := Method[testMessage, testMessage]{Name: prefix + ".call", Callers: Agents}
				errs := map[string]error{}
				_, errs["call stream"] = Call(t.Context(), pool, addr, call, &testMessage{})
				call.Waits = true
				_, errs["call"] = Call(t.Context(), pool, addr, call, &testMessage{})
				stream := Stream[testMessage, testMessage]{Name: prefix + ".stream", Callers: Agents}
				errs["stream"] = OpenStream(t.Context(), pool, addr, stream, &testMessage{}, func(*testMessage) error { return nil })
				for form, err := range errs {
					if allowed && err != nil || !allowed && !failure.Is(err, failure.PermissionDenied) {
						t.Errorf("%s with callers %q: got %v, want allowed = %v", form, prefix, err, allowed)
					}
				}
			}
		})
	}
}

// A server without a cluster joins that of the first Raft connection that it accepts, so a connection that must be
// rejected must not get that far.
func TestClientCannotAssignAClusterToANewServer(t *testing.T) {
	p := newPKI(t)
	for name, cert := range map[string]certgen.Options{
		"client agent":                 {Role: certgen.Client, Node: "web"},
		"server of another datacenter": {Role: certgen.Server, Datacenter: "dc2"},
	} {
		for form, caller := range map[string]Identity{
			"hello":    fixedIdentity{Cluster: "forged", Server: "s9", Strict: true},
			"no hello": nil,
		} {
			t.Run(name+", "+form, func(t *testing.T) {
				own, err := identity.Open("", "s1", false)
				if err != nil {
					t.Fatal(err)
				}
				before := own.Get()
				m, _ := startMux(t, MuxConfig{Security: p.newTLSStore(nil, nil), Identity: own, Datacenter: "dc1"})
				dial := overTLS(tlsconf.ProtocolRPC, p.issueKeyPair("caller", cert))
				if c, err := dialWithHello(t.Context(), dial, caller, firstByteRaft, "", m.cfg.Listener.Addr().String()); err == nil {
					wantClosedByPeer(t, c)
					c.Close()
				}
				if got := own.Get(); got != before {
					t.Errorf("identity: got %+v, want %+v", got, before)
				}
			})
		}
	}
}
