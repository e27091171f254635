package proxy_test

import (
	"crypto/tls"
	"io"
	"net"
	"strconv"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
)

// startGateway starts a mesh gateway that routes connections by SNI.
func startGateway(t testing.TB, a testCA, names map[string]*proxycfg.Endpoints) *sidecar {
	t.Helper()
	return startSidecar(t, a, "gateway", 1, func(s *proxycfg.Snapshot) {
		s.Registration.Kind, s.Rules, s.Gateway = api.KindMeshGateway, nil, &proxycfg.Gateway{EndpointsBySNI: names}
	})
}

func endpointsAt(ports ...int) *proxycfg.Endpoints {
	e := &proxycfg.Endpoints{}
	for _, port := range ports {
		e.Instances = append(e.Instances, instance(port))
	}
	return e
}

// TestMeshGateways connects web to db through a gateway on each side.
func TestMeshGateways(t *testing.T) {
	t.Parallel()
	a, db := newCA(t), newApplication(t)
	dbProxy := startSidecar(t, a, "db", db.port())
	const name = "db.default.dc2.internal." + domain
	remote := startGateway(t, a, map[string]*proxycfg.Endpoints{name: nil})
	local := startGateway(t, a, map[string]*proxycfg.Endpoints{"*.dc2.internal." + domain: endpointsAt(freePort(t), remote.port)})
	through := endpointsAt(local.port)
	through.Instances[0].Gateway = true
	u := upstream(freePort(t), []proxycfg.Endpoint{instance(1)}) // the proxy's port is known only in its datacenter
	u.Gateways = map[string]*proxycfg.Endpoints{"0": through}
	u.Chain.Targets["0"].SNI = "DB" + name[2:]
	web := startSidecar(t, a, "web", freePort(t), withUpstreams(u))
	for _, s := range []*sidecar{dbProxy, remote, local} {
		s.waitForLog("proxy is listening", 1)
	}

	// The remote gateway fetches the instances on demand.
	client := connect(t, u.LocalBindPort)
	needed, changed := remote.needed.Watch()
	for needed == "" {
		<-changed
		needed, changed = remote.needed.Watch()
	}
	if needed != name {
		t.Errorf("the gateway needs %q, want %q", needed, name)
	}
	remote.updateSnapshot(func(s *proxycfg.Snapshot) {
		s.Gateway = &proxycfg.Gateway{EndpointsBySNI: map[string]*proxycfg.Endpoints{name: endpointsAt(dbProxy.port)}}
	})
	sendText(t, client, nil, "hello")
	server := db.next()
	expectText(t, server, "hello")
	sendText(t, server, client, "a response")
	_ = client.CloseWrite()
	if rest, err := io.ReadAll(server); err != nil || len(rest) > 0 {
		t.Errorf("after the end of the data: received %q, %v", rest, err)
	}

	// Connections for which there is no healthy instance.
	web.updateSnapshot(func(s *proxycfg.Snapshot) {
		other := *u
		other.Endpoints = map[string]*proxycfg.Endpoints{"0": {Instances: []proxycfg.Endpoint{{Service: "db"}}}}
		withUpstreams(&other)(s)
	})
	expectClosed(t, connect(t, u.LocalBindPort), true)
	web.waitForLog("the service has no healthy instances", 1)
}

func sendClientHello(c net.Conn, name string) {
	_ = tls.Client(c, &tls.Config{ServerName: name, InsecureSkipVerify: true}).Handshake()
}

// TestMeshGatewayRejects sends what a gateway must not forward.
func TestMeshGatewayRejects(t *testing.T) {
	t.Parallel()
	a, db := newCA(t), newApplication(t)
	g := startGateway(t, a, map[string]*proxycfg.Endpoints{"db": endpointsAt(db.port())})
	g.waitForLog("proxy is listening", 1)
	for _, tt := range []struct {
		name string
		send func(net.Conn)
		log  string
	}{
		{"no TLS", func(c net.Conn) { sendText(t, c, nil, "GET / HTTP/1.1\r\n\r\n") }, "read TLS server name"},
		{"no server name", func(c net.Conn) { sendClientHello(c, "") }, "missing server name"},
		{"an unknown name", func(c net.Conn) { sendClientHello(c, "db2") }, "unknown service"},
	} {
		c, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(g.port))
		if err != nil {
			t.Fatal(err)
		}
		tt.send(c)
		g.waitForLog(tt.log, 1)
		_ = c.Close()
	}
	if n := len(db.accepted); n != 0 {
		t.Errorf("%d refused connections reached an instance", n)
	}
}

// TestMeshGatewayLoop has a peer whose gateways point back at the local one.
func TestMeshGatewayLoop(t *testing.T) {
	t.Parallel()
	a := newCA(t)
	names := map[string]*proxycfg.Endpoints{}
	g := startGateway(t, a, names)
	second := startGateway(t, a, map[string]*proxycfg.Endpoints{"*.west": endpointsAt(g.port)})
	g.updateSnapshot(func(s *proxycfg.Snapshot) {
		s.Gateway = &proxycfg.Gateway{EndpointsBySNI: map[string]*proxycfg.Endpoints{"*.west": endpointsAt(second.port)}}
	})
	second.waitForLog("proxy is listening", 1)
	for range 2 { // also after the first has closed
		sendClientHello(connect(t, g.port), "db.west")
	}
	g.waitForLog("connection loop detected", 1)
	if n := second.log.count("connection loop detected"); n != 0 {
		t.Errorf("%d connections have passed the second gateway twice", n)
	}
}
