package catalogapi_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

// denyByToken reads a token as the nodes and services that it hides, separated by commas.
type denyByToken []string

func (denyByToken) Resolve(_ context.Context, token string) (authz.Authorizer, error) {
	return denyByToken(strings.Split(token, ",")), nil
}

func (d denyByToken) Allow(r authz.Resource, name string, _ authz.Access) bool {
	return !slices.Contains(d, string(r)+" "+name)
}

func (d denyByToken) AllowPrefix(r authz.Resource, _ string, _ authz.Access) bool {
	return !slices.ContainsFunc(d, func(denied string) bool { return strings.HasPrefix(denied, string(r)) })
}

// listRequest is a request for a list, with its filters.
type listRequest struct {
	path, token string
	meta        []string
	notNode     string // selected with ?filter
}

// scan returns the body for the request and whether it has hidden rows, without indexes or caches.
func (q listRequest) scan(t *testing.T, tx *store.Txn) (body any, hidden bool) {
	auth := denyByToken(strings.Split(q.token, ","))
	canRead := func(r authz.Resource, name string) bool {
		hidden = hidden || !auth.Allow(r, name, authz.Read)
		return auth.Allow(r, name, authz.Read)
	}
	hasMeta := func(name string) bool {
		n, _ := catalog.NodeByName(tx, name)
		return !slices.ContainsFunc(q.meta, func(pair string) bool {
			key, want, _ := strings.Cut(pair, ":")
			value, ok := n.Meta[key]
			return !ok || value != want
		})
	}
	scanTable := func(table string) store.Iterator {
		it, err := tx.Get(table, store.IndexID)
		if err != nil {
			t.Fatal(err)
		}
		return it
	}
	rows := []any{}
	switch kind, name, _ := strings.Cut(strings.TrimPrefix(q.path, "health/"), "/"); {
	case name == "nodes":
		for _, n := range store.Collect[catalog.Node](scanTable(catalog.TableNodes)) {
			if canRead(authz.Node, n.Node) && hasMeta(n.Node) && n.Node != q.notNode {
				rows = append(rows, n)
			}
		}
	case name == "services":
		tags := map[string][]string{}
		for _, s := range store.Collect[catalog.Service](scanTable(catalog.TableServices)) {
			if canRead(authz.Service, s.Service) && hasMeta(s.Node) && s.Node != q.notNode {
				all := append(append([]string{}, tags[s.Service]...), s.Tags...)
				slices.Sort(all)
				tags[s.Service] = slices.Compact(all)
			}
		}
		return tags, hidden
	default:
		for _, c := range store.Collect[catalog.Check](scanTable(catalog.TableChecks)) {
			listed := kind == "state" && (name == "any" || strings.EqualFold(c.Status, name)) ||
				kind == "checks" && strings.EqualFold(c.ServiceName, name)
			if listed && hasMeta(c.Node) && canRead(authz.Node, c.Node) &&
				(c.ServiceName == "" || canRead(authz.Service, c.ServiceName)) && c.Node != q.notNode {
				rows = append(rows, catalogapi.CheckResponse(c))
			}
		}
	}
	return rows, hidden
}

// TestLargeListsMatchScans compares lists that are long enough for every cache with scans of the tables, after random
// writes and restores, with filters and for tokens that see different rows.
func TestLargeListsMatchScans(t *testing.T) {
	t.Parallel()
	const nodes = 300
	db := storetest.Open(t, catalog.Module())
	a := newSetup(db)
	a.Authz = denyByToken{}
	mux, r, index := newMux(t, a), rand.New(rand.NewPCG(3, 4)), uint64(0)
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	register := func(node int) {
		index++
		name := pick("web", "web", "web", "Web", "db", "<a>", fmt.Sprint("only-", node))
		storetest.Apply(t, db, index, catalog.TypeRegister, &catalog.Registration{
			Node: catalog.Node{
				Node:    fmt.Sprint("n", node),
				Address: "10.0.0.1",
				Meta:    catalog.Labels{"zone": pick("a", "a", "a", "b"), "rack": pick("1", "")},
			},
			Service: &catalog.Service{ID: "s", Service: name, Tags: strings.Fields(pick("", "b a", "a a", fmt.Sprint("t", node)))},
			Checks: []*catalog.Check{
				{CheckID: "c", ServiceID: "s", Status: pick(api.Passing, api.Critical)},
				{CheckID: pick("a", "z"), Status: pick(api.Passing, api.Warning, api.Critical)},
			},
		})
	}
	for node := range nodes {
		register(node)
	}
	backup := storetest.Dump(t, db)
	for step := range 400 {
		switch n := r.IntN(50); {
		case n == 0:
			if err := db.Load(bytes.NewReader(backup)); err != nil {
				t.Fatal(err)
			}
		case n < 8:
			index++
			storetest.Apply(t, db, index, catalog.TypeDeregister, &catalog.Removal{Node: fmt.Sprint("n", r.IntN(nodes)), ServiceID: pick("", "s")})
		case n < 40:
			register(r.IntN(nodes))
		}
		q := listRequest{
			path: pick("catalog/nodes", "catalog/services", "health/state/any", "health/state/Passing", "health/state/critical",
				"health/state/warning", "health/checks/web"),
			token:   pick("all", "all", "service web", "node n7", "node n8,service db,service only-3"),
			meta:    strings.Fields(pick("", "", "", "zone:a", "zone:b", "zone:a rack", "none")),
			notNode: pick("", "", "n1", "n2"),
		}
		params := url.Values{"node-meta": q.meta}
		if q.notNode != "" {
			params.Set("filter", "Node != "+q.notNode)
		}
		tx, _ := db.Read()
		body, hidden := q.scan(t, tx)
		want, err := json.Marshal(body)
		if err != nil {
			t.Fatal(err)
		}
		want = bytes.ReplaceAll(want, []byte(`"ServiceTags":null`), []byte(`"ServiceTags":[]`)) // unlike in transactions
		for range 1 + r.IntN(3) {
			req, w := httptest.NewRequest(http.MethodGet, "/v1/"+q.path+"?"+params.Encode(), nil), httptest.NewRecorder()
			req.Header.Set("X-Consul-Token", q.token)
			mux.ServeHTTP(w, req)
			if gotHidden := w.Header().Get(api.FilteredHeader) != ""; w.Body.String() != string(want) || gotHidden != hidden {
				t.Fatalf("step %d, %+v:\ngot  %s, hidden rows: %v\nwant %s, hidden rows: %v", step, q, w.Body, gotHidden, want, hidden)
			}
		}
	}
}

// discardBody is a response writer that keeps no body.
type discardBody struct{ *httptest.ResponseRecorder }

func (discardBody) Write(b []byte) (int, error) { return len(b), nil }

// BenchmarkListAfterWrite changes one instance and its check among 100,000, and then reads a list.
func BenchmarkListAfterWrite(b *testing.B) {
	db, index := storetest.Open(b, catalog.Module()), uint64(0)
	register := func(node, slot int, status string) {
		index++
		name := fmt.Sprint("s", node/20, "-", slot)
		storetest.Apply(b, db, index, catalog.TypeRegister, &catalog.Registration{
			Node:    catalog.Node{Node: fmt.Sprint("n", node), Address: "10.0.0.1", Meta: catalog.Labels{"rack": fmt.Sprint(node / 50), "last": status}},
			Service: &catalog.Service{Service: name, Tags: []string{"v1", status}, Port: 8080},
			Checks:  []*catalog.Check{{CheckID: "c-" + name, ServiceID: name, Status: status, Output: "HTTP GET: 200 OK"}},
		})
	}
	for i := range 100_000 {
		register(i/20, i%20, api.Passing)
	}
	a := newSetup(db)
	a.Authz = denyByToken{}
	mux := newMux(b, a)
	for _, path := range []string{
		"catalog/nodes", "catalog/nodes?node-meta=rack:0", "catalog/services", "catalog/services?node-meta=rack:0",
		"catalog/services?filter=v1+in+ServiceTags", "health/state/critical", "health/state/any", "health/state/any?node-meta=rack:0",
		"health/state/any?filter=Status+!=+passing",
	} {
		for _, token := range []string{"all", "service s0-1"} {
			b.Run(path+"/"+token, func(b *testing.B) {
				r := httptest.NewRequest(http.MethodGet, "/v1/"+path, nil)
				r.Header.Set("X-Consul-Token", token)
				mux.ServeHTTP(discardBody{httptest.NewRecorder()}, r)
				b.ReportAllocs()
				for b.Loop() {
					register(0, 0, []string{api.Passing, api.Critical}[index%2])
					mux.ServeHTTP(discardBody{httptest.NewRecorder()}, r)
				}
			})
		}
	}
}
