package differential

import (
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"testing"
)

// cleaners return a cluster to its initial state, in this order. A cleaner runs only if the sequence has written to a
// path with one of its prefixes.
var cleaners = []struct {
	prefixes []string
	clean    func(*testing.T, *cluster)
}{
	{[]string{"/v1/kv", "/v1/txn"}, deleteKeys}, // before sessions, whose end would start lock delays
	{[]string{"/v1/query"}, deleteQueries},
	{[]string{"/v1/session"}, destroySessions},
	{[]string{"/v1/agent"}, deregisterFromAgents},
	{[]string{"/v1/catalog", "/v1/txn"}, deregisterNodes},
	{[]string{"/v1/config", "/v1/connect/intentions"}, deleteConfigEntries},
	{[]string{"/v1/acl"}, deleteACLObjects},
	{[]string{caPath}, resetCA},
	{[]string{autopilotPath}, resetAutopilot},
	{[]string{"/v1/peering"}, deletePeerings},
}

// reset removes what the requests have created.
func (c *cluster) reset(t *testing.T, requests []*request) {
	t.Helper()
	for _, cleaner := range cleaners {
		if slices.ContainsFunc(requests, func(r *request) bool {
			return r.isWrite() && slices.ContainsFunc(cleaner.prefixes, func(p string) bool { return strings.HasPrefix(r.path, p) })
		}) {
			cleaner.clean(t, c)
		}
	}
}

// listed has the members that identify the objects in a list.
type listed struct{ ID, Name, Node string }

func getJSON[T any](t *testing.T, c *cluster, agent, path string) (v T) {
	t.Helper()
	if err := json.Unmarshal([]byte(c.mustSend(t, agent, "GET "+path, "")), &v); err != nil {
		t.Fatalf("GET %s: %v", path, err)
	}
	return v
}

func deleteKeys(t *testing.T, c *cluster) { c.mustSend(t, serverName, "DELETE /v1/kv/?recurse", "") }

func deleteQueries(t *testing.T, c *cluster) {
	for _, q := range getJSON[[]listed](t, c, serverName, "/v1/query") {
		c.mustSend(t, serverName, "DELETE /v1/query/"+q.ID, "")
	}
}

func destroySessions(t *testing.T, c *cluster) {
	for _, s := range getJSON[[]listed](t, c, serverName, "/v1/session/list") {
		c.mustSend(t, serverName, "PUT /v1/session/destroy/"+s.ID, "")
	}
}

func deregisterFromAgents(t *testing.T, c *cluster) {
	for agent := range c.agents {
		c.mustSend(t, agent, "PUT /v1/agent/maintenance?enable=false", "")
		for _, kind := range []string{"service", "check"} {
			for id := range getJSON[map[string]struct{}](t, c, agent, "/v1/agent/"+kind+"s") {
				// This fails for a sidecar that was removed with its service.
				c.sendAsManagement(agent, "PUT /v1/agent/"+kind+"/deregister/"+url.PathEscape(id), "")
			}
		}
	}
}

func deregisterNodes(t *testing.T, c *cluster) {
	for _, n := range getJSON[[]listed](t, c, serverName, "/v1/catalog/nodes") {
		if c.agents[n.Node] == nil {
			c.mustSend(t, serverName, "PUT /v1/catalog/deregister", encodeJSON(object{"Node": n.Node}))
		}
	}
}

// configEntryKinds lists the kinds so that an entry comes before those that it can depend on.
var configEntryKinds = []string{
	"exported-services", "service-intentions", "http-route", "tcp-route", "api-gateway", "inline-certificate",
	"ingress-gateway", "terminating-gateway", "service-router", "service-splitter", "service-resolver",
	"service-defaults", "proxy-defaults", "jwt-provider", "mesh",
}

func deleteConfigEntries(t *testing.T, c *cluster) {
	var pending []string
	for _, kind := range configEntryKinds {
		for _, e := range getJSON[[]listed](t, c, serverName, "/v1/config/"+kind) {
			if kind == "mesh" {
				e.Name = kind
			}
			pending = append(pending, "DELETE /v1/config/"+kind+"/"+url.PathEscape(e.Name))
		}
	}
	for range len(pending) { // entries of one kind can depend on each other
		pending = slices.DeleteFunc(pending, func(line string) bool { return c.sendAsManagement(serverName, line, "").succeeded() })
	}
	for _, line := range pending {
		c.mustSend(t, serverName, line, "")
	}
}

func deleteACLObjects(t *testing.T, c *cluster) {
	for _, m := range getJSON[[]listed](t, c, serverName, "/v1/acl/auth-methods") { // with their binding rules and tokens
		c.mustSend(t, serverName, "DELETE /v1/acl/auth-method/"+url.PathEscape(m.Name), "")
	}
	for _, token := range getJSON[[]struct{ AccessorID, SecretID string }](t, c, serverName, "/v1/acl/tokens") {
		if !strings.HasPrefix(token.AccessorID, fixedIDPrefix) && token.SecretID != management {
			c.mustSend(t, serverName, "DELETE /v1/acl/token/"+token.AccessorID, "")
		}
	}
	c.mustSend(t, serverName, "PUT /v1/acl/token/"+fixedIDPrefix+"000000000002", `{"Description":"Anonymous Token"}`)
	for _, role := range getJSON[[]listed](t, c, serverName, "/v1/acl/roles") {
		c.mustSend(t, serverName, "DELETE /v1/acl/role/"+role.ID, "")
	}
	for _, policy := range getJSON[[]listed](t, c, serverName, "/v1/acl/policies") {
		if !strings.HasPrefix(policy.ID, fixedIDPrefix) && !strings.HasPrefix(policy.Name, "fixed-") {
			c.mustSend(t, serverName, "DELETE /v1/acl/policy/"+policy.ID, "")
		}
	}
}
