package differential

import (
	"net/url"
	"strings"
)

// agentSequence adds requests for the services and checks of one agent. Checks that connect somewhere have such a long
// interval that they never run.
type agentSequence struct {
	*generator
	agent string
}

func generateAgent(g *generator) {
	a := agentSequence{g, g.pick(serverName, clientName, clientName, clientName)}
	switch n := g.IntN(100); {
	case n < 30:
		a.registerService()
	case n < 42:
		a.registerCheck()
	case n < 45:
		a.registerRunningChecks()
	case n < 54:
		a.updateTTL()
	case n < 60:
		a.setMaintenance()
	case n < 63:
		a.send("PUT /v1/agent/service/deregister/%s", nil, a.serviceID())
	case n < 66:
		a.send("PUT /v1/agent/check/deregister/%s", nil, a.checkID())
	case n < 92:
		a.readAgent()
	default:
		a.readCatalog()
	}
}

func (a agentSequence) send(route string, body any, args ...any) *request {
	return a.add(route, body, args...).at(a.agent)
}

func (a agentSequence) serviceID() string {
	if a.chance(12) {
		return a.pick("web-1", "web-1", "web-sidecar-proxy", "api-sidecar-proxy", "", "a/b", "a%20b")
	}
	return a.pick(serviceNames...)
}

func (a agentSequence) checkID() string {
	return a.pick("mem", "mem", "disk", "service:web", "service:web", "service:api", "service:db", "service:web:1",
		"service:web:2", a.pick("", "a/b", "_node_maintenance", "_service_maintenance:web"))
}

func (a agentSequence) registerService() {
	s := a.service()
	replace := a.maybe(25, "replace-existing-checks", "replace-existing-checks=true", "replace-existing-checks=false",
		"replace-existing-checks=1", "replace-existing-checks=x")
	a.send("PUT /v1/agent/service/register", a.mutate(6, s)).query(replace)
	if a.chance(40) {
		a.send("GET /v1/agent/services", nil)
	}
}

func (a agentSequence) service() object {
	s := object{"Name": a.pick(serviceNames...)}
	a.set(s, 15, "ID", "web-1", "web-1", "web", "a/b", "a b", "")
	a.set(s, 80, "Port", 80, 80, 80, 80, 443, 8080, 65535, oneOf(a.generator, 0, -1, 65536))
	a.set(s, 1, "Ports", []object{{"Name": "http", "Port": 80, "Default": true}})
	a.setSharedFields(s)
	a.set(s, 35, "Check", a.serviceCheck(), a.serviceCheck(), a.serviceCheck(), oneOf[any](a.generator, object{}, nil))
	a.set(s, 15, "Checks", []any{a.serviceCheck(), a.serviceCheck()}, []any{a.serviceCheck()}, []any{})
	switch n := a.IntN(100); {
	case n < 10:
		s["Kind"], s["Proxy"] = "connect-proxy", a.proxy()
		a.set(s["Proxy"].(object), 92, "DestinationServiceName", "web", "web", "api", "api", "db", "*")
	case n < 18:
		s["Kind"] = a.pick("mesh-gateway", "terminating-gateway", "ingress-gateway", "api-gateway")
		a.set(s, 40, "Proxy", a.proxy())
	case n < 21:
		s["Kind"] = a.pick("typical", "other")
	case n < 33:
		s["Connect"] = object{a.pick("SidecarService", "SidecarService", "sidecar_service"): a.sidecar()}
	}
	a.set(s, 5, "Connect", object{"Native": true}, object{"Native": true}, object{})
	return s
}

// setSharedFields sets the fields that a sidecar can have as well.
func (a agentSequence) setSharedFields(s object) {
	a.set(s, 35, "Tags", []string{"v1"}, []string{"v1", "a.b=c"}, []string{"V2", "v1", "v1"}, []string{""}, []string{})
	a.set(s, 25, "Address", "10.0.0.1", "10.0.0.2", "fd00::1", "host.example", "", a.pick("0.0.0.0", "[::]", "::ffff:1.2.3.4"))
	a.set(s, 15, "Meta", object{"a": "1"}, object{"a": "", "b-c": "2"}, object{}, oneOf(a.generator,
		object{"a b": "1"}, object{"consul-x": "1"}, object{"consul-wan-federation": "1"}, object{"a": strings.Repeat("x", 513)}))
	a.set(s, 12, "Weights", object{"Passing": 5, "Warning": 2}, object{"Passing": 3}, object{"Passing": 65535}, oneOf(a.generator,
		object{"Warning": 1}, object{"Passing": 1, "Warning": -1}, object{"Passing": 65536}))
	tagged := object{a.pick("lan", "wan", "lan_ipv4", "wan_ipv4", "lan_ipv6", "wan_ipv6"): object{
		"Address": a.pick("10.0.0.9", "10.0.0.9", "fd00::9", "host.example"),
		"Port":    a.IntN(2),
	}}
	a.set(s, 10, a.pick("TaggedAddresses", "tagged_addresses"), tagged, tagged, object{})
	a.set(s, 8, "EnableTagOverride", true, false)
	a.set(s, 3, "enable_tag_override", true, false)
	a.set(s, 4, "Locality", object{"Region": "r", "Zone": "z"}, object{"Region": "r"})
	a.set(s, 3, "Token", management, "")
	a.set(s, 3, "SocketPath", "/run/s")
	a.set(s, 1, a.pick("Namespace", "Partition"), "default", "other")
}

// sidecar returns a sidecar with a check of its own; see registerRunningChecks for the default checks.
func (a agentSequence) sidecar() object {
	s := object{"Check": object{"TTL": "1000h"}}
	a.set(s, 10, "Checks", []any{a.serviceCheck()})
	a.set(s, 30, "Port", 21000, 22000, -1)
	a.set(s, 50, "Proxy", a.proxy())
	a.set(s, 10, "Name", "web-proxy")
	a.set(s, 3, "ID", "x")
	a.set(s, 4, "Kind", "connect-proxy", "mesh-gateway")
	a.set(s, 3, "Connect", object{"Native": true}, object{"SidecarService": object{}})
	if a.chance(30) {
		a.setSharedFields(s)
	}
	return s
}

func (a agentSequence) proxy() object {
	p := object{}
	a.set(p, 10, "DestinationServiceID", "web", "other")
	a.set(p, 15, a.pick("LocalServicePort", "local_service_port"), 8080)
	a.set(p, 8, "LocalServiceAddress", "127.0.0.2")
	a.set(p, 5, "LocalServiceSocketPath", "/run/app")
	a.set(p, 15, "Mode", "direct", "transparent", "other")
	a.set(p, 20, "Config", object{"protocol": "http"}, object{"a_b": object{"c": []int{1}}}, object{}, nil, "x")
	a.set(p, 15, "MeshGateway", object{"Mode": "local"}, object{"Mode": "other"}, object{})
	a.set(p, 8, "TransparentProxy", object{"OutboundListenerPort": 15001}, object{"DialedDirectly": true}, object{})
	a.set(p, 8, "AccessLogs", object{"Enabled": true}, object{"Type": "file", "Path": "/log"}, object{})
	a.set(p, 15, "Expose", object{"Paths": []any{a.exposePath()}}, object{"Paths": []any{a.exposePath(), a.exposePath()}}, object{})
	a.set(p, 40, "Upstreams", []any{a.upstream()}, []any{a.upstream(), a.upstream()}, []any{})
	return p
}

func (a agentSequence) exposePath() object {
	p := object{}
	a.set(p, 95, "Path", "/health", "/metrics")
	a.set(p, 95, "ListenerPort", 21500, 21501, 21502, 21503, 65536)
	a.set(p, 60, "LocalPathPort", 8080)
	a.set(p, 40, "Protocol", "http", "http2", "HTTP", "tcp")
	return p
}

func (a agentSequence) upstream() object {
	u := object{}
	a.set(u, 97, a.pick("DestinationName", "destination_name"), "web", "api", "db", "a", "b", a.pick("c", "*"))
	a.set(u, 92, "LocalBindPort", 9001, 9002, 9003, 9004, 9005)
	a.set(u, 8, "LocalBindSocketPath", "/run/up")
	a.set(u, 4, "LocalBindSocketMode", "0600")
	a.set(u, 10, "LocalBindAddress", "127.0.0.2", "::1")
	a.set(u, 20, "DestinationType", "service", "prepared_query", "prepared_query", "other")
	a.set(u, 12, "Datacenter", "dc1", "dc2")
	a.set(u, 6, "DestinationPeer", "east")
	a.set(u, 4, a.pick("DestinationNamespace", "DestinationPartition"), "default", "other")
	a.set(u, 15, "Config", object{"connect_timeout_ms": 5}, object{})
	a.set(u, 10, "MeshGateway", object{"Mode": "remote"})
	return u
}

// check returns the fields that the checks of services share with standalone checks.
func (a agentSequence) check() object {
	c := object{"TTL": "1000h"}
	if a.chance(35) {
		c = object{"Interval": "100000h"}
		for range oneOf(a.generator, 1, 1, 1, 1, 2, a.IntN(2)) {
			kind := a.pick("HTTP", "HTTP", "TCP", "TCP", "UDP", "GRPC", "H2PING")
			if c[kind] = "127.0.0.1:1"; kind == "HTTP" {
				c[kind] = "http://127.0.0.1:1/health"
			}
		}
		a.set(c, 4, a.pick("Args", "ScriptArgs", "script_args"), []string{"true"})
		a.set(c, 3, "AliasService", "web")
		if c["AliasService"] != nil {
			c["TCP"] = "127.0.0.1:1" // makes it invalid; see registerRunningChecks for valid aliases
		}
	}
	a.set(c, 40, "Status", "passing", "passing", "passing", "warning", "warning", "critical", a.pick("", "maintenance"))
	a.set(c, 15, "Notes", "note")
	a.set(c, 15, "Timeout", "1s", "90s", 5e9, oneOf[any](a.generator, "-1s", "", "x", true, nil))
	a.set(c, 4, a.pick("TTL", "Interval"), "100000h", "0s", "-1s", 3.6e17)
	a.set(c, 5, a.pick("DeregisterCriticalServiceAfter", "deregister_critical_service_after"), "1000h", "-1s")
	a.set(c, 8, a.pick("SuccessBeforePassing", "FailuresBeforeWarning", "FailuresBeforeCritical"), 0, 2, -1)
	a.set(c, 3, "OutputMaxSize", 4096, 0, -1)
	a.set(c, 8, a.pick("TLSSkipVerify", "tls_skip_verify", "GRPCUseTLS", "H2PingUseTLS", "TCPUseTLS", "DisableRedirects"), true, false)
	a.set(c, 8, a.pick("Method", "Body", "Shell", "TLSServerName", "DockerContainerID"), "x")
	a.set(c, 3, "Header", object{"A": []string{"b"}}, object{"A": "b"})
	return c
}

func (a agentSequence) serviceCheck() object {
	c := a.check()
	a.set(c, 25, "CheckID", "mem", "disk", "service:web:1")
	a.set(c, 20, "Name", "named")
	a.set(c, 3, "ServiceID", "web", "other")
	a.set(c, 1, "ID", "mem")
	return c
}

func (a agentSequence) registerCheck() {
	c := a.check()
	a.set(c, 96, "Name", "mem", "disk")
	a.set(c, 25, "ID", "mem", "disk", "service:web", "a/b", "")
	a.set(c, 35, a.pick("ServiceID", "ServiceID", "service_id"), "web", "web", "api", "web-1", "")
	a.set(c, 3, "Token", management)
	a.set(c, 1, "CheckID", "mem")
	a.send("PUT /v1/agent/check/register", a.mutate(6, c))
}

// registerRunningChecks registers an alias check, or a sidecar with its default checks. It removes them right away,
// because Consul updates their status at random times.
func (a agentSequence) registerRunningChecks() {
	s := object{"Name": "short-lived", "Port": 80, "Connect": object{"SidecarService": object{}}}
	if a.chance(50) {
		s = object{"Name": "short-lived", "Check": object{"AliasService": a.pick("web", "missing")}}
	}
	a.send("PUT /v1/agent/service/register", s).as(management)
	a.send("GET /v1/agent/services", nil).as(management)
	a.send("PUT /v1/agent/service/deregister/%s", nil, "short-lived").as(management)
}

func (a agentSequence) updateTTL() {
	if a.chance(50) {
		route := "PUT /v1/agent/check/" + a.pick("pass", "warn", "fail") + "/%s"
		a.send(route, nil, a.checkID()).query(a.maybe(50, "note=a", "note=a%20b", "note="))
		return
	}
	update := object{"Status": a.pick("passing", "passing", "warning", "critical", a.pick("", "PASSING"))}
	a.set(update, 60, "Output", "a", "b", "é\n", strings.Repeat("x", 4097))
	a.send("PUT /v1/agent/check/update/%s", a.mutate(8, update), a.checkID())
}

func (a agentSequence) setMaintenance() {
	enable := a.maybe(97, "enable=true", "enable=true", "enable=1", "enable=false", "enable=false", a.pick("enable", "enable=x"))
	reason := a.maybe(40, "reason=upgrade", "reason=other", "reason=")
	if a.chance(30) {
		a.send("PUT /v1/agent/maintenance", nil).query(enable, reason)
	} else {
		a.send("PUT /v1/agent/service/maintenance/%s", nil, a.serviceID()).query(enable, reason)
	}
}

func (a agentSequence) filter(expressions ...string) string {
	if a.chance(75) {
		return ""
	}
	return "filter=" + url.QueryEscape(a.pick(append(expressions, "Unknown == 1", "(")...))
}

func (a agentSequence) readAgent() {
	var r *request
	switch a.IntN(6) {
	case 0:
		a.send("GET /v1/agent/services", nil).query(a.filter("Service == web", "Port != 80", "v1 in Tags", "Meta.a == 1",
			`Kind == "connect-proxy"`, "Weights.Passing == 1", "TaggedAddresses is not empty"))
	case 1, 2:
		a.send("GET /v1/agent/checks", nil).query(a.filter("Status == passing", "ServiceID == web", "Type != ttl", "CheckID matches mem"))
	case 3:
		a.send("GET /v1/agent/service/%s", nil, a.serviceID()).query(a.maybe(20, "hash=1", "hash=1&wait=1ms", "wait=x", "pretty"))
	case 4:
		r = a.send("GET /v1/agent/health/service/id/%s", nil, a.serviceID()).unordered("Checks")
	case 5:
		r = a.send("GET /v1/agent/health/service/name/%s", nil, a.serviceID()).unordered("", "[].Checks")
	}
	if r != nil && a.chance(10) {
		r.with("Accept: text/plain")
	} else if r != nil {
		r.query(a.maybe(20, "format=text", "format=json"))
	}
}

// readCatalog reads what anti-entropy has written. It uses the management token, since other areas test the ACLs.
func (a agentSequence) readCatalog() {
	route := a.pick("GET /v1/catalog/service/%s", "GET /v1/health/checks/%s")
	a.send(route, nil, a.pick(serviceNames...)).as(management).eventually()
}
