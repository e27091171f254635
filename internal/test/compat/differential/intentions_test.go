package differential

import "strings"

// intentionName returns a source or destination, now and then an unusual one.
func (g *generator) intentionName() string {
	if g.chance(8) {
		return g.pick("", "w*", "WEB", "default/web", "default/default/web", "/web", "*/*", "x/web", "x/default/web", "a/b/c/d",
			"peer:p/web", "peer:p")
	}
	return g.pick("web", "api", "db", "*")
}

// intentionParams returns the source and destination parameters.
func (g *generator) intentionParams() string {
	if g.chance(3) {
		return g.pick("source=web", "destination=web", "source=web&source=api&destination=db")
	}
	return "source=" + g.intentionName() + "&destination=" + g.intentionName()
}

// intentionBody returns a body for the routes that identify an intention by its ID or by its names.
func (g *generator) intentionBody(destination string) any {
	o := object{"SourceName": g.intentionName(), "DestinationName": destination, "Action": g.pick("allow", "deny")}
	g.set(o, 15, "Description", "d", strings.Repeat("d", 513))
	g.set(o, 20, "Meta", object{"k": "v"}, object{"k": "v"}, object{}, object{"k": strings.Repeat("v", 513)})
	g.set(o, 10, "SourceType", "consul", "consul", "x")
	g.set(o, 10, g.pick("SourceNS", "DestinationNS", "SourcePartition", "DestinationPartition"), "default", "", "x")
	g.set(o, 4, g.pick("ID", "SourcePeer", "SourceSamenessGroup", "Action", "DefaultAddr", "Hash", "CreatedAt"), "", "x")
	g.set(o, 4, g.pick("Precedence", "DefaultPort", "ModifyIndex"), 1, "x")
	g.set(o, 3, "JWT", object{}, object{"Providers": []any{object{"Name": "web"}}})
	if g.chance(12) {
		o["Permissions"] = []any{object{"Action": "allow", "HTTP": object{"PathPrefix": g.pick("/", "/", "x")}}}
		g.set(o, 90, "Action", "")
	}
	return g.mutate(5, o)
}

func generateIntentions(g *generator) {
	destination := g.pick(serviceNames...)
	id := "{{intention-" + destination + ".ID}}"
	if g.chance(8) {
		id = g.pick("x", "", unusedID, strings.Repeat("z", 36))
	}
	switch n := g.IntN(100); {
	case n < 4:
		g.add("PUT /v1/config", object{"Kind": "service-defaults", "Name": destination, "Protocol": "http"})
	case n < 10:
		g.add("PUT /v1/config", g.configEntry("service-intentions", destination))
	case n < 15:
		g.add("GET /v1/config/service-intentions/%s", nil, destination)
	case n < 28:
		g.add("POST /v1/connect/intentions", g.intentionBody(destination)).save("intention-" + destination)
	case n < 30: // Consul cannot delete an entry whose name starts with a slash
		g.add("POST /v1/connect/intentions", g.intentionBody(strings.TrimPrefix(g.intentionName(), "/")))
	case n < 37:
		g.add("PUT /v1/connect/intentions/%s", g.intentionBody(destination), id)
	case n < 42:
		g.add("GET /v1/connect/intentions/%s", nil, id).query(g.readOptions())
	case n < 45:
		g.add("DELETE /v1/connect/intentions/%s", nil, id)
	case n < 57:
		g.add("PUT /v1/connect/intentions/exact", g.intentionBody(destination)).query(g.intentionParams())
	case n < 63:
		g.add("DELETE /v1/connect/intentions/exact", nil).query(g.intentionParams())
	case n < 72:
		g.add("GET /v1/connect/intentions/exact", nil).query(g.intentionParams(), g.readOptions())
	case n < 82:
		filter := g.maybe(30, "filter=SourceName==web", "filter=Meta.k==v", "filter=Precedence!=9", "filter=SourcePeer==p",
			"filter=SourcePartition==x", "filter=x", "filter=x==1")
		g.add("GET /v1/connect/intentions", nil).query(filter, g.readOptions())
	case n < 91:
		by := g.pick("by=source", "by=destination", g.pick("by=source", "by=destination", "by=x", "by=", ""))
		g.add("GET /v1/connect/intentions/match", nil).
			query(by, g.maybe(97, "name="+g.intentionName()), g.maybe(20, "name=db"), g.readOptions())
	default:
		sourceType := g.maybe(10, "source-type=consul", "source-type=x", "source-type=")
		g.add("GET /v1/connect/intentions/check", nil).query(g.intentionParams(), sourceType, g.readOptions())
	}
}
