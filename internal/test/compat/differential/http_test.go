package differential

import "strings"

func generateEvents(g *generator) {
	// Events cannot be deleted, so each run has its own names. They stay on one agent, because gossip can lose them.
	agent := g.pick(serverName, clientName)
	name := g.pick("web", "db", "_x", "a/b") + "-{{run}}-" + agent
	if g.chance(40) {
		g.add("GET /v1/event/list?name=%s", nil, name).query(g.readOptions()).at(agent).unordered("").volatile("[].LTime").eventually()
		return
	}
	g.add("PUT /v1/event/fire/%s", g.pick("", "payload", "\x00\xff", g.maybe(20, strings.Repeat("x", 600))), g.maybe(97, name)).
		query(g.maybe(25, "node=1", "node=none", "node=(", "service=none", "service=none&tag=v1", "tag=v1", "service=(", "dc=dc1")).
		at(agent)
}

// generateCoordinates reads only coordinates that are never written, because servers store updates after a delay.
func generateCoordinates(g *generator) {
	switch n := g.IntN(100); {
	case n < 55:
		coord := object{"Vec": make([]float64, oneOf(g, 8, 8, 8, 8, 8, 2, 0)), "Error": 1.5, "Adjustment": 0, "Height": 0.001}
		g.set(coord, 10, g.pick("Error", "Adjustment", "Height"), -1, 0, 1e300)
		body := object{"Node": g.pick("n1", "n1", "n2", "missing", ""), "Coord": g.mutate(10, coord)}
		g.set(body, 15, "Segment", "", "alpha")
		g.set(body, 10, "Datacenter", "dc1", "dc2")
		g.add("PUT /v1/coordinate/update", g.mutate(10, body))
	case n < 75:
		g.add("GET /v1/coordinate/node/%s", nil, g.pick("n3", "missing", "", "s1?segment=none")).query(g.readOptions())
	case n < 90:
		g.add("GET /v1/coordinate/nodes?segment=none", nil).query(g.readOptions()).as(g.pick(management, "reader", unknown))
	default:
		g.add("GET /v1/coordinate/datacenters", nil).query(g.readOptions())
	}
}

// generateHTTP tests what all routes have in common: methods, paths, options, headers and tokens.
func generateHTTP(g *generator) {
	path := g.pick("kv/a", "kv/a", "kv/?keys", "session/list", "session/node/n3", "status/leader", "status/peers",
		"catalog/datacenters", "catalog/service/none", "health/service/none", "health/checks/none", "event/list?name=none",
		"coordinate/node/n3", "query/none/execute", "config/service-defaults/none", "acl/policy/name/none", "agent/service/none",
		"agent/services?filter=ID==none", "agent/checks?filter=Name==none", "agent/health/service/name/none", "query/"+unusedID)
	switch n := g.IntN(100); {
	case n < 40:
		g.add("GET /v1/%s (options)", nil, path).query(g.unusualOption(), g.maybe(20, g.unusualOption())).unordered("")
	case n < 50:
		g.add(g.pick("PUT /v1/kv/a", "DELETE /v1/kv/a", "PUT /v1/session/renew/x", "PUT /v1/session/destroy/x",
			"PUT /v1/event/fire/x")+" (options)", nil).query(g.unusualOption())
	case n < 62:
		r := g.add("GET /v1/%s (headers)", nil, path).query(g.maybe(20, "cached")).unordered("")
		r.with(g.pick("Authorization: Bearer management", "Authorization: bearer management", "Authorization: Basic eDp5",
			"Authorization: Bearer  management ", "Authorization: Bearer", "X-Consul-Namespace: x", "X-Consul-Partition: x",
			"Cache-Control: max-age=0", "Cache-Control: max-age=x", "Cache-Control: max-age=-1", "Cache-Control: max-age=1.5",
			"Cache-Control: no-cache", "Cache-Control: stale-if-error", "Cache-Control: MAX-AGE=99999999999",
			"Accept: text/html", "Content-Type: text/plain")).as(g.pick(anonymous, r.token))
	case n < 78:
		path = g.pick(path, "txn", "session/create", "session/destroy/x", "event/fire/x", "coordinate/update", "catalog/register")
		g.add(g.pick("POST", "PATCH", "OPTIONS", "HEAD", "TRACE", "get", "GET")+" /v1/%s (method)", nil, path).unordered("")
	case n < 84:
		g.add("GET %s (path)", nil, g.pick("/v1", "/v1/", "/v1/none", "/v2/kv/a", "/v1/kv", "/v1/KV/a", "/v1/status/leader/",
			"/v1/session/info", "/v1/session/node", "/v1/event/fire", "/v1/kv/%00", "/v1/kv/%0A", "/v1/kv/%FF", "/v1/%6Bv/a",
			"/v1/kv%2Fa", "/v1/session/node/a/b", "/v1/coordinate/node/a/b"))
	case n < 92:
		g.add("GET %s (unclean path)", nil, g.pick("//v1/kv/a", "/v1//kv/a", "/v1/./kv/a", "/v1/x/../kv/a", "/v1/status//leader",
			"/v1/session/node//n3", "/v1/health/service//none", "/v1/catalog/service/none/.", "/v1/kv//a")).query(g.maybe(30, "stale"))
	default:
		key := g.pick("a//b", "a/./b", "a/../ab", "app//x", "app//", "a/b/.", "a%2F%2Fb", "%2Fa", "a/%2E/b")
		g.add(g.pick("GET", "GET", "PUT", "DELETE")+" /v1/kv/%s (unclean key)", nil, key).query(g.maybe(20, "recurse", "keys"))
	}
}

func (g *generator) unusualOption() string {
	return g.pick("wait=-1s", "wait=0", "wait=1", "wait=x", "wait=", "wait=100h", "index=x", "index=-1", "index=", "index=1.0",
		"index=999999999999&wait=1ms", "stale&consistent", "stale=false", "consistent=false", "cached", "cached&consistent",
		"cached&stale", "leader", "leader&stale", "max_stale=1h", "max_stale=x", "max_stale=-1s", "max_stale=0s",
		"max_stale=1h&consistent", "dc=", "dc=dc2", "dc=DC1", "datacenter=dc2", "dc=dc1&dc=dc2", "dc=dc1&datacenter=dc2", "ns=",
		"ns=x", "ns=default", "partition=", "partition=x", "partition=default", "peer=", "token=management", "token=",
		"token=unknown", "pretty=false", "unknown=1", "a=%zz", "a;b", "&", "=", "filter=", "filter=x", "near=x", "hash=x",
		"node-meta=x", "limit=0", "limit=x", "limit=-1", "limit=", "limit=1")
}
