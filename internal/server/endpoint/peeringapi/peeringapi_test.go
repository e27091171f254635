package peeringapi_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/peeringapi"
	"github.com/ctl-sh/ctl/internal/server/peerlink"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// cluster is a single-server cluster with a real peering port.
type cluster struct {
	t          testing.TB
	db         *store.DB
	mux        http.Handler
	leaderTask func(context.Context) error
	address    string

	mu       sync.Mutex
	index    uint64
	writes   atomic.Int64 // of peerings and imported services
	isLeader atomic.Bool
	warned   lineCounter
	root     *signer.Signer
	// dialed contains the addresses to which the server has connected.
	dialed sync.Map
	// servers overrides the addresses that the server announces.
	servers atomic.Pointer[[]string]
}

// lineCounter counts log lines.
type lineCounter struct{ atomic.Int64 }

func (l *lineCounter) Write(b []byte) (int, error) {
	l.Add(1)
	return len(b), nil
}

func (c *cluster) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if typ == peering.TypeChange || typ == peering.TypeImport {
		c.writes.Add(1)
	}
	c.index++
	return storetest.TryApply(c.t, c.db, c.index, typ, body)
}

func (*cluster) CanServeLocally(httpapi.Placement, string) bool { return true }
func (*cluster) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("nothing is elsewhere")
}
func (*cluster) ReadBarrier(context.Context) error { return nil }
func (*cluster) Contact() (bool, time.Duration)    { return true, 0 }
func (*cluster) Complete() bool                    { return true }

// rotateRoot replaces the cluster's root with a new one, cross-signed by the old one.
func (c *cluster) rotateRoot(id string) {
	c.t.Helper()
	key, text, err := signer.NewKey(ca.KeyEC, 256)
	if err != nil {
		c.t.Fatal(err)
	}
	root, err := signer.NewRoot(id, key, 1, time.Now(), 24*time.Hour)
	if err != nil {
		c.t.Fatal(err)
	}
	change := &ca.InstallRoot{Key: text, ClusterID: id, Settings: ca.Settings{LeafTTL: time.Hour, KeyType: ca.KeyEC, KeyBits: 256}, At: time.Now().Unix()}
	if c.root != nil {
		cross, err := c.root.CrossSign(root, 2, time.Now())
		if err != nil {
			c.t.Fatal(err)
		}
		root.Intermediates, change.Replaces = []string{cross}, c.root.Root.ID
	}
	change.Root = *root
	if _, err := c.Apply(c.t.Context(), ca.TypeInstallRoot, change); err != nil {
		c.t.Fatal(err)
	}
	if c.root, err = signer.NewSigner(root, text); err != nil {
		c.t.Fatal(err)
	}
}

// startCluster starts a cluster whose server is not the leader yet.
func startCluster(t testing.TB, datacenter, id string, auth authz.Resolver) *cluster {
	t.Helper()
	c := &cluster{t: t, db: storetest.Open(t, configentry.Module(), catalog.Module(), ca.Module(), peering.Module())}
	c.rotateRoot(id)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	c.address = ln.Addr().String()
	d := endpoint.Deps{Datacenter: datacenter, DB: c.db, Reader: query.New(query.Config{DB: c.db, Freshness: c}), Applier: c, Authz: auth}
	d.Logger = slog.New(slog.NewTextHandler(&c.warned, &slog.HandlerOptions{Level: slog.LevelWarn}))
	e := peeringapi.New(d, peeringapi.Config{
		Listeners: []net.Listener{ln},
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			c.dialed.Store(address, true)
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		},
		Servers: func() ([]string, string) {
			if s := c.servers.Load(); s != nil {
				return *s, ""
			}
			return []string{c.address}, ""
		},
		IsLeader: c.isLeader.Load, MaxImported: 1 << 20, LookupIP: lookupIP, Domains: []string{"consul."},
	})
	if c.mux, err = httpapi.NewMux(httpapi.Config{Routes: e.Routes, Dispatcher: c, NodeName: datacenter}); err != nil {
		t.Fatal(err)
	}
	c.leaderTask = e.Tasks[0].Run
	runInBackground(t, func(ctx context.Context) { _ = e.Components[0].Run(ctx, func() {}) })
	return c
}

// runInBackground runs f in the background until the returned function is called, or the test ends.
func runInBackground(t testing.TB, f func(context.Context)) (end func()) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() { defer close(done); f(ctx) }()
	end = sync.OnceFunc(func() { cancel(); <-done })
	t.Cleanup(end)
	return end
}

// becomeLeader makes the server the leader until the returned function is called.
func (c *cluster) becomeLeader() (cancelWorker func()) {
	c.isLeader.Store(true)
	return runInBackground(c.t, func(ctx context.Context) {
		defer c.isLeader.Store(false)
		if err := c.leaderTask(ctx); err != nil {
			c.t.Errorf("the duty failed: %v", err)
		}
	})
}

// do sends a request such as `GET /v1/peerings` and returns the status and the body.
func (c *cluster) do(request string) (int, string) {
	c.t.Helper()
	fields := strings.SplitN(request+"  ", " ", 3)
	w := httptest.NewRecorder()
	r := httptest.NewRequest(fields[0], fields[1], strings.NewReader(strings.TrimSpace(fields[2])))
	r.RemoteAddr = "10.0.0.2:5000"
	c.mux.ServeHTTP(w, r)
	return w.Code, w.Body.String()
}

// peeringState returns the state of a peering, or "" if there is none.
func (c *cluster) peeringState(name string) string {
	tx, _ := c.db.Read()
	p, _, err := peering.Get(nil, tx, name)
	if err != nil {
		c.t.Fatal(err)
	}
	if p == nil {
		return ""
	}
	return p.State
}

// await waits until ok returns true about the state.
func (c *cluster) await(what string, ok func(tx *store.Txn) bool) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
	defer cancel()
	for {
		ws := store.WatchSet{}
		tx, _ := c.db.Read()
		for _, table := range []string{peering.TablePeerings, peering.TableImported} {
			it, err := tx.Get(table, store.IndexID)
			if err != nil {
				c.t.Fatal(err)
			}
			ws.Add(it.WatchCh())
		}
		if ok(tx) {
			return
		}
		if ws.WatchCtx(ctx) != nil {
			c.t.Fatalf("no %s within a minute", what)
		}
	}
}

func (c *cluster) awaitState(name, state string) {
	c.t.Helper()
	c.await(fmt.Sprintf("peering %s in state %q", name, state), func(*store.Txn) bool { return c.peeringState(name) == state })
}

// awaitStatus waits until the instances of an imported service have these statuses; "none" if there is no such service.
func (c *cluster) awaitStatus(peer, service, statuses string) {
	c.t.Helper()
	c.await(service+" being "+statuses, func(tx *store.Txn) bool {
		head, read, _, err := peering.LookupService(nil, tx, peer, service)
		if err != nil {
			c.t.Fatal(err)
		}
		if head == nil {
			return statuses == "none"
		}
		var all []string
		for _, h := range read() {
			all = append(all, h.Checks[0].Status)
		}
		return strings.Join(all, " ") == statuses
	})
}

// registerInstance registers an instance of a service with a check.
func (c *cluster) registerInstance(node, service, status string) {
	c.t.Helper()
	r := &catalog.Registration{
		Node: catalog.Node{Node: node, Address: "10.0.0.1"}, Service: &catalog.Service{ID: service, Service: service, Port: 80},
		Checks: []*catalog.Check{{CheckID: "c", Status: status, ServiceID: service}},
	}
	if _, err := c.Apply(c.t.Context(), catalog.TypeRegister, r); err != nil {
		c.t.Fatal(err)
	}
}

// exportServices exports services to a peer.
func (c *cluster) exportServices(peer string, services ...string) {
	c.t.Helper()
	var all []string
	for _, s := range services {
		all = append(all, fmt.Sprintf(`{"Name":%q,"Consumers":[{"Peer":%q}]}`, s, peer))
	}
	c.writeConfigEntry("exported-services", "default", `{"Kind":"exported-services","Name":"default","Services":[`+strings.Join(all, ",")+`]}`)
}

// writeConfigEntry writes a configuration entry.
func (c *cluster) writeConfigEntry(kind, name, text string) {
	c.t.Helper()
	tx, _ := c.db.Read()
	change := &configentry.Change{State: store.MaxIndex(tx, configentry.TableEntries), Entries: []configentry.Content{{Kind: kind, Name: name, JSON: []byte(text)}}}
	if done, err := c.Apply(c.t.Context(), configentry.TypeChange, change); err != nil || done != true {
		c.t.Fatalf("write %s/%s: %v, %v", kind, name, done, err)
	}
}

// generateToken generates a token for a peer.
func (c *cluster) generateToken(peer string) string {
	c.t.Helper()
	status, body := c.do(`POST /v1/peering/token {"PeerName":"` + peer + `"}`)
	var resp struct{ PeeringToken string }
	if err := json.Unmarshal([]byte(body), &resp); err != nil || status != 200 {
		c.t.Fatalf("generate a token: %d %s", status, body)
	}
	return resp.PeeringToken
}

func (c *cluster) establish(peer, token string) (int, string) {
	c.t.Helper()
	return c.do(`POST /v1/peering/establish {"PeerName":"` + peer + `","PeeringToken":"` + token + `"}`)
}

const (
	idA = "11111111-2222-3333-4444-555555555555"
	idB = "99999999-2222-3333-4444-555555555555"
)

// newPeeredClusters returns two clusters with a peering: a knows the other one as b and the reverse.
func newPeeredClusters(t testing.TB) (a, b *cluster, stopA, stopB func()) {
	t.Helper()
	a, b = startCluster(t, "dc1", idA, authz.Open{}), startCluster(t, "dc1", idB, authz.Open{})
	stopA, stopB = a.becomeLeader(), b.becomeLeader()
	if status, body := b.establish("a", a.generateToken("b")); status != 200 || body != "{}" {
		t.Fatalf("establish: %d %s", status, body)
	}
	a.awaitState("b", peering.Active)
	b.awaitState("a", peering.Active)
	return a, b, stopA, stopB
}

func TestListImportedServices(t *testing.T) {
	t.Parallel()
	a, b, _, _ := newPeeredClusters(t)
	check := func(want string) {
		t.Helper()
		if status, got := b.do("GET /v1/imported-services"); status != 200 || strings.TrimSpace(got) != want {
			t.Errorf("GET /v1/imported-services: got %d %s, want 200 %s", status, got, want)
		}
	}
	check(`[]`)
	a.registerInstance("n1", "web", api.Passing)
	a.exportServices("b", "web")
	b.awaitStatus("a", "web", "passing")
	check(`[{"Service":"web","SourcePeer":"a"}]`)
	a.exportServices("b")
	b.awaitStatus("a", "web", "none")
	check(`[]`)
}

func TestExportedServicesAreImported(t *testing.T) {
	t.Parallel()
	a, b, _, _ := newPeeredClusters(t)
	a.registerInstance("n1", "web", api.Passing)
	a.registerInstance("n1", "secret", api.Passing)
	a.exportServices("b", "web")
	b.awaitStatus("a", "web", "passing")
	a.registerInstance("n1", "web", api.Critical)
	b.awaitStatus("a", "web", "critical")
	a.registerInstance("n2", "web", api.Warning)
	b.awaitStatus("a", "web", "critical warning")
	if _, err := a.Apply(t.Context(), catalog.TypeDeregister, &catalog.Removal{Node: "n1"}); err != nil {
		t.Fatal(err)
	}
	b.awaitStatus("a", "web", "warning")
	b.awaitStatus("a", "secret", "none")
	b.registerInstance("m1", "db", api.Passing)
	b.exportServices("a", "db")
	a.awaitStatus("b", "db", "passing")
	if _, body := b.do("GET /v1/peering/a"); !strings.Contains(body, `"ImportedServices":["web"],"ExportedServices":["db"]`) {
		t.Errorf("the peering is %s", body)
	}
	a.exportServices("b")
	b.awaitStatus("a", "web", "none")
}

// TestMeshReachesExportedServices checks what proxies need to connect to a service of another cluster.
func TestMeshReachesExportedServices(t *testing.T) {
	t.Parallel()
	a, b, _, _ := newPeeredClusters(t)
	add := func(s catalog.Service, status string) {
		t.Helper()
		s.ID = s.Service
		r := &catalog.Registration{
			Node: catalog.Node{Node: "n1", Address: "10.0.0.1"}, Service: &s, Checks: []*catalog.Check{{CheckID: "of " + s.ID, ServiceID: s.ID, Status: status}},
		}
		if _, err := a.Apply(t.Context(), catalog.TypeRegister, r); err != nil {
			t.Fatal(err)
		}
	}
	reached := func(want string) {
		t.Helper()
		got := "nothing"
		defer func() { t.Logf("reached %s", got) }()
		b.await("way to web: "+want, func(tx *store.Txn) bool {
			rows, _, err := peering.LookupMeshEndpoints(nil, tx, "a", "web")
			if err != nil {
				t.Fatal(err)
			}
			got = ""
			for _, r := range rows {
				got += fmt.Sprintf("%s:%d for %s is %s;", r.Service.Address, r.Service.Port, r.Service.Destination, r.Checks[0].Status)
			}
			return got == want
		})
	}
	proxy := catalog.Service{Service: "web-proxy", Kind: api.KindConnectProxy, Destination: "web"}
	gateway := catalog.Service{Service: "gw", Kind: api.KindMeshGateway, Port: 8443, TaggedAddresses: catalog.Addresses{"wan": {Address: "192.0.2.1", Port: 443}}}
	add(catalog.Service{Service: "web"}, api.Passing)
	add(gateway, api.Passing)
	a.exportServices("b", "web")
	b.awaitStatus("a", "web", "passing")
	reached("") // it has no proxy
	add(proxy, api.Passing)
	reached("192.0.2.1:443 for web is passing;")
	add(proxy, api.Critical)
	reached("192.0.2.1:443 for web is critical;")
	add(gateway, api.Critical)
	reached("")

	trusted := func(c *cluster, service string) (all []peering.Trusted) {
		status, body := c.do("GET " + peering.TrustedPath + service)
		if err := json.Unmarshal([]byte(body), &all); err != nil || status != 200 || len(all) != 1 || len(all[0].Roots) == 0 {
			t.Fatalf("the clusters for %s are %d %s", service, status, body)
		}
		return all
	}
	if of := trusted(a, "web")[0]; of.Name != "b" || of.Datacenter != "dc1" || of.TrustDomain != idB+".consul" || !of.Exported {
		t.Errorf("the cluster that may call web is %+v", of)
	}
	if of := trusted(a, "db")[0]; of.Exported {
		t.Error("another cluster may call a service that is not exported")
	}
}

func TestProxySettingsAreNotSent(t *testing.T) {
	t.Parallel()
	a, b, _, _ := newPeeredClusters(t)
	r := &catalog.Registration{
		Node:    catalog.Node{Node: "n1", Address: "10.0.0.1"},
		Service: &catalog.Service{ID: "p", Service: "web-proxy", Kind: api.KindConnectProxy, Destination: "web", Proxy: []byte(`{"Config":{"key":"secret"}}`)},
	}
	if _, err := a.Apply(t.Context(), catalog.TypeRegister, r); err != nil {
		t.Fatal(err)
	}
	a.exportServices("b", "web-proxy")
	b.awaitStatus("a", "web-proxy", "passing")
	if strings.Contains(string(storetest.Dump(t, b.db)), "secret") {
		t.Error("the settings of the proxy were sent")
	}
}

func TestDeletedPeeringLeavesNothing(t *testing.T) {
	t.Parallel()
	a, b, _, _ := newPeeredClusters(t)
	a.registerInstance("n1", "web", api.Passing)
	a.exportServices("b", "web")
	b.awaitStatus("a", "web", "passing")
	for range 2 {
		if status, body := a.do("DELETE /v1/peering/b"); status != 200 || body != "" {
			t.Errorf("delete: %d %s", status, body)
		}
	}
	a.awaitState("b", "")
	b.awaitState("a", peering.Terminated)
	b.awaitStatus("a", "web", "none")
	// A terminated peering can be established again, and deleted from the other side.
	if status, body := b.establish("a", a.generateToken("b")); status != 200 {
		t.Fatalf("establish again: %d %s", status, body)
	}
	b.awaitStatus("a", "web", "passing")
	if status, _ := b.do("DELETE /v1/peering/a"); status != 200 {
		t.Error("the other side cannot delete it")
	}
	b.awaitState("a", "")
	a.awaitState("b", peering.Terminated)
}

func TestRebuiltOrRestoredClusterTerminatesNoPeering(t *testing.T) {
	t.Parallel()
	c := startCluster(t, "dc1", idA, authz.Open{})
	c.becomeLeader()
	for step, want := range []bool{false, true, false} {
		switch step {
		case 1:
			c.generateToken("b")
		case 2:
			if _, err := c.Apply(t.Context(), store.TypeReplace, &store.Replace{InPlace: true, Jump: 1}); err != nil {
				t.Fatal(err)
			}
		}
		var w peerlink.Welcome
		resp := sendUntrustedHello(t, c.address, peerlink.Hello{PeerID: "x", From: peering.Cluster{ServerName: "server.dc1.peering.else"}})
		if err := codec.Decode(resp[4:], &w); err != nil {
			t.Fatal(err)
		}
		if w.Refused == "" || w.Ended != want || c.warned.Load() != 0 {
			t.Errorf("got %+v and %d warnings, want a rejection with Ended=%v and no warning", w, c.warned.Load(), want)
		}
	}
}

func TestReconnectAfterLeaderChanges(t *testing.T) {
	t.Parallel()
	a, b, stopA, stopB := newPeeredClusters(t)
	a.registerInstance("n1", "web", api.Passing)
	a.exportServices("b", "web")
	b.awaitStatus("a", "web", "passing")
	stopA()
	b.awaitState("a", peering.Failing)
	b.awaitStatus("a", "web", "passing") // the last known state stays
	a.registerInstance("n1", "web", api.Critical)
	a.becomeLeader()
	b.awaitStatus("a", "web", "critical")
	b.awaitState("a", peering.Active)
	stopB()
	a.awaitState("b", peering.Failing)
	before := b.writes.Load()
	b.becomeLeader()
	a.awaitState("b", peering.Active)
	b.awaitState("a", peering.Active)
	if n := b.writes.Load() - before; n > 2 { // states only
		t.Errorf("the new connection caused %d writes, although nothing had changed", n)
	}
}

func TestRotatedRootsAreLearned(t *testing.T) {
	t.Parallel()
	a, b, stopA, _ := newPeeredClusters(t)
	trusts := func(c *cluster, peer, root string) {
		t.Helper()
		c.await("new root", func(tx *store.Txn) bool {
			p, _, err := peering.Get(nil, tx, peer)
			return err == nil && strings.Contains(strings.Join(p.Remote.Roots, ""), root)
		})
	}
	a.rotateRoot(idA)
	b.rotateRoot(idB)
	trusts(b, "a", a.root.Root.Cert)
	trusts(a, "b", b.root.Root.Cert)
	// While there is no connection, the cross-signed certificate proves the new root.
	stopA()
	b.awaitState("a", peering.Failing)
	a.rotateRoot(idA)
	b.rotateRoot(idB)
	a.becomeLeader()
	trusts(b, "a", a.root.Root.Cert)
	trusts(a, "b", b.root.Root.Cert)
	b.awaitState("a", peering.Active)
}

func TestTokensWorkOnce(t *testing.T) {
	t.Parallel()
	a, b, other := startCluster(t, "dc1", idA, authz.Open{}), startCluster(t, "dc2", idA, authz.Open{}), startCluster(t, "dc3", idB, authz.Open{})
	a.becomeLeader()
	b.becomeLeader()
	other.becomeLeader()
	const denied = "a new peering token must be generated: invalid peering establishment secret"
	replaced, token := a.generateToken("b"), a.generateToken("b")
	if status, body := b.establish("a", replaced); status != 403 || body != denied {
		t.Errorf("with a replaced token: %d %s", status, body)
	}
	if status, body := b.establish("a", token); status != 200 {
		t.Errorf("in another datacenter of the same trust domain: %d %s", status, body)
	}
	b.awaitState("a", peering.Active)
	if status, body := other.establish("a", token); status != 403 || body != denied {
		t.Errorf("with a used token: %d %s", status, body)
	}
	// A new token may be used by another cluster. The first one is cut off then.
	a.registerInstance("n1", "web", api.Passing)
	a.exportServices("b", "web")
	b.awaitStatus("a", "web", "passing")
	if status, body := other.establish("a", a.generateToken("b")); status != 200 {
		t.Errorf("another cluster with a new token: %d %s", status, body)
	}
	other.awaitStatus("a", "web", "passing")
	b.awaitState("a", peering.Terminated)
	b.awaitStatus("a", "web", "none")
	a.do("DELETE /v1/peering/b")
	a.awaitState("b", "")
}

// TestLeaderBehindALoadBalancer connects through an address that leads to another server each time.
func TestLeaderBehindALoadBalancer(t *testing.T) {
	t.Parallel()
	follower, a, b := startCluster(t, "dc1", idA, authz.Open{}), startCluster(t, "dc1", idA, authz.Open{}), startCluster(t, "dc1", idB, authz.Open{})
	a.becomeLeader()
	b.becomeLeader()
	follower.copyStateFrom(a)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	runInBackground(t, func(ctx context.Context) { runLoadBalancer(ctx, ln, follower.address, follower.address, a.address) })
	status, body := a.do(`POST /v1/peering/token {"PeerName":"b","ServerExternalAddresses":["` + ln.Addr().String() + `"]}`)
	var resp struct{ PeeringToken string }
	if err := json.Unmarshal([]byte(body), &resp); err != nil || status != 200 {
		t.Fatalf("generate a token: %d %s", status, body)
	}
	if status, body := b.establish("a", resp.PeeringToken); status != 200 {
		t.Fatalf("establish: %d %s", status, body)
	}
	b.awaitState("a", peering.Active)
	if _, body := b.do("GET /v1/peering/a"); !strings.Contains(body, `"PeerServerAddresses":["`+ln.Addr().String()+`"]`) {
		t.Errorf("the given address was replaced: %s", body)
	}
}

// copyStateFrom gives a server the state, including the CA, of another one, as if they were in one cluster.
func (c *cluster) copyStateFrom(leader *cluster) {
	c.t.Helper()
	var state bytes.Buffer
	tx, _ := leader.db.Read()
	if err := leader.db.Persist(tx, &state); err != nil {
		c.t.Fatal(err)
	}
	if err := c.db.Load(&state); err != nil {
		c.t.Fatal(err)
	}
}

// runLoadBalancer forwards connections to the addresses round-robin, until ctx is canceled.
func runLoadBalancer(ctx context.Context, ln net.Listener, to ...string) {
	var all sync.WaitGroup
	defer all.Wait()
	defer context.AfterFunc(ctx, func() { _ = ln.Close() })()
	for i := 0; ; i++ {
		in, err := ln.Accept()
		if err != nil {
			return
		}
		out, err := new(net.Dialer).DialContext(ctx, "tcp", to[i%len(to)])
		if err != nil {
			_ = in.Close()
			continue
		}
		end := func() { _ = in.Close(); _ = out.Close() }
		context.AfterFunc(ctx, end)
		all.Go(func() { defer end(); _, _ = io.Copy(in, out) })
		all.Go(func() { defer end(); _, _ = io.Copy(out, in) })
	}
}

func TestRejectedRequests(t *testing.T) {
	t.Parallel()
	a := startCluster(t, "dc1", idA, authz.Open{})
	a.becomeLeader()
	own := a.generateToken("b")
	edited := func(edit func(map[string]any)) string {
		raw, err := base64.StdEncoding.DecodeString(own)
		if err != nil {
			t.Fatal(err)
		}
		var content map[string]any
		if err := json.Unmarshal(raw, &content); err != nil {
			t.Fatal(err)
		}
		edit(content)
		raw, _ = json.Marshal(content)
		return base64.StdEncoding.EncodeToString(raw)
	}
	establish := func(token string) string {
		return `POST /v1/peering/establish {"PeerName":"x","PeeringToken":"` + token + `"}`
	}
	for request, want := range map[string]string{
		`POST /v1/peering/token {}`:                                        "400 PeerName is required in the payload when generating a new peering token.",
		`POST /v1/peering/token {"PeerName":"A_b"}`:                        "500 A_b is not a valid peer name: a valid peering name must consist of lower case alphanumeric characters or '-', and must start and end with an alphanumeric character",
		`POST /v1/peering/token {"PeerName":"x","Bogus":1}`:                `400 Body decoding failed: json: unknown field "Bogus"`,
		`POST /v1/peering/token {"PeerName":"x","Partition":"other"}`:      "500 Partitions are a Consul Enterprise feature",
		`POST /v1/peering/token {"PeerName":"x","Meta":{"":"a"}}`:          "500 meta tags failed validation: Couldn't load metadata pair ('', 'a'): Key cannot be blank",
		`GET /v1/peering/x`:                                                `404 Peering not found for "x"`,
		`DELETE /v1/peering/x`:                                             "200 ",
		establish("%"):                                                     "500 failed to decode token: illegal base64 data at input byte 0",
		establish("e30="):                                                  "500 peering token server addresses value is empty",
		establish(own):                                                     `500 cannot create a peering within the same cluster "server.dc1.peering.` + idA + ".consul\". Refer to the `exported-services` documentation if you want to export between partitions without peering",
		establish(edited(func(m map[string]any) { delete(m, "Program") })): "500 the peering token was generated by Consul; ctl can peer only with other ctl clusters",
		establish(edited(func(m map[string]any) { delete(m, "PeerID") })):  "500 the peering token is incomplete; copy it again, or generate a new one",
		`POST /v1/peering/establish {"PeerName":"x"}`:                      "400 PeeringToken is required in the payload when establishing a peering.",
		establish(edited(func(m map[string]any) { m["ServerName"] = "server.dc9.peering.else.consul" })): "500 establish peering",
	} {
		status, body := a.do(request)
		if got := fmt.Sprint(status, " ", body); got != want && (!strings.HasSuffix(want, "establish peering") || !strings.HasPrefix(got, want)) {
			t.Errorf("%.100s\ngot  %s\nwant %s", request, got, want)
		}
	}
}

type denyAll struct{}

func (denyAll) Resolve(context.Context, string) (authz.Authorizer, error) { return denyAll{}, nil }
func (denyAll) Allow(authz.Resource, string, authz.Access) bool           { return false }
func (denyAll) AllowPrefix(authz.Resource, string, authz.Access) bool     { return false }

func TestRequestsWithoutPermissions(t *testing.T) {
	t.Parallel()
	a, b := startCluster(t, "dc1", idA, denyAll{}), startCluster(t, "dc1", idB, authz.Open{})
	b.becomeLeader()
	for _, request := range []string{
		`GET /v1/peerings`, `GET /v1/peering/x`, `DELETE /v1/peering/x`, `POST /v1/peering/token {"PeerName":"x"}`,
		`POST /v1/peering/establish {"PeerName":"x","PeeringToken":"` + b.generateToken("x") + `"}`, `GET /v1/exported-services`,
		`GET /v1/imported-services`,
	} {
		if status, body := a.do(request); status != 403 || !strings.HasPrefix(body, "Permission denied") {
			t.Errorf("%.60s: %d %s", request, status, body)
		}
	}
}
