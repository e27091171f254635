package catalogapi_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

// byToken allows everything for the token "all". Other tokens cannot read the service "b".
type byToken struct{}

func (byToken) Resolve(_ context.Context, token string) (authz.Authorizer, error) {
	if token == "all" {
		return authz.Open{}.Resolve(context.Background(), token)
	}
	return withoutB{}, nil
}

type withoutB struct{}

func (withoutB) Allow(_ authz.Resource, name string, _ authz.Access) bool    { return name != "b" }
func (withoutB) AllowPrefix(r authz.Resource, _ string, _ authz.Access) bool { return r == authz.Node }

// TestCachedListsAreCurrent compares possibly cached lists with those of a new endpoint, after random writes and for
// tokens with different permissions.
func TestCachedListsAreCurrent(t *testing.T) {
	db := storetest.Open(t, catalog.Module())
	a := newSetup(db)
	a.Authz = byToken{}
	cached := newMux(t, a)
	rng := rand.New(rand.NewPCG(1, 2))
	node := func() string { return fmt.Sprint("n", rng.IntN(4)) }
	service := func() string { return string(rune('a' + rng.IntN(3))) }
	get := func(h http.Handler, path string, token string) string {
		r, w := httptest.NewRequest("GET", path, nil), httptest.NewRecorder()
		r.Header.Set("X-Consul-Token", token)
		h.ServeHTTP(w, r)
		return fmt.Sprint(w.Code, w.Header()["X-Consul-Index"], w.Header()["X-Consul-Results-Filtered-By-Acls"], w.Body)
	}
	paths := []string{"/v1/catalog/nodes", "/v1/catalog/services", "/v1/health/state/any", "/v1/health/state/passing", "/v1/ctl/services"}
	for n := range uint64(500) {
		switch rng.IntN(10) {
		case 0:
			storetest.Apply(t, db, n+1, catalog.TypeDeregister, &catalog.Removal{Node: node()})
		case 1:
			storetest.Apply(t, db, n+1, catalog.TypeDeregister, &catalog.Removal{Node: node(), ServiceID: service()})
		case 2, 3:
			name := service()
			storetest.Apply(t, db, n+1, catalog.TypeRegister, &catalog.Registration{
				Node:    catalog.Node{Node: node(), Address: "10.0.0.1", Datacenter: "dc1"},
				Service: &catalog.Service{ID: name, Service: name, Tags: []string{fmt.Sprint(rng.IntN(3))}},
				Checks:  []*catalog.Check{{CheckID: "c" + name, ServiceID: name, Status: []string{api.Passing, api.Critical}[rng.IntN(2)]}},
			})
		default: // no change
		}
		path := paths[rng.IntN(len(paths))] + []string{"", "", "", "?filter=" + `Node+!=+n1`, "?node-meta=a:b", "?near=n2"}[rng.IntN(6)]
		token := []string{"all", "all", "some"}[rng.IntN(3)]
		want := get(newMux(t, a), path, token)
		for range 1 + rng.IntN(3) {
			if got := get(cached, path, token); got != want {
				t.Fatalf("step %d, %s for %s:\ngot  %s\nwant %s", n, path, token, got, want)
			}
		}
	}
}

// TestListsRecordMissingPermissions requests lists in the permissive ACL phase, which records a token's missing
// permissions. Only those for rows in the response must be recorded.
func TestListsRecordMissingPermissions(t *testing.T) {
	db := storetest.Open(t, catalog.Module(), acl.Module())
	storetest.Apply(t, db, 1, acl.TypeStart, &acl.Start{})
	storetest.Apply(t, db, 2, acl.TypePolicy, &acl.PolicyChange{Op: acl.Create, Policy: acl.Policy{ID: "p", Name: "p", Rules: `service "b" { policy = "deny" }`}})
	storetest.Apply(t, db, 3, acl.TypeToken, &acl.TokenChange{Op: acl.Update, Token: acl.Token{
		AccessorID: api.AnonymousAccessorID, SecretID: acl.AnonymousSecret, Grants: acl.Grants{Policies: []acl.Link{{ID: "p"}}},
	}})
	a := newSetup(db)
	gate, err := auth.NewResolver(auth.Config{Allow: true, DB: db, Reader: a.Reader})
	if err == nil {
		err = gate.SetPhase(acl.Permissive)
	}
	if err != nil {
		t.Fatal(err)
	}
	a.Authz = gate
	mux := newMux(t, a)
	for n, name := range []string{"a", "b"} {
		storetest.Apply(t, db, uint64(n+4), catalog.TypeRegister, &catalog.Registration{
			Node: catalog.Node{Node: "n1", Address: "10.0.0.1", Datacenter: "dc1"}, Service: &catalog.Service{ID: name, Service: name},
		})
		for range 3 {
			if w := doRequest(mux, http.MethodGet, "/v1/catalog/services", ""); !strings.Contains(w.Body.String(), name) {
				t.Errorf("%d %s, want all services", w.Code, w.Body)
			}
		}
		var missing []string
		for _, r := range gate.Denials() {
			missing = append(missing, r.Names...)
		}
		if want := []string{"b"}[:n]; !slices.Equal(missing, want) {
			t.Errorf("with the service %s, missing rights are recorded for %q, want %q", name, missing, want)
		}
	}
}

// BenchmarkLists reads lists of 5,000 services that do not change.
func BenchmarkLists(b *testing.B) {
	db := storetest.Open(b, catalog.Module())
	for i := range 5000 {
		name := fmt.Sprint("service-", i)
		storetest.Apply(b, db, uint64(i+1), catalog.TypeRegister, &catalog.Registration{
			Node:    catalog.Node{Node: fmt.Sprint("node-", i%500), Address: "10.0.0.1", Datacenter: "dc1"},
			Service: &catalog.Service{ID: name, Service: name, Tags: []string{"v1", "blue"}, Port: 8080},
			Checks:  []*catalog.Check{{CheckID: "check-" + name, ServiceID: name, Status: api.Passing, Output: "HTTP GET http://10.0.0.1:8080/health: 200 OK"}},
		})
	}
	mux := newMux(b, newSetup(db))
	for _, path := range []string{"/v1/catalog/nodes", "/v1/catalog/services", "/v1/health/state/any", "/v1/ctl/services"} {
		b.Run(path[len("/v1/"):], func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if w := doRequest(mux, http.MethodGet, path, ""); w.Code != http.StatusOK {
					b.Fatal(w.Code, w.Body)
				}
			}
		})
	}
}
