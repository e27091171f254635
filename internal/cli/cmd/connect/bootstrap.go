package connect

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
)

// bootstrapConfig holds the inputs of Envoy's bootstrap configuration, which points Envoy at the agent for everything
// else.
type bootstrapConfig struct {
	id, service, datacenter string
	// token is a secret.
	token string
	// agentSocket, if set, replaces agentHost and agentPort. caPEM is "" without TLS.
	agentHost   string
	agentPort   int
	agentSocket string
	caPEM       string
	// agentServerName is the DNS name and agentSPIFFEPrefix the SPIFFE ID prefix required in the agent's certificate.
	// Either may be "".
	agentServerName, agentSPIFFEPrefix string
	// clientCert and clientKey are the files that Envoy presents to the agent, or "".
	clientCert, clientKey string
	// readyAddr is the address of the readiness endpoint, or "".
	readyAddr string
	lookupEnv func(name string) (string, bool)
	adminHost string
	adminPort int
	adminLog  string
	// settings is the registration's proxy config. Only keys that start with envoy_ are used.
	settings map[string]any
}

type jsonObject = map[string]any

// Envoy cluster names.
const (
	agentCluster = "local_agent"
	adminCluster = "self_admin"
)

// Proxy config keys whose values are JSON fragments of the bootstrap configuration.
const (
	extraClustersKey  = "envoy_extra_static_clusters_json"
	extraListenersKey = "envoy_extra_static_listeners_json"
	extraSinksKey     = "envoy_extra_stats_sinks_json"
	statsConfigKey    = "envoy_stats_config_json"
	tracingKey        = "envoy_tracing_json"
	// bootstrapTemplateKey holds a template for the whole configuration.
	bootstrapTemplateKey = "envoy_bootstrap_json_tpl"
)

// validate returns an error if a proxy setting is invalid or unsupported.
func (b *bootstrapConfig) validate() error {
	for _, name := range []string{extraClustersKey, extraListenersKey} {
		if _, err := b.jsonListSetting(name); err != nil {
			return err
		}
	}
	for _, name := range []string{statsConfigKey, tracingKey} {
		if _, err := b.jsonObjectSetting(name); err != nil {
			return err
		}
	}
	for _, name := range []string{"envoy_prometheus_bind_addr", "envoy_stats_bind_addr"} {
		if addr := b.stringSetting(name); addr != "" {
			if _, _, err := resolveToIPAndPort(addr); err != nil {
				return cli.Failf("%s for proxy %s: %w", name, b.id, err)
			}
		}
	}
	// Templates insert the value verbatim, so arbitrary text would be an escape hatch without mesh:write.
	if text := b.stringSetting("envoy_stats_flush_interval"); text != "" {
		if _, err := time.ParseDuration(text); err != nil {
			return cli.Failf("envoy_stats_flush_interval for proxy %s: %w", b.id, err)
		}
	}
	_, err := b.buildStatsSinks()
	return err
}

// Proxy config keys for stats sinks.
const (
	statsdURLKey    = "envoy_statsd_url"
	dogstatsdURLKey = "envoy_dogstatsd_url"
)

// hostIPPlaceholder is the only variable allowed within a sink URL. Source: the public documentation of Envoy as a
// proxy.
const hostIPPlaceholder = "${HOST_IP}"

func (b *bootstrapConfig) buildStatsSinks() ([]any, error) {
	all, err := b.jsonListSetting(extraSinksKey)
	if err != nil {
		return nil, err
	}
	for _, s := range []struct{ setting, name, message string }{
		{statsdURLKey, "envoy.stat_sinks.statsd", "StatsdSink"}, {dogstatsdURLKey, "envoy.stat_sinks.dog_statsd", "DogStatsdSink"},
	} {
		url := b.stringSetting(s.setting)
		if name, ok := strings.CutPrefix(url, "$"); ok && !strings.HasPrefix(url, hostIPPlaceholder) {
			if url, ok = b.lookupEnv(name); !ok {
				return nil, cli.Failf("%s for proxy %s: environment variable %s is not set", s.setting, b.id, name)
			}
		}
		if strings.Contains(url, hostIPPlaceholder) {
			host, ok := b.lookupEnv("HOST_IP")
			if !ok {
				return nil, cli.Failf("%s for proxy %s: environment variable HOST_IP is not set", s.setting, b.id)
			}
			url = strings.ReplaceAll(url, hostIPPlaceholder, host)
		}
		if url == "" {
			continue
		}
		address, err := parseStatsSinkURL(url, s.setting == dogstatsdURLKey)
		if err != nil {
			return nil, cli.Failf("%s for proxy %s: %w", s.setting, b.id, err)
		}
		all = append(all, jsonObject{"name": s.name, "typed_config": jsonObject{
			"@type": "type.googleapis.com/envoy.config.metrics.v3." + s.message, "address": address,
		}})
	}
	return all, nil
}

// parseStatsSinkURL converts a URL such as udp://127.0.0.1:8125 or, with allowUnixSocket, unix:///run/statsd to an
// Envoy address.
func parseStatsSinkURL(url string, allowUnixSocket bool) (jsonObject, error) {
	if path, ok := strings.CutPrefix(url, "unix://"); ok && allowUnixSocket {
		return jsonObject{"pipe": jsonObject{"path": path}}, nil
	}
	scheme, addr := splitSchemeAndHost(url)
	if scheme != "udp" {
		return nil, fmt.Errorf("invalid URL %q; expected a URL such as udp://127.0.0.1:8125", url)
	}
	host, port, err := resolveToIPAndPort(addr)
	if err != nil {
		return nil, err
	}
	return jsonObject{"socket_address": jsonObject{"address": host, "port_value": port, "protocol": "UDP"}}, nil
}

func (b *bootstrapConfig) stringSetting(name string) string {
	text, _ := b.settings[name].(string)
	return text
}

// jsonListSetting decodes a setting that holds comma-separated JSON objects, with or without enclosing brackets.
func (b *bootstrapConfig) jsonListSetting(name string) ([]any, error) {
	text := strings.TrimSpace(b.stringSetting(name))
	if text == "" {
		return nil, nil
	}
	if !strings.HasPrefix(text, "[") {
		text = "[" + text + "]"
	}
	var all []any
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		return nil, cli.Failf("%s for proxy %s is not valid JSON: %w", name, b.id, err)
	}
	return all, nil
}

func (b *bootstrapConfig) jsonObjectSetting(name string) (jsonObject, error) {
	text := b.stringSetting(name)
	if text == "" {
		return nil, nil
	}
	var one jsonObject
	if err := json.Unmarshal([]byte(text), &one); err != nil {
		return nil, cli.Failf("%s for proxy %s is not valid JSON: %w", name, b.id, err)
	}
	return one, nil
}

// buildEnvoyConfig returns the bootstrap configuration. validate must have succeeded.
func (b *bootstrapConfig) buildEnvoyConfig() jsonObject {
	clusters, _ := b.jsonListSetting(extraClustersKey)
	listeners, _ := b.jsonListSetting(extraListenersKey)
	sinks, _ := b.buildStatsSinks()
	clusters = slices.Concat([]any{b.buildAgentXDSCluster()}, clusters)
	numExtraListeners := len(listeners)
	if addr := b.stringSetting("envoy_prometheus_bind_addr"); addr != "" {
		listeners = append(listeners, newAdminPathListener("envoy_prometheus_metrics_listener", "envoy_prometheus_metrics", addr, "/metrics", "/stats/prometheus"))
	}
	if addr := b.stringSetting("envoy_stats_bind_addr"); addr != "" {
		listeners = append(listeners, newAdminPathListener("envoy_stats_metrics_listener", "envoy_stats_metrics", addr, "/stats", "/stats"))
	}
	if b.readyAddr != "" {
		listeners = append(listeners, newAdminPathListener("envoy_ready_listener", "envoy_ready", b.readyAddr, "/ready", "/ready"))
	}
	if len(listeners) > numExtraListeners { // some listener forwards to Envoy's admin interface
		clusters = append(clusters, newStaticEnvoyCluster(adminCluster, "5s", envoySocketAddress(b.adminHost, b.adminPort)))
	}
	source := jsonObject{"ads": jsonObject{}, "initial_fetch_timeout": "0s", "resource_api_version": "V3"}
	c := jsonObject{
		"admin": jsonObject{"access_log_path": b.adminLog, "address": envoySocketAddress(b.adminHost, b.adminPort)},
		"node": jsonObject{
			"cluster": b.service, "id": b.id, "metadata": jsonObject{"namespace": "default", "partition": "default"},
		},
		"layered_runtime": jsonObject{"layers": []any{jsonObject{
			"name": "base", "static_layer": jsonObject{"re2.max_program_size.error_level": 1048576},
		}}},
		"static_resources": jsonObject{"clusters": clusters},
		"stats_config":     b.buildStatsConfig(),
		"dynamic_resources": jsonObject{
			"lds_config": source, "cds_config": source,
			"ads_config": jsonObject{
				"api_type": "DELTA_GRPC", "transport_api_version": "V3",
				"grpc_services": []any{jsonObject{
					"initial_metadata": []any{jsonObject{"key": "x-consul-token", "value": b.token}},
					"envoy_grpc":       jsonObject{"cluster_name": agentCluster},
				}},
			},
		},
	}
	if len(listeners) > 0 {
		c["static_resources"].(jsonObject)["listeners"] = listeners
	}
	if len(sinks) > 0 {
		c["stats_sinks"] = sinks
	}
	if interval := b.stringSetting("envoy_stats_flush_interval"); interval != "" {
		c["stats_flush_interval"] = interval
	}
	if t, _ := b.jsonObjectSetting(tracingKey); t != nil {
		c["tracing"] = t
	}
	return c
}

func envoySocketAddress(host string, port int) jsonObject {
	return jsonObject{"socket_address": jsonObject{"address": host, "port_value": port}}
}

// newStaticEnvoyCluster returns a cluster with a single endpoint.
func newStaticEnvoyCluster(name, connectTimeout string, address jsonObject) jsonObject {
	return jsonObject{
		"name": name, "type": "STATIC", "connect_timeout": connectTimeout,
		"load_assignment": jsonObject{"cluster_name": name, "endpoints": []any{jsonObject{"lb_endpoints": []any{
			jsonObject{"endpoint": jsonObject{"address": address}},
		}}}},
	}
}

func (b *bootstrapConfig) buildAgentXDSCluster() jsonObject {
	address := envoySocketAddress(b.agentHost, b.agentPort)
	if b.agentSocket != "" {
		address = jsonObject{"pipe": jsonObject{"path": b.agentSocket}}
	}
	c := newStaticEnvoyCluster(agentCluster, "1s", address)
	c["typed_extension_protocol_options"] = jsonObject{"envoy.extensions.upstreams.http.v3.HttpProtocolOptions": jsonObject{
		"@type":                "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
		"explicit_http_config": jsonObject{"http2_protocol_options": jsonObject{}},
	}}
	if b.caPEM == "" {
		return c
	}
	validation := jsonObject{"trusted_ca": jsonObject{"inline_string": b.caPEM}}
	switch {
	case b.agentSPIFFEPrefix != "":
		validation["match_typed_subject_alt_names"] = []any{jsonObject{"san_type": "URI", "matcher": jsonObject{"prefix": b.agentSPIFFEPrefix}}}
	case b.agentServerName != "":
		validation["match_typed_subject_alt_names"] = []any{jsonObject{"san_type": "DNS", "matcher": jsonObject{"exact": b.agentServerName}}}
	}
	common := jsonObject{"validation_context": validation}
	if b.clientCert != "" && b.clientKey != "" {
		common["tls_certificates"] = []any{jsonObject{
			"certificate_chain": jsonObject{"filename": b.clientCert}, "private_key": jsonObject{"filename": b.clientKey},
		}}
	}
	config := jsonObject{
		"@type":              "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
		"common_tls_context": common,
	}
	if b.agentServerName != "" {
		config["sni"] = b.agentServerName
	}
	c["transport_socket"] = jsonObject{"name": "tls", "typed_config": config}
	return c
}

// newAdminPathListener returns a listener that exposes exactly one path of Envoy's admin interface to other hosts.
func newAdminPathListener(name, statPrefix, addr, path, adminPath string) jsonObject {
	host, port, _ := resolveToIPAndPort(addr) // already validated
	return jsonObject{
		"name": name, "address": envoySocketAddress(host, port),
		"filter_chains": []any{jsonObject{"filters": []any{jsonObject{
			"name": "envoy.filters.network.http_connection_manager",
			"typed_config": jsonObject{
				"@type":       "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
				"stat_prefix": statPrefix, "codec_type": "HTTP1",
				"route_config": jsonObject{"name": "self_admin_route", "virtual_hosts": []any{jsonObject{
					"name": adminCluster, "domains": []any{"*"},
					"routes": []any{
						jsonObject{"match": jsonObject{"path": path}, "route": jsonObject{"cluster": adminCluster, "prefix_rewrite": adminPath}},
						jsonObject{"match": jsonObject{"prefix": "/"}, "direct_response": jsonObject{"status": 404}},
					},
				}}},
				"http_filters": []any{jsonObject{
					"name":         "envoy.filters.http.router",
					"typed_config": jsonObject{"@type": "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router"},
				}},
			},
		}}}},
	}
}

// buildStatsConfig returns the rules by which Envoy extracts tags from stat names. Those contain cluster names of the
// form [HASH~][SUBSET.]SERVICE.NAMESPACE.DATACENTER.internal.TRUST-DOMAIN.
func (b *bootstrapConfig) buildStatsConfig() jsonObject {
	if c, _ := b.jsonObjectSetting(statsConfigKey); c != nil {
		return c
	}
	var tags []any
	// The second capture group is the tag's value. The first is removed from the stat name.
	const label = `[^.]+`
	target := func(capture int) string {
		parts := []string{`[^.~]+`, label, label, label, label, `[^.]+\.consul`}
		parts[capture] = "(" + parts[capture] + ")"
		return fmt.Sprintf(`^cluster\.((?:failover-target~\d+~)?(?:%s~)?(?:%s\.)?%s\.%s\.%s\.internal\.%s\.)`, parts[0], parts[1], parts[2], parts[3], parts[4], parts[5])
	}
	for i, name := range []string{"custom_hash", "service_subset", "service", "namespace", "datacenter", "trust_domain"} {
		tags = append(tags, jsonObject{"tag_name": "consul.destination." + name, "regex": target(i)})
	}
	for i, name := range []string{"service", "namespace", "partition", "datacenter"} {
		parts := []string{label, label, label, label}
		parts[i] = "(" + label + ")"
		tags = append(tags, jsonObject{"tag_name": "consul.upstream." + name, "regex": `^(?:tcp|http)\.(upstream\.` + strings.Join(parts, `\.`) + `\.)`})
	}
	for name, value := range map[string]string{
		"local_cluster": b.service, "consul.source.service": b.service, "consul.source.namespace": "default",
		"consul.source.partition": "default", "consul.source.datacenter": b.datacenter,
	} {
		tags = append(tags, jsonObject{"tag_name": name, "fixed_value": value})
	}
	customTags, _ := b.settings["envoy_stats_tags"].([]any)
	for _, one := range customTags {
		if name, value, ok := strings.Cut(fmt.Sprint(one), "="); ok {
			tags = append(tags, jsonObject{"tag_name": name, "fixed_value": value})
		}
	}
	slices.SortStableFunc(tags, func(x, y any) int {
		return strings.Compare(x.(jsonObject)["tag_name"].(string), y.(jsonObject)["tag_name"].(string))
	})
	return jsonObject{"use_all_default_tags": true, "stats_tags": tags}
}
