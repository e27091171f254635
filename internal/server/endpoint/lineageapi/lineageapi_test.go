package lineageapi

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// fakeSource is a datacenter that ignores preconditions.
type fakeSource struct {
	status        int
	lineage, body string
	queries       []url.Values
}

func (f *fakeSource) Do(_ context.Context, _, _ string, q url.Values, _ []byte) (int, http.Header, []byte, error) {
	f.queries = append(f.queries, q)
	header := http.Header{}
	header.Set(api.LineageHeader, f.lineage)
	header.Set(formatHeader, "6")
	return f.status, header, []byte(f.body), nil
}

// newPinnedGuard returns a guard that has pinned the cluster b, which descends from a, as dc1.
func newPinnedGuard(t *testing.T) *Guard {
	t.Helper()
	g := NewGuard(GuardConfig{Datacenter: "dc2", Logger: slog.New(slog.DiscardHandler)})
	if err := sendRequest(t, g, http.MethodGet, &fakeSource{status: 200, lineage: "b,a"}); err != nil {
		t.Fatal(err)
	}
	return g
}

// sendRequest sends a request whose caller spells the datacenter differently and supplies a precondition of its own.
func sendRequest(t *testing.T, g *Guard, method string, to *fakeSource) error {
	query := url.Values{"dc": {"DC1"}, httpapi.LineageParam: {"x"}}
	_, _, _, err := g.PinningTransport(to).Do(t.Context(), method, "/", query, nil)
	return err
}

func TestGuardPassesOnlyDataOfThePinnedCluster(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rule, lineage string
		status        int
		foreign       bool
	}{
		{"a descendant passes", "c,b,a", 200, false},
		{"an unrelated cluster is foreign", "x", 200, true},
		{"an ID is compared as a whole", "ab", 200, true},
		{"a pinned cluster cannot stop reporting its ID", ",", 200, true},
		{"a 404 is data: it deletes replicas", "", 404, true},
		{"a 403 is data: it invalidates tokens", "", 403, true},
		{"an outage is not a foreign cluster", "", 500, false},
	} {
		g, source := newPinnedGuard(t), &fakeSource{status: c.status, lineage: c.lineage}
		err := sendRequest(t, g, http.MethodGet, source)
		if failure.Is(err, failure.Conflict) != c.foreign || (len(g.ForeignClusters()) == 1) != c.foreign {
			t.Errorf("%s: %d from %q: got %v, want foreign = %t", c.rule, c.status, c.lineage, err, c.foreign)
		}
		if got := source.queries[0][httpapi.LineageParam]; !slices.Equal(got, []string{"b,a"}) {
			t.Errorf("%s: precondition %q, want b,a", c.rule, got)
		}
	}
}

func TestWritesAreWithheldFromAForeignClusterThatIgnoresPreconditions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g, old := newPinnedGuard(t), &fakeSource{status: 200}
		for _, method := range []string{http.MethodGet, http.MethodPut, http.MethodDelete, http.MethodGet} {
			if err := sendRequest(t, g, method, old); !failure.Is(err, failure.Conflict) {
				t.Errorf("%s: got %v, want a conflict", method, err)
			}
		}
		if len(old.queries) != 2 {
			t.Errorf("the foreign cluster got %d requests, want only the 2 reads", len(old.queries))
		}
		time.Sleep(foreignResponseTTL)
		if got := g.ForeignClusters(); len(got) != 0 {
			t.Errorf("foreign clusters after %v without a response: got %v, want none", foreignResponseTTL, got)
		}
	})
}

func TestPreconditionCatchesUpBeforeItRejects(t *testing.T) {
	t.Parallel()
	db, barriers, errBarrier := storetest.Open(t, clusterinfo.Module()), 0, errors.New("no leader")
	check := Precondition(db, func(context.Context) error {
		if barriers++; barriers == 1 {
			return errBarrier
		}
		storetest.Apply(t, db, uint64(barriers), clusterinfo.TypeChange, &clusterinfo.Change{ID: "a", Format: 6})
		return nil
	})
	if header, err := check(t.Context(), "a"); !errors.Is(err, errBarrier) || header != nil {
		t.Errorf("behind and without a leader: got %v, %v; want no header and %v", header, err, errBarrier)
	}
	for _, c := range []struct {
		pinned   string
		conflict bool
		barriers int
	}{{"a", false, 2}, {"x,a", false, 2}, {",,", false, 2}, {"x", true, 3}} {
		header, err := check(t.Context(), c.pinned)
		if (err != nil) != c.conflict || header.Get(api.LineageHeader) != "a" || barriers != c.barriers {
			t.Errorf("got %v, %v after %d barriers; want lineage a and %+v", header, err, barriers, c)
		}
	}
}

// writer is a token with write access to the listed resources.
type writer []authz.Resource

func (w writer) Resolve(context.Context, string) (authz.Authorizer, error) { return w, nil }
func (w writer) AllowPrefix(authz.Resource, string, authz.Access) bool     { return false }
func (w writer) Allow(r authz.Resource, _ string, _ authz.Access) bool     { return slices.Contains(w, r) }

func TestAcceptNeedsACLAndOperatorWrite(t *testing.T) {
	t.Parallel()
	const both = `[{"Allow":true},{"Allow":true}]`
	for _, c := range []struct {
		rule, datacenter, token string
		local                   writer
		primarySays             string
		allowed                 bool
	}{
		{"both permissions", "dc1", "replicated", writer{authz.ACL, authz.Operator}, "", true},
		{"only acl", "dc1", "replicated", writer{authz.ACL}, both, false},
		{"only operator", "dc1", "replicated", writer{authz.Operator}, both, false},
		{"the primary decides for its tokens", "dc1", "remote", nil, both, true},
		{"but not about other datacenters", "dc3", "remote", nil, both, false},
		{"the primary grants one", "dc1", "remote", nil, `[{"Allow":true},{}]`, false},
		{"the primary lists nothing", "dc1", "remote", nil, `[]`, false},
		{
			"the primary's response is malformed",
			"dc1", "remote", nil, `[{"Allow":true},{"Allow":true,"Access":1}]`, false,
		},
	} {
		a := &lineageAPI{
			Deps:   endpoint.Deps{Primary: "dc1", Authz: c.local},
			Config: Config{ResolvesInPrimary: func(token string) bool { return token == "remote" }},
			client: client.New(&fakeSource{status: 200, body: c.primarySays}),
		}
		if err := a.authorizeRepin(t.Context(), c.token, c.datacenter); (err == nil) != c.allowed {
			t.Errorf("%s: got %v, want allowed = %t", c.rule, err, c.allowed)
		}
	}
}
