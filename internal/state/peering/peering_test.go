package peering_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

func newInstance(node, id, status string) *peering.Instance {
	return &peering.Instance{
		Node: catalog.Node{Node: node, Address: "10.0.0.1", Meta: catalog.Labels{"a": "1", "b": "2"}}, Service: catalog.Service{Node: node, ID: id, Service: "web", Port: 80},
		Status: status,
	}
}

// step is a log entry with its expected result.
type step struct {
	body codec.Message
	want any
}

func (s step) typ() uint8 {
	if _, ok := s.body.(*peering.Change); ok {
		return peering.TypeChange
	}
	return peering.TypeImport
}

func testSteps() []step {
	row := func(state string) *peering.Peering { return &peering.Peering{ID: "1", State: state} }
	web := func(u *peering.Update) *peering.Import {
		u.Name = "web"
		return &peering.Import{Peering: "1", Peer: "a", Services: []*peering.Update{u}}
	}
	return []step{
		{web(&peering.Update{}), false}, // there is no such peering yet
		{&peering.Change{Name: "a", Was: 7, Peering: row(peering.Pending)}, false},
		{&peering.Change{Name: "a", Peering: row(peering.Pending)}, true}, // index 3
		{&peering.Change{Name: "a", Peering: row(peering.Active)}, false}, // it exists now
		{web(&peering.Update{Put: []*peering.Instance{newInstance("n2", "w", api.Passing), newInstance("n1", "w", api.Passing)}}), true},
		{web(&peering.Update{Put: []*peering.Instance{newInstance("n2", "w", api.Critical)}, Remove: []peering.Key{{Node: "n1", ID: "w"}}}), true},
		{&peering.Import{Peering: "2", Peer: "a", Services: []*peering.Update{{Name: "web", Deleted: true}}}, false}, // an earlier peering with this name
		{&peering.Change{Name: "a", Was: 3, Peering: row(peering.Active)}, true},
	}
}

func applySteps(t *testing.T, db *store.DB, from int, all []step) {
	t.Helper()
	for i, s := range all {
		if got := storetest.Apply(t, db, uint64(from+i), s.typ(), s.body); got != s.want {
			t.Errorf("entry %d: got %v, want %v", from+i, got, s.want)
		}
	}
}

func TestPeeringsAndTheirServices(t *testing.T) {
	t.Parallel()
	db := storetest.Open(t, peering.Module())
	applySteps(t, db, 1, testSteps())
	tx, _ := db.Read()
	if p, _, err := peering.Get(nil, tx, "A"); err != nil || p == nil || p.State != peering.Active || p.CreateIndex != 3 || p.ModifyIndex != 8 {
		t.Errorf("the peering is %+v, %v", p, err)
	}
	head, read, res, err := peering.LookupService(nil, tx, "a", "WEB")
	if err != nil || head == nil || res.Index != 6 {
		t.Fatalf("the service has the head %v, %+v, %v", head, res, err)
	}
	rows := read()
	if len(rows) != 1 || rows[0].Node.Node != "n2" || rows[0].Node.PeerName != "a" || rows[0].Node.CreateIndex != 5 || rows[0].Checks[0].Status != api.Critical || rows[0].Checks[0].ModifyIndex != 6 {
		t.Errorf("the service has the instances %+v", rows)
	}
	if n, services, _, err := peering.LookupNode(nil, tx, "a", "N2"); err != nil || n == nil || len(services) != 1 {
		t.Errorf("node n2 is %v with %v, %v", n, services, err)
	}
	applySteps(t, db, 9, []step{{&peering.Change{Name: "a", Was: 8}, true}})
	tx, _ = db.Read()
	if all, err := peering.ImportedServices(nil, tx, "a"); err != nil || len(all) > 0 {
		t.Errorf("the deleted peering left %v, %v", all, err)
	}
	if p, _, _ := peering.Get(nil, tx, "a"); p != nil {
		t.Errorf("the deleted peering is %+v", p)
	}
}

func TestSameLogSameState(t *testing.T) {
	t.Parallel()
	var log []store.Entry
	for i, s := range testSteps() {
		body, err := codec.Encode(s.body)
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, store.Entry{Index: uint64(i + 1), Type: s.typ(), Body: body})
	}
	storetest.CheckDeterminism(t, log, peering.Module())
}

func TestOnlyDifferencesAreWritten(t *testing.T) {
	t.Parallel()
	db := storetest.Open(t, peering.Module())
	applySteps(t, db, 1, testSteps()) // leaves n2, which is critical
	tx, _ := db.Read()
	n2 := peering.Key{Node: "n2", ID: "w"}
	for _, c := range []struct {
		name        string
		update      peering.Update
		all         map[peering.Key]bool
		put, remove int
		none        bool
	}{
		{name: "the same instance", update: peering.Update{Name: "web", Put: []*peering.Instance{newInstance("n2", "w", api.Critical)}}, none: true},
		{name: "another status", update: peering.Update{Name: "web", Put: []*peering.Instance{newInstance("n2", "w", api.Passing)}}, put: 1},
		{name: "the same list", update: peering.Update{Name: "web"}, all: map[peering.Key]bool{n2: true}, none: true},
		{name: "an instance that was not in the list", update: peering.Update{Name: "web"}, all: map[peering.Key]bool{}, remove: 1},
		{name: "an unknown instance is removed", update: peering.Update{Name: "web", Remove: []peering.Key{{Node: "n9"}}}, none: true},
		{name: "a new service without instances", update: peering.Update{Name: "db"}},
		{name: "an unknown service is gone", update: peering.Update{Name: "db", Deleted: true}, none: true},
	} {
		got, err := peering.DiffUpdate(tx, "a", &peering.ReceivedUpdate{Update: c.update, All: c.all})
		switch {
		case err != nil || (got == nil) != c.none:
			t.Errorf("%s: got %+v, %v", c.name, got, err)
		case got != nil && (len(got.Put) != c.put || len(got.Remove) != c.remove):
			t.Errorf("%s: got %+v, want %d new and %d removed instances", c.name, got, c.put, c.remove)
		}
	}
}

// TestTrustDomainsOfOthers has clusters that name the trust domain of another one.
func TestTrustDomainsOfOthers(t *testing.T) {
	t.Parallel()
	db := storetest.Open(t, catalog.Module(), configentry.Module(), peering.Module())
	for i, p := range []struct {
		name, server string
		roots        []string
	}{
		{"good", "server.dc1.peering.a.consul", []string{"1"}},
		{"evil", "server.dc2.peering.A.consul", []string{"2"}}, // sorted before the first
		{"double", "server.DC1.peering.a.consul", []string{"1"}},
		{"dc3", "server.dc3.peering.a.consul", []string{"3", "1"}}, // its CA is about to rotate its root
		{"other", "server.dc1.peering.b.consul", []string{"2"}},
		{"unused", "", []string{"3"}},
	} {
		row := &peering.Peering{ID: p.name, State: peering.Active, Remote: peering.Cluster{
			ServerName: p.server, Datacenter: "as it says", Roots: p.roots,
			Gateways: []peering.Gateway{{Host: "", Port: 1}, {Host: "gateway", Port: -1}, {Host: "gateway", Port: 65536}, {Host: "gateway", Port: 443}},
		}}
		storetest.Apply(t, db, uint64(i+1), peering.TypeChange, &peering.Change{Name: p.name, Peering: row})
	}
	tx, _ := db.Read()
	all, _, err := peering.TrustedPeers(nil, tx, "web")
	var got []string
	for _, c := range all {
		got = append(got, c.Name+" "+c.Datacenter+" "+c.TrustDomain)
		if want := []peering.Gateway{{Host: "gateway", Port: 443}}; !slices.Equal(c.Gateways, want) {
			t.Errorf("gateways of %s: %v, want %v", c.Name, c.Gateways, want)
		}
	}
	if want := []string{"good dc1 a.consul", "dc3 dc3 a.consul", "other dc1 b.consul"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("trusted clusters are %q, %v, want %q", got, err, want)
	}
}

func TestExportedServices(t *testing.T) {
	t.Parallel()
	db := storetest.Open(t, catalog.Module(), configentry.Module())
	for i, s := range []*catalog.Service{{Service: "consul"}, {Service: "web"}, {Service: "web-sidecar-proxy", Kind: api.KindConnectProxy, Destination: "web"}} {
		s.ID = s.Service
		storetest.Apply(t, db, uint64(i+1), catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: "n1", Address: "10.0.0.1"}, Service: s})
	}
	const exported = `{"Kind":"exported-services","Name":"default","Services":[{"Name":"*","Consumers":[{"Peer":"p2"}]},{"Name":"web","Consumers":[{"Peer":"p1"},{"Peer":"p2"}]},{"Name":"db","Consumers":[{"Peer":"p1"}]}]}`
	storetest.Apply(t, db, 4, configentry.TypeChange, &configentry.Change{Entries: []configentry.Content{{Kind: "exported-services", Name: "default", JSON: []byte(exported)}}})
	tx, _ := db.Read()
	exports, _, err := peering.ExportedServices(nil, tx)
	if err != nil {
		t.Fatal(err)
	}
	for peer, want := range map[string][]string{"p1": {"db", "web"}, "P2": {"web"}, "p3": nil} {
		if got := exports.ServicesForPeer(peer); !slices.Equal(got, want) {
			t.Errorf("peer %s may use %v, want %v", peer, got, want)
		}
	}
}

// TestMergedUpdatesHaveTheSameEffect stores random updates one by one and merged.
func TestMergedUpdatesHaveTheSameEffect(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for round := range 300 {
		one, merged := storetest.Open(t, peering.Module()), storetest.Open(t, peering.Module())
		applySteps(t, one, 1, testSteps())
		applySteps(t, merged, 1, testSteps())
		store := func(db *store.DB, index uint64, r peering.ReceivedUpdate) {
			tx, _ := db.Read()
			u, err := peering.DiffUpdate(tx, "a", &r)
			if err != nil {
				t.Fatal(err)
			}
			if u != nil {
				storetest.Apply(t, db, index, peering.TypeImport, &peering.Import{Peering: "1", Peer: "a", Services: []*peering.Update{u}})
			}
		}
		var all *peering.ReceivedUpdate
		for i := range 1 + random.IntN(5) {
			r := randomUpdate(random)
			store(one, uint64(9+i), r)
			if all == nil {
				all = &r
			} else {
				all.Merge(&r)
			}
		}
		store(merged, 9, *all)
		if got, want := formatStatuses(t, merged), formatStatuses(t, one); got != want {
			t.Fatalf("round %d: merged updates lead to %s, want %s", round, got, want)
		}
	}
}

// randomUpdate changes some of three instances.
func randomUpdate(random *rand.Rand) peering.ReceivedUpdate {
	r := peering.ReceivedUpdate{Update: peering.Update{Name: "web", Proxies: api.Passing}}
	if random.IntN(3) == 0 {
		r.All = map[peering.Key]bool{}
	}
	for _, node := range []string{"n1", "n2", "n3"} {
		in := newInstance(node, "w", []string{api.Passing, api.Warning, api.Critical}[random.IntN(3)])
		switch random.IntN(3) {
		case 0:
			r.Put = append(r.Put, in)
			if r.All != nil {
				r.All[in.Key()] = true
			}
		case 1:
			r.Remove = append(r.Remove, in.Key())
		}
	}
	return r
}

// formatStatuses returns the instances of web with their statuses.
func formatStatuses(t *testing.T, db *store.DB) (text string) {
	t.Helper()
	tx, _ := db.Read()
	s, _, err := peering.GetImportedService(nil, tx, "a", "web")
	if err != nil || s == nil {
		t.Fatalf("web: %v, %v", s, err)
	}
	for _, in := range s.Instances {
		text += in.Node.Node + " is " + in.Status + ";"
	}
	return text
}
