package catalogapi_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	"github.com/ctl-sh/ctl/internal/state/catalog"
)

func TestSummaries(t *testing.T) {
	a, rows := newWritableSetup(t)
	mux := newMux(t, a)
	mustRegister(t, mux,
		`{"Node":"n1","Address":"10.0.0.1","Service":{"Service":"web","Tags":["b","a"]},"Checks":[{"CheckID":"serfHealth","Status":"passing"},{"CheckID":"tcp","ServiceID":"web","Status":"warning"}]}`,
		`{"Node":"n2","Address":"10.0.0.2","Service":{"Service":"web","Tags":["c"]},"Check":{"CheckID":"serfHealth","Status":"critical"}}`,
		`{"Node":"n2","SkipNodeUpdate":true,"Service":{"Service":"db"},"Check":{"CheckID":"_service_maintenance:db","ServiceID":"db","Status":"critical"}}`,
		`{"Node":"n3","Address":"10.0.0.3","Service":{"Service":"Web"}}`,
		`{"Node":"n4","Address":"10.0.0.4","Service":{"Service":"web"},"Check":{"CheckID":"_node_maintenance","Status":"critical"}}`)
	const (
		db  = `{"Name":"db","Kind":"","Tags":[],"Instances":1,"Passing":0,"Warning":0,"Critical":1,"Maintenance":1}`
		web = `{"Name":"web","Kind":"","Tags":["a","b","c"],"Instances":4,"Passing":1,"Warning":1,"Critical":2,"Maintenance":1}`
	)
	for _, c := range []struct {
		name, query, want string
	}{
		{"instances by the worst of their checks and their node's", "", "[" + db + "," + web + "]"},
		{"a filter", "?filter=Critical%20==%201", "[" + db + "]"},
		{"a filter nothing matches", "?filter=Instances%20==%209", "[]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := doRequest(mux, http.MethodGet, "/v1/ctl/services"+c.query, "")
			if w.Code != http.StatusOK || w.Body.String() != c.want || w.Header().Get("X-Consul-Index") != "15" {
				t.Errorf("got %d, index %s, %s\nwant %s", w.Code, w.Header().Get("X-Consul-Index"), w.Body, c.want)
			}
		})
	}
	tx, _ := rows.Read()
	for service, want := range map[string]string{"web": "n2", "db": "n2"} {
		if s, err := catalog.SummarizeService(tx, service); err != nil || s.FailingNode != want {
			t.Errorf("%s: failing node %+v, %v, want %s", service, s, err, want)
		}
	}
	a.Authz = singleReadAuthorizer{node: "n2", service: "web"}
	mux = newMux(t, a)
	const hidden = `[{"Name":"web","Kind":"","Tags":["c"],"Instances":1,"Passing":0,"Warning":0,"Critical":1,"Maintenance":0}]`
	if w := doRequest(mux, http.MethodGet, "/v1/ctl/services?token=secret", ""); w.Body.String() != hidden {
		t.Errorf("of one service and one node: %s", w.Body)
	}
	if w := doRequest(mux, http.MethodGet, "/v1/ctl/services?token=secret&filter=Health==1", ""); w.Code != http.StatusInternalServerError {
		t.Errorf("a filter of what is not there: %d %s", w.Code, w.Body)
	}
}

func TestCatalogHealth(t *testing.T) {
	a, _ := newWritableSetup(t)
	mustRegister(t, newMux(t, a),
		`{"Node":"n1","Address":"10.0.0.1","Service":{"Service":"web"},"Checks":[{"CheckID":"up","Status":"passing"},{"CheckID":"tcp","ServiceID":"web","Status":"warning"}]}`,
		`{"Node":"n1","SkipNodeUpdate":true,"Service":{"Service":"api"},"Check":{"CheckID":"api","ServiceID":"api","Status":"passing"}}`,
		`{"Node":"n2","Address":"10.0.0.2","Service":{"Service":"db"},"Check":{"CheckID":"up","Status":"critical"}}`)
	for _, c := range []struct {
		name     string
		token    authz.Resolver
		want     string
		filtered bool
	}{
		{"everything", a.Authz, "{3 4 [{db} {web}] [{n1 tcp} {n2 up}]}", false},
		{"one service on one node", singleReadAuthorizer{node: "n1", service: "web"}, "{1 2 [{web}] [{n1 tcp}]}", true},
		{"one node", singleReadAuthorizer{node: "n2"}, "{0 1 [] [{n2 up}]}", true},
		{"a service on hidden nodes", singleReadAuthorizer{service: "web"}, "{0 0 [] []}", true},
		{"all nodes and one service", &rulestest.Policy{Rules: `node_prefix "" { policy = "read" } service "db" { policy = "read" }`}, "{1 2 [{db}] [{n2 up}]}", true},
	} {
		a.Authz = c.token
		w := doRequest(newMux(t, a), http.MethodGet, "/v1/ctl/health?token=secret", "")
		var got struct {
			Services, Checks   int
			NotPassingServices []struct{ Name string }
			NotPassingChecks   []struct{ Node, CheckID string }
		}
		err := json.Unmarshal(w.Body.Bytes(), &got)
		filtered, index := w.Header().Get(api.FilteredHeader) == "true", w.Header().Get("X-Consul-Index")
		if err != nil || fmt.Sprint(got) != c.want || filtered != c.filtered || index != "13" {
			t.Errorf("%s: got %v, filtered %v, index %s, %v; want %s, filtered %v, index 13", c.name, got, filtered, index, err, c.want, c.filtered)
		}
	}
}
