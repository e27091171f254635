package differential

// session returns the ID of a session that may have been created, now and then a malformed one.
func (g *generator) session() string {
	if g.chance(6) {
		return g.pick("", "x", "dddddddd", "zzzzzzzz-dddd-dddd-dddd-dddddddddddd", "DDDDDDDD-DDDD-DDDD-DDDD-DDDDDDDDDDDD")
	}
	return g.pick("{{session1.ID}}", "{{session1.ID}}", "{{session2.ID}}")
}

// lockKey returns a key that no earlier sequence has left with a lock delay.
func (g *generator) lockKey() string {
	return g.pick("app/lock{{run}}", "app/lock{{run}}", "lock{{run}}")
}

// registerSessionNode registers a node with a node check, "alive", and a check of a service, "web-alive".
func (g *generator) registerSessionNode(node string) {
	status := func() string { return g.pick("passing", "passing", "passing", "passing", "warning", "critical") }
	g.add("PUT /v1/catalog/register", object{
		"Node":    node,
		"Address": "127.0.0.1",
		"Service": object{"Service": "web"},
		"Checks": []object{
			{"CheckID": "alive", "Name": "alive", "Status": status()},
			{"CheckID": "web-alive", "Name": "web-alive", "ServiceID": "web", "Status": status()},
		},
	}).as(management)
}

func (g *generator) createSession() {
	body := object{}
	if g.chance(45) {
		node := g.pick("n1", "n1", "n2")
		if g.chance(70) {
			g.registerSessionNode(node)
		}
		body["Node"], body["NodeChecks"] = node, oneOf(g, []string{"alive"}, []string{}, nil, []string{"alive", "web-alive"})
		g.set(body, 25, "ServiceChecks", []object{{"ID": "web-alive"}}, []object{{"ID": "missing"}}, []object{{}}, []object{}, nil)
		g.set(body, 8, "Checks", []string{"alive"}, []string{"web-alive"}, []string{}, nil)
	} else {
		g.set(body, 20, "Node", serverName, clientName, "", "C1", "missing")
		g.set(body, 15, "NodeChecks", []string{"serfHealth"}, []string{"serfHealth", "serfHealth"}, []string{""}, []string{}, nil)
		g.set(body, 15, "Checks", []string{"serfHealth"}, []string{"missing"}, []string{}, nil)
	}
	g.set(body, 40, "Name", "a", "b", "")
	g.set(body, 40, "Behavior", "release", "delete", "delete", "delete", "", "Delete")
	g.set(body, 30, "TTL", "1h", "1h", "600s", "600000ms", "24h", "25h", "1s", "0s", "0", "-1s", "", "x", 600)
	g.set(body, 60, "LockDelay", "0s", "0s", "0s", 0, "50s", "2m", 59, 999, 50e9, "-1s", -1, "", "x", nil)
	g.set(body, 4, g.pick("ID", "CreateIndex", "Namespace", "Datacenter"), unusedID, 1, "")
	mutated := g.mutate(8, body)
	if o, ok := mutated.(object); ok && (o["LockDelay"] == 1 || o["LockDelay"] == 1.5) {
		o["LockDelay"] = 50 // a short delay would end at a different request on each side
	}
	name := g.pick("session1", "session1", "session2")
	g.add("PUT /v1/session/create", mutated).save(name)
	// This ends the sequence if the session differs in an accepted way that would affect later requests.
	g.add("GET /v1/session/info/%s", nil, "{{"+name+".ID}}").as(management)
}

func generateSessions(g *generator) {
	switch n := g.IntN(100); {
	case n < 25:
		g.createSession()
	case n < 45:
		g.add("PUT /v1/kv/%s?acquire=%s", g.pick("", "holder"), g.lockKey(), g.session()).query(g.maybe(20, "flags=7"))
	case n < 53:
		g.add("PUT /v1/kv/%s?release=%s", g.pick("", "free"), g.lockKey(), g.session()).query(g.maybe(20, "flags=7"))
	case n < 65:
		g.add("GET /v1/kv/%s", nil, g.lockKey())
	case n < 68:
		g.add(g.pick("PUT /v1/kv/%s", "DELETE /v1/kv/%s"), nil, g.lockKey())
	case n < 74:
		g.add("PUT /v1/session/destroy/%s", nil, g.session())
	case n < 80:
		g.add("PUT /v1/session/renew/%s", nil, g.session())
	case n < 87:
		g.add("GET /v1/session/info/%s", nil, g.session()).query(g.readOptions())
	case n < 92:
		node := g.pick("n1", "n2", "N1", serverName, clientName, "missing", "")
		g.add("GET /v1/session/node/%s", nil, node).query(g.readOptions()).unordered("")
	case n < 97:
		g.add("GET /v1/session/list", nil).query(g.readOptions()).unordered("")
	default:
		body := object{"Node": g.pick("n1", "n2")}
		g.set(body, 70, g.pick("CheckID", "ServiceID"), "alive", "web", "web-alive")
		g.add("PUT /v1/catalog/deregister", body).as(management)
	}
}
