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

// templateFields are the fields that the template in envoy_bootstrap_json_tpl can use. Names, types and forms are those that Consul
// 1.16 has; fields for its Enterprise edition are empty.
type templateFields struct {
	GRPC
	ProxyCluster, ProxyID, ProxySourceService, NodeName string
	// AgentCAPEM contains \n instead of newlines, for a text in JSON.
	AgentCAPEM                                          string
	AdminAccessLogPath, AdminBindAddress, AdminBindPort string
	AdminAccessLogConfig                                []string
	LocalAgentClusterName, Token                        string
	// StaticClustersJSON, StaticListenersJSON, StaticSecretsJSON and StatsSinksJSON contain objects that are separated by commas.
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

// GRPC contains the address of the agent. AgentSocket replaces the others.
type GRPC struct {
	AgentAddress, AgentPort string
	AgentTLS                bool
	AgentSocket             string
}

// json returns the configuration as JSON, which is a secret because of the token. check must have succeeded.
func (b *bootstrap) json() ([]byte, error) {
	config := b.config()
	text := b.text(bootstrapTemplate)
	if text == "" {
		return iostreams.MarshalJSON(config, "", "  ")
	}
	t, err := template.New(bootstrapTemplate).Parse(text)
	var out bytes.Buffer
	if err == nil {
		err = t.Execute(&out, b.fields(config))
	}
	if err != nil {
		return nil, cli.Failf("%s of %s: %w", bootstrapTemplate, b.id, err)
	}
	var indented bytes.Buffer
	if err := json.Indent(&indented, out.Bytes(), "", "  "); err != nil {
		return nil, cli.Failf("%s of %s does not result in valid JSON: %w", bootstrapTemplate, b.id, err)
	}
	return indented.Bytes(), nil
}

// fields returns the fields for a template, with the parts of the standard configuration.
func (b *bootstrap) fields(config object) *templateFields {
	resources := config["static_resources"].(object)
	list := func(value any) string {
		all, _ := value.([]any)
		texts := make([]string, len(all))
		for i, one := range all {
			texts[i] = compact(one)
		}
		return strings.Join(texts, ",\n")
	}
	f := &templateFields{
		GRPC:                  GRPC{AgentAddress: b.agentHost, AgentPort: strconv.Itoa(b.agentPort), AgentTLS: b.authorities != ""},
		ProxyCluster:          escaped(b.service),
		ProxyID:               escaped(b.id),
		ProxySourceService:    escaped(b.service),
		AgentCAPEM:            strings.ReplaceAll(b.authorities, "\n", `\n`),
		AdminAccessLogPath:    b.adminLog,
		AdminBindAddress:      b.adminHost,
		AdminBindPort:         strconv.Itoa(b.adminPort),
		LocalAgentClusterName: agentCluster,
		Token:                 b.token,
		StaticClustersJSON:    list(resources["clusters"].([]any)[1:]), // without that of the agent
		StaticListenersJSON:   list(resources["listeners"]),
		StatsSinksJSON:        list(config["stats_sinks"]),
		StatsConfigJSON:       compact(config["stats_config"]),
		TracingConfigJSON:     b.text(tracing),
		StatsFlushInterval:    b.text("envoy_stats_flush_interval"),
		Datacenter:            b.datacenter,
		PrometheusScrapePath:  "/metrics",
	}
	if b.agentSocket != "" {
		f.GRPC = GRPC{AgentSocket: b.agentSocket, AgentTLS: b.authorities != ""}
	}
	return f
}

// escaped returns text for use inside a JSON string, so that a name in a registration cannot add configuration.
func escaped(text string) string {
	quoted := compact(text)
	return quoted[1 : len(quoted)-1]
}

// compact returns a part of the configuration as JSON in one line.
func compact(value any) string {
	text, _ := json.Marshal(value) // cannot fail: it consists of texts, numbers, lists and maps
	return string(text)
}
