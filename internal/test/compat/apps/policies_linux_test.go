package apps

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"
	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

var tools = flag.Bool("tools", false, "in TestIntegrationPolicies, also run tofu, vault and traefik from PATH; "+
	"the Consul provider must be in the plugins directory next to tofu's bin directory, where conda-forge installs it")

const integrationsPage = "integrations.md"

// aclCluster is a server and a client agent with ACLs that deny by default. Their API clients use a management token.
type aclCluster struct {
	server, client *agent
	management     string
}

func startACLCluster(t *testing.T) *aclCluster {
	t.Helper()
	c := &aclCluster{management: uuid.NewString()}
	addresses := shared.alloc.Loopback(2)
	start := func(spec agentproc.Spec) *agent {
		spec.Binary, spec.Dir = shared.binary, t.TempDir()
		spec.Extra = map[string]any{"acl": map[string]any{
			"enabled": true, "default_policy": "deny",
			"tokens": map[string]any{"initial_management": c.management, "agent": c.management},
		}}
		if spec.Server {
			spec.Extra["ports"] = map[string]any{"grpc_tls": 8503}
		}
		a, err := startAgentFromSpec(spec)
		must(t, err)
		t.Cleanup(a.p.Kill)
		a.api.AddHeader("X-Consul-Token", c.management)
		eventually(t, spec.Name+" is in the catalog", func() error {
			node, _, err := a.api.Catalog().Node(spec.Name, nil)
			if err == nil && node == nil {
				err = fmt.Errorf("node %s not found", spec.Name)
			}
			return err
		})
		return a
	}
	c.server = start(agentproc.Spec{Name: "server", Bind: addresses[0], Client: addresses[0], Server: true, Expect: 1})
	c.client = start(agentproc.Spec{Name: "client", Bind: addresses[1], Client: addresses[1], Join: addresses[:1]})
	return c
}

// createToken returns the secret of a new token with the policy.
func (c *aclCluster) createToken(t *testing.T, name, rules string) string {
	t.Helper()
	_, _, err := c.client.api.ACL().PolicyCreate(&api.ACLPolicy{Name: name, Rules: rules}, nil)
	must(t, err)
	token, _, err := c.client.api.ACL().TokenCreate(&api.ACLToken{Policies: []*api.ACLLink{{Name: name}}}, nil)
	must(t, err)
	return token.SecretID
}

// command returns a command that runs in dir and finds the client agent and the token in its environment.
func (c *aclCluster) command(t *testing.T, dir, token, program string, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = dir
	cmd.Env = []string{
		"HOME=" + dir, "CHECKPOINT_DISABLE=1", "CONSUL_HTTP_ADDR=" + c.client.p.Spec.HTTPAddr(), "CONSUL_HTTP_TOKEN=" + token,
	}
	return cmd
}

func (c *aclCluster) putKey(t *testing.T, key, value string) {
	t.Helper()
	_, err := c.client.api.KV().Put(&api.KVPair{Key: key, Value: []byte(value)}, nil)
	must(t, err)
}

// awaitPassing waits until the service has a passing instance with the tag.
func (c *aclCluster) awaitPassing(t *testing.T, service, tag string) {
	t.Helper()
	eventually(t, service+" is registered", func() error {
		instances, _, err := c.client.api.Health().Service(service, tag, true, nil)
		if err == nil && len(instances) == 0 {
			err = fmt.Errorf("no passing instance has the tag %s", tag)
		}
		return err
	})
}

// TestIntegrationPolicies runs the programs on docs/how-to/integrations.md, each with only its policy from that page.
// Without -tools, it only creates the policies of the programs that Debian and the Go module proxy do not provide.
func TestIntegrationPolicies(t *testing.T) {
	testenv.Require(t, nil)
	c := startACLCluster(t)
	for i, program := range []struct { // in the order of the page
		name string
		tool bool
		run  func(t *testing.T, c *aclCluster, token string)
	}{
		{"provider", true, testProvider},
		{"state", true, testStateBackend},
		{"vault", true, testVault},
		{"traefik", true, testTraefik},
		{"prometheus", false, testPrometheusPolicy},
		{"consul-template", false, testConsulTemplatePolicy},
		{"patroni", false, testPatroniPolicy},
	} {
		token := c.createToken(t, program.name, howToCodeBlock(t, integrationsPage, "hcl", i))
		if *tools || !program.tool {
			t.Run(program.name, func(t *testing.T) { program.run(t, c, token) })
		}
	}
}

// tofuIn returns a function that runs OpenTofu in dir and fails the test unless the exit code is 0.
func (c *aclCluster) tofuIn(t *testing.T, dir, token string) func(args ...string) string {
	t.Helper()
	program := testenv.RequireProgram(t, "tofu")
	return func(args ...string) string {
		t.Helper()
		out, err := c.command(t, dir, token, program, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("tofu %s: %v\n%s", strings.Join(args, " "), err, out)
		}
		return string(out)
	}
}

// listObjects returns the lists of everything that testdata/resources.tf creates, by route.
func (c *aclCluster) listObjects(t *testing.T) map[string]string {
	t.Helper()
	routes := strings.Fields(`acl/policies acl/roles acl/tokens acl/auth-methods acl/binding-rules agent/services
		catalog/nodes catalog/services health/state/any query connect/intentions peerings kv/?keys config/proxy-defaults
		config/service-defaults config/service-resolver config/service-splitter config/service-router
		config/service-intentions`)
	lists := map[string]string{}
	for _, route := range routes {
		status, body, err := get("http://"+c.client.p.Spec.HTTPAddr()+"/v1/"+route, "", c.management)
		if err != nil || status != http.StatusOK {
			t.Fatalf("GET %s: %d %s, %v", route, status, body, err)
		}
		lists[route] = body
	}
	return lists
}

func testProvider(t *testing.T, c *aclCluster, token string) {
	dir := t.TempDir()
	peer := startOtherCluster(t, "peer", map[string]any{"ports": map[string]any{"grpc_tls": 8503}})
	resources, err := os.ReadFile("testdata/resources.tf")
	must(t, err)
	writeFile(t, dir, "resources.tf", string(resources))
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	public, err := x509.MarshalPKIXPublicKey(key.Public())
	must(t, err)
	writeFile(t, dir, "terraform.tfvars", fmt.Sprintf("peer_address = %q\njwt_public_key = %q\n",
		peer.p.Spec.HTTPAddr(), pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: public})))

	before := c.listObjects(t)
	tofu := c.tofuIn(t, dir, token)
	tofu("init", "-no-color", "-plugin-dir", filepath.Join(testenv.RequireProgram(t, "tofu"), "../../plugins"))

	var schemas struct {
		Providers map[string]struct {
			Resources map[string]any `json:"resource_schemas"`
		} `json:"provider_schemas"`
	}
	must(t, json.Unmarshal([]byte(tofu("providers", "schema", "-json")), &schemas))
	unsupported := strings.Fields(`consul_admin_partition consul_license consul_network_area consul_namespace
		consul_namespace_policy_attachment consul_namespace_role_attachment consul_config_entry_v2_exported_services`)
	for _, provider := range schemas.Providers {
		for name := range provider.Resources {
			if !slices.Contains(unsupported, name) && !strings.Contains(string(resources), `resource "`+name+`"`) {
				t.Errorf("testdata/resources.tf has no %s", name)
			}
		}
	}

	tofu("apply", "-no-color", "-auto-approve")
	tofu("plan", "-no-color", "-detailed-exitcode") // exits with 2 if there are changes
	tofu("destroy", "-no-color", "-auto-approve")
	eventually(t, "destroy leaves nothing", func() error { // peerings are deleted in the background
		for route, got := range c.listObjects(t) {
			if got != before[route] {
				return fmt.Errorf("%s: got %s, want %s", route, got, before[route])
			}
		}
		return nil
	})
}

func testStateBackend(t *testing.T, c *aclCluster, token string) {
	dir := t.TempDir()
	writeFile(t, dir, "main.tf", howToCodeBlock(t, integrationsPage, "terraform", 0)+
		`resource "terraform_data" "name" { input = "workspace ${terraform.workspace}" }`)
	tofu := c.tofuIn(t, dir, token)
	tofu("init")
	tofu("apply", "-auto-approve")
	tofu("workspace", "new", "staging")
	tofu("apply", "-auto-approve")
	tofu("plan", "-detailed-exitcode")
	for key, want := range map[string]string{"terraform/network": "default", "terraform/network-env:staging": "staging"} {
		state, _, err := c.client.api.KV().Get(key, nil)
		if err != nil || state == nil || !strings.Contains(string(state.Value), "workspace "+want) {
			t.Errorf("%s: got %v, %v, want the state of workspace %s", key, state, err, want)
		}
	}
}

func testVault(t *testing.T, c *aclCluster, token string) {
	dir, program, address := t.TempDir(), testenv.RequireProgram(t, "vault"), c.client.host()+":8200"
	writeFile(t, dir, "vault.hcl",
		howToCodeBlock(t, integrationsPage, "vault", 0, "127.0.0.1:8500", c.client.p.Spec.HTTPAddr(), "TOKEN", token)+
			fmt.Sprintf("disable_mlock = true\napi_addr = \"http://%s\"\nlistener \"tcp\" {\naddress = %[1]q\ntls_disable = true\n}", address))
	var keys struct {
		Unseal []string `json:"unseal_keys_b64"`
		Root   string   `json:"root_token"`
	}
	vault := func(what string, args ...string) (out []byte) {
		t.Helper()
		eventually(t, what, func() (err error) {
			cmd := c.command(t, dir, "", program, args...)
			cmd.Env = append(cmd.Env, "VAULT_ADDR=http://"+address, "VAULT_TOKEN="+keys.Root)
			out, err = cmd.Output()
			return err
		})
		return out
	}
	first := startCommand(t, c.command(t, dir, "", program, "server", "-config=vault.hcl"))
	must(t, json.Unmarshal(vault("initialize", "operator", "init", "-key-shares=1", "-key-threshold=1", "-format=json"), &keys))
	vault("unseal", "operator", "unseal", keys.Unseal[0])
	vault("write a secret", "write", "cubbyhole/greeting", "value=hello")
	c.awaitPassing(t, "vault", "active")

	first.stop(os.Interrupt)
	startCommand(t, c.command(t, dir, "", program, "server", "-config=vault.hcl"))
	vault("unseal after a restart", "operator", "unseal", keys.Unseal[0])
	if got := vault("read the secret", "read", "-field=value", "cubbyhole/greeting"); string(got) != "hello" {
		t.Errorf("got %q after a restart, want hello", got)
	}
}

func testTraefik(t *testing.T, c *aclCluster, token string) {
	backend := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Host) }))
	defer backend.Close()
	c.putKey(t, "traefik/http/routers/kv/rule", "Host(`kv.example.com`)")
	c.putKey(t, "traefik/http/routers/kv/service", "kv")
	c.putKey(t, "traefik/http/services/kv/loadbalancer/servers/0/url", backend.URL)
	dir, address := t.TempDir(), c.client.host()+":8080"
	writeFile(t, dir, "traefik.yml",
		howToCodeBlock(t, integrationsPage, "yaml", 0, "127.0.0.1:8500", c.client.p.Spec.HTTPAddr(), "TOKEN", token)+
			"global: {checkNewVersion: false}\nentryPoints: {web: {address: '"+address+"'}}\n")
	startCommand(t, c.command(t, dir, "", testenv.RequireProgram(t, "traefik"), "--configFile=traefik.yml"))
	awaitStatus := func(host string, want int) {
		t.Helper()
		eventually(t, "the route for "+host+" changes", func() error {
			status, body, err := get("http://"+address, host, "")
			if err == nil && (status != want || status == http.StatusOK && body != host) {
				err = fmt.Errorf("got %d %s, want %d", status, body, want)
			}
			return err
		})
	}
	awaitStatus("kv.example.com", http.StatusOK)
	registerService(t, c.client, &api.AgentServiceRegistration{
		Name: "web", Address: "127.0.0.1", Port: int(netip.MustParseAddrPort(backend.Listener.Addr().String()).Port()),
		Tags:  []string{"traefik.enable=true", "traefik.http.routers.web.rule=Host(`web.example.com`)"},
		Check: &api.AgentServiceCheck{TTL: "1h", Status: api.HealthPassing},
	})
	awaitStatus("web.example.com", http.StatusOK)
	must(t, c.client.api.Agent().UpdateTTL("service:web", "", api.HealthCritical))
	awaitStatus("web.example.com", http.StatusNotFound)
}

func testPrometheusPolicy(t *testing.T, c *aclCluster, token string) {
	registerService(t, c.client, &api.AgentServiceRegistration{Name: "web", Port: 80, Tags: []string{"metrics"}})
	dir := t.TempDir()
	writeFile(t, dir, "monitoring.token", token)
	conf := writeFile(t, dir, "prometheus.yml", howToCodeBlock(t, "prometheus.md", "yaml", 0,
		"scheme: https", "", "tls_config: { ca_file: authority.pem }", "", "10.0.0.1:8501", c.client.p.Spec.HTTPAddr()))
	p := startProcess(t, dir, buildBinaries(t, dir, "promsd", "."), conf)
	eventually(t, "the service is discovered", func() error {
		got, err := p.discoveredTargets()
		if want := (target{"web", c.client.name(), "http://" + c.client.host() + ":80/metrics"}); err == nil && !got[want] {
			err = fmt.Errorf("got targets %v, want %v", got, want)
		}
		return err
	})
}

func testConsulTemplatePolicy(t *testing.T, c *aclCluster, token string) {
	registerService(t, c.client, &api.AgentServiceRegistration{Name: "web", Port: 80})
	c.putKey(t, "app/color", "blue")
	dir := t.TempDir()
	writeFile(t, dir, "in", `{{key "app/color"}} {{range service "web"}}{{.Node}}:{{.Port}}{{end}}`)
	program := buildBinaries(t, dir, "consultemplate", "github.com/hashicorp/consul-template")
	p := startCommand(t, c.command(t, dir, token, program, "-template", "in:out"))
	p.awaitRendered(t, filepath.Join(dir, "out"), "blue client:80")
}

func testPatroniPolicy(t *testing.T, c *aclCluster, token string) {
	newDatabaseOn(t, c.client, token).startPatroni(t)
	c.awaitPassing(t, scope, "primary")
}

// get sends a GET request. The Host header and the token may be empty.
func get(url, host, token string) (status int, body string, err error) {
	req, err := http.NewRequest(http.MethodGet, url, nil)
	if err != nil {
		return 0, "", err
	}
	req.Host = host
	req.Header.Set("X-Consul-Token", token)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text), err
}
