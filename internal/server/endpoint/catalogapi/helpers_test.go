package catalogapi_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// immediateApplier is the Applier of a single-node cluster: proposals are applied immediately.
type immediateApplier struct {
	t  testing.TB
	db *store.DB

	mu    sync.Mutex
	index uint64
}

func (l *immediateApplier) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.index++
	return storetest.TryApply(l.t, l.db, l.index, typ, body)
}

// newWritableSetup returns a setup that allows everything and whose first write has index 11.
func newWritableSetup(t testing.TB) (*setup, *store.DB) {
	t.Helper()
	db := storetest.Open(t, catalog.Module())
	a := newSetup(db)
	a.Applier = &immediateApplier{t: t, db: db, index: 10}
	return a, db
}

func doRequest(h http.Handler, method, target, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, target, strings.NewReader(body)))
	return w
}

// mustRegister applies each body as a registration, the first at index 11.
func mustRegister(t testing.TB, mux http.Handler, bodies ...string) {
	t.Helper()
	for _, body := range bodies {
		if w := doRequest(mux, http.MethodPut, "/v1/catalog/register", body); w.Code != http.StatusOK || w.Body.String() != "true" {
			t.Fatalf("%s: got %d %s", body, w.Code, w.Body)
		}
	}
}

// staticResolver returns the same permissions for all tokens.
type staticResolver struct{ authz.Authorizer }

func (r staticResolver) Resolve(context.Context, string) (authz.Authorizer, error) { return r, nil }
