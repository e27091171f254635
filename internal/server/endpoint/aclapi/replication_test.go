package aclapi_test

import (
	"fmt"
	"log/slog"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// TestReplicatedRowsAreWrittenOnce replicates rows that can never equal those in the primary datacenter.
func TestReplicatedRowsAreWrittenOnce(t *testing.T) {
	t.Parallel()
	s := newTestServer(t)
	e := aclapi.New(endpoint.Deps{Datacenter: "dc2", Primary: "dc1", DB: s.db, Applier: s, Logger: slog.New(slog.DiscardHandler)}, aclapi.Config{Enabled: true, ReplicateTokens: true})
	encode := func(m codec.Message) []byte {
		b, err := codec.Encode(m)
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	newer := encode(&acl.Policy{ID: "1", Name: "p"})
	fields, rest, err := msgp.ReadMapHeaderBytes(newer)
	if err != nil {
		t.Fatal(err)
	}
	newer = append(msgp.AppendMapHeader(nil, fields+1), rest...)
	newer = msgp.AppendString(msgp.AppendString(newer, "zz"), "a field of a later version")
	own := acl.AuthMethodChange{Op: acl.Create, Method: acl.AuthMethod{Name: "m", Type: "jwt"}}
	if _, err := s.Apply(t.Context(), acl.TypeAuthMethod, &own); err != nil {
		t.Fatal(err)
	}
	global := acl.MethodWithRules{Method: acl.AuthMethod{Name: "M", Type: "jwt", TokenLocality: "global"}}
	expired := acl.Token{AccessorID: "2", SecretID: "3", Expires: time.Now().Add(-time.Hour).UnixNano()}
	for _, c := range []struct {
		name string
		row  endpoint.SharedRow
		want uint64 // log entries
	}{
		{"a newer version has more fields", endpoint.SharedRow{Table: acl.TablePolicies, Key: "1", Body: newer}, 1},
		{"the clock of the primary datacenter is behind", endpoint.SharedRow{Table: acl.TableTokens, Key: "2", Body: encode(&expired)}, 0},
		{"this datacenter has an auth method of its own with the name", endpoint.SharedRow{Table: acl.TableAuthMethods, Key: "m", Body: encode(&global)}, 0},
		{"an older version lacks a built-in policy", endpoint.SharedRow{Table: acl.TablePolicies, Key: acl.ReadOnlyPolicy}, 0},
	} {
		before := s.index
		for range 3 {
			if err := e.Shared.Write(t.Context(), []endpoint.SharedRow{c.row}); err != nil {
				t.Fatal(err)
			}
		}
		if n := s.index - before; n != c.want {
			t.Errorf("%s: %d log entries, want %d", c.name, n, c.want)
		}
	}
}

// TestTokenReadsWatchReplicatedPolicies checks that blocking reads notice links that replication hides or brings back.
func TestTokenReadsWatchReplicatedPolicies(t *testing.T) {
	t.Parallel()
	s := newTestServer(t)
	e := aclapi.New(endpoint.Deps{
		Datacenter: "dc2",
		Primary:    "dc1",
		DB:         s.db,
		Reader:     query.New(query.Config{DB: s.db, Freshness: s}),
		Applier:    s,
		Authz:      authz.Open{},
		Logger:     slog.New(slog.DiscardHandler),
	}, aclapi.Config{Enabled: true, ReplicateTokens: true})
	mux, err := httpapi.NewMux(httpapi.Config{Routes: e.Routes, Dispatcher: s})
	if err != nil {
		t.Fatal(err)
	}
	s.mux = mux
	const id = "33333333-3333-4333-8333-333333333333"
	add := acl.ReplicationBatch{Policies: []acl.Policy{{ID: id, Name: "p"}}}
	remove := acl.ReplicationBatch{Removed: []acl.RemovedRow{{Table: acl.TablePolicies, Key: id}}}
	storetest.Apply(t, s.db, 2, acl.TypeReplicate, &add)
	s.index = 2
	accessor := s.createObject("PUT acl/token", `{"Local": true, "Policies": [{"Name": "p"}]}`, "AccessorID")
	for _, change := range []acl.ReplicationBatch{remove, add} {
		if _, err := s.Apply(t.Context(), acl.TypeReplicate, &change); err != nil {
			t.Fatal(err)
		}
		for _, path := range []string{"/v1/acl/tokens", "/v1/acl/token/" + accessor} {
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
			if got, want := w.Header().Get("X-Consul-Index"), fmt.Sprint(s.index); got != want {
				t.Errorf("%s after %+v: index %s, want %s", path, change, got, want)
			}
		}
	}
}
