package connect

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/cli"
)

// prometheusOptions are the flags for the listener at envoy_prometheus_bind_addr.
type prometheusOptions struct {
	backendPort, scrapePath          string
	caFile, caDir, certFile, keyFile string
}

func (p *prometheusOptions) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&p.backendPort, "prometheus-backend-port", "", "serve the metrics from this local `PORT` at "+
		"envoy_prometheus_bind_addr, instead of Envoy's own")
	flags.StringVar(&p.scrapePath, "prometheus-scrape-path", "/metrics", "URL `PATH` for metrics at envoy_prometheus_bind_addr")
	flags.StringVar(&p.caFile, "prometheus-ca-file", "", "CA certificate `FILE` for serving metrics over TLS")
	flags.StringVar(&p.caDir, "prometheus-ca-path", "", "`DIR` of CA certificates for serving metrics over TLS")
	flags.StringVar(&p.certFile, "prometheus-cert-file", "", "certificate `FILE` for serving metrics over TLS")
	flags.StringVar(&p.keyFile, "prometheus-key-file", "", "private key `FILE` for serving metrics over TLS")
}

// validateFlags returns an error if a flag is invalid or the TLS flags are incomplete.
func (p *prometheusOptions) validateFlags(cmd *cobra.Command) error {
	if _, err := strconv.ParseUint(p.backendPort, 10, 16); err != nil && p.backendPort != "" {
		return cli.Usagef(cmd, "-prometheus-backend-port must be a number from 0 to 65535")
	}
	haveCA := p.caFile != "" || p.caDir != ""
	if haveCA != (p.certFile != "") || haveCA != (p.keyFile != "") {
		return cli.Usagef(cmd, "TLS for metrics requires -prometheus-cert-file, -prometheus-key-file, and either "+
			"-prometheus-ca-file or -prometheus-ca-path")
	}
	return nil
}

func (p *prometheusOptions) usesTLS() bool { return p.certFile != "" }

// Names of the static secrets for serving metrics over TLS.
const (
	prometheusCertSecret = "prometheus_cert"
	prometheusCASecret   = "prometheus_validation_context"
)

// buildSecrets returns the static secrets that prometheusTransportSocket refers to.
func (p *prometheusOptions) buildSecrets() []any {
	validation := jsonObject{"trusted_ca": jsonObject{"filename": p.caFile}}
	if p.caDir != "" {
		validation = jsonObject{"watched_directory": jsonObject{"path": p.caDir}}
	}
	return []any{
		jsonObject{"name": prometheusCertSecret, "tls_certificate": jsonObject{
			"certificate_chain": jsonObject{"filename": p.certFile}, "private_key": jsonObject{"filename": p.keyFile},
		}},
		jsonObject{"name": prometheusCASecret, "validation_context": validation},
	}
}

func prometheusTransportSocket() jsonObject {
	return jsonObject{"name": "tls", "typed_config": jsonObject{
		"@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.DownstreamTlsContext",
		"common_tls_context": jsonObject{
			"tls_certificate_sds_secret_configs":   []any{jsonObject{"name": prometheusCertSecret}},
			"validation_context_sds_secret_config": jsonObject{"name": prometheusCASecret},
		},
	}}
}

// buildStatsConfig returns the tags that Envoy adds to stats: the proxy's own, those extracted from stat names, and
// those that identify the proxy unless it overrides them.
func (b *bootstrapConfig) buildStatsConfig() jsonObject {
	if c, _ := b.jsonObjectSetting(statsConfigKey); c != nil {
		return c
	}
	custom, _ := b.customStatsTags()
	var tags []any
	isCustom := map[string]bool{}
	for _, text := range custom {
		name, value, ok := strings.Cut(text, "=")
		if !ok {
			value = "1"
		}
		name = strings.ToLower(name)
		tags, isCustom[name] = append(tags, jsonObject{"tag_name": name, "fixed_value": value}), true
	}
	tags = append(tags, extractedStatsTags(b.omitDeprecatedTags)...)
	for _, tag := range [][2]string{
		{"local_cluster", b.cluster},
		{"consul.source.service", b.service},
		{"consul.source.namespace", "default"},
		{"consul.source.partition", "default"},
		{"consul.source.datacenter", b.datacenter},
	} {
		if !isCustom[tag[0]] {
			tags = append(tags, jsonObject{"tag_name": tag[0], "fixed_value": tag[1]})
		}
	}
	return jsonObject{"use_all_default_tags": true, "stats_tags": tags}
}

// customStatsTags returns the proxy's own tags, which are configured as a list or as one value.
func (b *bootstrapConfig) customStatsTags() (all []string, err error) {
	setting := lookupSetting(b.settings, statsTagsKey)
	list, ok := setting.([]any)
	if !ok && setting != nil {
		list = []any{setting}
	}
	for _, one := range list {
		text, ok := scalarToString(one)
		if !ok {
			return nil, cli.Failf("%s for proxy %s must be a list of strings", statsTagsKey, b.id)
		}
		all = append(all, text)
	}
	return all, nil
}

// Patterns for parts of stat names, with %s for each label.
const (
	// targetPattern matches [HASH~][SUBSET.]SERVICE.NAMESPACE.[PARTITION.]DATACENTER.
	targetPattern = `(?:%s~)?(?:%s\.)?%s\.%s\.(?:%s\.)?%s`
	// upstreamPattern matches SERVICE[.NAMESPACE][.PARTITION].DATACENTER.
	upstreamPattern = `(%s(?:\.%s)?(?:\.%s)?\.%s\.)`
)

// extractedStatsTags returns the rules that extract tags from stat names. The second capture group of each is the tag's
// value, and the first is removed from the stat name. Dashboards depend on the tag names and values.
func extractedStatsTags(omitDeprecated bool) []any {
	const (
		// A cluster name is TARGET.ROUTING-TYPE.TRUST-DOMAIN.consul.
		cluster         = `(` + targetPattern + `\.%s\.%s\.consul\.)`
		internalCluster = `(` + targetPattern + `\.internal[^.]*\.%s\.consul\.)`
		upstream        = `^(?:tcp|http)\.upstream`
	)
	var tags, deprecated []any
	add := func(to *[]any, name, regex string) { *to = append(*to, jsonObject{"tag_name": name, "regex": regex}) }
	addDestination := func(name, regex string) {
		add(&tags, "consul.destination."+name, `^cluster\.(?:passthrough~)?`+regex)
		if !omitDeprecated && name != "partition" {
			add(&deprecated, "consul."+name, `^cluster\.`+regex)
		}
	}
	for i, name := range []string{"custom_hash", "service_subset", "service", "namespace"} {
		addDestination(name, captureLabel(cluster, i))
	}
	addDestination("partition", captureLabel(internalCluster, 4))
	addDestination("datacenter", captureLabel(internalCluster, 5))
	add(&tags, "consul.destination.peer", captureLabel(`^cluster\.(%s\.(?:%s\.)?%s\.external\.%s\.consul\.)`, 2))
	addDestination("routing_type", captureLabel(cluster, 6))
	addDestination("trust_domain", captureLabel(cluster, 7))
	addDestination("target", captureLabel(`((`+targetPattern+`)\.%s\.%s\.consul\.)`, -1))
	addDestination("full_target", captureLabel(`((`+targetPattern+`\.%s\.%s)\.consul\.)`, -1))
	add(&tags, "consul.upstream.service", captureLabel(upstream+`(?:_peered)?\.`+upstreamPattern, 0))
	add(&tags, "consul.upstream.datacenter", captureLabel(upstream+`\.`+upstreamPattern, 3))
	add(&tags, "consul.upstream.peer", captureLabel(upstream+`_peered\.(%s(?:\.%s)?\.%s\.)`, 2))
	add(&tags, "consul.upstream.namespace", captureLabel(upstream+`(?:_peered)?\.`+upstreamPattern, 1))
	add(&tags, "consul.upstream.partition", captureLabel(upstream+`\.`+upstreamPattern, 2))
	return append(tags, deprecated...)
}

// captureLabel turns a pattern into a regular expression that captures its label with this index, or none for -1.
func captureLabel(pattern string, index int) string {
	labels := make([]any, strings.Count(pattern, "%s"))
	for i := range labels {
		if labels[i] = `[^.]+`; i == index {
			labels[i] = `([^.]+)`
		}
	}
	return fmt.Sprintf(pattern, labels...)
}
