package apps

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// startOtherCluster starts a separate single-server cluster with extra settings.
func startOtherCluster(t *testing.T, name string, extra map[string]any) *agent {
	t.Helper()
	address := shared.alloc.Loopback(1)[0]
	a, err := startAgentFromSpec(agentproc.Spec{
		Binary: shared.binary, Dir: filepath.Join(t.TempDir(), name), Name: name + "-server", Bind: address, Client: address,
		Server: true, Expect: 1, Extra: extra,
	})
	must(t, err)
	t.Cleanup(a.p.Kill)
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	must(t, a.awaitReady(ctx))
	return a
}

// awaitRendered waits until the file that consul-template writes has these lines.
func (p *process) awaitRendered(t *testing.T, path string, want ...string) {
	t.Helper()
	eventually(t, "the file has new lines", func() error {
		if err := p.checkAlive(); err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(path)
		got := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
		if err == nil && !slices.Equal(got, want) {
			err = fmt.Errorf("rendered %q, want %q", got, want)
		}
		return err
	})
}

// TestIntegrationConsulTemplate tests docs/how-to/consul-template.md: the unmodified binary renders data from two
// datacenters and watches it for changes.
func TestIntegrationConsulTemplate(t *testing.T) {
	dir := t.TempDir()
	path := buildBinaries(t, dir, "consultemplate", "github.com/hashicorp/consul-template")
	near := shared.client()
	far := startOtherCluster(t, "dc2", map[string]any{"datacenter": "dc2", "retry_join_wan": []string{shared.agents[0].host()}})
	eventually(t, "dc2 is joined", func() error {
		_, err := near.api.Status().LeaderWithQueryOptions(&api.QueryOptions{Datacenter: "dc2"})
		return err
	})
	register := func(a *agent, name string, port int) {
		t.Helper()
		registerService(t, a, &api.AgentServiceRegistration{Name: name, Port: port, Address: "192.0.2.1"})
	}
	register(near, "web", 8001)
	register(far, "web", 8002)
	put := func(value string) {
		t.Helper()
		_, err := far.api.KV().Put(&api.KVPair{Key: "config/limit", Value: []byte(value)}, nil)
		must(t, err)
	}
	put("10")

	template := howToCodeBlock(t, "consul-template.md", "", 0) + `limit {{ key "config/limit@dc2" }}
{{ range services "@dc2" }}{{ .Name }} {{ end }}
{{ range nodes "@dc2" }}{{ .Node }} {{ end }}
`
	rendered := filepath.Join(dir, "out.conf")
	p := startProcess(t, dir, path, "-consul-addr="+near.p.Spec.HTTPAddr(), "-template="+writeFile(t, dir, "in.ctmpl", template)+":"+rendered)
	here, there := "server 192.0.2.1:8001;", "server 192.0.2.1:8002;"
	p.awaitRendered(t, rendered, "# consul_cluster", here, "# dc2", there, "limit 10", "consul web ", "dc2-server ")
	register(far, "job", 9000)
	put("20")
	p.awaitRendered(t, rendered, "# consul_cluster", here, "# dc2", there, "limit 20", "consul job web ", "dc2-server ")
	deregisterService(t, far, "web")
	p.awaitRendered(t, rendered, "# consul_cluster", here, "# dc2", "limit 20", "consul job ", "dc2-server ")
}

// TestIntegrationConsulTemplatePeerings renders a cluster's peerings and an imported service.
func TestIntegrationConsulTemplatePeerings(t *testing.T) {
	dir := t.TempDir()
	path := buildBinaries(t, dir, "consultemplate", "github.com/hashicorp/consul-template")
	near := shared.client()
	east := startOtherCluster(t, "east", map[string]any{"ports": map[string]any{"grpc_tls": 8503}})
	rendered := filepath.Join(dir, "out.conf")
	p := startProcess(t, dir, path, "-consul-addr="+near.p.Spec.HTTPAddr(), "-template="+writeFile(t, dir, "in.ctmpl",
		`peerings: {{ range peerings }}{{ .Name }}{{ end }}
{{ range service "db?peer=east" }}server {{ .Address }}:{{ .Port }}{{ end }}
`)+":"+rendered)

	registerService(t, east, &api.AgentServiceRegistration{Name: "db", Port: 5432, Address: "192.0.2.3"})
	_, _, err := east.api.ConfigEntries().Set(&api.ExportedServicesConfigEntry{
		Name: "default", Services: []api.ExportedService{{Name: "db", Consumers: []api.ServiceConsumer{{Peer: "here"}}}},
	}, nil)
	must(t, err)
	token, _, err := east.api.Peerings().GenerateToken(t.Context(), api.PeeringGenerateTokenRequest{PeerName: "here"}, nil)
	must(t, err)
	_, _, err = near.api.Peerings().Establish(t.Context(), api.PeeringEstablishRequest{PeerName: "east", PeeringToken: token.PeeringToken}, nil)
	must(t, err)
	p.awaitRendered(t, rendered, "peerings: east", "server 192.0.2.3:5432")
	_, err = near.api.Peerings().Delete(t.Context(), "east", nil)
	must(t, err)
	p.awaitRendered(t, rendered, "peerings: ")
}
