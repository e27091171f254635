package connect

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	bootstrapv3 "github.com/envoyproxy/go-control-plane/envoy/config/bootstrap/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	metrics "github.com/envoyproxy/go-control-plane/envoy/config/metrics/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/router/v3" // known to Envoy
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	tls "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	_ "github.com/envoyproxy/go-control-plane/envoy/extensions/upstreams/http/v3"
	"google.golang.org/protobuf/encoding/protojson"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

const (
	servicesPath = "/v1/agent/services"
	sidecarPath  = "/v1/agent/service/web-proxy"
	selfPath     = "/v1/agent/self"
	agentRoots   = "/v1/agent/connect/ca/roots"
	sidecar      = `{"Kind":"connect-proxy","ID":"web-proxy","Service":"web-sidecar-proxy","Datacenter":"dc1","Proxy":{"DestinationServiceName":"web","DestinationServiceID":"web-1","Config":{}}}`
	plainPort    = `{"xDS":{"SupportedProxies":{"envoy":["1.40.0"]},"Port":8502,"Ports":{"Plaintext":8502,"TLS":-1}}}`
)

func envoyResponses(sidecar, self string) responses {
	return responses{
		"GET " + servicesPath: {Body: `{"web-proxy":` + sidecar + `}`}, "GET " + sidecarPath: {Body: sidecar}, "GET " + selfPath: {Body: self},
		"GET " + agentRoots: {Body: `{"ActiveRootID":"a","TrustDomain":"x.consul","Roots":[{"ID":"a","RootCert":"<root>"}]}`},
	}
}

// runEnvoyBootstrap returns the output of connect envoy -bootstrap, decoded and validated as Envoy does.
func runEnvoyBootstrap(t *testing.T, sidecar, self, flags string) *bootstrapv3.Bootstrap {
	t.Helper()
	args := strings.Fields("connect envoy -sidecar-for web-1 -bootstrap " + flags)
	r := clitest.Do(t, NewCommand, clitest.Run{
		Args: args, Agent: clitest.NewAgent(t, envoyResponses(sidecar, self)), Env: map[string]string{"STATSD": "udp://10.0.0.1:8125", "HOST_IP": "10.0.0.2"},
	})
	if r.Code != 0 {
		t.Fatalf("%v: exit code %d: %s", args, r.Code, r.Err)
	}
	b := &bootstrapv3.Bootstrap{}
	if err := protojson.Unmarshal([]byte(r.Out), b); err != nil {
		t.Fatalf("%v\n%s", err, r.Out)
	}
	if err := b.ValidateAll(); err != nil {
		t.Error(err)
	}
	return b
}

func TestBootstrap(t *testing.T) {
	b := runEnvoyBootstrap(t, sidecar, plainPort, "-token secret")
	if n := b.GetNode(); n.GetId() != "web-proxy" || n.GetCluster() != "web" {
		t.Errorf("node %v, want web-proxy of web", n)
	}
	ads := b.GetDynamicResources().GetAdsConfig()
	if token := ads.GetGrpcServices()[0].GetInitialMetadata()[0]; token.GetKey() != "x-consul-token" || token.GetValue() != "secret" {
		t.Errorf("metadata %v, want the token", token)
	}
	agent := b.GetStaticResources().GetClusters()[0]
	addr := agent.GetLoadAssignment().GetEndpoints()[0].GetLbEndpoints()[0].GetEndpoint().GetAddress().GetSocketAddress()
	if addr.GetAddress() != "127.0.0.1" || addr.GetPortValue() != 8502 || agent.GetTransportSocket() != nil {
		t.Errorf("the agent is at %v with TLS %v, want port 8502 without TLS", addr, agent.GetTransportSocket())
	}
}

// TestBootstrapDefaultsToMeshCA checks the trusted CA when the agent has only a TLS port.
func TestBootstrapDefaultsToMeshCA(t *testing.T) {
	b := runEnvoyBootstrap(t, sidecar, `{"xDS":{"Port":8503,"Ports":{"Plaintext":-1,"TLS":8503}}}`, "")
	var context tls.UpstreamTlsContext
	if err := b.GetStaticResources().GetClusters()[0].GetTransportSocket().GetTypedConfig().UnmarshalTo(&context); err != nil {
		t.Fatal(err)
	}
	v := context.GetCommonTlsContext().GetValidationContext()
	if ca := v.GetTrustedCa().GetInlineString(); ca != "<root>\n" {
		t.Errorf("authorities %q, want the root of the mesh", ca)
	}
	if names := v.GetMatchTypedSubjectAltNames(); len(names) != 1 || names[0].GetMatcher().GetPrefix() != "spiffe://x.consul/agent/" {
		t.Errorf("identities %v, want those of agents: services have certificates of the same authority", names)
	}
	both := runEnvoyBootstrap(t, sidecar, `{"xDS":{"Port":8503,"Ports":{"Plaintext":8502,"TLS":8503}}}`, "")
	if both.GetStaticResources().GetClusters()[0].GetTransportSocket() != nil {
		t.Error("TLS without authorities was preferred to the plain port")
	}
}

// TestBootstrapVerifiesTheAgent covers every way to specify the CA and the agent's server name.
func TestBootstrapVerifiesTheAgent(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "ca.pem")
	const root = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
	if err := os.WriteFile(file, []byte(root), 0o600); err != nil {
		t.Fatal(err)
	}
	const both = `{"xDS":{"Port":8503,"Ports":{"Plaintext":8502,"TLS":8503}}}`
	for flags, name := range map[string]string{
		"-grpc-ca-file " + file: "",
		"-grpc-ca-path " + dir:  "",
		"-grpc-ca-file " + file + " -tls-server-name server.dc1.consul": "server.dc1.consul",
	} {
		agent := runEnvoyBootstrap(t, sidecar, both, flags).GetStaticResources().GetClusters()[0]
		var config tls.UpstreamTlsContext
		if err := agent.GetTransportSocket().GetTypedConfig().UnmarshalTo(&config); err != nil {
			t.Fatalf("%s: %v", flags, err)
		}
		v := config.GetCommonTlsContext().GetValidationContext()
		names := ""
		for _, n := range v.GetMatchTypedSubjectAltNames() {
			names += n.GetMatcher().GetExact()
		}
		port := agent.GetLoadAssignment().GetEndpoints()[0].GetLbEndpoints()[0].GetEndpoint().GetAddress().GetSocketAddress().GetPortValue()
		if v.GetTrustedCa().GetInlineString() != root || config.GetSni() != name || names != name || port != 8503 {
			t.Errorf("%s: port %d, authorities %q, SNI %q, names %q, want port 8503, the file, and %q twice", flags, port, v.GetTrustedCa(), config.GetSni(), names, name)
		}
	}
}

func TestBootstrapHasTheClientCertificate(t *testing.T) {
	b := &bootstrapConfig{agentHost: "127.0.0.1", agentPort: 8503, caPEM: "ca", clientCert: "c.pem", clientKey: "k.pem"}
	const want = `"tls_certificates":[{"certificate_chain":{"filename":"c.pem"},"private_key":{"filename":"k.pem"}}]`
	if got := compactJSON(b.buildAgentXDSCluster()); !strings.Contains(got, want) {
		t.Errorf("got the cluster %s, want %s in it", got, want)
	}
}

func TestRegistrationCannotExtendATemplate(t *testing.T) {
	const injection = `1s","admin":{},"x":"`
	b := &bootstrapConfig{id: injection, cluster: injection, service: injection, lookupEnv: os.LookupEnv}
	b.settings = map[string]any{flushIntervalKey: injection}
	f := b.buildTemplateFields(b.buildEnvoyConfig())
	for _, got := range []string{f.StatsFlushInterval, f.ProxyID, f.ProxyCluster, f.ProxySourceService} {
		if want := `1s\",\"admin\":{},\"x\":\"`; got != want {
			t.Errorf("%s is inserted as %s, want %s", injection, got, want)
		}
	}
}

func TestBootstrapSettings(t *testing.T) {
	registration := strings.Replace(sidecar, `"Config":{}`, `"Config":{"envoy_prometheus_bind_addr":"0.0.0.0:9102","envoy_statsd_url":"udp://127.0.0.1:8125",
		"envoy_stats_tags":["team=a"],"envoy_stats_flush_interval":"10s",
		"envoy_extra_static_clusters_json":"{\"name\":\"zipkin\",\"type\":\"STATIC\",\"connect_timeout\":\"1s\"}"}`, 1)
	b := runEnvoyBootstrap(t, registration, plainPort, "-admin-bind 127.0.0.2:19001")
	if n := len(b.GetStaticResources().GetClusters()); n != 3 {
		t.Errorf("%d clusters, want 3", n)
	}
	if len(b.GetStaticResources().GetListeners()) != 1 || len(b.GetStatsSinks()) != 1 || b.GetStatsFlushInterval().GetSeconds() != 10 {
		t.Errorf("the settings of the registration are missing in %v", b)
	}
	if addr := b.GetAdmin().GetAddress().GetSocketAddress(); addr.GetAddress() != "127.0.0.2" || addr.GetPortValue() != 19001 {
		t.Errorf("admin pages at %v", addr)
	}
}

// TestBootstrapTemplate renders a template from the registration.
func TestBootstrapTemplate(t *testing.T) {
	run := func(template, flags string) clitest.Result {
		t.Helper()
		config, err := json.Marshal(map[string]string{
			"envoy_bootstrap_json_tpl": template, "envoy_prometheus_bind_addr": "0.0.0.0:9102", "envoy_statsd_url": "udp://127.0.0.1:8125", "envoy_tracing_json": "{}",
		})
		if err != nil {
			t.Fatal(err)
		}
		registration := strings.Replace(sidecar, `"Config":{}`, `"Config":`+string(config), 1)
		return clitest.Do(t, NewCommand, clitest.Run{
			Args: strings.Fields("connect envoy -sidecar-for web-1 -bootstrap -token secret " + flags), Agent: clitest.NewAgent(t, envoyResponses(registration, plainPort)),
		})
	}
	r := run(`{
		"admin": {"address": {"socket_address": {"address": "{{ .AdminBindAddress }}", "port_value": {{ .AdminBindPort }}}}},
		"node": {"id": "{{ .ProxyID }}", "cluster": "{{ .ProxyCluster }}"},
		"static_resources": {
			"clusters": [{"name": "{{ .LocalAgentClusterName }}", "type": "STATIC", "load_assignment": {"cluster_name": "a", "endpoints": [{"lb_endpoints": [{"endpoint": {
				"address": {"socket_address": {"address": "{{ .AgentAddress }}", "port_value": {{ .AgentPort }}}}}}]}]}}, {{ .StaticClustersJSON }}],
			"listeners": [{{ .StaticListenersJSON }}]
		},
		"stats_sinks": [{{ .StatsSinksJSON }}], "stats_config": {{ .StatsConfigJSON }},
		"dynamic_resources": {"ads_config": {"api_type": "DELTA_GRPC", "grpc_services": [{"envoy_grpc": {"cluster_name": "{{ .LocalAgentClusterName }}"},
			"initial_metadata": [{"key": "x-consul-token", "value": "{{ .Token }}"}]}]}}
	}`, "")
	b := &bootstrapv3.Bootstrap{}
	if err := protojson.Unmarshal([]byte(r.Out), b); err != nil || b.ValidateAll() != nil {
		t.Fatalf("%v, %v: %s%s", err, b.ValidateAll(), r.Out, r.Err)
	}
	names := []string{b.GetNode().GetId(), b.GetNode().GetCluster(), b.GetDynamicResources().GetAdsConfig().GetGrpcServices()[0].GetInitialMetadata()[0].GetValue()}
	for _, c := range b.GetStaticResources().GetClusters() {
		names = append(names, c.GetName())
	}
	if got, want := strings.Join(names, " "), "web-proxy web secret local_agent self_admin"; got != want {
		t.Errorf("id, service, token and clusters are %q, want %q", got, want)
	}
	if len(b.GetStaticResources().GetListeners()) != 1 || len(b.GetStatsSinks()) != 1 || len(b.GetStatsConfig().GetStatsTags()) == 0 {
		t.Errorf("listeners, receivers or tags of statistics are missing in %v", b)
	}
	for template, want := range map[string]string{
		`{{ if .AgentTLS }}1{{ else }}"{{ .GRPC.AgentPort }}{{ .AgentSocket }}"{{ end }}`: "\"8502\"\n",
		`{"a":{{ .Nope }}}`: "can't evaluate field Nope",
		`{{`:                "envoy_bootstrap_json_tpl for proxy web-proxy: template: ",
		`{"a":}`:            "envoy_bootstrap_json_tpl for proxy web-proxy does not produce valid JSON: ",
	} {
		if r := run(template, ""); !strings.Contains(r.Out+r.Err, want) {
			t.Errorf("the template %s results in %s%s, want %s", template, r.Out, r.Err, want)
		}
	}
	if r := run(`"{{ .AgentSocket }} {{ .AgentAddress }}"`, "-grpc-addr unix:///run/grpc.sock"); r.Out != "\"/run/grpc.sock \"\n" {
		t.Errorf("the address of a socket is %s%s", r.Out, r.Err)
	}
}

// TestStatsSinks reads sink URLs from the registration and from the environment.
func TestStatsSinks(t *testing.T) {
	registration := strings.Replace(sidecar, `"Config":{}`, `"Config":{"envoy_statsd_url":"$STATSD","envoy_dogstatsd_url":"unix:///run/dogstatsd"}`, 1)
	var statsd metrics.StatsdSink
	var dogstatsd metrics.DogStatsdSink
	sinks := runEnvoyBootstrap(t, registration, plainPort, "").GetStatsSinks()
	if len(sinks) != 2 || sinks[0].GetTypedConfig().UnmarshalTo(&statsd) != nil || sinks[1].GetTypedConfig().UnmarshalTo(&dogstatsd) != nil {
		t.Fatalf("receivers %v, want statsd and dogstatsd", sinks)
	}
	if addr := statsd.GetAddress().GetSocketAddress(); addr.GetAddress() != "10.0.0.1" || addr.GetPortValue() != 8125 {
		t.Errorf("statsd at %v, want the address in the variable", addr)
	}
	if path := dogstatsd.GetAddress().GetPipe().GetPath(); path != "/run/dogstatsd" {
		t.Errorf("dogstatsd at %q, want its socket", path)
	}
}

// TestStatsSinkHostIP expands ${HOST_IP} within a URL.
func TestStatsSinkHostIP(t *testing.T) {
	registration := strings.Replace(sidecar, `"Config":{}`, `"Config":{"envoy_statsd_url":"udp://${HOST_IP}:9125"}`, 1)
	var statsd metrics.StatsdSink
	sinks := runEnvoyBootstrap(t, registration, plainPort, "").GetStatsSinks()
	if len(sinks) != 1 || sinks[0].GetTypedConfig().UnmarshalTo(&statsd) != nil {
		t.Fatalf("receivers %v, want statsd", sinks)
	}
	if addr := statsd.GetAddress().GetSocketAddress(); addr.GetAddress() != "10.0.0.2" || addr.GetPortValue() != 9125 {
		t.Errorf("statsd at %v, want 10.0.0.2:9125", addr)
	}
}

func TestReadyListener(t *testing.T) {
	listeners := runEnvoyBootstrap(t, sidecar, plainPort, "-envoy-ready-bind-port 8300 -envoy-ready-bind-address 127.0.0.3").GetStaticResources().GetListeners()
	if len(listeners) != 1 || listeners[0].GetName() != "envoy_ready_listener" || listeners[0].GetAddress().GetSocketAddress().GetAddress() != "127.0.0.3" {
		t.Errorf("listeners %v, want envoy_ready_listener at 127.0.0.3", listeners)
	}
}

// summarizeBootstrap lists a configuration's node and its static clusters, listeners and secrets.
func summarizeBootstrap(b *bootstrapv3.Bootstrap) string {
	words := []string{b.GetNode().GetCluster()}
	if node := b.GetNode().GetMetadata().GetFields()["node_name"]; node != nil {
		words[0] += "@" + node.GetStringValue()
	}
	add := func(name string, a *core.Address, socket *core.TransportSocket) {
		address := fmt.Sprint(a.GetSocketAddress().GetAddress(), ":", a.GetSocketAddress().GetPortValue())
		if name += "=" + cmp.Or(a.GetPipe().GetPath(), address); socket != nil {
			name += "+tls"
		}
		words = append(words, name)
	}
	for _, c := range b.GetStaticResources().GetClusters() {
		endpoint := c.GetLoadAssignment().GetEndpoints()[0].GetLbEndpoints()[0].GetEndpoint()
		add(c.GetName(), endpoint.GetAddress(), c.GetTransportSocket())
	}
	for _, l := range b.GetStaticResources().GetListeners() {
		add(l.GetName(), l.GetAddress(), l.GetFilterChains()[0].GetTransportSocket())
	}
	for _, s := range b.GetStaticResources().GetSecrets() {
		words = append(words, s.GetName())
	}
	return strings.Join(words, " ")
}

// TestBootstrapFlags expects the values that Consul 1.16 prints for the same flags.
func TestBootstrapFlags(t *testing.T) {
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, []byte("<root>"), 0o600); err != nil {
		t.Fatal(err)
	}
	const (
		web     = "-sidecar-for web-1 "
		agent   = " local_agent=127.0.0.1:8502"
		admin   = agent + " self_admin=127.0.0.1:19000"
		gateway = `{"Kind":"ingress-gateway","ID":"web-proxy","Service":"front","Datacenter":"dc1"}`
	)
	metrics := strings.Replace(sidecar, `"Config":{}`, `"Config":{"ENVOY_prometheus_bind_addr":"0.0.0.0:9102"}`, 1)
	stats := strings.Replace(sidecar, `"Config":{}`, `"Config":{"envoy_stats_bind_addr":"0.0.0.0:0"}`, 1)
	for _, c := range []struct {
		flags, proxy string
		self         clitest.Response
		want         string
	}{
		{flags: web + "-address 127.0.0.1:19101 -wan-address :1 -service s -deregister-after-critical x", want: "web" + agent},
		{flags: web + "-envoy-version 1.26.0 -ignore-envoy-compatibility -enable-config-gen-logging", want: "web" + agent},
		{flags: web + "-envoy-ready-bind-port 5 -admin-bind 127.0.0.2:0", want: "web" + agent},
		{flags: "-proxy-id web-proxy -sidecar-for other", want: "web" + agent},
		{flags: "-proxy-id web-proxy -node-name n2", want: "web@n2" + agent},
		{flags: web, self: clitest.Response{Status: 403}, want: "web" + agent},
		{flags: web, self: clitest.Response{Body: "{}"}, want: "web" + agent},
		{flags: web + "-grpc-ca-file " + ca, want: "web" + agent},
		{flags: web + "-grpc-addr localhost:1 -grpc-ca-file " + ca, want: "web local_agent=127.0.0.1:1"},
		{flags: web + "-grpc-addr https://localhost:1", want: "web local_agent=127.0.0.1:1+tls"},
		{flags: web + "-grpc-addr unix://a/b", want: "web local_agent=a/b"},
		{flags: web + "-grpc-addr unix://a/b -grpc-ca-file " + ca, want: "web local_agent=a/b+tls"},
		{flags: web, proxy: stats, want: "web" + admin + " envoy_metrics_listener=0.0.0.0:0"},
		{flags: web + "-no-central-config", proxy: metrics, want: "web" + agent},
		{
			flags: web + "-prometheus-backend-port 20100", proxy: metrics,
			want: "web" + agent + " prometheus_backend=127.0.0.1:20100 envoy_prometheus_metrics_listener=0.0.0.0:9102",
		},
		{
			flags: web + "-prometheus-ca-file a -prometheus-cert-file b -prometheus-key-file c", proxy: metrics,
			want: "web" + admin + " envoy_prometheus_metrics_listener=0.0.0.0:9102+tls prometheus_cert prometheus_validation_context",
		},
		{flags: "-proxy-id web-proxy", proxy: gateway, want: "web-proxy" + agent},
		{flags: "-proxy-id web-proxy -mesh-gateway", proxy: gateway, want: "mesh-gateway" + agent},
		{flags: "-proxy-id web-proxy -gateway api -service s -address :1", proxy: gateway, want: "s" + agent},
		{flags: "-gateway ingress", proxy: gateway, want: "front" + admin + " envoy_ready_listener=127.0.0.1:8443"},
		{
			flags: "-gateway ingress -proxy-id web-proxy -address 127.0.0.1:0", proxy: gateway,
			want: "ingress-gateway" + admin + " envoy_ready_listener=127.0.0.1:0",
		},
	} {
		all := envoyResponses(cmp.Or(c.proxy, sidecar), plainPort)
		all["GET /v1/catalog/node-services/n2?merge-central-config="] = clitest.Response{Body: `{"Node":{},"Services":[` + sidecar + `]}`}
		if c.self.Status != 0 || c.self.Body != "" {
			all["GET "+selfPath] = c.self
		}
		args := strings.Fields("connect envoy -bootstrap " + c.flags)
		r := clitest.Do(t, NewCommand, clitest.Run{Args: args, Agent: clitest.NewAgent(t, all)})
		b := &bootstrapv3.Bootstrap{}
		if err := cmp.Or(protojson.Unmarshal([]byte(r.Out), b), b.ValidateAll()); err != nil {
			t.Errorf("%s: %v: %s", c.flags, err, r.Err)
		} else if got := summarizeBootstrap(b); got != c.want {
			t.Errorf("%s:\ngot  %s\nwant %s", c.flags, got, c.want)
		}
	}
}

func TestCustomStatsTags(t *testing.T) {
	proxy := strings.Replace(sidecar, `"Config":{}`, `"Config":{"envoy_stats_tags":["Team=a=b","canary","local_cluster=x"]}`, 1)
	var got []string
	for _, tag := range runEnvoyBootstrap(t, proxy, plainPort, "-omit-deprecated-tags").GetStatsConfig().GetStatsTags() {
		if strings.Count(tag.GetTagName(), ".") < 2 { // skips consul.source.*, consul.destination.* and consul.upstream.*
			got = append(got, tag.GetTagName()+":"+tag.GetFixedValue())
		}
	}
	if want := "[team:a=b canary:1 local_cluster:x]"; fmt.Sprint(got) != want {
		t.Errorf("got tags %v, want %s", got, want)
	}
}

func TestStatsTags(t *testing.T) {
	tags := map[string]string{}
	for _, tag := range runEnvoyBootstrap(t, sidecar, plainPort, "").GetStatsConfig().GetStatsTags() {
		for _, name := range []string{
			"cluster.failover-target~0~1a2b~v2.api.default.dc2.internal.x-y.consul.upstream_rq_total", "tcp.upstream.db.default.default.dc1.downstream_cx_total",
		} {
			if tag.GetRegex() == "" {
				tags[tag.GetTagName()] = tag.GetFixedValue()
			} else if m := regexp.MustCompile(tag.GetRegex()).FindStringSubmatch(name); m != nil {
				tags[tag.GetTagName()] = m[2]
			}
		}
	}
	for name, want := range map[string]string{
		"consul.destination.custom_hash": "failover-target~0~1a2b", "consul.destination.service_subset": "v2", "consul.destination.service": "api",
		"consul.destination.datacenter": "dc2", "consul.destination.trust_domain": "x-y", "consul.upstream.service": "db",
		"consul.service": "api", "consul.destination.routing_type": "internal",
		"consul.upstream.datacenter": "dc1", "local_cluster": "web", "consul.source.datacenter": "dc1",
	} {
		if tags[name] != want {
			t.Errorf("tag %s is %q, want %q", name, tags[name], want)
		}
	}
}

func TestEnvoyFailures(t *testing.T) {
	bad := strings.Replace(sidecar, `"Config":{}`, `"Config":{"envoy_tracing_json":"{"}`, 1)
	clitest.Check(t, NewCommand, []clitest.Case{
		{Name: "no proxy", Args: "connect envoy", Code: 1, Err: "No proxy ID specified. One of -proxy-id, -sidecar-for, or -gateway is required\n"},
		{
			Name: "no sidecar", Args: "connect envoy -sidecar-for x", Code: 1, Responses: envoyResponses(sidecar, plainPort),
			Err: "No sidecar proxy registered for x",
		},
		{
			Name: "an unknown id", Args: "connect envoy -proxy-id x", Code: 1,
			Responses: responses{"GET /v1/agent/service/x": {Status: 404, Body: "unknown service ID: x"}},
			Err:       "failed fetch proxy config from local agent: Unexpected response code: 404 (unknown service ID: x)",
		},
		{Name: "node without ID", Args: "connect envoy -sidecar-for x -node-name n", Code: 1, Err: "-node-name requires -proxy-id"},
		{
			Name: "unknown node", Args: "connect envoy -proxy-id x -node-name n", Code: 1,
			Responses: responses{"GET /v1/catalog/node-services/n?merge-central-config=": {Body: "null"}},
			Err:       `Proxy service with ID "x" not found on node n`,
		},
		{Name: "incomplete TLS flags", Args: "connect envoy -proxy-id x -prometheus-ca-file f", Code: 1, Err: "TLS for metrics requires"},
		{Name: "invalid backend", Args: "connect envoy -proxy-id x -prometheus-backend-port x", Code: 1, Err: "-prometheus-backend-port must"},
		{
			Name: "object instead of a string", Args: "connect envoy -proxy-id web-proxy -bootstrap", Code: 1,
			Responses: envoyResponses(strings.Replace(bad, `"{"`, `{}`, 1), plainPort),
			Err:       "envoy_tracing_json for proxy web-proxy must be a string\n",
		},
		{
			Name: "invalid JSON in a setting", Args: "connect envoy -proxy-id web-proxy -bootstrap", Code: 1, Responses: envoyResponses(bad, plainPort),
			Err: "envoy_tracing_json for proxy web-proxy is not valid JSON",
		},
		{
			Name: "an unset variable", Args: "connect envoy -proxy-id web-proxy -bootstrap", Code: 1,
			Responses: envoyResponses(strings.Replace(sidecar, `"Config":{}`, `"Config":{"envoy_statsd_url":"$NOT_SET"}`, 1), plainPort),
			Err:       "envoy_statsd_url for proxy web-proxy: environment variable NOT_SET is not set\n",
		},
		{
			Name: "missing CA file", Args: "connect envoy -proxy-id web-proxy -bootstrap -grpc-ca-file /does/not/exist", Code: 1,
			Responses: envoyResponses(sidecar, plainPort), Err: "Error reading the CA certificates for xDS: ",
		},
		{
			Name: "no Envoy", Args: "connect envoy -proxy-id web-proxy -envoy-binary /does/not/exist", Code: 1, Responses: envoyResponses(sidecar, plainPort),
			Err: "Error starting /does/not/exist: no such file or directory\n",
		},
	})
}
