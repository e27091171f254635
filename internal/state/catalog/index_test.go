package catalog_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

var (
	// longText is longer than any key may be.
	longText       = strings.Repeat("x", store.MaxKeyBytes+1)
	awkwardStrings = []string{"", "a", "A", "a:b", "b", "\x00", `"\<`, longText + "1", longText + "2"}
	awkwardStates  = []string{api.Passing, "Passing", api.Warning, api.Critical, "CRITICAL", "other", "any", longText}
)

type testProxy struct{ Upstreams []testUpstream }

type testUpstream struct {
	DestinationName string
	LocalBindPort   int
}

// randomAwkwardCommand is like randomCommand, with values that are easy to confuse or too long for an index.
func randomAwkwardCommand(t *testing.T, r *rand.Rand) (uint8, codec.Message) {
	typ, m := randomCommand(r)
	reg, ok := m.(*catalog.Registration)
	if !ok {
		return typ, m
	}
	if r.IntN(4) == 0 {
		reg.Node.Node, reg.Node.ID = longText[:2000]+reg.Node.Node, ""
	}
	reg.Node.Meta = catalog.Labels{}
	for range r.IntN(3) {
		reg.Node.Meta[pick(r, awkwardStrings[:5])] = pick(r, awkwardStrings)
	}
	for _, c := range reg.Checks {
		c.Status = pick(r, awkwardStates)
	}
	if s := reg.Service; s != nil {
		s.Tags = nil
		var upstreams []testUpstream
		for range r.IntN(3) {
			s.Tags = append(s.Tags, pick(r, awkwardStrings))
		}
		for range r.IntN(3) {
			upstreams = append(upstreams, testUpstream{DestinationName: pick(r, awkwardStrings), LocalBindPort: r.IntN(9)})
		}
		if s.Kind == api.KindConnectProxy {
			s.Proxy = []byte(mustJSON(t, testProxy{Upstreams: upstreams}))
		}
	}
	return typ, reg
}

func rowsOf[Row any](t *testing.T, tx *store.Txn, table string, keep func(*Row) bool) []*Row {
	t.Helper()
	it, err := tx.Get(table, store.IndexID)
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(store.Collect[Row](it), func(row *Row) bool { return !keep(row) })
}

// checkIndexes compares the reads that use an index with scans, and returns the number of instances in each group.
func checkIndexes(t *testing.T, ws store.WatchSet, tx *store.Txn) map[string]int {
	t.Helper()
	checks := func(what string, got []*catalog.Check, err error, keep func(*catalog.Check) bool) {
		t.Helper()
		if want := rowsOf(t, tx, catalog.TableChecks, keep); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%.40s = %.500s, %v; want %.500s", what, mustJSON(t, got), err, mustJSON(t, want))
		}
	}
	nodes := func(what string, got []*catalog.Node, err error, keep func(*catalog.Node) bool) {
		t.Helper()
		if want := rowsOf(t, tx, catalog.TableNodes, keep); err != nil || !slices.Equal(got, want) {
			t.Fatalf("%.40s = %.500s, %v; want %.500s", what, mustJSON(t, got), err, mustJSON(t, want))
		}
	}
	for _, state := range append(awkwardStates, "ANY", "") {
		got, _, err := catalog.ChecksInState(nil, tx, state)
		checks("checks in state "+state, got, err, func(c *catalog.Check) bool { return state == "any" || strings.EqualFold(c.Status, state) })
	}
	got, err := catalog.FailingChecks(tx)
	checks("failing checks", got, err, func(c *catalog.Check) bool { return c.Status != api.Passing })
	got, err = catalog.SerfHealthChecks(tx)
	checks("serfHealth checks", got, err, func(c *catalog.Check) bool { return c.CheckID == api.SerfHealthCheckID })
	for _, key := range awkwardStrings[:5] {
		for _, value := range awkwardStrings {
			got, err := catalog.NodesWithMeta(tx, key, value)
			nodes("nodes with key "+key, got, err, func(n *catalog.Node) bool {
				v, ok := n.Meta[key]
				return ok && v == value
			})
		}
	}
	for _, address := range []string{"10.0.0.0", "10.0.0.1", "10.0.0", ""} {
		got, err := catalog.NodesWithAddress(tx, address)
		nodes("nodes at "+address, got, err, func(n *catalog.Node) bool { return n.Address == address })
	}

	describe := func(fields ...any) string { return strings.ReplaceAll(fmt.Sprintf("%#v", fields), longText, "LONG") }
	wantGroups, gotGroups := map[string]int{}, map[string]int{}
	for _, s := range rowsOf(t, tx, catalog.TableServices, func(*catalog.Service) bool { return true }) {
		var proxy testProxy
		_ = json.Unmarshal(s.Proxy, &proxy) // empty for other kinds
		var upstreams []string
		for _, u := range proxy.Upstreams {
			upstreams = append(upstreams, u.DestinationName)
		}
		wantGroups[describe(s.Service, s.Kind, s.ConnectNative, s.MeshServiceName(), s.Tags, upstreams)]++
	}
	groups, _, err := catalog.ServiceGroups(ws, tx)
	for _, g := range groups {
		gotGroups[describe(g.Name(), g.Kind(), g.ConnectNative(), g.MeshServiceName(), g.Tags(), slices.Collect(g.UpstreamNames()))] = g.Instances
	}
	if err != nil || len(groups) != len(wantGroups) || !maps.Equal(gotGroups, wantGroups) {
		t.Fatalf("%d groups = %v, %v; want %v", len(groups), gotGroups, err, wantGroups)
	}
	return gotGroups
}

// TestIndexesMatchScans compares the indexes with the tables after random writes, loaded snapshots and restores.
func TestIndexesMatchScans(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	db := storetest.Open(t, catalog.Module())
	backup := storetest.Dump(t, db)
	var groups map[string]int
	var ws store.WatchSet
	for i := range uint64(400) {
		replaced := true
		switch r.IntN(40) {
		case 0:
			backup = storetest.Dump(t, db)
			if err := db.Load(bytes.NewReader(backup)); err != nil {
				t.Fatal(err)
			}
		case 1:
			if err := storetest.Restore(t, db, i+1, backup, store.Replace{Jump: 10}); err != nil {
				t.Fatal(err)
			}
		default:
			replaced = false
			typ, m := randomAwkwardCommand(t, r)
			if _, err := storetest.TryApply(t, db, i+1, typ, m); err != nil && strings.Contains(err.Error(), "index") {
				t.Fatalf("step %d: an index rejected a row: %.200s", i, err)
			}
		}
		woken, before := anyClosed(ws), groups
		tx, _ := db.Read()
		ws = store.WatchSet{}
		groups = checkIndexes(t, ws, tx)
		same := maps.EqualFunc(before, groups, func(int, int) bool { return true })
		if i > 0 && !replaced && !same && !woken {
			t.Fatalf("step %d: the groups changed from %v to %v, but their watcher was not woken", i, before, groups)
		}
	}
}

func TestInstancesOfAKnownGroupWakeNobody(t *testing.T) {
	db := storetest.Open(t, catalog.Module())
	register := func(index uint64, node string, port int) {
		storetest.Apply(t, db, index, catalog.TypeRegister, &catalog.Registration{
			Node:    catalog.Node{Node: node, Address: "10.0.0.1"},
			Service: &catalog.Service{Service: "web", Port: port},
		})
	}
	register(1, "n1", 80)
	tx, _ := db.Read()
	ws := store.WatchSet{}
	checkIndexes(t, ws, tx)
	register(2, "n1", 81)
	register(3, "n2", 80)
	storetest.Apply(t, db, 4, catalog.TypeDeregister, &catalog.Removal{Node: "n1"})
	if anyClosed(ws) {
		t.Error("the watcher of the groups was woken although they are the same")
	}
}
