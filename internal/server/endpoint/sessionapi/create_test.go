package sessionapi_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/session"
)

func TestSessionPermissions(t *testing.T) {
	t.Parallel()
	const (
		sessions = `session "s1" { policy = "write" } `
		node     = `node "s1" { policy = "read" } `
		service  = `service "secret" { policy = "read" } `
	)
	for _, tt := range []struct {
		name, rules, path, body string
		want                    int
	}{
		{"the default check", sessions, "create", `{}`, 200},
		{"a denied node in capitals", `session_prefix "" { policy = "write" } session "s1" { policy = "deny" }`, "create", `{"Node":"S1"}`, 403},
		{"a node check", sessions + node, "create", `{"NodeChecks":["disk"]}`, 200},
		{"an unreadable node check", sessions + service, "create", `{"NodeChecks":["disk"]}`, 403},
		{"a service check", sessions + service, "create", `{"ServiceChecks":[{"ID":"of-x"}]}`, 200},
		{"an unreadable service check", sessions + node, "create", `{"ServiceChecks":[{"ID":"of-x"}]}`, 403},
		{"the same as a node check", sessions + node, "create", `{"Checks":["of-x"]}`, 403},
		{"a missing check that could be hidden", sessions + node, "create", `{"Checks":["none"]}`, 403},
		{"a missing check", sessions + node + `service_prefix "" { policy = "read" }`, "create", `{"Checks":["none"]}`, 500},
		{"too many checks", sessions, "create", `{"Checks":[` + strings.Repeat(`"a",`, 1024) + `"a"]}`, 413},
		{"destroy on another node", sessions, "destroy/other", "", 403},
		{"renew on another node", sessions, "renew/other", "", 403},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := newTestCluster(t)
			s.auth = &rulestest.Policy{Rules: tt.rules}
			for _, name := range []string{"s1", "secret-node"} {
				if _, err := s.Apply(t.Context(), catalog.TypeRegister, &catalog.Registration{
					Node:    catalog.Node{Node: name, Address: "a"},
					Service: &catalog.Service{ID: "x", Service: "secret"},
					Checks:  []*catalog.Check{{CheckID: "disk", Status: "passing"}, {CheckID: "of-x", ServiceID: "x", Status: "passing"}},
				}); err != nil {
					t.Fatal(err)
				}
			}
			other := &session.Creation{Session: session.Session{ID: "other", Node: "secret-node"}}
			if _, err := s.Apply(t.Context(), session.TypeCreate, other); err != nil {
				t.Fatal(err)
			}
			w := httptest.NewRecorder()
			s.mux.ServeHTTP(w, httptest.NewRequest(http.MethodPut, "/v1/session/"+tt.path, strings.NewReader(tt.body)))
			if w.Code != tt.want || strings.Contains(w.Body.String(), "secret") {
				t.Errorf("%s %s: got %d %s, want %d without hidden names", tt.path, tt.body, w.Code, w.Body, tt.want)
			}
		})
	}
}

func TestOnlyNodeWritersUpdateSessionChecks(t *testing.T) {
	t.Parallel()
	for level, want := range map[string]string{"read": "critical", "write": "passing"} {
		s := newTestCluster(t)
		s.auth = &rulestest.Policy{Rules: `session "s1" { policy = "write" } node "s1" { policy = "` + level + `" }`}
		check := &catalog.Check{CheckID: "c", Status: "critical", Type: "session", Definition: []byte(`{"SessionName":"monitor"}`)}
		registration := &catalog.Registration{Node: catalog.Node{Node: "s1", Address: "a"}, Checks: []*catalog.Check{check}}
		if _, err := s.Apply(t.Context(), catalog.TypeRegister, registration); err != nil {
			t.Fatal(err)
		}
		w := httptest.NewRecorder()
		s.mux.ServeHTTP(w, httptest.NewRequest(http.MethodPut, "/v1/session/create", strings.NewReader(`{"Name":"monitor"}`)))
		tx, _ := s.db.Read()
		if got, err := catalog.CheckByID(tx, "s1", "c"); w.Code != 200 || err != nil || got.Status != want {
			t.Errorf("with node:%s: got %d %s and the check %+v (%v), want %s", level, w.Code, w.Body, got, err, want)
		}
	}
}
