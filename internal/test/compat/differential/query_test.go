package differential

// queryText returns one of the names or, for a template, often a text with expressions.
func (g *generator) queryText(template bool, names ...string) string {
	switch {
	case !template || g.chance(50):
		return g.pick(names...)
	case g.chance(10):
		return g.pick("${", "${x}", "${1/0}", "${match()}", "${lower(name.full)}", "${name.suffix+1}", "$$a", "$${a}")
	}
	return g.pick("${name.suffix}", "${name.suffix}", "${match(1)}", "${name.full}", "${ name.prefix }", "${agent.segment}",
		`${name.suffix == "db" ? "a" : ""}`, "${match(0+2)}")
}

func (g *generator) preparedQuery() object {
	template := g.chance(40)
	service := object{"Service": g.queryText(template, serviceNames...)}
	q := object{"Name": g.pick("web", "web", "q", "q", "Q", "q-", "web-", ""), "Service": service}
	if template {
		t := object{"Type": "name_prefix_match"}
		q["Name"], q["Template"] = g.pick("q-", "q-", "web-", "q", ""), t
		g.set(t, 3, "Type", "x", "")
		g.set(t, 50, "Regexp", "^q-(.*)$", "^q-(.*)$", "-(.)(.*)", g.pick("(", ""))
		g.set(t, 50, "RemoveEmptyTags", true)
	}
	g.set(service, 2, "Service", "")
	g.set(service, 35, "Tags", []string{g.queryText(template, "a", "A", "!a", "b")}, []string{"a", "!b"}, []string{}, nil)
	g.set(service, 20, "OnlyPassing", true)
	g.set(service, 15, "IgnoreCheckIDs", []string{"c"}, []string{})
	g.set(service, 10, "Near", "_agent", "_ip", "n1", "none")
	g.set(service, 12, "NodeMeta", object{"rack": g.queryText(template, "1", "2")}, object{}, object{g.pick("a b", "", "consul-x"): "1"})
	g.set(service, 12, "ServiceMeta", object{"v": g.queryText(template, "1", "")}, object{"a b": "1"})
	g.set(service, 5, "Connect", true)
	g.set(service, 3, "Peer", "east")
	g.set(service, 2, "SamenessGroup", "x", "")
	g.set(service, 15, "Failover", object{"NearestN": g.IntN(4) - 1}, object{"Datacenters": []string{"dc1", "none"}},
		object{"Targets": []object{{"Peer": "east"}, {"Datacenter": "none"}}}, object{"NearestN": 1, "Targets": []object{{}}})
	g.set(q, 15, "DNS", object{"TTL": "10s"}, object{"TTL": g.pick("", "-1s", "x")})
	g.set(q, 15, "Token", management, secretID("app"), secretID("operator"), g.pick(unknown, "<hidden>"))
	g.set(q, 12, "Session", "{{owner.ID}}", "{{owner.ID}}", g.pick("x", unusedID))
	g.set(q, 2, "ID", unusedID)
	return q
}

// generateQuery adds requests for prepared queries, and the instances and sessions that they need.
func generateQuery(g *generator) {
	if !g.hasSaved("query1") {
		template := object{"Name": "q-", "Template": object{"Type": "name_prefix_match"}, "Service": object{"Service": "${name.suffix}"}}
		g.add("POST /v1/query", oneOf(g, template, g.preparedQuery())).as(management).save("query1")
	}
	id := g.savedID("query", "ID")
	name := g.pick("web", "q", "Q", "q-web", "q-db", "Q-api", "web-", "web-db", "none", "{{query1.ID}}")
	switch n := g.IntN(100); {
	case n < 15:
		service := g.pick(serviceNames...)
		instance := object{"Service": service, "Port": 80, "Tags": []string{g.pick("a", "b")}, "Meta": object{"v": "1"}}
		body := object{"Node": g.pick(nodeNames...), "Address": "10.0.0.1", "NodeMeta": object{"rack": "1"}, "Service": instance}
		g.set(body, 50, "Check", object{"CheckID": "c", "Name": "c", "Status": g.pick("passing", "warning", "critical")})
		g.add("PUT /v1/catalog/register", body).as(management)
	case n < 18:
		g.add("PUT /v1/session/create", object{"Node": clientName}).as(management).save("owner")
	case n < 19:
		g.add("PUT /v1/session/destroy/%s", nil, "{{owner.ID}}").as(management)
	case n < 42:
		g.add("POST /v1/query", g.mutate(10, g.preparedQuery())).save(g.pick("query1", "query2"))
	case n < 50:
		g.add("PUT /v1/query/%s", g.mutate(10, g.preparedQuery()), id)
	case n < 56:
		g.add("GET /v1/query/%s", nil, id).query(g.readOptions())
	case n < 61:
		g.add("GET /v1/query", nil).query(g.readOptions()).unordered("")
	case n < 64:
		g.add("DELETE /v1/query/%s", nil, id)
	case n < 76:
		g.add("GET /v1/query/%s/explain", nil, name).query(g.maybe(5, "limit=x"), g.readOptions())
	default:
		// A limit below the number of instances selects random ones.
		params := g.maybe(25, "limit=3", "limit=0", "limit=-1", "limit=x", "near=_agent", "near=n1", "connect=true", "connect=x", "connect")
		g.add("GET /v1/query/%s/execute", nil, name).query(params, g.readOptions()).unordered("Nodes")
	}
}
