package connect

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"
	"text/template"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
)

// templateFields holds the fields available to the envoy_bootstrap_json_tpl template. Names, types and formats match
// Consul 1.16; Enterprise-only fields are empty.
type templateFields struct {
	GRPC
	ProxyCluster, ProxyID, ProxySourceService, NodeName string
	// AgentCAPEM has its newlines escaped as \n, for use in a JSON string.
	AgentCAPEM                                          string
	AdminAccessLogPath, AdminBindAddress, AdminBindPort string
	AdminAccessLogConfig                                []string
	LocalAgentClusterName, Token                        string
	// StaticClustersJSON, StaticListenersJSON, StaticSecretsJSON and StatsSinksJSON contain comma-separated objects.
	StaticClustersJSON, StaticListenersJSON, StaticSecretsJSON, StatsSinksJSON string
	// StatsConfigJSON and TracingConfigJSON contain an object. The latter may be "".
	StatsConfigJSON, TracingConfigJSON    string
	StatsFlushInterval                    string
	Namespace, Partition, Datacenter      string
	PrometheusBackendPort                 string
	PrometheusScrapePath                  string
	PrometheusCAFile, PrometheusCAPath    string
	PrometheusCertFile, PrometheusKeyFile string
}

// GRPC holds the agent's gRPC address. AgentSocket, if set, replaces the address and port.
type GRPC struct {
	AgentAddress, AgentPort string
	AgentTLS                bool
	AgentSocket             string
}

// renderJSON returns the configuration as JSON, which is secret because it contains the token. validate must have
// succeeded.
func (b *bootstrapConfig) renderJSON() ([]byte, error) {
	config := b.buildEnvoyConfig()
	text := b.stringSetting(bootstrapTemplateKey)
	if text == "" {
		return iostreams.MarshalJSON(config, "", "  ")
	}
	t, err := template.New(bootstrapTemplateKey).Parse(text)
	var out bytes.Buffer
	if err == nil {
		err = t.Execute(&out, b.buildTemplateFields(config))
	}
	if err != nil {
		return nil, cli.Failf("%s for proxy %s: %w", bootstrapTemplateKey, b.id, err)
	}
	var indented bytes.Buffer
	if err := json.Indent(&indented, out.Bytes(), "", "  "); err != nil {
		return nil, cli.Failf("%s for proxy %s does not produce valid JSON: %w", bootstrapTemplateKey, b.id, err)
	}
	return indented.Bytes(), nil
}

// buildTemplateFields derives the template's fields from the default configuration.
func (b *bootstrapConfig) buildTemplateFields(config jsonObject) *templateFields {
	resources := config["static_resources"].(jsonObject)
	list := func(value any) string {
		all, _ := value.([]any)
		texts := make([]string, len(all))
		for i, one := range all {
			texts[i] = compactJSON(one)
		}
		return strings.Join(texts, ",\n")
	}
	f := &templateFields{
		GRPC:                  GRPC{AgentAddress: b.agentHost, AgentPort: strconv.Itoa(b.agentPort), AgentTLS: b.caPEM != ""},
		ProxyCluster:          escapeJSONString(b.cluster),
		NodeName:              escapeJSONString(b.nodeName),
		ProxyID:               escapeJSONString(b.id),
		ProxySourceService:    escapeJSONString(b.service),
		AgentCAPEM:            strings.ReplaceAll(b.caPEM, "\n", `\n`),
		AdminAccessLogPath:    b.adminLog,
		AdminBindAddress:      b.adminHost,
		AdminBindPort:         strconv.Itoa(b.adminPort),
		LocalAgentClusterName: agentCluster,
		Token:                 b.token,
		StaticClustersJSON:    list(resources["clusters"].([]any)[1:]), // skip the agent's cluster
		StaticListenersJSON:   list(resources["listeners"]),
		StaticSecretsJSON:     list(resources["secrets"]),
		StatsSinksJSON:        list(config["stats_sinks"]),
		StatsConfigJSON:       compactJSON(config["stats_config"]),
		TracingConfigJSON:     b.stringSetting(tracingKey),
		StatsFlushInterval:    escapeJSONString(b.stringSetting(flushIntervalKey)),
		Datacenter:            b.datacenter,
		PrometheusScrapePath:  b.prometheus.scrapePath,
		PrometheusBackendPort: b.prometheus.backendPort,
		PrometheusCAFile:      b.prometheus.caFile,
		PrometheusCAPath:      b.prometheus.caDir,
		PrometheusCertFile:    b.prometheus.certFile,
		PrometheusKeyFile:     b.prometheus.keyFile,
	}
	if b.agentSocket != "" {
		f.GRPC = GRPC{AgentSocket: b.agentSocket, AgentTLS: b.caPEM != ""}
	}
	return f
}

// escapeJSONString escapes text for use inside a JSON string, so that a value in a registration cannot inject
// configuration.
func escapeJSONString(text string) string {
	quoted := compactJSON(text)
	return quoted[1 : len(quoted)-1]
}

func compactJSON(value any) string {
	text, _ := json.Marshal(value) // cannot fail: only strings, numbers, slices and maps
	return string(text)
}
