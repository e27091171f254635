package catalogapi_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api"
)

func TestAddressOwner(t *testing.T) {
	a, _ := newWritableSetup(t)
	mustRegister(t, newMux(t, a),
		`{"Node":"n1","Address":"10.0.0.1","Service":{"Service":"web","Address":"FD00:0::1"}}`,
		`{"Node":"n2","Address":"10.0.0.1","Service":{"Service":"db","Address":"fd00::1"}}`,
		`{"Node":"n3","Address":"10.0.0.3","Service":{"Service":"api","Address":"10.0.0.1"}}`)
	everything := a.Authz
	for _, c := range []struct {
		name     string
		token    *singleReadAuthorizer
		ip, want string
	}{
		{"the first node", nil, "10.0.0.1", `{"Node":"n1"}`},
		{"a mapped address", nil, "::ffff:10.0.0.3", `{"Node":"n3"}`},
		{"the first service", nil, "fd00::1", `{"Service":"db"}`},
		{"no owner", nil, "10.9.9.9", `{}`},
		{"the first readable node", &singleReadAuthorizer{node: "n2"}, "10.0.0.1", `{"Node":"n2"}`},
		{"a service, if the nodes are hidden", &singleReadAuthorizer{node: "n3", service: "api"}, "10.0.0.1", `{"Service":"api"}`},
		{"the first readable service", &singleReadAuthorizer{node: "n1", service: "web"}, "fd00::1", `{"Service":"web"}`},
		{"a service on a hidden node", &singleReadAuthorizer{node: "n3", service: "web"}, "fd00::1", `{}`},
		{"a hidden service", &singleReadAuthorizer{node: "n1"}, "fd00::1", `{}`},
	} {
		if a.Authz = everything; c.token != nil {
			a.Authz = *c.token
		}
		const path = "/v1/ctl/address?token=secret&ip="
		w, none := doRequest(newMux(t, a), http.MethodGet, path+c.ip, ""), doRequest(newMux(t, a), http.MethodGet, path+"10.9.9.9", "")
		if w.Code != http.StatusOK || w.Body.String() != c.want {
			t.Errorf("%s: got %d %s, want %s", c.name, w.Code, w.Body, c.want)
		}
		if filtered := w.Header().Get(api.FilteredHeader) == "true"; filtered != (c.token != nil) {
			t.Errorf("%s: filtered = %v, want %v", c.name, filtered, !filtered)
		}
		if d := cmp.Diff(none.Header(), w.Header()); d != "" && c.want == "{}" {
			t.Errorf("%s: the headers differ from those for an unused address:\n%s", c.name, d)
		}
	}
	for _, ip := range []string{"", "host", "10.0.0.1/8", strings.Repeat("1", 100_000)} {
		if w := doRequest(newMux(t, a), http.MethodGet, "/v1/ctl/address?token=secret&ip="+ip, ""); w.Code != http.StatusBadRequest {
			t.Errorf("ip=%.20s: got %d %s, want 400", ip, w.Code, w.Body)
		}
	}
}
