package connect

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
)

// bootstrapConfig holds the inputs of Envoy's bootstrap configuration, which points Envoy at the agent for everything
// else.
type bootstrapConfig struct {
	id, service, datacenter string
	// cluster is the name of the cluster that Envoy itself belongs to.
	cluster string
	// nodeName is "" for a proxy that is registered at the agent.
	nodeName string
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
	readyAddr          string
	lookupEnv          func(name string) (string, bool)
	adminHost          string
	adminPort          int
	adminLog           string
	prometheus         prometheusOptions
	omitDeprecatedTags bool
	// settings is the registration's proxy config. Only keys that start with envoy_ are used.
	settings map[string]any
}

type jsonObject = map[string]any

// Envoy cluster names.
const (
	agentCluster      = "local_agent"
	adminCluster      = "self_admin"
	prometheusCluster = "prometheus_backend"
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

// Other proxy config keys.
const (
	prometheusAddrKey     = "envoy_prometheus_bind_addr"
	statsAddrKey          = "envoy_stats_bind_addr"
	flushIntervalKey      = "envoy_stats_flush_interval"
	statsTagsKey          = "envoy_stats_tags"
	telemetryCollectorKey = "envoy_telemetry_collector_bind_socket_dir"
)

// validate returns an error if a proxy setting is invalid.
func (b *bootstrapConfig) validate() error {
	for _, name := range []string{
		extraClustersKey, extraListenersKey, extraSinksKey, statsConfigKey, tracingKey, bootstrapTemplateKey,
		prometheusAddrKey, statsAddrKey, flushIntervalKey, statsdURLKey, dogstatsdURLKey,
	} {
		if _, ok := scalarToString(lookupSetting(b.settings, name)); !ok {
			return cli.Failf("%s for proxy %s must be a string", name, b.id)
		}
	}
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
	for _, name := range []string{prometheusAddrKey, statsAddrKey} {
		if addr := b.stringSetting(name); addr != "" {
			if _, _, err := parseListenAddress(addr); err != nil {
				return cli.Failf("%s for proxy %s: %w", name, b.id, err)
			}
		}
	}
	if _, err := b.customStatsTags(); err != nil {
		return err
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
	var all []any
	for _, s := range []struct{ setting, name, message string }{
		{statsdURLKey, "envoy.stat_sinks.statsd", "StatsdSink"}, {dogstatsdURLKey, "envoy.stat_sinks.dog_statsd", "DogStatsdSink"},
	} {
		url := b.stringSetting(s.setting)
		if name, ok := strings.CutPrefix(url, "$"); ok && !strings.HasPrefix(url, hostIPPlaceholder) {
			if url, ok = b.lookupEnv(name); !ok {
				return nil, cli.Failf("%s for proxy %s: environment variable %s is not set", s.setting, b.id, name)
			}
		}
		host, _ := b.lookupEnv("HOST_IP")
		url = strings.ReplaceAll(url, hostIPPlaceholder, host)
		if url == "" {
			continue
		}
		address, err := parseStatsSinkURL(url)
		if err != nil {
			return nil, cli.Failf("%s for proxy %s: %w", s.setting, b.id, err)
		}
		all = append(all, jsonObject{"name": s.name, "typed_config": jsonObject{
			"@type": "type.googleapis.com/envoy.config.metrics.v3." + s.message, "address": address,
		}})
	}
	extra, err := b.jsonListSetting(extraSinksKey)
	return append(all, extra...), err
}

// parseStatsSinkURL converts a URL such as udp://127.0.0.1:8125 or unix:///run/statsd to an Envoy address.
func parseStatsSinkURL(url string) (jsonObject, error) {
	if path, ok := strings.CutPrefix(url, "unix://"); ok {
		return jsonObject{"pipe": jsonObject{"path": path}}, nil
	}
	scheme, addr := splitSchemeAndHost(url)
	if scheme != "udp" || strings.Contains(addr, "{") {
		return nil, fmt.Errorf("invalid URL %q; expected a URL such as udp://127.0.0.1:8125", url)
	}
	host, port, err := parseListenAddress(addr)
	return envoySocketAddress(host, port), err
}

// lookupSetting returns the value of a proxy config key, or nil. Keys are case-insensitive; an exact match wins.
func lookupSetting(settings map[string]any, name string) any {
	if value, ok := settings[name]; ok {
		return value
	}
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		if strings.EqualFold(key, name) {
			return settings[key]
		}
	}
	return nil
}

// scalarToString converts a JSON string, number, boolean or null to text. ok is false for other values.
func scalarToString(value any) (text string, ok bool) {
	switch v := value.(type) {
	case nil:
		return "", true
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64), true
	case bool:
		if v {
			return "1", true
		}
		return "0", true
	case string:
		return v, true
	}
	return "", false
}

func (b *bootstrapConfig) stringSetting(name string) string {
	text, _ := scalarToString(lookupSetting(b.settings, name))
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
	ownListeners, ownClusters := b.buildAdminListeners()
	clusters = slices.Concat([]any{b.buildAgentXDSCluster()}, clusters, ownClusters)
	listeners = append(listeners, ownListeners...)
	metadata := jsonObject{"namespace": "default", "partition": "default"}
	if b.nodeName != "" {
		metadata["node_name"] = b.nodeName
	}
	source := jsonObject{"ads": jsonObject{}, "initial_fetch_timeout": "0s", "resource_api_version": "V3"}
	c := jsonObject{
		"admin": jsonObject{"access_log_path": b.adminLog, "address": envoySocketAddress(b.adminHost, b.adminPort)},
		"node":  jsonObject{"cluster": b.cluster, "id": b.id, "metadata": metadata},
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
	if len(ownListeners) > 0 && b.prometheus.usesTLS() {
		c["static_resources"].(jsonObject)["secrets"] = b.prometheus.buildSecrets()
	}
	if len(sinks) > 0 {
		c["stats_sinks"] = sinks
	}
	if interval := b.stringSetting(flushIntervalKey); interval != "" {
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

// adminRoute exposes part of Envoy's admin interface, or of another cluster, on a listener of its own.
type adminRoute struct {
	// name is the listener's stat prefix.
	name, addr string
	// match selects the requests, which are sent to cluster with the matched path replaced by rewrite.
	match            jsonObject
	cluster, rewrite string
}

// buildAdminListeners returns the listeners for metrics and readiness, and the clusters that they forward to.
func (b *bootstrapConfig) buildAdminListeners() (listeners, clusters []any) {
	metricsCluster := adminCluster
	addresses := map[string]jsonObject{adminCluster: envoySocketAddress(b.adminHost, b.adminPort)}
	if port := b.prometheus.backendPort; port != "" {
		number, _ := strconv.Atoi(port) // already validated
		metricsCluster, addresses[prometheusCluster] = prometheusCluster, envoySocketAddress("127.0.0.1", number)
	}
	metricsPath := jsonObject{"path": b.prometheus.scrapePath}
	for _, r := range []adminRoute{
		{"envoy_prometheus_metrics", b.stringSetting(prometheusAddrKey), metricsPath, metricsCluster, "/stats/prometheus"},
		{"envoy_metrics", b.stringSetting(statsAddrKey), jsonObject{"prefix": "/stats"}, adminCluster, "/stats"},
		{"envoy_ready", b.readyAddr, jsonObject{"path": "/ready"}, adminCluster, "/ready"},
	} {
		if r.addr == "" {
			continue
		}
		listeners = append(listeners, b.buildAdminListener(r))
		if address, ok := addresses[r.cluster]; ok {
			clusters = append(clusters, newStaticEnvoyCluster(r.cluster, "5s", address))
			delete(addresses, r.cluster)
		}
	}
	return listeners, clusters
}

// buildAdminListener returns a listener that responds to all requests outside the route with 404.
func (b *bootstrapConfig) buildAdminListener(r adminRoute) jsonObject {
	chain := jsonObject{"filters": []any{jsonObject{
		"name": "envoy.filters.network.http_connection_manager",
		"typed_config": jsonObject{
			"@type":       "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
			"stat_prefix": r.name, "codec_type": "HTTP1",
			"route_config": jsonObject{"name": "self_admin_route", "virtual_hosts": []any{jsonObject{
				"name": adminCluster, "domains": []any{"*"},
				"routes": []any{
					jsonObject{"match": r.match, "route": jsonObject{"cluster": r.cluster, "prefix_rewrite": r.rewrite}},
					jsonObject{"match": jsonObject{"prefix": "/"}, "direct_response": jsonObject{"status": 404}},
				},
			}}},
			"http_filters": []any{jsonObject{
				"name":         "envoy.filters.http.router",
				"typed_config": jsonObject{"@type": "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router"},
			}},
		},
	}}}
	if b.prometheus.usesTLS() {
		chain["transport_socket"] = prometheusTransportSocket()
	}
	host, port, _ := parseListenAddress(r.addr) // already validated
	return jsonObject{"name": r.name + "_listener", "address": envoySocketAddress(host, port), "filter_chains": []any{chain}}
}
