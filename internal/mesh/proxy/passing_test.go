package proxy_test

import (
	"crypto/tls"
	"io"
	"net"
	"strconv"
	"testing"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
)

// startGateway starts a mesh gateway that passes connections by server name.
func startGateway(t testing.TB, a authority, names map[string]*proxycfg.Endpoints) *sidecar {
	t.Helper()
	return startSidecar(t, a, "gateway", 1, func(s *proxycfg.Snapshot) {
		s.Registration.Kind, s.Rules, s.Gateway = proxycfg.MeshGateway, nil, &proxycfg.Gateway{Names: names}
	})
}

func to(ports ...int) *proxycfg.Endpoints {
	e := &proxycfg.Endpoints{}
	for _, port := range ports {
		e.Instances = append(e.Instances, instance(port))
	}
	return e
}

// TestMeshGateways connects web to db through a gateway on each side.
func TestMeshGateways(t *testing.T) {
	t.Parallel()
	a, db := newAuthority(t), newApplication(t)
	dbProxy := startSidecar(t, a, "db", db.port())
	const name = "db.default.dc2.internal." + domain
	there := startGateway(t, a, map[string]*proxycfg.Endpoints{name: nil})
	here := startGateway(t, a, map[string]*proxycfg.Endpoints{"*.dc2.internal." + domain: to(freePort(t), there.port)})
	through := to(here.port)
	through.Instances[0].Gateway = true
	u := upstream(freePort(t), []proxycfg.Endpoint{instance(1)}) // the port of the proxy is only known in its datacenter
	u.Gateways = map[string]*proxycfg.Endpoints{"0": through}
	u.Chain.Targets["0"].SNI = "DB" + name[2:]
	web := startSidecar(t, a, "web", freePort(t), calls(u))
	for _, s := range []*sidecar{dbProxy, there, here} {
		s.logged("the proxy accepts connections", 1)
	}

	// The gateway there learns the instances when they are needed.
	client := connect(t, u.LocalBindPort)
	needed, changed := there.needed.Watch()
	for needed == "" {
		<-changed
		needed, changed = there.needed.Watch()
	}
	if needed != name {
		t.Errorf("the gateway needs %q, want %q", needed, name)
	}
	there.change(func(s *proxycfg.Snapshot) {
		s.Gateway = &proxycfg.Gateway{Names: map[string]*proxycfg.Endpoints{name: to(dbProxy.port)}}
	})
	exchange(t, client, nil, "hello")
	server := db.next()
	expect(t, server, "hello")
	exchange(t, server, client, "a response")
	_ = client.CloseWrite()
	if rest, err := io.ReadAll(server); err != nil || len(rest) > 0 {
		t.Errorf("after the end of the data: received %q, %v", rest, err)
	}

	// Connections for which there is no healthy instance.
	web.change(func(s *proxycfg.Snapshot) {
		other := *u
		other.Endpoints = map[string]*proxycfg.Endpoints{"0": {Instances: []proxycfg.Endpoint{{Service: "db"}}}}
		calls(&other)(s)
	})
	expectEnd(t, connect(t, u.LocalBindPort), true)
	web.logged("no instance of the service is healthy", 1)
}

// greet begins a TLS handshake.
func greet(c net.Conn, name string) {
	_ = tls.Client(c, &tls.Config{ServerName: name, InsecureSkipVerify: true}).Handshake() //nolint:gosec // it fails
}

// TestMeshGatewayRefuses sends what a gateway must not pass on.
func TestMeshGatewayRefuses(t *testing.T) {
	t.Parallel()
	a, db := newAuthority(t), newApplication(t)
	g := startGateway(t, a, map[string]*proxycfg.Endpoints{"db": to(db.port())})
	g.logged("the proxy accepts connections", 1)
	for _, tt := range []struct {
		name string
		send func(net.Conn)
		log  string
	}{
		{"no TLS", func(c net.Conn) { exchange(t, c, nil, "GET / HTTP/1.1\r\n\r\n") }, "read the server name"},
		{"no server name", func(c net.Conn) { greet(c, "") }, "contains no server name"},
		{"an unknown name", func(c net.Conn) { greet(c, "db2") }, "the gateway knows no such service"},
	} {
		c, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(g.port))
		if err != nil {
			t.Fatal(err)
		}
		tt.send(c)
		g.logged(tt.log, 1)
		_ = c.Close()
	}
	if n := len(db.accepted); n != 0 {
		t.Errorf("%d refused connections reached an instance", n)
	}
}

// TestMeshGatewayLoop has another cluster whose gateways have the address of the own one.
func TestMeshGatewayLoop(t *testing.T) {
	t.Parallel()
	a := newAuthority(t)
	names := map[string]*proxycfg.Endpoints{}
	g := startGateway(t, a, names)
	second := startGateway(t, a, map[string]*proxycfg.Endpoints{"*.west": to(g.port)})
	g.change(func(s *proxycfg.Snapshot) {
		s.Gateway = &proxycfg.Gateway{Names: map[string]*proxycfg.Endpoints{"*.west": to(second.port)}}
	})
	second.logged("the proxy accepts connections", 1)
	for range 2 { // also after the first has ended
		greet(connect(t, g.port), "db.west")
	}
	g.logged("the connection has returned to this gateway", 1)
	if n := second.log.count("the connection has returned to this gateway"); n != 0 {
		t.Errorf("%d connections have passed the second gateway twice", n)
	}
}
