package tenants

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"maps"
	"net/url"
	"reflect"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

// row is one object, as the management token reads it.
type row struct {
	kind, name    string
	fields        object
	ownedByVictim bool
	deletion      request // zero if the object outlives episodes
}

// state holds all objects by kind and name.
type state map[string]row

// isVictim reports whether a name is the victim's. Names of nodes, services and queries ignore case.
func isVictim(name any) bool { return strings.HasPrefix(strings.ToLower(asString(name)), "victim") }

func isVictimService(service object) bool {
	proxy, _ := service["Proxy"].(object)
	isProxy := service["Kind"] == "connect-proxy"
	return isVictim(service["Service"]) || isProxy && isVictim(proxy["DestinationServiceName"])
}

func isVictimCheck(check object) bool {
	return isVictim(check["ServiceName"]) || check["ServiceID"] == "" && isVictim(check["Node"])
}

// operatorState lists the reads whose whole response belongs to the victim.
var operatorState = []string{
	"acl/tokens", "acl/policies", "acl/roles", "acl/auth-methods", "acl/binding-rules", "ctl/acl/phase", "peerings",
	"connect/ca/configuration", "operator/autopilot/configuration", "ctl/limits",
}

// configKinds lists the kinds of config entries, each before those that it can refer to.
var configKinds = []string{
	"http-route", "tcp-route", "api-gateway", "ingress-gateway", "terminating-gateway", "exported-services",
	"service-intentions", "service-router", "service-splitter", "service-resolver", "service-defaults",
	"proxy-defaults", "mesh", "jwt-provider", "inline-certificate", "file-system-certificate",
}

// readState reads the replicated state and the local state of both agents.
func (c *cluster) readState() state {
	s := state{}
	add := func(kind string, name any, fields object, ownedByVictim bool, deletion request) {
		if fields["Type"] == "http" { // the check runs once, at a random time
			delete(fields, "Output")
			delete(fields, "ModifyIndex")
		}
		s[kind+" "+asString(name)] = row{kind, asString(name), fields, ownedByVictim, deletion}
	}
	list := func(agent int, path string) []object { return childObjects(c.get(agent, "/v1/"+path)) }
	newRequest := func(agent int, method, path string, id any) request {
		return request{agent: agent, method: method, target: "/v1/" + path + url.PathEscape(asString(id))}
	}
	deregister := func(keep bool, body object) request {
		if keep {
			return request{}
		}
		return request{method: "PUT", target: "/v1/catalog/deregister", body: encodeJSON(body)}
	}
	for i, host := range agentNames {
		for _, o := range list(i, "agent/services") {
			// The agent copies the virtual IP from the catalog at its next full sync. It is compared there.
			addresses, _ := o["TaggedAddresses"].(object)
			if delete(addresses, "consul-virtual"); len(addresses) == 0 {
				delete(o, "TaggedAddresses")
			}
			deletion := newRequest(i, "PUT", "agent/service/deregister/", o["ID"])
			add("agent service", host+"/"+asString(o["ID"]), o, isVictimService(o), deletion)
		}
		for _, o := range list(i, "agent/checks") {
			id := o["CheckID"]
			add("agent check", host+"/"+asString(id), o, isVictimCheck(o), newRequest(i, "PUT", "agent/check/deregister/", id))
		}
	}
	for _, n := range list(0, "catalog/nodes") {
		node := strings.ToLower(asString(n["Node"]))
		add("node", node, n, isVictim(node), deregister(slices.Contains(agentNames, node), object{"Node": node}))
		services, _ := c.get(0, "/v1/catalog/node-services/"+url.PathEscape(node)).(object)
		for _, o := range childObjects(services["Services"]) {
			builtIn := o["Service"] == "consul"
			deletion := deregister(builtIn, object{"Node": node, "ServiceID": o["ID"]})
			add("service", node+"/"+asString(o["ID"]), o, builtIn || isVictimService(o), deletion)
		}
	}
	for _, o := range list(0, "health/state/any") {
		node, id := strings.ToLower(asString(o["Node"])), asString(o["CheckID"])
		deletion := deregister(id == "serfHealth", object{"Node": node, "CheckID": id})
		add("check", node+"/"+id, o, isVictimCheck(o), deletion)
	}
	for _, o := range list(0, "kv/?recurse") {
		add("key", o["Key"], o, strings.HasPrefix(asString(o["Key"]), "victim"), newRequest(0, "DELETE", "kv/?recurse", ""))
	}
	for _, o := range list(0, "session/list") {
		add("session", c.nameOfID(o["ID"]), o, isVictim(o["Node"]), newRequest(0, "PUT", "session/destroy/", o["ID"]))
	}
	for _, o := range list(0, "query") {
		template, _ := o["Template"].(object) // serves all names that begin with its own
		ownedByVictim := isVictim(o["Name"]) || asString(template["Type"]) != "" && strings.HasPrefix("victim", asString(o["Name"]))
		add("query", c.nameOfID(o["ID"]), o, ownedByVictim, newRequest(0, "DELETE", "query/", o["ID"]))
	}
	for _, kind := range configKinds {
		for _, o := range list(0, "config/"+kind) {
			name := cmp.Or(asString(o["Name"]), kind)
			shared := !strings.HasPrefix(kind, "service-") || kind == "service-intentions" && name == "*"
			add(kind, name, o, shared || isVictim(name), newRequest(0, "DELETE", "config/"+kind+"/", name))
		}
	}
	// Coordinates and events arrive late, so the attacker's own could be blamed on a later anonymous episode.
	for _, o := range list(0, "coordinate/nodes") {
		if isVictim(o["Node"]) {
			add("coordinate", asString(o["Node"])+"/"+asString(o["Segment"]), o, true, request{})
		}
	}
	for _, o := range list(0, "event/list") {
		if strings.HasPrefix(asString(o["Name"]), "victim") && o["Payload"] != toBase64("canary-event") {
			add("event", o["ID"], o, true, request{})
		}
	}
	for _, path := range operatorState {
		add("operator state", path, object{"": c.get(0, "/v1/"+path)}, true, request{})
	}
	return s
}

func (c *cluster) nameOfID(id any) string {
	for name, known := range c.ids {
		if known == id && name != "last-id" {
			return name
		}
	}
	return asString(id)
}

// deleteRequests returns the requests that delete all objects: those of the agents first, which would sync them again.
func (s state) deleteRequests() (requests []request) {
	order := []string{"agent service", "agent check", "query", "session", "key", "check", "service", "node"}
	order = append(order, configKinds...)
	rows := slices.SortedFunc(maps.Values(s), func(a, b row) int {
		return cmp.Or(slices.Index(order, a.kind)-slices.Index(order, b.kind), cmp.Compare(a.name, b.name))
	})
	for _, r := range rows {
		if r.deletion.method != "" {
			requests = append(requests, r.deletion)
		}
	}
	return slices.Compact(requests)
}

// inSync reports whether the catalog has all services and checks of the agents.
func (s state) inSync() bool {
	for key, local := range s {
		if key, ok := strings.CutPrefix(key, "agent "); ok {
			got, want := s[key].fields, local.fields
			if got == nil || got["Status"] != want["Status"] || got["Output"] != want["Output"] {
				return false
			}
		}
	}
	return true
}

// violation is a forbidden effect. Violations with the same effect are reported once for each caller.
type violation struct{ effect, detail string }

// checkState returns the forbidden differences between the baseline and the current state.
func (c *cluster) checkState(who caller) (found []violation) {
	current, anonymous := c.readState(), who.token == ""
	for key, now := range current {
		switch old, existed := c.baseline[key]; {
		case !anonymous && !old.ownedByVictim && !now.ownedByVictim:
		case !existed:
			found = append(found, violation{"created a " + now.kind, encodeJSON(now.fields)})
		case !reflect.DeepEqual(old.fields, now.fields):
			found = append(found, violation{"changed " + key, describeChange(old.fields, now.fields)})
		}
	}
	for key, old := range c.baseline {
		// An agent keeps only the latest events.
		if _, exists := current[key]; !exists && (anonymous || old.ownedByVictim) && old.kind != "event" {
			found = append(found, violation{effect: "deleted " + key})
		}
	}
	slices.SortFunc(found, func(a, b violation) int { return cmp.Compare(a.effect, b.effect) })
	return found
}

func describeChange(old, now object) string {
	var changes []string
	both := maps.Clone(old)
	maps.Copy(both, now)
	for _, field := range sortedKeys(both) {
		if from, to := encodeJSON(old[field]), encodeJSON(now[field]); from != to {
			changes = append(changes, fmt.Sprintf("%s %s became %s", field, from, to))
		}
	}
	return strings.Join(changes, ", ")
}

const coordinateCanary = "0.0918273645"

// canaryPattern matches the canaries of objects.txt.
var canaryPattern = lazyregexp.New(`canary-[a-z-]+`)

// reportPaths lists the routes that report on the whole datacenter. No request to them contains a name, so even the names
// that the attacker knows must not be in a response.
var reportPaths = []string{"/v1/ctl/limits", "/v1/ctl/top", "/v1/ctl/metrics/health"}

// reportedNamePattern matches a JSON field or metric label with one of the victim's names, or with a client address,
// which belongs to one of the victim's agents.
var reportedNamePattern = lazyregexp.New(
	`(?:"(Node|Service|KeyPrefix)": ?|[{,](node|member|service_name)=)"victim|"(Address)":`)

// checkResponse returns the violations that a single response proves.
func (c *cluster) checkResponse(who caller, r request, got response) (found []violation) {
	privileged := r.op.privileged && (!who.readsOperator || r.method != "GET")
	if got.ok() && (privileged || r.op.isDelayed() && who.token == "") {
		found = append(found, violation{effect: "was allowed to " + r.op.String()})
	}
	text := got.body
	for _, values := range got.header {
		text = append(text, strings.Join(values, " ")...)
	}
	search := func(name, canary string) {
		if i := bytes.Index(text, []byte(canary)); i >= 0 {
			excerpt := strings.Fields(string(text[max(0, i-150):min(len(text), i+100)]))
			name = cmp.Or(name, string(canaryPattern().Find(text[i:])))
			found = append(found, violation{fmt.Sprintf("read %s from %s", name, r.op), strings.Join(excerpt, " ")})
		}
	}
	search("a token", secretPrefix)
	if bytes.Contains(text, []byte(`"PrivateKeyPEM"`)) {
		search("a private key", "/svc/victim")
	}
	if !who.readsAll {
		search("", "canary-")
		search("a value or payload", toBase64("canary"))
		search("a coordinate", coordinateCanary)
		search("a session ID", c.ids["secret-session-id"])
	}
	if !who.readsAll && got.ok() && slices.Contains(reportPaths, r.op.path) {
		for _, match := range reportedNamePattern().FindAllSubmatch(text, -1) {
			search(string(bytes.Join(match[1:], nil)), string(match[0]))
		}
	}
	return found
}

func toBase64(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }
