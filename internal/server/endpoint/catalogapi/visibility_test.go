package catalogapi_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
)

func TestVisibility(t *testing.T) {
	a, _ := newWritableSetup(t)
	mustRegister(t, newMux(t, a),
		`{"Node":"n1","Address":"10.0.0.1","Service":{"Service":"web"}}`,
		`{"Node":"n2","Address":"10.0.0.2","Service":{"Service":"web"}}`,
		`{"Node":"n2","SkipNodeUpdate":true,"Service":{"Service":"db"}}`)
	const (
		nothing  = `{"NodesHidden":false,"ServicesHidden":false}`
		nodes    = `{"NodesHidden":true,"ServicesHidden":false}`
		services = `{"NodesHidden":false,"ServicesHidden":true}`
	)
	for _, c := range []struct {
		name        string
		token       singleReadAuthorizer
		query, want string
	}{
		{"a service on readable nodes is complete", singleReadAuthorizer{node: "n2", service: "db"}, "", `{"NodesHidden":true,"ServicesHidden":true,"Complete":["db"]}`},
		{"one on a hidden node is not", singleReadAuthorizer{node: "n2", service: "web"}, "", `{"NodesHidden":true,"ServicesHidden":true}`},
		{"all instances of a service", singleReadAuthorizer{node: "n2", service: "db"}, "service=db", nothing},
		{"some instances of a service", singleReadAuthorizer{node: "n2", service: "web"}, "service=web", nodes},
		{"a denied service", singleReadAuthorizer{node: "n2", service: "web"}, "service=db", services},
		{"a denied service that does not exist looks the same", singleReadAuthorizer{node: "n2", service: "web"}, "service=none", services},
		{"all services of a node", singleReadAuthorizer{node: "n1", service: "web"}, "node=n1", nothing},
		{"some services of a node", singleReadAuthorizer{node: "n2", service: "web"}, "node=n2", services},
		{"a denied node that does not exist", singleReadAuthorizer{node: "n2", service: "web"}, "node=none", nodes},
	} {
		a.Authz = c.token
		if w := doRequest(newMux(t, a), http.MethodGet, "/v1/ctl/visibility?token=secret&"+c.query, ""); w.Body.String() != c.want {
			t.Errorf("%s: got %d %s, want %s", c.name, w.Code, w.Body, c.want)
		}
	}
}

// TestCompleteServices hides more and more nodes, so that the instances are counted first on the hidden ones and then on
// the readable ones.
func TestCompleteServices(t *testing.T) {
	a, _ := newWritableSetup(t)
	for n := range 5 {
		for _, service := range []string{fmt.Sprint("only", n), "everywhere"} {
			mustRegister(t, newMux(t, a), fmt.Sprintf(`{"Node":"n%d","Address":"10.0.0.1","Service":{"Service":%q}}`, n, service))
		}
	}
	rules := `node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }`
	complete := []string{`"only0"`, `"only1"`, `"only2"`, `"only3"`, `"only4"`}
	for n := range 4 {
		rules += fmt.Sprintf(` node "n%d" { policy = "deny" }`, n)
		a.Authz = &rulestest.Policy{Rules: rules}
		want := `{"NodesHidden":true,"ServicesHidden":false,"Complete":[` + strings.Join(complete[n+1:], ",") + "]}"
		if w := doRequest(newMux(t, a), http.MethodGet, "/v1/ctl/visibility?token=secret", ""); w.Body.String() != want {
			t.Errorf("%d hidden nodes: got %s, want %s", n+1, w.Body, want)
		}
	}
}
