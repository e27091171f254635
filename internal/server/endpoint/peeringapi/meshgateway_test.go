package peeringapi_test

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/peering"
)

// startMeshGateway runs a mesh gateway for connections to the named server, and returns its address. It forwards each
// connection to the first address that the cluster lists for the server.
func (c *cluster) startMeshGateway(server string) string {
	c.t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		c.t.Fatal(err)
	}
	runInBackground(c.t, func(ctx context.Context) {
		defer context.AfterFunc(ctx, func() { _ = ln.Close() })()
		for {
			from, err := ln.Accept()
			if err != nil {
				return
			}
			_, body := c.do("GET /v1/ctl/peering-servers")
			var servers map[string][]string
			if json.Unmarshal([]byte(body), &servers) != nil || len(servers[server]) == 0 {
				_ = from.Close()
				continue
			}
			to, err := net.Dial("tcp", servers[server][0])
			if err != nil {
				_ = from.Close()
				continue
			}
			for _, pair := range [][2]net.Conn{{from, to}, {to, from}} {
				go func() {
					_, _ = io.Copy(pair[0], pair[1])
					_, _ = pair[0].Close(), pair[1].Close()
				}()
			}
		}
	})
	port := ln.Addr().(*net.TCPAddr).Port
	r := &catalog.Registration{
		Node: catalog.Node{Node: "gw", Address: "127.0.0.1"}, Service: &catalog.Service{ID: "gw", Service: "gw", Kind: api.KindMeshGateway, Port: port},
	}
	if _, err := c.Apply(c.t.Context(), catalog.TypeRegister, r); err != nil {
		c.t.Fatal(err)
	}
	return ln.Addr().String()
}

// TestThroughMeshGateways connects two clusters whose servers reach only the mesh gateways.
func TestThroughMeshGateways(t *testing.T) {
	t.Parallel()
	a, b := startCluster(t, "dc1", idA, authz.Open{}), startCluster(t, "dc1", idB, authz.Open{})
	a.becomeLeader()
	b.becomeLeader()
	const entry = `{"Kind":"mesh","Peering":{"PeerThroughMeshGateways":true}}`
	a.writeConfigEntry("mesh", "mesh", entry)
	b.writeConfigEntry("mesh", "mesh", entry)
	if status, body := a.do(`POST /v1/peering/token {"PeerName":"b"}`); status == 200 || !strings.Contains(body, "this datacenter has no healthy mesh gateway") {
		t.Errorf("a token without a gateway: %d %s", status, body)
	}
	server := "server.dc1.peering." + idA + ".consul"
	outer, inner := a.startMeshGateway(server), b.startMeshGateway(server)
	token := a.generateToken("b")
	if text, err := base64.StdEncoding.DecodeString(token); err != nil || !strings.Contains(string(text), `"ServerAddresses":["`+outer+`"]`) {
		t.Errorf("the token is %s, %v, want the address of the gateway, %s", text, err, outer)
	}
	if status, body := b.establish("a", token); status != 200 {
		t.Fatalf("establish: %d %s", status, body)
	}
	a.awaitState("b", peering.Active)
	b.awaitState("a", peering.Active)
	a.registerInstance("n1", "web", api.Passing)
	a.exportServices("b", "web")
	b.awaitStatus("a", "web", "passing")
	b.dialed.Range(func(address, _ any) bool {
		if address != inner {
			t.Errorf("the server has connected to %s, want only the gateway, %s", address, inner)
		}
		return true
	})
	if _, body := b.do("GET /v1/ctl/peering-servers"); !strings.Contains(body, `"`+server+`":["`+outer+`"]`) {
		t.Errorf("gateways find %s, want the gateway of the other cluster, %s", body, outer)
	}
}

// TestServersOfHostileClusters checks where mesh gateways pass connections if other clusters name this one, or each
// other.
func TestServersOfHostileClusters(t *testing.T) {
	t.Parallel()
	a := startCluster(t, "dc1", idA, authz.Open{})
	a.writeConfigEntry("mesh", "mesh", `{"Kind":"mesh","Peering":{"PeerThroughMeshGateways":true}}`)
	a.registerInstance("n1", "web", api.Passing) // the node has the address 10.0.0.1
	a.servers.Store(&[]string{"10.0.0.9:8503"})
	const own = "server.dc1.peering." + idA + ".consul"
	for _, p := range []struct {
		name, server string
		addresses    []string
	}{
		{"honest", "server.dc1.peering.b.consul", []string{"192.0.2.1:8443"}},
		{"impostor", "server.dc1.peering.b.consul", []string{"192.0.2.2:8443"}},
		{"like-this", strings.Replace(own, "dc1", "DC1", 1), []string{"192.0.2.3:8443"}},
		{"inwards", "server.dc1.peering.c.consul", []string{"127.0.0.1:8501", "localhost:8501", "inner.test:8501", "unknown.test:8501", "10.0.0.1:8501", "192.0.2.4:8443"}},
	} {
		row := &peering.Peering{ID: p.name, PeerID: p.name, State: peering.Active, Addresses: p.addresses, Remote: peering.Cluster{ServerName: p.server}}
		if done, err := a.Apply(t.Context(), peering.TypeChange, &peering.Change{Name: p.name, Peering: row}); err != nil || done != true {
			t.Fatalf("store the peering %s: %v, %v", p.name, done, err)
		}
	}
	want := `{"` + own + `":["10.0.0.9:8503"],"server.dc1.peering.b.consul":["192.0.2.1:8443"],"server.dc1.peering.c.consul":["192.0.2.4:8443"]}`
	if _, got := a.do("GET /v1/ctl/peering-servers"); strings.TrimSpace(got) != want {
		t.Errorf("gateways find\n%s, want\n%s", got, want)
	}
}
