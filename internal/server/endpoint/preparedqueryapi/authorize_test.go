package preparedqueryapi_test

import (
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	"github.com/ctl-sh/ctl/internal/state/preparedquery"
	"github.com/ctl-sh/ctl/internal/state/session"
)

// queryJSON returns a query definition with the given fields.
func queryJSON(fields string) string { return `{` + fields + `,"Service":{"Service":"db"}}` }

func TestQueryPermissions(t *testing.T) {
	t.Parallel()
	const (
		owner     = `session "n1" { policy = "write" }`
		exact     = `query "web" { policy = "write" }`
		allButOne = `query_prefix "" { policy = "write" } query "secret" { policy = "deny" }`
		template  = `,"Template":{"Type":"name_prefix_match"}`
	)
	for _, tt := range []struct {
		name, rules, method, path, fields string
		want                              int
	}{
		{"no name and no token", "", "POST", "", `"Session":"s"`, 403},
		{"no name and a missing session", "", "POST", "", `"Session":"none"`, 403},
		{"no name and the session's permission", owner, "POST", "", `"Session":"s"`, 200},
		{"only the ID of a query without a name", "", "DELETE", "/NAMELESS", "", 403},
		{"a name for that query", exact, "PUT", "/NAMELESS", `"Name":"web"`, 403},
		{"its owner deletes it", owner, "DELETE", "/NAMELESS", "", 200},
		{"a template with the permission for one name", exact, "POST", "", `"Name":"web"` + template, 403},
		{"a template that covers a denied name", allButOne, "POST", "", `"Name":"SEC"` + template, 403},
		{"a template with the permission for its prefix", allButOne, "POST", "", `"Name":"web"` + template, 200},
		{"a denied name in capitals", allButOne, "POST", "", `"Name":"SECRET"`, 403},
		{"another tenant's query is renamed", exact, "PUT", "/NAMED", `"Name":"web"`, 403},
		{"deleted", exact, "DELETE", "/NAMED", "", 403},
		{"read", exact, "GET", "/NAMED", "", 403},
		{"explained", exact, "GET", "/NAMED/explain", "", 403},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			s := newTestDatacenter(t, "dc1")
			s.registerInstance("n1", "db", "passing")
			if _, err := s.Apply(t.Context(), session.TypeCreate, &session.Creation{Session: session.Session{ID: "s", Node: "n1"}}); err != nil {
				t.Fatal(err)
			}
			ids := strings.NewReplacer("NAMELESS", s.createQuery(queryJSON(`"Session":"s"`)), "NAMED", s.createQuery(queryJSON(`"Name":"secret"`)))
			s.Resolver = &rulestest.Policy{Rules: tt.rules}
			status, body := s.do(tt.method, ids.Replace(tt.path), queryJSON(tt.fields))
			if status != tt.want || strings.Contains(body, "secret") || strings.Contains(body, "n1") {
				t.Errorf("%s %s %s: got %d %s, want %d without hidden names", tt.method, tt.path, tt.fields, status, body, tt.want)
			}
		})
	}
}

func TestQueryIsRenamedBetweenAuthorizationAndApply(t *testing.T) {
	t.Parallel()
	for _, method := range []string{"PUT", "DELETE"} {
		s := newTestDatacenter(t, "dc1")
		id := s.createQuery(queryJSON(`"Name":"web"`))
		tenant := &rulestest.Policy{Rules: `query "web" { policy = "write" }`}
		s.Resolver = tenant
		s.before = func() {
			s.Resolver = authz.Open{}
			s.do("PUT", "/"+id, queryJSON(`"Name":"other"`))
			s.Resolver = tenant
		}
		status, body := s.do(method, "/"+id, queryJSON(`"Name":"web"`))
		tx, _ := s.db.Read()
		if q, err := preparedquery.Resolve(tx, "other"); status != 403 || q == nil || err != nil {
			t.Errorf("%s: got %d %s and the query %v, %v; want 403 and the renamed query", method, status, body, q, err)
		}
	}
}

func TestFilteredHeaderUsesTheTokenOfTheQuery(t *testing.T) {
	t.Parallel()
	s := newTestDatacenter(t, "dc1")
	s.registerInstance("n1", "db", "passing")
	s.createQuery(queryJSON(`"Name":"own","Token":"t"`))
	s.createQuery(queryJSON(`"Name":"none"`))
	s.Resolver = &rulestest.Policy{Rules: `service "db" { policy = "read" }`}
	for name, want := range map[string]string{"own": "true", "none": ""} {
		w := httptest.NewRecorder()
		s.mux.ServeHTTP(w, httptest.NewRequest("GET", "/v1/query/"+name+"/execute", nil))
		if got := w.Header().Get(api.FilteredHeader); got != want || w.Code != 200 {
			t.Errorf("%s without a token: got %d and the header %q, want 200 and %q", name, w.Code, got, want)
		}
	}
}

func TestFilteredHeaderCoversFailover(t *testing.T) {
	t.Parallel()
	s, remote := newTestDatacenter(t, "dc1"), newTestDatacenter(t, "dc2")
	s.others["dc2"] = remote
	remote.registerInstance("n1", "db", "passing")
	remote.registerInstance("n2", "db", "passing")
	s.createQuery(`{"Name":"q","Service":{"Service":"db","Failover":{"Datacenters":["dc2"]}}}`)
	for rule, want := range map[string]string{`node "n1"`: "true", `node_prefix ""`: ""} {
		remote.Resolver = &rulestest.Policy{Rules: rule + ` { policy = "read" } service "db" { policy = "read" }`}
		w := httptest.NewRecorder()
		s.mux.ServeHTTP(w, httptest.NewRequest("GET", "/v1/query/q/execute?token=t", nil))
		if got := w.Header().Get(api.FilteredHeader); got != want || w.Code != 200 {
			t.Errorf("%s: got %d and the header %q, want 200 and %q", rule, w.Code, got, want)
		}
	}
}
