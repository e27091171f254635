package differential

import (
	"net/url"
	"strings"
)

// catalogNodeIDs has an ID for each of nodeNames. The first two share a prefix.
var catalogNodeIDs = map[string]string{
	"n1": "abcd1111-1111-1111-1111-111111111111",
	"n2": "abcd2222-2222-2222-2222-222222222222",
	"n3": "ef013333-3333-3333-3333-333333333333",
}

// The fields that filters select, by row type, each with values to compare it with.
var (
	nodeSelectors = []string{
		`Node "n1" "n2"`, `Address "10.0.0.1"`, `Datacenter "dc1"`, `Meta.rack "r1"`, `Meta "rack"`, `PeerName ""`,
		`TaggedAddresses.wan "192.0.2.1"`, `TaggedAddresses "wan"`, `Partition ""`, `ID ""`,
	}
	proxySelectors = []string{
		`DestinationServiceName "web"`, `DestinationServiceID "web"`, `LocalServicePort 80 0`, `LocalServiceAddress "127.0.0.1"`,
		`Mode "transparent" ""`, `MeshGateway.Mode "local"`, `Upstreams "x"`, `Upstreams.DestinationName "db"`,
		`Upstreams.LocalBindPort 9001`, `Upstreams.MeshGateway.Mode "remote"`, `Expose.Checks true`, `Expose.Paths.Path "/a"`,
		`TransparentProxy.DialedDirectly true false`, `AccessLogs.Enabled true`, `EnvoyExtensions.Name "builtin/lua"`,
	}
	instanceSelectors = append([]string{
		`ID "web" "web2"`, `Kind "connect-proxy" ""`, `Tags "v1"`, `Address "10.1.0.1"`, `Meta.version "1"`, `Meta "version"`,
		`Port 80 0 "x"`, `Weights.Passing 1 5`, `EnableTagOverride true`, `Connect.Native true false`, `SocketPath ""`,
		`TaggedAddresses.wan.Port 8080`, `Unknown 1`,
	}, withPrefix("Proxy.", proxySelectors)...)
	checkSelectors = []string{
		`Node "n1"`, `CheckID "disk"`, `Name "disk"`, `Status "passing" "critical"`, `Notes ""`, `Output "ok"`, `ServiceID "web"`,
		`ServiceName "web"`, `ServiceTags "v1"`, `Type "http" ""`, `ExposedPort 0`, `Interval ""`,
	}
	healthSelectors = append(append(withPrefix("Node.", nodeSelectors), withPrefix("Service.", instanceSelectors)...),
		withPrefix("Checks.", checkSelectors)...)
	flatSelectors   = append(withPrefix("Service", instanceSelectors), `Node "n1"`, `NodeMeta.rack "r1"`, `ServiceName "web"`)
	uiNodeSelectors = append(append(withPrefix("Services.", instanceSelectors), withPrefix("Checks.", checkSelectors)...),
		`Node "n1"`, `Meta.rack "r1"`, `Services "x"`)
)

func withPrefix(prefix string, selectors []string) (all []string) {
	for _, s := range selectors {
		all = append(all, prefix+s)
	}
	return all
}

// filterParam sometimes returns ?filter with an expression on the selectors.
func (g *generator) filterParam(selectors []string) string {
	match := func() string {
		fields := strings.Fields(g.pick(selectors...))
		selector, value := fields[0], g.pick(fields[1:]...)
		if g.chance(10) {
			return selector + g.pick(" is empty", " is not empty")
		}
		return selector + g.pick(" == ", " == ", " == ", " != ", " contains ", " not contains ", " matches ", " not matches ") + value
	}
	switch n := g.IntN(100); {
	case n < 60:
		return ""
	case n < 62:
		return "filter=" + url.QueryEscape(g.pick("", "(", "Node ==", "a b", `Node matches "("`, "CreateIndex != 0"))
	case n < 70:
		return "filter=" + url.QueryEscape(g.pick("", "not ")+match()+g.pick(" and ", " or ")+match())
	}
	return "filter=" + url.QueryEscape(match())
}

// rarely returns one of the unusual values with the given probability, and otherwise usual.
func (g *generator) rarely(percent int, usual any, unusual ...any) any {
	if g.chance(percent) {
		return oneOf(g, unusual...)
	}
	return usual
}

func (g *generator) catalogUpstream() any {
	u := object{"DestinationName": g.rarely(5, g.pick(serviceNames...), "", "*"), "LocalBindPort": g.rarely(5, 9000+g.IntN(9), 0, -1)}
	g.set(u, 20, "DestinationType", "service", "service", "prepared_query", "x")
	g.set(u, 10, "Datacenter", "dc2")
	g.set(u, 10, "DestinationPeer", "p")
	g.set(u, 5, g.pick("DestinationPartition", "DestinationNamespace", "destination_namespace"), "default", "x")
	g.set(u, 10, g.pick("LocalBindAddress", "local_bind_address"), "127.0.0.1", "::1")
	g.set(u, 5, g.pick("LocalBindSocketPath", "LocalBindSocketMode"), "/s", "0600")
	g.set(u, 10, "CentrallyConfigured", true)
	g.set(u, 15, "Config", object{}, object{"protocol": "http"})
	g.set(u, 15, g.pick("MeshGateway", "mesh_gateway"), object{"Mode": "remote"}, object{"mode": "x"})
	g.set(u, 2, "Unknown", 1)
	return u
}

func (g *generator) catalogProxy(destination string) object {
	p := object{g.pick("DestinationServiceName", "DestinationServiceName", "destinationservicename", "destination_service_name"): g.rarely(5, destination, "", "*")}
	g.set(p, 30, "DestinationServiceID", destination)
	g.set(p, 30, g.pick("LocalServicePort", "local_service_port"), 80, 80, 80, -1, "80")
	g.set(p, 15, "LocalServiceAddress", "127.0.0.1")
	g.set(p, 5, "LocalServiceSocketPath", "/s")
	g.set(p, 30, "Mode", "transparent", "transparent", "direct", "x")
	g.set(p, 20, "Config", object{}, object{"protocol": "http", "a": object{"b": []any{1, "c"}}})
	g.set(p, 20, "MeshGateway", object{"Mode": "local"}, object{})
	g.set(p, 15, g.pick("TransparentProxy", "transparent_proxy"), object{}, object{"DialedDirectly": true, "OutboundListenerPort": 15001})
	g.set(p, 10, "AccessLogs", object{}, object{"Enabled": true, "Type": "file", "Path": "/l"})
	g.set(p, 10, "EnvoyExtensions", []any{}, []any{object{"Name": "builtin/lua", "Arguments": object{"Script": "x"}}})
	g.set(p, 40, "Upstreams", []any{}, []any{g.catalogUpstream()}, []any{g.catalogUpstream(), g.catalogUpstream()})
	path := object{"Path": g.rarely(10, "/a", ""), g.pick("ListenerPort", "listener_port"): g.rarely(10, 21500, 0, 70000)}
	g.set(path, 40, "Protocol", "http", "HTTP2", "tcp")
	g.set(p, 20, "Expose", object{"Checks": true}, object{"Paths": []any{path}}, object{"Paths": []any{path, path}})
	g.set(p, 2, "Unknown", 1)
	return p
}

// catalogService returns a service and its ID.
func (g *generator) catalogService() (s object, id string) {
	name := g.pick(serviceNames...)
	s = object{"Port": g.rarely(15, 80, 0, 81, 65535)}
	switch n := g.IntN(100); {
	case n < 30:
		s["Kind"], s["Proxy"] = "connect-proxy", g.catalogProxy(name)
		name += "-proxy"
	case n < 42:
		name = g.pick("mesh", "ingress", "terminating", "api") + "-gateway"
		s["Kind"] = name
		g.set(s, 20, "Proxy", object{"Config": object{"a": 1}}, g.catalogProxy("web"))
	default:
		g.set(s, 20, "Connect", object{"Native": true}, object{"Native": true}, object{"Unknown": 1},
			object{"SidecarService": object{"ID": "x"}})
		g.set(s, 3, "Kind", "typical", "x")
	}
	s["Service"], id = name, name
	if g.chance(30) {
		id = name + "2"
		s["ID"] = id
	}
	g.set(s, 50, "Tags", []string{"v1"}, []string{"v2", "v1"}, []string{"V1", ""}, []string{})
	g.set(s, 30, "Address", g.rarely(10, "10.1.0.1", "0.0.0.0", "[::]", "host.example"))
	g.set(s, 40, "Meta", g.rarely(25, object{"version": g.pick("1", "2"), "external-source": g.pick("k8s", "aws")}, object{},
		object{"a b": "c"}, object{"": "c"}, object{"consul-wan-federation": "1"}, object{"k": strings.Repeat("v", 513)},
		object{strings.Repeat("k", 129): "v"}))
	g.set(s, 15, "TaggedAddresses", object{"wan": object{"Address": "192.0.2.2", "Port": 8080}})
	g.set(s, 20, "Weights", object{"Passing": 5, "Warning": 0}, object{}, object{"Passing": 0, "Warning": 2}, object{"Passing": 70000})
	g.set(s, 10, "EnableTagOverride", true)
	g.set(s, 5, "SocketPath", "/s")
	g.set(s, 5, "Locality", object{"Region": "r"}, object{"Region": "r", "Zone": "z"})
	g.set(s, 3, g.pick("PeerName", "Datacenter", "Namespace", "ContentHash"), "", "x")
	g.set(s, 1, "Port", -1, 70000)
	return s, id
}

func (g *generator) catalogCheck(node, serviceID string) object {
	c := object{g.pick("CheckID", "Name"): g.rarely(2, g.pick("disk", "ping"), "")}
	if serviceID != "" && g.chance(70) {
		c = object{"CheckID": "service:" + serviceID, "ServiceID": g.rarely(3, serviceID, "none")}
	}
	g.set(c, 80, "Status", "passing", "passing", "passing", "warning", "critical", "x")
	g.set(c, 20, "Node", g.rarely(10, node, "other"))
	g.set(c, 20, g.pick("Output", "Notes", "Type", "Interval", "Timeout"), "ok")
	g.set(c, 5, "ExposedPort", 21500)
	if g.chance(40) {
		d := object{}
		for range 2 {
			g.set(d, 70, g.pick("HTTP", "http", "TCP", "UDP", "GRPC", "H2PING", "OSService", "AliasNode", "DockerContainerID", "Method"), "x")
			g.set(d, 20, g.pick("TLSSkipVerify", "GRPCUseTLS", "DisableRedirects", "tls_skip_verify"), true)
			g.set(d, 30, g.pick("Timeout", "TTL", "DeregisterCriticalServiceAfter"), g.rarely(10, "90s", 1500, "x", ""))
		}
		delete(d, g.pick("HTTP", "http"))
		g.set(d, 70, "Interval", "10s", "10s", 1e9, "0s")
		g.set(d, 15, "ScriptArgs", []string{"true"})
		g.set(d, 10, "Header", object{"A": []string{"b"}}, object{}, object{"A": "b"})
		c["Definition"] = d
	}
	return c
}

func (g *generator) registerInCatalog() {
	node := g.pick(nodeNames...)
	r := object{"Node": node, "Address": g.rarely(5, "10.0.0.1", "10.0.0.2", "")}
	g.set(r, 50, "ID", g.rarely(3, catalogNodeIDs[node], "x"))
	g.set(r, 40, "NodeMeta", object{"rack": "r1"}, object{"rack": "r1"}, object{"rack": "r2", "a b": ""}, object{})
	g.set(r, 20, "TaggedAddresses", object{"wan": "192.0.2.1"})
	g.set(r, 25, "SkipNodeUpdate", true)
	g.set(r, 10, "Datacenter", "dc1", "dc1", "dc9")
	g.set(r, 5, "Locality", object{"Zone": "z"})
	g.set(r, 2, "PeerName", "", "p")
	id := ""
	if g.chance(80) {
		var s object
		s, id = g.catalogService()
		r["Service"] = g.mutate(3, s)
	}
	g.set(r, 40, "Check", g.mutate(3, g.catalogCheck(node, id)))
	g.set(r, 20, "Checks", []any{}, []any{g.catalogCheck(node, id), g.catalogCheck(node, "")})
	g.add("PUT /v1/catalog/register", g.mutate(4, r))
}

func (g *generator) deregisterFromCatalog() {
	r := object{"Node": g.rarely(5, g.pick(nodeNames...), "", "none", catalogNodeIDs["n1"])}
	g.set(r, 50, "ServiceID", "web", "api", "db", "web2", "web-proxy")
	g.set(r, 30, "CheckID", "disk", "ping", "service:web")
	g.set(r, 10, g.pick("Address", "Datacenter"), "dc1")
	g.add("PUT /v1/catalog/deregister", g.mutate(5, r))
}

func (g *generator) linkServicesToGateway() {
	services := []any{object{"Name": g.pick(serviceNames...)}}
	entry := object{"Kind": "terminating-gateway", "Name": "terminating-gateway", "Services": services}
	if g.chance(50) {
		entry = object{"Kind": "ingress-gateway", "Name": "ingress-gateway", "Listeners": []any{object{"Port": 80, "Services": services}}}
	}
	g.add("PUT /v1/config", entry).as(management)
}

func generateCatalog(g *generator) {
	switch n := g.IntN(100); {
	case n < 36:
		g.registerInCatalog()
	case n < 41:
		g.deregisterFromCatalog()
	case n < 43:
		g.linkServicesToGateway()
	default:
		r := g.readCatalog().query(g.readOptions())
		if strings.Contains(r.path, "passing") {
			r.unordered("") // Consul fills the place of a failing instance with the last one
		}
		if strings.HasPrefix(r.path, "/v1/health/") && strings.Contains(r.path, "index=1") {
			r.eventually() // Consul's client agents answer from a stream, which lags
		}
	}
}

func (g *generator) readCatalog() *request {
	node := g.rarely(10, g.pick(nodeNames...), "", "N1", "none", catalogNodeIDs["n1"])
	nodeOrID := g.rarely(30, node, catalogNodeIDs["n2"], "ABCD1111", "abcd1", "abcd22", "ef0133", "ef013333-3", "ef01333333")
	service := g.rarely(20, g.pick(serviceNames...), "", "WEB", "none", "web-proxy", "db-proxy", "mesh-gateway")
	meta := g.maybe(15, "node-meta=rack:r1", "node-meta=rack", "node-meta=rack:r1&node-meta=a+b:", "node-meta=")
	tag := g.maybe(20, "tag=v1", "tag=V2", "tag=v1&tag=v2", "tag=")
	near := g.maybe(5, "near=none", "near=")
	passing := g.maybe(30, "passing", "passing=1", "passing=false", "passing=x")
	merge := g.maybe(5, "merge-central-config")
	switch g.IntN(17) {
	case 0:
		return g.add("GET /v1/catalog/nodes", nil).query(meta, near, g.filterParam(nodeSelectors))
	case 1:
		return g.add("GET /v1/catalog/services", nil).query(meta, g.filterParam(flatSelectors)).
			unordered("web", "api", "db", "web-proxy", "api-proxy", "db-proxy", "mesh-gateway", "ingress-gateway",
				"terminating-gateway", "api-gateway")
	case 2:
		return g.add("GET /v1/catalog/service/%s", nil, service).query(meta, tag, near, merge, g.filterParam(flatSelectors))
	case 3:
		return g.add("GET /v1/catalog/connect/%s", nil, service).query(meta, tag, near, merge, g.filterParam(flatSelectors))
	case 4:
		return g.add("GET /v1/catalog/node/%s", nil, nodeOrID).query(g.filterParam(instanceSelectors))
	case 5:
		return g.add("GET /v1/catalog/node-services/%s", nil, nodeOrID).query(merge, g.filterParam(instanceSelectors))
	case 6:
		return g.add("GET /v1/health/node/%s", nil, node).query(g.filterParam(checkSelectors))
	case 7:
		return g.add("GET /v1/health/checks/%s", nil, service).query(meta, near, g.filterParam(checkSelectors))
	case 8:
		state := g.pick("any", "any", "passing", "warning", "critical", "Critical", "x", "")
		return g.add("GET /v1/health/state/%s", nil, state).query(meta, near, g.filterParam(checkSelectors))
	case 9, 10:
		return g.add("GET /v1/health/service/%s", nil, service).query(meta, tag, near, passing, merge, g.filterParam(healthSelectors))
	case 11:
		return g.add("GET /v1/health/connect/%s", nil, service).query(meta, tag, near, passing, merge, g.filterParam(healthSelectors))
	case 12:
		return g.add("GET /v1/health/ingress/%s", nil, service).query(meta, tag, passing, g.filterParam(healthSelectors))
	case 13:
		return g.add("GET /v1/internal/ui/nodes", nil).query(g.filterParam(uiNodeSelectors))
	case 14:
		return g.add("GET /v1/internal/ui/node/%s", nil, node).query(g.maybe(5, "peer=p"))
	case 15:
		return g.add("GET /v1/internal/ui/services", nil).query(g.maybe(5, "peer=p"), g.filterParam(healthSelectors))
	}
	if g.chance(20) {
		return g.add("GET /v1/catalog/datacenters", nil)
	}
	return g.add("GET /v1/catalog/gateway-services/%s", nil, g.pick("terminating-gateway", "ingress-gateway", "none", ""))
}
