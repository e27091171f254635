package clusterhealth

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

// responses maps paths to "STATUS BODY". The status 206 stands for 200 with Consul's header for filtered results.
type responses map[string]string

func (r responses) Do(_ context.Context, _, path string, _ url.Values, _ []byte) (int, http.Header, []byte, error) {
	code, body, _ := strings.Cut(r[path], " ")
	status, header := http.StatusNotFound, http.Header{}
	_, _ = fmt.Sscan(code, &status)
	if status == http.StatusPartialContent {
		status = http.StatusOK
		header.Set("X-Consul-Results-Filtered-By-ACLs", "true")
	}
	return status, header, []byte(body), nil
}

func TestReadGaps(t *testing.T) {
	const (
		authorize = "/v1/internal/acl/authorize"
		both      = `200 [{"Allow":true},{"Allow":true}]`
		lacks     = "results are filtered by ACLs: the token lacks "
		blocked   = `200 [{"ServiceName":"web","Reason":"denied","OutOfSync":true},{"ServiceName":"db","Reason":"no token"}]`
		unsynced  = "the agent cannot sync web to the catalog: denied"
		self      = `200 {"Config":{"NodeName":"c1","Datacenter":"dc1"}}`
	)
	for _, c := range []struct {
		name  string
		agent responses
		scope Scope
		want  string
	}{
		{"Consul without ACLs", responses{authorize: "401 ACL support disabled"}, Scope{}, ""},
		{"Consul flags nothing for anonymous requests", responses{authorize: `200 [{},{}]`}, Scope{}, lacks + "node:read and service:read"},
		{"Consul, all is readable", responses{authorize: both, "/v1/catalog/nodes": "200 []", "/v1/catalog/services": "200 {}"}, Scope{}, ""},
		{"Consul, one service is denied", responses{authorize: both, "/v1/catalog/nodes": "200 []", "/v1/catalog/services": "206 {}"}, Scope{}, lacks + "service:read"},
		{"Consul, a node of the service is denied", responses{authorize: both, "/v1/health/service/web": "206 []"}, Scope{Service: "web"}, lacks + "node:read"},
		{"a failed request", responses{"/v1/ctl/visibility": "500 no servers"}, Scope{}, "data may be incomplete: Unexpected response code: 500 (no servers)"},
		{"a rejected registration", responses{"/v1/ctl/blocked": blocked}, Scope{}, unsynced},
		{"that of another service", responses{"/v1/ctl/blocked": blocked}, Scope{Service: "db"}, ""},
		{"that of the node", responses{"/v1/ctl/blocked": blocked, "/v1/agent/self": self}, Scope{Node: "c1"}, unsynced},
		{"that of another node", responses{"/v1/ctl/blocked": blocked, "/v1/agent/self": self}, Scope{Node: "c2"}, ""},
		{"that of another datacenter", responses{"/v1/ctl/blocked": blocked, "/v1/agent/self": self}, Scope{Datacenter: "dc2"}, ""},
	} {
		if got := ReadGaps(t.Context(), newClient(c.agent), c.scope, true).String(); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
