package differential

import (
	"slices"
	"strings"
)

var (
	policyNames = []string{"p1", "p2", "p3", "team/p"}
	roleNames   = []string{"r1", "r2", "web"}
	// chosenIDs are accessors and secrets that requests choose.
	chosenIDs = []any{"aaaaaaaa-1111-1111-1111-111111111111", "bbbbbbbb-1111-1111-1111-111111111111"}
)

// malformedIDs appear in paths and parameters in place of a UUID.
var malformedIDs = []string{"", "x", strings.Repeat("z", 36), strings.Repeat("1", 36), unusedID}

// savedID returns a member of one of two responses that were saved under a name, now and then a malformed ID.
func (g *generator) savedID(name, member string) string {
	if g.chance(10) {
		return g.pick(malformedIDs...)
	}
	return "{{" + name + g.pick("1", "1", "2") + "." + member + "}}"
}

// hasSaved reports whether a request of the sequence saves its response under a name.
func (g *generator) hasSaved(name string) bool {
	return slices.ContainsFunc(g.requests, func(r *request) bool { return r.saveAs == name })
}

// aclName returns one of the names, now and then one that is invalid or nearly so.
func (g *generator) aclName(names []string) string {
	if g.chance(12) {
		return g.pick("", "P1", "R1", "a b", "a.b", "a/", "/a", "a/b/c", "builtin/x", "é", strings.Repeat("x", 129))
	}
	return g.pick(names...)
}

// ruleText returns the rules of a policy, in HCL or JSON.
func (g *generator) ruleText() string {
	level := func() string {
		if g.chance(12) {
			return g.pick("Read", "WRITE", "", "x", "list")
		}
		return g.pick("read", "write", "deny")
	}
	if g.chance(12) {
		return g.pick("", "{}", "{", "# comment", `key { policy = "read" }`, `key "a" { policy = read }`, `key "a" {}`,
			`keys "a" { policy = "read" }`, `keys "a" { policy = "deny" }`, `namespace "a" { acl = "deny" }`, `acl =`,
			`key "a" { policy = "list" intentions = "deny" note = 1 }`, `key "a" "b" { policy = "read" }`, `acl = 1`,
			`{"key":{"a":{"policy":"write"},},}`, `{"operator":"read" "acl":"read"}`, `{"acl":null}`, `[]`)
	}
	var hcl, members []string
	for range 1 + g.IntN(3) {
		resource, level := g.pick("acl", "operator", "mesh", "keyring", "peering"), level()
		if g.chance(30) {
			hcl, members = append(hcl, resource+` = "`+level+`"`), append(members, `"`+resource+`":"`+level+`"`)
			continue
		}
		resource = g.pick("key", "key", "service", "service", "node", "agent", "event", "query", "session", "Key")
		resource += g.maybe(50, "_prefix")
		name, body := g.pick("", "a", "ab"), object{"policy": level}
		text := `policy = "` + level + `"`
		if g.chance(25) {
			body["intentions"] = g.pick("read", "write", "deny", "")
			text += " intentions = " + encodeJSON(body["intentions"])
		}
		hcl = append(hcl, resource+` "`+name+`" { `+text+` }`)
		members = append(members, `"`+resource+`":`+encodeJSON(object{name: body}))
	}
	if g.chance(25) {
		return "{" + strings.Join(members, ",") + g.maybe(20, ",") + "}"
	}
	return strings.Join(hcl, "\n")
}

// grants sets the members that tokens and roles share.
func (g *generator) grants(o object) object {
	link := func() object {
		switch n := g.IntN(100); {
		case n < 50:
			return object{"Name": g.pick("p1", "p1", "P1", "p2", "fixed-reader")}
		case n < 95:
			return object{"ID": g.savedID("policy", "ID")}
		}
		return object{}
	}
	service := func() object {
		s := object{"ServiceName": g.pick("web", "web", "a", "a", "db", g.pick("", "Web", "a.b", "_a"))}
		g.set(s, 30, "Datacenters", []string{"dc1"}, []string{"dc2", "dc1"}, []string{"dc2"}, []string{})
		return s
	}
	node := func() object {
		return object{"NodeName": g.pick("a", "a", "n1", g.pick("", "A")), "Datacenter": g.pick("dc1", "dc1", "dc2", g.maybe(50, "dc1"))}
	}
	g.set(o, 50, "Description", "", "text", "<é>")
	g.set(o, 40, "Policies", []object{link()}, []object{link(), link()}, []object{})
	g.set(o, 30, "ServiceIdentities", []object{service()}, []object{service(), service()})
	g.set(o, 20, "NodeIdentities", []object{node()}, []object{node(), node()})
	g.set(o, 1, "TemplatedPolicies", []object{{"TemplateName": "builtin/dns"}})
	g.set(o, 5, "CreateIndex", 5)
	g.set(o, 5, "Hash", "", "AAAA")
	return o
}

// identityLists are the paths of arrays whose order is random in Consul.
var identityLists = []string{"ServiceIdentities", "[].ServiceIdentities", "ExpandedRoles[].ServiceIdentities", "ExpandedRoles", "ExpandedPolicies"}

func generateACL(g *generator) {
	if !g.hasSaved("policy1") {
		g.add("PUT /v1/acl/policy", object{"Name": "p1"}).as(management).save("policy1")
		g.add("PUT /v1/acl/role", object{"Name": "r1"}).as(management).save("role1")
		g.add("PUT /v1/acl/token", object{"Description": "first"}).as(management).save("token1")
	}
	first := len(g.requests)
	oneOf(g, generatePolicy, generatePolicy, generateRole, generateToken, generateToken, generateDecisions)(g)
	for _, r := range g.requests[first:] {
		r.unordered(identityLists...)
	}
}

func generatePolicy(g *generator) {
	body := object{"Name": g.aclName(policyNames), "Rules": g.ruleText()}
	g.set(body, 40, "Description", "", "text")
	g.set(body, 20, "Datacenters", []string{"dc1"}, []string{"dc2"}, []string{"dc2", "dc1", "dc2"}, []string{})
	id := g.savedID("policy", "ID")
	g.set(body, 5, "ID", id, "", unusedID)
	switch n := g.IntN(100); {
	case n < 40:
		g.add("PUT /v1/acl/policy", g.mutate(10, body)).save(g.pick("policy1", "policy2"))
	case n < 55:
		g.add("PUT /v1/acl/policy/%s", g.mutate(10, body), id)
	case n < 68:
		g.add("GET /v1/acl/policy/%s", nil, id).query(g.readOptions())
	case n < 80:
		name := g.pick("p1", "P1", "p2", "team/p", "team%2Fp", "", "global-management")
		g.add("GET /v1/acl/policy/name/%s", nil, name).query(g.readOptions())
	case n < 90:
		g.add("GET /v1/acl/policies", nil).query(g.readOptions())
	case n < 98:
		g.add("DELETE /v1/acl/policy/%s", nil, id)
	default:
		builtIn := fixedIDPrefix + g.pick("000000000001", "000000000002")
		g.add(g.pick("PUT", "DELETE")+" /v1/acl/policy/%s", object{"Name": "renamed"}, builtIn)
	}
}

func generateRole(g *generator) {
	body, id := g.grants(object{"Name": g.aclName(roleNames)}), g.savedID("role", "ID")
	g.set(body, 5, "ID", id, "", unusedID)
	switch n := g.IntN(100); {
	case n < 40:
		g.add("PUT /v1/acl/role", g.mutate(10, body)).save(g.pick("role1", "role2"))
	case n < 55:
		g.add("PUT /v1/acl/role/%s", g.mutate(10, body), id)
	case n < 68:
		g.add("GET /v1/acl/role/%s", nil, id).query(g.readOptions())
	case n < 78:
		g.add("GET /v1/acl/role/name/%s", nil, g.pick("r1", "R1", "r2", "")).query(g.readOptions())
	case n < 92:
		g.add("GET /v1/acl/roles", nil).query(g.maybe(40, "policy="+g.savedID("policy", "ID")), g.readOptions()).unordered("")
	default:
		g.add("DELETE /v1/acl/role/%s", nil, id)
	}
}

func generateToken(g *generator) {
	body, id := g.grants(object{}), g.savedID("token", "AccessorID")
	g.set(body, 25, "Roles", []object{{"Name": g.pick(roleNames...)}}, []object{{"ID": g.savedID("role", "ID")}})
	g.set(body, 15, "Local", true, false)
	g.set(body, 12, "AccessorID", oneOf(g, chosenIDs...), oneOf(g, chosenIDs...), "", "x", fixedIDPrefix+"000000000009")
	g.set(body, 12, "SecretID", oneOf(g, chosenIDs...), oneOf(g, chosenIDs...), "", "x", "<hidden>")
	g.set(body, 10, "ExpirationTTL", "1h", "1h", 36e11, "10s", "-1s", "0s", "", "x", nil)
	g.set(body, 10, "ExpirationTime", "2200-01-01T00:00:00Z", "9000-01-01T00:00:00+02:00", "2001-01-01T00:00:00Z", "x", nil)
	g.set(body, 2, "AuthMethod", "m1", "")
	switch n := g.IntN(100); {
	case n < 35:
		g.add("PUT /v1/acl/token", g.mutate(10, body)).save(g.pick("token1", "token2"))
	case n < 50:
		g.add("PUT /v1/acl/token/%s", g.mutate(10, body), id)
	case n < 58:
		g.add("PUT /v1/acl/token/%s/clone", g.mutate(10, oneOf(g, object{}, body)), g.pick("{{token1.AccessorID}}", unusedID, "x"))
	case n < 72:
		g.add("GET /v1/acl/token/%s", nil, id).query(g.maybe(30, "expanded", "expanded=true"), g.readOptions())
	case n < 78:
		g.add("GET /v1/acl/token/self", nil).as(g.pick("{{token1.SecretID}}", "reader", anonymous, "anonymous", unknown))
	case n < 90:
		filters := []string{"policy=" + g.savedID("policy", "ID"), "role=" + g.savedID("role", "ID"), "servicename=web", "servicename=A", "authmethod=m1"}
		g.add("GET /v1/acl/tokens", nil).query(g.maybe(70, filters...), g.maybe(5, filters...), g.readOptions()).unordered("")
	case n < 96:
		g.add("DELETE /v1/acl/token/%s", nil, g.pick(id, id, id, fixedIDPrefix+"000000000002"))
	case n < 98:
		g.add("PUT /v1/acl/bootstrap", g.mutate(50, object{"BootstrapSecret": g.pick("", "x", unusedID)}))
	default:
		g.add("GET /v1/acl/replication", nil)
	}
}

// generateDecisions creates a token with new rules, and asks what it is allowed to do.
func generateDecisions(g *generator) {
	name := "rules-" + encodeJSON(len(g.requests))
	g.add("PUT /v1/acl/policy", object{"Name": name, "Rules": g.ruleText()}).as(management)
	g.add("PUT /v1/acl/token", object{"Policies": []object{{"Name": name}}}).as(management).save("subject")
	var checks []object
	for _, access := range []string{"read", "write"} {
		for _, resource := range []string{"acl", "operator", "mesh", "keyring", "peering"} {
			checks = append(checks, object{"Resource": resource, "Access": access})
		}
		for _, resource := range []string{"key", "service", "intention", "node", "agent", "event", "query", "session"} {
			for _, segment := range []string{"a", g.pick("ab", "abc", "b")} {
				checks = append(checks, object{"Resource": resource, "Segment": segment, "Access": access})
			}
		}
	}
	last := object{"Resource": "key", "Segment": "a"}
	last["Access"] = g.pick("list", "write-prefix", "READ")
	g.set(last, 4, "Access", "deny", "")
	g.set(last, 4, "Resource", "node", "x")
	g.add("POST /v1/internal/acl/authorize", append(checks, last)).as("{{subject.SecretID}}").at(serverName)
}
