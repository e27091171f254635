package peeringapi_test

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"io"
	"math/big"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/server/peerlink"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// dialPeer connects to the remote cluster of peering a, as c's server would.
func (c *cluster) dialPeer() *peerlink.Conn {
	c.t.Helper()
	tx, _ := c.db.Read()
	p, _, err := peering.Get(nil, tx, "a")
	if err != nil || p == nil {
		c.t.Fatalf("peering a: %v", err)
	}
	id := &peerlink.Identity{DB: c.db, Datacenter: "dc1"}
	own, err := id.Cluster(nil)
	if err != nil {
		c.t.Fatal(err)
	}
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	conn, _, err := peerlink.Connect(c.t.Context(), dial, id, peerlink.Target{Cluster: p.Remote, Addresses: p.Addresses}, peerlink.Hello{PeerID: p.PeerID, From: own})
	if err != nil {
		c.t.Fatal(err)
	}
	return conn
}

func encodeInstance(t *testing.T, service, id, proxy string, tags ...string) msgp.Raw {
	t.Helper()
	b, err := codec.Encode(&peering.Instance{
		Node: catalog.Node{Node: "n"}, Service: catalog.Service{ID: id, Service: service, Proxy: []byte(proxy), Tags: tags}, Status: api.Passing,
	})
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestHostileMessages sends what no server of this version sends. The connection must be closed, with no other effect.
func TestHostileMessages(t *testing.T) {
	t.Parallel()
	a, b, _, stopB := newPeeredClusters(t)
	stopB()
	for name, s := range map[string]*peerlink.Service{
		"no service":                  nil,
		"an empty service":            {},
		"an empty instance":           {Name: "web", Put: []msgp.Raw{{0x80}}},
		"an absent instance":          {Name: "web", Put: []msgp.Raw{{0xc0}}},
		"an instance of another type": {Name: "web", Put: []msgp.Raw{{0x01}}},
		"an instance of another name": {Name: "web", Put: []msgp.Raw{encodeInstance(t, "db", "x", "")}},
		"a separator in a name":       {Name: "web\x00", Put: []msgp.Raw{encodeInstance(t, "web\x00", "x", "")}},
		"too much in memory":          {Name: "web", Put: []msgp.Raw{encodeInstance(t, "web", "x", "", make([]string, 250_000)...)}},
		"too much":                    {Name: "web", Put: []msgp.Raw{encodeInstance(t, "web", "x", "", strings.Repeat("x", 2<<20))}},
	} {
		conn := b.dialPeer()
		err := conn.Send(&peerlink.Message{Services: []*peerlink.Service{s}})
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		for err == nil {
			err = conn.Receive(&peerlink.Message{})
		}
		a.awaitState("b", peering.Failing)
		a.awaitStatus("b", "web", "none")
		_ = conn.Close()
	}
}

// TestImportedServicesAreLimited lets a cluster export new services until the limit, over several connections.
func TestImportedServicesAreLimited(t *testing.T) {
	t.Parallel()
	a, b, _, stopB := newPeeredClusters(t)
	stopB()
	size := 0
	for i := range 40 {
		conn := b.dialPeer()
		name := "s" + strconv.Itoa(i)
		m := &peerlink.Message{Services: []*peerlink.Service{{Name: name, Put: []msgp.Raw{encodeInstance(t, name, "x", `{"a":1}`, strings.Repeat("x", 64<<10))}}}}
		err := conn.Send(m)
		if err != nil {
			t.Fatal(err)
		}
		if size+m.Msgsize() > 1<<20 {
			for err == nil {
				err = conn.Receive(&peerlink.Message{})
			}
			a.awaitState("b", peering.Failing)
			a.awaitStatus("b", name, "none")
			_ = conn.Close()
			return
		}
		a.awaitStatus("b", name, "passing")
		_ = conn.Close()
		tx, _ := a.db.Read()
		all, err := peering.ImportedServices(nil, tx, "b")
		if err != nil {
			t.Fatal(err)
		}
		size = 0
		for _, s := range all {
			size += s.Msgsize()
			if s.Instances[0].Service.Proxy != nil {
				t.Error("settings of a proxy were imported")
			}
		}
	}
	t.Error("there was no limit")
}

// TestUntrustedClientsLearnNothing connects to a cluster with a certificate of its own, knowing all that former peers
// know: the ID of the peering and the names of the clusters.
func TestUntrustedClientsLearnNothing(t *testing.T) {
	t.Parallel()
	a, b, _, _ := newPeeredClusters(t)
	a.registerInstance("n1", "web", api.Passing)
	a.exportServices("b", "web")
	b.awaitStatus("a", "web", "passing")
	tx, _ := b.db.Read()
	p, _, err := peering.Get(nil, tx, "a")
	if err != nil {
		t.Fatal(err)
	}
	asB, err := (&peerlink.Identity{DB: b.db, Datacenter: "dc1"}).Cluster(nil)
	if err != nil {
		t.Fatal(err)
	}
	other := asB
	other.ServerName = "server.dc1.peering.else"
	for name, h := range map[string]peerlink.Hello{
		"the name of the peer": {PeerID: p.PeerID, From: asB},
		"another name":         {PeerID: p.PeerID, From: other},
		"an unknown peering":   {PeerID: "x", From: asB},
		"a wrong secret":       {PeerID: p.PeerID, From: asB, Secret: "x"},
		"a long name":          {PeerID: p.PeerID, From: peering.Cluster{ServerName: strings.Repeat("x", 300)}},
		"a long Hello":         {PeerID: p.PeerID, From: peering.Cluster{ServerName: "x", Roots: []string{strings.Repeat("x", 200<<10)}}},
	} {
		before := a.warned.Load()
		resp := sendUntrustedHello(t, a.address, h)
		if h.PeerID == "x" && a.warned.Load() != before {
			t.Errorf("%s: anyone can fill the log", name)
		}
		if len(resp) == 0 && strings.HasPrefix(name, "a long") {
			continue
		}
		var w peerlink.Welcome
		size := 4 + int(binary.BigEndian.Uint32(resp))
		if err := codec.Decode(resp[4:size], &w); err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if w.Refused == "" || len(w.Addresses) > 0 || w.Leader != "" {
			t.Errorf("%s: the answer is %+v", name, w)
		}
		if len(resp) > size {
			t.Errorf("%s: received %d bytes after the refusal", name, len(resp)-size)
		}
	}
}

// sendUntrustedHello connects with a self-signed certificate, sends h, and returns everything it receives.
func sendUntrustedHello(t *testing.T, address string, h peerlink.Hello) []byte {
	t.Helper()
	key, _, err := signer.NewKey(ca.KeyEC, 256)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), DNSNames: []string{h.From.ServerName}, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	conn, err := tls.Dial("tcp", address, &tls.Config{
		InsecureSkipVerify: true, MinVersion: tls.VersionTLS13, NextProtos: []string{peerlink.Protocol},
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
	})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	body, err := codec.Encode(&h)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = conn.Write(append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)) // may be rejected before it is fully written
	resp, _ := io.ReadAll(conn)                                                               // the connection may close abruptly
	return resp
}

// TestIdleConnectionsDoNotBlockPeers opens more connections than can be in the handshake at once.
func TestIdleConnectionsDoNotBlockPeers(t *testing.T) {
	t.Parallel()
	a, b := startCluster(t, "dc1", idA, authz.Open{}), startCluster(t, "dc1", idB, authz.Open{})
	a.becomeLeader()
	b.becomeLeader()
	token := a.generateToken("b")
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	for range 100 {
		conn, err := dialer.DialContext(t.Context(), "tcp", a.address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
	}
	if status, body := b.establish("a", token); status != 200 {
		t.Errorf("establish: %d %s", status, body)
	}
}

// TestQuickChangesAreMerged changes an instance much more often than a peer is allowed to write.
func TestQuickChangesAreMerged(t *testing.T) {
	t.Parallel()
	a, b, _, stopB := newPeeredClusters(t)
	stopB()
	a.awaitState("b", peering.Failing)
	conn := b.dialPeer()
	defer conn.Close()
	before, start := a.writes.Load(), time.Now()
	const changes = 3000
	for i := range changes {
		m := &peerlink.Message{Services: []*peerlink.Service{{Name: "web", Put: []msgp.Raw{encodeInstance(t, "web", "x", "", strconv.Itoa(i))}}}}
		if err := conn.Send(m); err != nil {
			t.Fatal(err)
		}
	}
	a.await("last change", func(tx *store.Txn) bool {
		s, _, err := peering.GetImportedService(nil, tx, "b", "web")
		return err == nil && s != nil && s.Instances[0].Service.Tags[0] == strconv.Itoa(changes-1)
	})
	// A burst of 100, 10 per second, and the peering's state.
	if n, limit := a.writes.Load()-before, int64(110+10*time.Since(start).Seconds()); n > limit {
		t.Errorf("%d changes caused %d writes, want at most %d", changes, n, limit)
	}
}

// internalHosts lead to the host itself, to a metadata service, or to the node n1.
var internalHosts = []string{
	"127.0.0.1", "::1", "169.254.169.254", "fe80::1", "0.0.0.0", "0.1.2.3", "::", "10.0.0.1", "::ffff:10.0.0.1", "::127.0.0.1",
	"64:ff9b::a00:1", "2001:db8::1%lo", "fd00:ec2::254", "100.100.100.200", "240.0.0.1", "127.1", "2130706433", "0x7f.0x1",
	"0177.0.0.1", "127.0.0.1.", "[::1]", "localhost", "LocalHost.", "a.localhost", "ip6-localhost", "n1.node.consul",
	"metadata.google.internal", "127.0.0.1/.example", "2002:7f00:1::", "::ffff:0:7f00:1",
}

func lookupIP(_ context.Context, _, host string) (ips []netip.Addr, err error) {
	known := map[string]string{
		"localhost": "127.0.0.1", "ip6-localhost": "::1", "127.1": "127.0.0.1", "n1.node.consul": "::ffff:10.0.0.1",
		"inner.test": "10.0.0.1", "mixed.test": "192.0.2.8 127.0.0.1", "gateway.west": "192.0.2.7",
	}
	for text := range strings.FieldsSeq(known[host]) {
		ips = append(ips, netip.MustParseAddr(text))
	}
	if ips == nil {
		return nil, &net.DNSError{Name: host, IsNotFound: true}
	}
	return ips, nil
}

func TestInternalInstanceAddressesAreRemoved(t *testing.T) {
	t.Parallel()
	a, b, _, stopB := newPeeredClusters(t)
	stopB()
	a.registerInstance("n1", "db", api.Passing)
	a.servers.Store(&[]string{"10.0.0.9:8503"})
	conn := b.dialPeer()
	defer conn.Close()
	outer := []string{"10.0.0.2", "db.example.com"}
	s := &peerlink.Service{Name: "web"}
	for _, host := range slices.Concat(internalHosts, outer) {
		encoded, err := codec.Encode(&peering.Instance{
			Node:    catalog.Node{Node: "n", Address: host, TaggedAddresses: catalog.Labels{"wan": host}},
			Service: catalog.Service{ID: host, Service: "web", Address: host, TaggedAddresses: catalog.Addresses{"wan": {Address: host}}},
		})
		if err != nil {
			t.Fatal(err)
		}
		s.Put = append(s.Put, encoded)
	}
	if err := conn.Send(&peerlink.Message{Services: []*peerlink.Service{s}}); err != nil {
		t.Fatal(err)
	}
	a.await("instances", func(tx *store.Txn) bool {
		found, _, err := peering.GetImportedService(nil, tx, "b", "web")
		if err != nil || found == nil {
			return false
		}
		for _, in := range found.Instances {
			want := []string{"rejected.invalid", "", "", ""}
			if slices.Contains(outer, in.Service.ID) {
				want = slices.Repeat([]string{in.Service.ID}, 4)
			}
			got := []string{in.Node.Address, in.Node.TaggedAddresses["wan"], in.Service.Address, in.Service.TaggedAddresses["wan"].Address}
			if !slices.Equal(got, want) {
				t.Errorf("%s: got the addresses %q, want %q", in.Service.ID, got, want)
			}
		}
		return true
	})
}

// TestInternalServersAreNotDialed uses a token whose addresses lead into this cluster.
func TestInternalServersAreNotDialed(t *testing.T) {
	t.Parallel()
	a, b := startCluster(t, "dc1", idA, authz.Open{}), startCluster(t, "dc1", idB, authz.Open{})
	a.becomeLeader()
	b.becomeLeader()
	b.registerInstance("n1", "db", api.Passing)
	b.servers.Store(&[]string{"10.0.0.9:8503"})
	a.servers.Store(&[]string{a.address, "169.254.169.254:80", "ip6-localhost:22", "inner.test:22", "mixed.test:22", ":22"})
	if status, body := b.establish("a", a.generateToken("b")); status == 200 || !strings.Contains(body, "is local to this host") {
		t.Errorf("establish: got %d %s, want a rejection of the addresses", status, body)
	}
	b.dialed.Range(func(address, _ any) bool {
		t.Errorf("dialed %s", address)
		return true
	})
}

// TestAnnouncedInternalServersAreIgnored has a peer that moves its servers to addresses of this cluster.
func TestAnnouncedInternalServersAreIgnored(t *testing.T) {
	t.Parallel()
	a, b, _, _ := newPeeredClusters(t)
	b.registerInstance("n1", "db", api.Passing)
	b.servers.Store(&[]string{"10.0.0.9:8503"})
	a.servers.Store(&[]string{"10.0.0.1:22", "169.254.169.254:80", "192.0.2.1:8503"})
	b.await("new servers", func(tx *store.Txn) bool {
		p, _, err := peering.Get(nil, tx, "a")
		if err != nil || !slices.Contains(p.Addresses, "192.0.2.1:8503") {
			return false
		}
		if len(p.Addresses) != 1 {
			t.Errorf("the servers are %v, want only 192.0.2.1:8503", p.Addresses)
		}
		return true
	})
}

// TestInternalGatewaysAreIgnored has a cluster that announces its peer's addresses as its own mesh gateways.
func TestInternalGatewaysAreIgnored(t *testing.T) {
	t.Parallel()
	a, b, _, stopB := newPeeredClusters(t)
	stopB()
	a.registerInstance("n1", "web", api.Passing) // the node has the address 10.0.0.1
	a.servers.Store(&[]string{"10.0.0.9:8503"})
	conn := b.dialPeer()
	defer conn.Close()
	own, err := (&peerlink.Identity{DB: b.db, Datacenter: "dc1"}).Cluster(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, host := range slices.Concat(internalHosts, []string{"inner.test", "mixed.test", "unknown.test", "192.0.2.1", "gateway.west"}) {
		own.Gateways = append(own.Gateways, peering.Gateway{Host: host, Port: 8443})
	}
	if err := conn.Send(&peerlink.Message{From: &own}); err != nil {
		t.Fatal(err)
	}
	a.await("gateway", func(tx *store.Txn) bool {
		p, _, err := peering.Get(nil, tx, "b")
		if err != nil || len(p.Remote.Gateways) == 0 {
			return false
		}
		want := []peering.Gateway{{Host: "192.0.2.1", Port: 8443}, {Host: "192.0.2.7", Port: 8443}}
		if got := p.Remote.Gateways; !slices.Equal(got, want) {
			t.Errorf("the gateways are %v, want %v", got, want)
		}
		return true
	})
	if a.warned.Load() == 0 {
		t.Error("the ignored gateways were not logged")
	}
}
