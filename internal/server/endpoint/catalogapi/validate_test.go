package catalogapi_test

import (
	"net/http"
	"strings"
	"testing"
)

func registrationOf(service string) string {
	return `{"Node":"n1","Address":"a","Service":{"Service":"s",` + service + `}}`
}

func proxyWith(fields string) string {
	return `"Kind":"connect-proxy","Port":1,"Proxy":{"DestinationServiceName":"web",` + fields + `}`
}

// TestInvalidServices sends services that Consul 1.16 rejects. Agents can still sync those that they accepted.
func TestInvalidServices(t *testing.T) {
	for _, c := range []struct{ service, want string }{
		{`"Meta":{"a b":"c"}`, "Invalid Service Meta for node n1 and serviceID s: Couldn't load metadata pair ('a b', 'c')"},
		{`"Meta":{"consul-wan-federation":"1"}`, "Key prefix 'consul-' is reserved"},
		{`"Meta":{"k":"` + strings.Repeat("v", 513) + `"}`, "Value is too long"},
		{`"Connect":{"Native":true}`, "Port or SocketPath must be set for a Connect native service."},
		{`"Connect":{"sidecar_service":{"ID":"x"}}`, "A SidecarService cannot specify an ID"},
		{`"Kind":"connect-proxy","Proxy":{"DestinationServiceName":"*"}`, "2 errors occurred:\n\t* Port or SocketPath must be set"},
		{`"Kind":"mesh-gateway"`, "Port must be non-zero for a mesh-gateway"},
		{`"Kind":"api-gateway","Proxy":{"LocalServicePort":1}`, "The Proxy.LocalServicePort configuration is invalid"},
		{proxyWith(`"Upstreams":[null]`), "upstream destination name cannot be empty"},
		{proxyWith(`"Upstreams":[{"DestinationName":"a"}]`), "must be defined and nonzero"},
		{proxyWith(`"Upstreams":[{"DestinationName":"a","LocalBindPort":1,"LocalBindSocketPath":"/s"}]`), "only one of"},
		{proxyWith(`"Upstreams":[{"DestinationName":"a","LocalBindPort":1},{"DestinationName":"a","LocalBindPort":2}]`), "duplicates of"},
		{proxyWith(`"Upstreams":[{"DestinationName":"a","LocalBindPort":1},{"DestinationName":"b","LocalBindPort":1}]`), `"127.0.0.1:1"`},
		{proxyWith(`"Expose":{"Paths":[{"Path":"/","ListenerPort":1,"Protocol":"tcp"}]}`), "protocol 'tcp' not supported"},
	} {
		a, _ := newWritableSetup(t)
		mux, body := newMux(t, a), registrationOf(c.service)
		if w := doRequest(mux, http.MethodPut, "/v1/catalog/register", body); w.Code != 500 || !strings.Contains(w.Body.String(), c.want) {
			t.Errorf("%s: got %d %s, want 500 %s", body, w.Code, w.Body, c.want)
		}
		asAgent := "/v1/catalog/register?node-id=" + otherID
		if w := doRequest(mux, http.MethodPut, asAgent, body); w.Code != 500 {
			t.Errorf("%s with the ID of no gossip member: got %d %s, want 500", body, w.Code, w.Body)
		}
		a.Member = func(string) (string, string, bool) { return otherID, "10.0.0.1", true }
		if w := doRequest(newMux(t, a), http.MethodPut, asAgent, body); (w.Code == 500) != strings.Contains(c.service, `"Meta"`) {
			t.Errorf("%s from an agent: got %d %s, want only invalid metadata to be rejected", body, w.Code, w.Body)
		}
	}
}

func TestUndecodableRegistrations(t *testing.T) {
	a, _ := newWritableSetup(t)
	for _, body := range []string{
		registrationOf(proxyWith(`"Unknown":1`)),
		registrationOf(proxyWith(`"LocalServicePort":"1"`)),
		registrationOf(proxyWith(`"Config":{"a":1e999}`)),
		registrationOf(proxyWith(`"Upstreams":[{"Unknown":1}]`)),
		registrationOf(`"Datacenter":"dc1"`),
		`{"Node":"n1","Address":"a","Check":{"Name":"c","Definition":{"Interval":"x"}}}`,
		`{"Node":"n1","Address":"a","Check":{"Name":"c","Definition":{"Header":{"a":"b"}}}}`,
	} {
		if w := doRequest(newMux(t, a), http.MethodPut, "/v1/catalog/register", body); w.Code != 400 {
			t.Errorf("%s: got %d %s, want 400", body, w.Code, w.Body)
		}
	}
}

func TestRegistrationsAreNormalized(t *testing.T) {
	check := func(definition string) string {
		return `{"Node":"n1","Address":"a","Service":{"Service":"s"},"Check":{"Name":"c","Definition":{` + definition + `}}}`
	}
	for _, c := range []struct{ body, want string }{
		{registrationOf(`"kind":"connect-proxy","port":1,"proxy":{"destination_service_name":"web","config":{},
			"upstreams":[{"destinationName":"db","local_bind_port":2}],"transparentProxy":{}}`),
			`"Proxy":{"DestinationServiceName":"web","Mode":"","Upstreams":[{"DestinationType":"","DestinationName":"db",` +
				`"Datacenter":"","LocalBindPort":2,"MeshGateway":{}}],"MeshGateway":{},"Expose":{}}`},
		{registrationOf(`"Weights":{"Passing":0,"Warning":7}`), `"Weights":{"Passing":1,"Warning":1}`},
		{registrationOf(`"Kind":"mesh-gateway","Port":1,"Meta":{"consul-wan-federation":"1"}`), `"consul-wan-federation":"1"`},
		{check(`"http":"u","interval":"60s","ttl":"1s","unknown":1`), `"Definition":{"Interval":"1m0s","HTTP":"u","TTL":1000000000}`},
		{check(`"HTTP":"u","Interval":1e9`), `"Type":"http"`},
		{check(`"HTTP":"u"`), `"Type":""`},
	} {
		a, _ := newWritableSetup(t)
		mux := newMux(t, a)
		mustRegister(t, mux, c.body)
		if got := doRequest(mux, http.MethodGet, "/v1/health/service/s", "").Body.String(); !strings.Contains(got, c.want) {
			t.Errorf("%s:\ngot  %s\nwant %s", c.body, got, c.want)
		}
	}
}
