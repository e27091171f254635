package apps

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

// target is a target that Prometheus would scrape.
type target struct{ job, node, url string }

// discoveredTargets returns the latest service discovery output.
func (p *process) discoveredTargets() (map[target]bool, error) {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return nil, err
	}
	line := ""
	for l := range strings.Lines(string(text)) {
		if strings.HasPrefix(l, "[") && strings.HasSuffix(l, "\n") {
			line = l
		}
	}
	var list []map[string]string
	if err := json.Unmarshal([]byte(line), &list); err != nil {
		return nil, fmt.Errorf("it said nothing yet: %w", err)
	}
	out := map[target]bool{}
	for _, l := range list {
		out[target{l["job"], l["node"], l["__scheme__"] + "://" + l["__address__"] + l["__metrics_path__"]}] = true
	}
	return out, nil
}

// TestIntegrationPrometheus tests docs/how-to/prometheus.md: Prometheus service discovery tracks services using the
// page's configuration and rules.
func TestIntegrationPrometheus(t *testing.T) {
	client, server := shared.client(), shared.agents[0]
	dir := t.TempDir()
	// The page's command, with a different address.
	_, err := runCommand(shared.binary, "services", "register", "-http-addr=http://"+client.p.Spec.HTTPAddr(),
		"-name=web", "-port=8080", "-tag=metrics", "-meta=metrics_path=/internal/metrics")
	must(t, err)
	t.Cleanup(func() { deregisterService(t, client, "web") })
	registerService(t, server, &api.AgentServiceRegistration{Name: "job", Port: 9100, Address: "192.0.2.7", Tags: []string{"metrics", "other"}})
	registerService(t, client, &api.AgentServiceRegistration{Name: "untagged", Port: 1})

	// Prometheus polls at refresh_interval, which is 30 s by default. That is too long for the
	// test.
	conf := writeFile(t, dir, "prometheus.yml", howToCodeBlock(t, "prometheus.md", "yaml", 0,
		"scheme: https", "", "tls_config: { ca_file: authority.pem }", "", // this cluster has neither TLS nor ACLs
		"authorization: { credentials_file: monitoring.token }", "",
		`"10.0.0.1:8501"`, `"`+client.p.Spec.HTTPAddr()+"\"\n        refresh_interval: 1s"))
	p := startProcess(t, dir, buildBinaries(t, dir, "promsd", "."), conf)
	awaitTargets := func(what string, want ...target) {
		t.Helper()
		set := map[target]bool{}
		for _, w := range want {
			set[w] = true
		}
		began := time.Now()
		eventually(t, what, func() error {
			if err := p.checkAlive(); err != nil {
				t.Fatal(err)
			}
			got, err := p.discoveredTargets()
			if err == nil && !maps.Equal(got, set) {
				err = fmt.Errorf("targets %v, want %v", got, set)
			}
			return err
		})
		t.Logf("%s: after %v", what, time.Since(began))
	}
	web := target{"web", client.name(), "http://" + client.host() + ":8080/internal/metrics"}
	job := target{"job", server.name(), "http://192.0.2.7:9100/metrics"}
	db := target{"db", client.name(), "http://" + client.host() + ":9104/metrics"}
	awaitTargets("two services have the tag", web, job)

	registerService(t, client, &api.AgentServiceRegistration{Name: "db", Port: 9104, Tags: []string{"metrics"}, Check: &api.AgentServiceCheck{TTL: "1h", Status: "passing"}})
	awaitTargets("one more", web, job, db)
	must(t, client.api.Agent().FailTTL("service:db", "broken"))
	awaitTargets("one is critical", web, job)
	must(t, client.api.Agent().PassTTL("service:db", ""))
	awaitTargets("and passes again", web, job, db)

	registerService(t, server, &api.AgentServiceRegistration{Name: "job", Port: 9100, Address: "192.0.2.7", Tags: []string{"other"}})
	awaitTargets("one has lost its tag", web, db)
	deregisterService(t, client, "web")
	awaitTargets("one is deregistered", db)
}
