package kvapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/kvapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

// readOnlyAuthorizer allows reading all keys but listing none.
type readOnlyAuthorizer struct{}

func (readOnlyAuthorizer) Resolve(context.Context, string) (authz.Authorizer, error) {
	return readOnlyAuthorizer{}, nil
}
func (readOnlyAuthorizer) Allow(_ authz.Resource, _ string, a authz.Access) bool {
	return a == authz.Read
}
func (readOnlyAuthorizer) AllowPrefix(_ authz.Resource, _ string, a authz.Access) bool {
	return a == authz.Read
}

func TestListPolicy(t *testing.T) {
	for _, policy := range []bool{false, true} {
		s := &singleNode{t: t, db: storetest.Open(t, catalog.Module(), kv.Module(), session.Module()), index: 10}
		a := kvapi.New(endpoint.Deps{Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: s, Authz: readOnlyAuthorizer{}}, kvapi.Config{ListPolicy: policy})
		mux, err := httpapi.NewMux(httpapi.Config{Routes: a.Routes, Dispatcher: s})
		if err != nil {
			t.Fatal(err)
		}
		for _, list := range []string{"a?keys", "a?recurse", "a?keys&limit=1", "a?recurse&limit=1"} {
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/kv/"+list, http.NoBody))
			if denied := w.Code == http.StatusForbidden; denied != policy {
				t.Errorf("%s with the list policy %t: %d %s", list, policy, w.Code, w.Body)
			}
		}
	}
}
