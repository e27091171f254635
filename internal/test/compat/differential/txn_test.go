package differential

func generateTransactions(g *generator) {
	if len(g.requests) == 0 || g.chance(8) {
		g.registerSessionNode(g.pick("n1", "n1", "n2"))
		g.add("PUT /v1/session/create", object{"LockDelay": "0s"}).as(management).save(g.pick("session1", "session2"))
	}
	var ops []any
	build := oneOf(g, g.kvOp, g.kvOp, g.nodeOp, g.serviceOp, g.checkOp)
	for range oneOf(g, 1, 1, 1, 1, 2, 2, 3) {
		ops = append(ops, g.mutate(2, build()))
		if g.chance(30) {
			build = oneOf(g, g.kvOp, g.nodeOp, g.serviceOp, g.checkOp)
		}
	}
	var body any = ops
	if g.chance(3) {
		body = oneOf[any](g, "", "null", "[]", "{}", "[{}]", "[null]", "[", `[{"KV":{}}]`, encodeJSON(ops)+"x", make([]object, 129))
	}
	g.add("PUT /v1/txn", body).query(g.maybe(10, "stale", "consistent", "dc=dc1", "stale&consistent")).save("txn")
}

// txnIndex returns an index from the first result of the last transaction, or one that does not match.
func (g *generator) txnIndex(kind string) any {
	return oneOf[any](g, 0, 1, "{{txn.Results.0."+kind+".ModifyIndex}}", "{{txn.Results.0."+kind+".ModifyIndex}}")
}

func (g *generator) catalogVerb() string {
	if g.chance(2) {
		return g.pick("", "SET", "lock")
	}
	return g.pick("set", "set", "set", "set", "get", "get", "cas", "delete", "delete-cas")
}

func (g *generator) kvOp() object {
	verb := g.pick("set", "set", "set", "cas", "lock", "unlock", "get", "get-or-empty", "get-tree", "check-index",
		"check-session", "check-not-exists", "delete", "delete-tree", "delete-cas", g.pick("set", "set", "", "GET"))
	op := object{"Verb": verb, "Key": g.pick("a", "app/x", "app/x", "app/secret", g.lockKey(), g.pick("", "/a", "a//b", "app/"))}
	switch verb {
	case "get-tree", "delete-tree":
		op["Key"] = g.keyPrefix()
	case "lock", "unlock", "check-session":
		op["Key"], op["Session"] = g.lockKey(), g.session()
	case "cas", "check-index", "delete-cas":
		op["Index"] = g.txnIndex("KV")
	default:
		g.set(op, 3, "Session", g.session())
	}
	g.set(op, 60, "Value", "djE=", "djE=", "djI=", "djI=", "", nil, g.pick("djE=", "not base64"))
	g.set(op, 20, "Flags", 0, 42)
	return object{"KV": g.mutate(3, op)}
}

func (g *generator) nodeOp() object {
	node := object{"Node": g.pick("n1", "n1", "n2", "n3", g.pick("N1", "")), "ModifyIndex": g.txnIndex("Node")}
	g.set(node, 90, "Address", "127.0.0.1", "127.0.0.2")
	g.set(node, 25, "ID", "11111111-1111-1111-1111-111111111111", "22222222-2222-2222-2222-222222222222", g.pick("", "x"))
	g.set(node, 15, "Meta", object{"rack": "1"}, object{}, nil, object{"consul-x": "1"}, object{"": "1"})
	g.set(node, 15, "TaggedAddresses", object{"wan": "127.0.0.3"}, object{}, nil)
	g.set(node, 10, "Datacenter", "dc1", "dc2", "")
	g.set(node, 3, "Locality", object{"Region": "r", "Zone": "z"})
	return object{"Node": object{"Verb": g.catalogVerb(), "Node": g.mutate(3, node)}}
}

func (g *generator) serviceOp() object {
	name := g.pick("web", "web", "api", "db")
	service := object{"ModifyIndex": g.txnIndex("Service")}
	g.set(service, 95, "Service", name)
	g.set(service, 90, "ID", name, name, name, name+"-1")
	g.set(service, 30, "Port", 80, 0, 8080)
	g.set(service, 20, "Address", "127.0.0.4", "", "0.0.0.0")
	g.set(service, 20, "Tags", []string{"v1"}, []string{}, nil)
	g.set(service, 15, "Meta", object{"v": "1"}, object{}, nil, object{"consul-x": "1"}, object{"a b": "1"})
	g.set(service, 15, "Weights", object{"Passing": 2, "Warning": 0}, object{}, object{"Passing": 0, "Warning": 1})
	g.set(service, 8, "TaggedAddresses", object{"wan": object{"Address": "127.0.0.5", "Port": 81}}, object{})
	g.set(service, 5, "EnableTagOverride", true)
	g.set(service, 3, "SocketPath", "/run/web.sock")
	g.set(service, 3, "Connect", object{"Native": true}, object{})
	if g.chance(6) {
		service["Kind"], service["Port"] = "connect-proxy", 21000
		g.set(service, 85, "Proxy", object{"DestinationServiceName": g.pick(serviceNames...)})
	}
	node := g.pick("n1", "n1", "n1", "n2", g.pick("N1", ""))
	return object{"Service": object{"Verb": g.catalogVerb(), "Node": node, "Service": g.mutate(3, service)}}
}

func (g *generator) checkOp() object {
	check := object{"Node": g.pick("n1", "n1", "n1", "n2", g.pick("N1", "")), "ModifyIndex": g.txnIndex("Check")}
	g.set(check, 95, "CheckID", "alive", "alive", "web-alive", "other")
	g.set(check, 70, "Name", "alive", "other")
	g.set(check, 70, "Status", "passing", "passing", "warning", "critical", "", "x")
	g.set(check, 25, "ServiceID", "web", "web", "api")
	g.set(check, 8, "ServiceName", "web", "db")
	g.set(check, 4, "ServiceTags", []string{"v1"}, []string{})
	g.set(check, 15, g.pick("Notes", "Output"), "text")
	g.set(check, 5, "Type", "http", "ttl")
	g.set(check, 15, "Definition", object{}, object{"TCP": "127.0.0.1:1", "Interval": "10s", "Timeout": 1e9},
		object{"HTTP": "http://127.0.0.1:1", "Method": "POST", "Header": object{"A": []string{"b"}}, "Body": "x"},
		object{"GRPC": "127.0.0.1:1", "GRPCUseTLS": true, "DeregisterCriticalServiceAfter": "1h"}, object{"Interval": "x"})
	return object{"Check": object{"Verb": g.catalogVerb(), "Check": g.mutate(3, check)}}
}
