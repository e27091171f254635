package kvapi_test

import (
	"context"
	"net/http/httptest"
	"testing"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/kvapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// racingApplier applies each command right after another client has applied the same one.
type racingApplier struct{ *singleNode }

func (o racingApplier) Apply(ctx context.Context, typ uint8, body codec.Message) (any, error) {
	if _, err := o.singleNode.Apply(ctx, typ, body); err != nil {
		return nil, err
	}
	return o.singleNode.Apply(ctx, typ, body)
}

func TestInvitationIsAcceptedOnce(t *testing.T) {
	t.Parallel()
	const id = "11111111-2222-3333-4444-555555555555"
	const none = "Invitation not found: it was already used or has expired"
	for _, c := range []struct {
		name, path string
		overtaken  bool
		status     int
		want       string
	}{
		{"first request", "web." + id, false, 200, "files"},
		{"another client is faster", "web." + id, true, 404, none},
		{"unknown ID", "web." + id[:35] + "6", false, 404, none},
		{"ID of another machine", "db." + id, false, 404, none},
		{"key with a name that can be guessed", "web.notes", false, 404, none},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := &singleNode{t: t, db: storetest.Open(t, catalog.Module(), kv.Module(), session.Module()), index: 10}
			for _, key := range []string{"web." + id, "web.notes"} {
				if _, err := s.Apply(t.Context(), kv.TypeChange, &kv.Change{Op: kv.Set, Key: "ctl/invitations/" + key, Value: []byte("files")}); err != nil {
					t.Fatal(err)
				}
			}
			// The requests have no token, and nothing is allowed without one.
			deps := endpoint.Deps{Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: s, Authz: denySecret{}}
			if c.overtaken {
				deps.Applier = racingApplier{s}
			}
			mux, err := httpapi.NewMux(httpapi.Config{Routes: kvapi.New(deps, kvapi.Config{}).Routes, Dispatcher: s})
			if err != nil {
				t.Fatal(err)
			}
			for n, want := range []struct {
				status int
				text   string
			}{{c.status, c.want}, {404, none}} {
				w := httptest.NewRecorder()
				mux.ServeHTTP(w, httptest.NewRequest("POST", "/v1/ctl/invitation/"+c.path, nil))
				if w.Code != want.status || w.Body.String() != want.text {
					t.Errorf("request %d: %d %q, want %d %q", n+1, w.Code, w.Body, want.status, want.text)
				}
			}
		})
	}
}
