package connect

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
)

// bootstrap is the configuration with which Envoy starts. It leads Envoy to the agent, where it gets everything else.
type bootstrap struct {
	id, service, datacenter string
	// token is a secret.
	token string
	// agentSocket replaces the address of the agent. authorities is "" without TLS.
	agentHost   string
	agentPort   int
	agentSocket string
	authorities string
	// agentName is the DNS name, and agentIdentity the start of the SPIFFE ID, that the agent's certificate must contain. Each may
	// be "".
	agentName, agentIdentity string
	// clientCert and clientKey are the files that Envoy presents to the agent, or "".
	clientCert, clientKey string
	// readyAt is the address of a page that reports whether Envoy has its configuration, or "".
	readyAt string
	// variable returns a variable of the environment.
	variable  func(name string) (string, bool)
	adminHost string
	adminPort int
	adminLog  string
	// settings are those of the registration. The ones whose names begin with envoy_ have an effect.
	settings map[string]any
}

// object is a JSON object.
type object = map[string]any

// Names of clusters.
const (
	agentCluster = "local_agent"
	adminCluster = "self_admin"
)

// settings of proxies that contain JSON, with the part of the configuration to which they belong.
const (
	extraClusters  = "envoy_extra_static_clusters_json"
	extraListeners = "envoy_extra_static_listeners_json"
	extraSinks     = "envoy_extra_stats_sinks_json"
	statsConfig    = "envoy_stats_config_json"
	tracing        = "envoy_tracing_json"
	// bootstrapTemplate contains a template for the whole configuration.
	bootstrapTemplate = "envoy_bootstrap_json_tpl"
)

// check fails if a setting of the registration is invalid or not supported.
func (b *bootstrap) check() error {
	for _, name := range []string{extraClusters, extraListeners} {
		if _, err := b.list(name); err != nil {
			return err
		}
	}
	for _, name := range []string{statsConfig, tracing} {
		if _, err := b.decoded(name); err != nil {
			return err
		}
	}
	for _, name := range []string{"envoy_prometheus_bind_addr", "envoy_stats_bind_addr"} {
		if at := b.text(name); at != "" {
			if _, _, err := hostPort(at); err != nil {
				return cli.Failf("%s of %s: %w", name, b.id, err)
			}
		}
	}
	// A template inserts it as it is, so other text would be an escape hatch without mesh:write.
	if text := b.text("envoy_stats_flush_interval"); text != "" {
		if _, err := time.ParseDuration(text); err != nil {
			return cli.Failf("envoy_stats_flush_interval of %s: %w", b.id, err)
		}
	}
	_, err := b.sinks()
	return err
}

// Settings with the receivers of statistics.
const (
	statsdURL    = "envoy_statsd_url"
	dogstatsdURL = "envoy_dogstatsd_url"
)

// hostIP is the only variable that a part of these URLs can be. Source: the public documentation of Envoy as a proxy.
const hostIP = "${HOST_IP}"

// sinks returns the receivers of statistics.
func (b *bootstrap) sinks() ([]any, error) {
	all, err := b.list(extraSinks)
	if err != nil {
		return nil, err
	}
	for _, s := range []struct{ setting, name, message string }{
		{statsdURL, "envoy.stat_sinks.statsd", "StatsdSink"}, {dogstatsdURL, "envoy.stat_sinks.dog_statsd", "DogStatsdSink"},
	} {
		url := b.text(s.setting)
		if name, ok := strings.CutPrefix(url, "$"); ok && !strings.HasPrefix(url, hostIP) {
			if url, ok = b.variable(name); !ok {
				return nil, cli.Failf("%s of %s: the environment variable %s is not set", s.setting, b.id, name)
			}
		}
		if strings.Contains(url, hostIP) {
			host, ok := b.variable("HOST_IP")
			if !ok {
				return nil, cli.Failf("%s of %s: the environment variable HOST_IP is not set", s.setting, b.id)
			}
			url = strings.ReplaceAll(url, hostIP, host)
		}
		if url == "" {
			continue
		}
		address, err := receiver(url, s.setting == dogstatsdURL)
		if err != nil {
			return nil, cli.Failf("%s of %s: %w", s.setting, b.id, err)
		}
		all = append(all, object{"name": s.name, "typed_config": object{
			"@type": "type.googleapis.com/envoy.config.metrics.v3." + s.message, "address": address,
		}})
	}
	return all, nil
}

// receiver returns the address in a URL such as udp://127.0.0.1:8125 or, if sockets are possible, unix:///run/statsd.
func receiver(url string, sockets bool) (object, error) {
	if path, ok := strings.CutPrefix(url, "unix://"); ok && sockets {
		return object{"pipe": object{"path": path}}, nil
	}
	scheme, at := cutScheme(url)
	if scheme != "udp" {
		return nil, fmt.Errorf("%q is not a URL such as udp://127.0.0.1:8125", url)
	}
	host, port, err := hostPort(at)
	if err != nil {
		return nil, err
	}
	return object{"socket_address": object{"address": host, "port_value": port, "protocol": "UDP"}}, nil
}

func (b *bootstrap) text(name string) string {
	text, _ := b.settings[name].(string)
	return text
}

// list returns the objects of a setting, which are separated by commas. It may have brackets.
func (b *bootstrap) list(name string) ([]any, error) {
	text := strings.TrimSpace(b.text(name))
	if text == "" {
		return nil, nil
	}
	if !strings.HasPrefix(text, "[") {
		text = "[" + text + "]"
	}
	var all []any
	if err := json.Unmarshal([]byte(text), &all); err != nil {
		return nil, cli.Failf("%s of %s is not valid JSON: %w", name, b.id, err)
	}
	return all, nil
}

func (b *bootstrap) decoded(name string) (object, error) {
	text := b.text(name)
	if text == "" {
		return nil, nil
	}
	var one object
	if err := json.Unmarshal([]byte(text), &one); err != nil {
		return nil, cli.Failf("%s of %s is not valid JSON: %w", name, b.id, err)
	}
	return one, nil
}

// config returns the configuration. check must have succeeded.
func (b *bootstrap) config() object {
	clusters, _ := b.list(extraClusters)
	listeners, _ := b.list(extraListeners)
	sinks, _ := b.sinks()
	clusters = slices.Concat([]any{b.agent()}, clusters)
	own := len(listeners)
	if at := b.text("envoy_prometheus_bind_addr"); at != "" {
		listeners = append(listeners, page("envoy_prometheus_metrics_listener", "envoy_prometheus_metrics", at, "/metrics", "/stats/prometheus"))
	}
	if at := b.text("envoy_stats_bind_addr"); at != "" {
		listeners = append(listeners, page("envoy_stats_metrics_listener", "envoy_stats_metrics", at, "/stats", "/stats"))
	}
	if b.readyAt != "" {
		listeners = append(listeners, page("envoy_ready_listener", "envoy_ready", b.readyAt, "/ready", "/ready"))
	}
	if len(listeners) > own { // pages of Envoy itself
		clusters = append(clusters, cluster(adminCluster, "5s", socketAddress(b.adminHost, b.adminPort)))
	}
	source := object{"ads": object{}, "initial_fetch_timeout": "0s", "resource_api_version": "V3"}
	c := object{
		"admin": object{"access_log_path": b.adminLog, "address": socketAddress(b.adminHost, b.adminPort)},
		"node": object{
			"cluster": b.service, "id": b.id, "metadata": object{"namespace": "default", "partition": "default"},
		},
		"layered_runtime": object{"layers": []any{object{
			"name": "base", "static_layer": object{"re2.max_program_size.error_level": 1048576},
		}}},
		"static_resources": object{"clusters": clusters},
		"stats_config":     b.stats(),
		"dynamic_resources": object{
			"lds_config": source, "cds_config": source,
			"ads_config": object{
				"api_type": "DELTA_GRPC", "transport_api_version": "V3",
				"grpc_services": []any{object{
					"initial_metadata": []any{object{"key": "x-consul-token", "value": b.token}},
					"envoy_grpc":       object{"cluster_name": agentCluster},
				}},
			},
		},
	}
	if len(listeners) > 0 {
		c["static_resources"].(object)["listeners"] = listeners
	}
	if len(sinks) > 0 {
		c["stats_sinks"] = sinks
	}
	if interval := b.text("envoy_stats_flush_interval"); interval != "" {
		c["stats_flush_interval"] = interval
	}
	if t, _ := b.decoded(tracing); t != nil {
		c["tracing"] = t
	}
	return c
}

func socketAddress(host string, port int) object {
	return object{"socket_address": object{"address": host, "port_value": port}}
}

// cluster returns a cluster with one address.
func cluster(name, timeout string, address object) object {
	return object{
		"name": name, "type": "STATIC", "connect_timeout": timeout,
		"load_assignment": object{"cluster_name": name, "endpoints": []any{object{"lb_endpoints": []any{
			object{"endpoint": object{"address": address}},
		}}}},
	}
}

// agent returns the cluster of the agent.
func (b *bootstrap) agent() object {
	address := socketAddress(b.agentHost, b.agentPort)
	if b.agentSocket != "" {
		address = object{"pipe": object{"path": b.agentSocket}}
	}
	c := cluster(agentCluster, "1s", address)
	c["typed_extension_protocol_options"] = object{"envoy.extensions.upstreams.http.v3.HttpProtocolOptions": object{
		"@type":                "type.googleapis.com/envoy.extensions.upstreams.http.v3.HttpProtocolOptions",
		"explicit_http_config": object{"http2_protocol_options": object{}},
	}}
	if b.authorities == "" {
		return c
	}
	validation := object{"trusted_ca": object{"inline_string": b.authorities}}
	switch {
	case b.agentIdentity != "":
		validation["match_typed_subject_alt_names"] = []any{object{"san_type": "URI", "matcher": object{"prefix": b.agentIdentity}}}
	case b.agentName != "":
		validation["match_typed_subject_alt_names"] = []any{object{"san_type": "DNS", "matcher": object{"exact": b.agentName}}}
	}
	common := object{"validation_context": validation}
	if b.clientCert != "" && b.clientKey != "" {
		common["tls_certificates"] = []any{object{
			"certificate_chain": object{"filename": b.clientCert}, "private_key": object{"filename": b.clientKey},
		}}
	}
	config := object{
		"@type":              "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext",
		"common_tls_context": common,
	}
	if b.agentName != "" {
		config["sni"] = b.agentName
	}
	c["transport_socket"] = object{"name": "tls", "typed_config": config}
	return c
}

// page returns a listener that makes one of Envoy's own pages available to other machines, and no other page.
func page(name, statistics, at, path, page string) object {
	host, port, _ := hostPort(at) // checked before
	return object{
		"name": name, "address": socketAddress(host, port),
		"filter_chains": []any{object{"filters": []any{object{
			"name": "envoy.filters.network.http_connection_manager",
			"typed_config": object{
				"@type":       "type.googleapis.com/envoy.extensions.filters.network.http_connection_manager.v3.HttpConnectionManager",
				"stat_prefix": statistics, "codec_type": "HTTP1",
				"route_config": object{"name": "self_admin_route", "virtual_hosts": []any{object{
					"name": adminCluster, "domains": []any{"*"},
					"routes": []any{
						object{"match": object{"path": path}, "route": object{"cluster": adminCluster, "prefix_rewrite": page}},
						object{"match": object{"prefix": "/"}, "direct_response": object{"status": 404}},
					},
				}}},
				"http_filters": []any{object{
					"name":         "envoy.filters.http.router",
					"typed_config": object{"@type": "type.googleapis.com/envoy.extensions.filters.http.router.v3.Router"},
				}},
			},
		}}}},
	}
}

// stats returns how Envoy derives tags from the names of statistics, which contain names of clusters:
// [HASH~][SUBSET.]SERVICE.NAMESPACE.DATACENTER.internal.TRUST-DOMAIN.
func (b *bootstrap) stats() object {
	if c, _ := b.decoded(statsConfig); c != nil {
		return c
	}
	var tags []any
	// A tag is the second group of its expression. The first one is removed from the name.
	const label = `[^.]+`
	target := func(capture int) string {
		parts := []string{`[^.~]+`, label, label, label, label, `[^.]+\.consul`}
		parts[capture] = "(" + parts[capture] + ")"
		return fmt.Sprintf(`^cluster\.((?:failover-target~\d+~)?(?:%s~)?(?:%s\.)?%s\.%s\.%s\.internal\.%s\.)`, parts[0], parts[1], parts[2], parts[3], parts[4], parts[5])
	}
	for i, name := range []string{"custom_hash", "service_subset", "service", "namespace", "datacenter", "trust_domain"} {
		tags = append(tags, object{"tag_name": "consul.destination." + name, "regex": target(i)})
	}
	for i, name := range []string{"service", "namespace", "partition", "datacenter"} {
		parts := []string{label, label, label, label}
		parts[i] = "(" + label + ")"
		tags = append(tags, object{"tag_name": "consul.upstream." + name, "regex": `^(?:tcp|http)\.(upstream\.` + strings.Join(parts, `\.`) + `\.)`})
	}
	for name, value := range map[string]string{
		"local_cluster": b.service, "consul.source.service": b.service, "consul.source.namespace": "default",
		"consul.source.partition": "default", "consul.source.datacenter": b.datacenter,
	} {
		tags = append(tags, object{"tag_name": name, "fixed_value": value})
	}
	own, _ := b.settings["envoy_stats_tags"].([]any)
	for _, one := range own {
		if name, value, ok := strings.Cut(fmt.Sprint(one), "="); ok {
			tags = append(tags, object{"tag_name": name, "fixed_value": value})
		}
	}
	slices.SortStableFunc(tags, func(x, y any) int {
		return strings.Compare(x.(object)["tag_name"].(string), y.(object)["tag_name"].(string))
	})
	return object{"use_all_default_tags": true, "stats_tags": tags}
}
