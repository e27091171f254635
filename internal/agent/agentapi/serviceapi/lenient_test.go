package serviceapi_test

import (
	"strings"
	"testing"
)

// TestUnusualRegistrations sends definitions that Consul accepts, and compares what it then returns.
func TestUnusualRegistrations(t *testing.T) {
	const services, checks = "/v1/agent/services", "/v1/agent/checks"
	for _, tt := range []struct{ fields, path, want string }{
		{`"ID":"consul"`, services, `"ID":"consul"`},
		{`"Port":70000`, services, `"Port":70000`},
		{`"Port":-1,"SocketPath":"/s"`, services, `"Port":-1,"Address":"","SocketPath":"/s"`},
		{`"Kind":"other"`, services, `"Kind":"other"`},
		{`"Address":"0:0::0"`, services, `"lan_ipv6"`},
		{`"enable_tag_override":true,"EnableTagOverride":false`, services, `"EnableTagOverride":true`},
		{`"TaggedAddresses":{"a":{}},"tagged_addresses":{"b":{}}`, services, `"TaggedAddresses":{"a":{"Address":"","Port":0}},`},
		{`"name":"last","enable_tag_override":true`, services, `"Service":"last"`},
		{`"Kind":"mesh-gateway","Port":1,"Meta":{"consul-wan-federation":"1"}`, services, `"Proxy":{"MeshGateway":{},"Expose":{}}`},
		{`"Kind":"api-gateway","Proxy":{"Config":{ },"AccessLogs":{}}`, services, `"Proxy":{"MeshGateway":{},"Expose":{}}`},
		{`"Connect":{"SidecarService":{"Port":-1,"Weights":{}}}`, services, `"Port":21000,"Address":"","Weights":{"Passing":1,"Warning":0}`},
		{`"Checks":[{"CheckID":"c","TTL":"1h"},{"CheckID":"c","TTL":"1h","Name":"last"}]`, checks, `"Name":"last"`},
		{`"Check":{"HTTP":"http://x","TCP":"x:1","Interval":"1h"}`, checks, `"Type":"http"`},
		{`"Check":{"GRPC":"x:1","TCP":"x:1","Interval":"1h"}`, checks, `"Type":"grpc"`},
		{`"Check":{"TTL":"-1s","TCP":"x:1","Interval":1e12,"Timeout":true,"SuccessBeforePassing":-1}`, checks, `"Type":"tcp"`},
		{`"Check":{"TTL":"1h","ServiceID":"other"}`, checks, `"ServiceID":"x"`},
		{`"Check":{"AliasService":"x"}`, checks, `"Type":"alias"`},
		{`"Check":{"ServiceID":"x","H2PingUseTLS":false}`, checks, `{}`},
	} {
		f := newFixture(t)
		f.buildMux(t)
		w := f.do("PUT", "/v1/agent/service/register?replace-existing-checks=x", `{"Name":"x",`+tt.fields+`}`)
		if got := f.do("GET", tt.path, "").Body.String(); w.Code != 200 || !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %d %s and %s, want 200 and %s", tt.fields, w.Code, w.Body, got, tt.want)
		}
	}
}
