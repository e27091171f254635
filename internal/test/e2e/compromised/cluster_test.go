package compromised

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

var binaryFlag = flag.String("program", "", "path of the ctl program to test; empty builds it")

// The cluster's nodes other than its servers.
const (
	attackerNode = "web"      // the client host that the attacker controls
	victimNode   = "db"       // another client host
	externalNode = "external" // a catalog node without an agent
)

var serverNodes = []string{"s1", "s2", "s3"}

// timeout bounds each wait. It is long because the host may be busy.
const timeout = time.Minute

// host is one of the cluster's hosts.
type host struct {
	name string
	ip   string // loopback address with the default ports
	dir  string // its configuration directory, as written by `ctl init`
	proc *agentproc.Process
}

// credentials are the secrets in a host's files.
type credentials struct {
	gossipKey   []byte
	token       string
	certificate tls.Certificate
}

// cluster has three servers and two client agents with the files of `ctl init`: default deny, mTLS and gossip
// encryption.
type cluster struct {
	t               *testing.T
	binary          string
	dir             string // the directory that `ctl init` wrote
	managementToken string
	hosts           map[string]*host
	spareIPs        []string // loopback addresses that no agent uses
	http            *http.Client
}

// startCluster starts a cluster and returns when all servers are voters and all nodes are in the catalog. settings are
// added to the configuration of every agent.
func startCluster(t *testing.T, settings map[string]any) *cluster {
	t.Helper()
	c := &cluster{
		t:      t,
		binary: *binaryFlag,
		dir:    filepath.Join(t.TempDir(), "cluster"),
		hosts:  map[string]*host{},
		http:   &http.Client{Timeout: timeout},
	}
	t.Cleanup(c.http.CloseIdleConnections)
	if c.binary == "" {
		var err error
		if c.binary, err = agentproc.Build(t.Context(), t.TempDir(), ""); err != nil {
			t.Fatal(err)
		}
	}
	c.writeFiles(settings)
	for name := range c.hosts {
		c.startAgent(name)
	}
	c.await("three voters and all agents in the catalog", func() bool {
		var nodes []struct{ Node string }
		return c.getJSON("s1", "/v1/catalog/nodes", &nodes) && len(nodes) == len(c.hosts) && len(c.voters()) == 3
	})
	c.mustPut("/v1/catalog/register", `{"Node": "`+externalNode+`", "Address": "192.0.2.200",
		"Service": {"Service": "billing", "Port": 443}, "Check": {"Name": "reachable", "Status": "passing"}}`)
	// A server's anti-entropy completes the catalog entry that the leader created for it.
	for _, name := range serverNodes {
		c.await("the first sync of "+name, func() bool {
			var entry struct {
				Node struct{ TaggedAddresses map[string]string }
			}
			return c.getJSON("s1", "/v1/catalog/node/"+name, &entry) && len(entry.Node.TaggedAddresses) > 0
		})
	}
	return c
}

// writeFiles runs `ctl init`. It rejects loopback addresses, so it gets placeholders, which are then replaced.
func (c *cluster) writeFiles(settings map[string]any) {
	c.t.Helper()
	names := append(slices.Clone(serverNodes), attackerNode, victimNode)
	ips := new(agentproc.Allocator).Loopback(len(names) + 8)
	if err := agentproc.CanListen(ips[0]); err != nil {
		c.t.Fatalf("this test needs the whole loopback block 127.0.0.0/8: %v", err)
	}
	c.spareIPs = ips[len(names):]
	var hostArgs, addresses []string
	for i, name := range names {
		placeholder := fmt.Sprint("192.0.2.", i+1)
		hostArgs = append(hostArgs, name+"="+placeholder)
		addresses = append(addresses, placeholder, ips[i])
		c.hosts[name] = &host{name: name, ip: ips[i], dir: filepath.Join(c.dir, "machines", name, "ctl.d")}
	}
	servers, clients := hostArgs[:len(serverNodes)], hostArgs[len(serverNodes):]
	c.runCtl("init", "-servers", strings.Join(servers, ","), "-clients", strings.Join(clients, ","), c.dir)
	c.managementToken = strings.TrimSpace(c.readFile(filepath.Join(c.dir, "secret", "management.token")))
	for _, h := range c.hosts {
		paths := []string{"/etc/ctl.d", h.dir, "/var/lib/ctl", filepath.Join(filepath.Dir(h.dir), "data")}
		file := filepath.Join(h.dir, "ctl.json")
		c.writeFile(file, strings.NewReplacer(append(paths, addresses...)...).Replace(c.readFile(file)))
		c.writeFile(filepath.Join(h.dir, "local.json"), `{"client_addr": "`+h.ip+`", "retry_interval": "1s"}`)
		if settings != nil {
			text, err := json.Marshal(settings)
			if err != nil {
				c.t.Fatal(err)
			}
			c.writeFile(filepath.Join(h.dir, "test.json"), string(text))
		}
	}
}

// runCtl runs a ctl command that needs no agent.
func (c *cluster) runCtl(args ...string) {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), c.binary, args...)
	cmd.Env = []string{"HOME=" + c.t.TempDir()}
	if out, err := cmd.CombinedOutput(); err != nil {
		c.t.Fatalf("ctl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

func (c *cluster) readFile(path string) string {
	c.t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		c.t.Fatal(err)
	}
	return string(text)
}

func (c *cluster) writeFile(path, text string) {
	c.t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

// startAgent starts a host's agent. Test cleanup kills it.
func (c *cluster) startAgent(name string) {
	c.t.Helper()
	h := c.hosts[name]
	proc, err := agentproc.Start(agentproc.Spec{
		Binary: c.binary,
		Dir:    filepath.Dir(h.dir),
		Name:   name,
		Bind:   h.ip,
		Args:   []string{"agent", "-config-dir", h.dir},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	h.proc = proc
	c.t.Cleanup(func() {
		proc.Kill()
		if c.t.Failed() {
			c.t.Logf("log of %s:\n%s", name, proc.LogTail(3000))
		}
	})
}

// credentials returns the secrets in a host's files.
func (c *cluster) credentials(name string) credentials {
	c.t.Helper()
	dir := c.hosts[name].dir
	var secrets struct {
		Encrypt string
		ACL     struct{ Tokens struct{ Agent string } }
	}
	if err := json.Unmarshal([]byte(c.readFile(filepath.Join(dir, "secret.json"))), &secrets); err != nil {
		c.t.Fatal(err)
	}
	key, err := base64.StdEncoding.DecodeString(secrets.Encrypt)
	if err != nil {
		c.t.Fatal(err)
	}
	certificate, err := tls.LoadX509KeyPair(filepath.Join(dir, "tls", "agent.pem"), filepath.Join(dir, "tls", "agent-key.pem"))
	if err != nil {
		c.t.Fatal(err)
	}
	return credentials{gossipKey: key, token: secrets.ACL.Tokens.Agent, certificate: certificate}
}

// request sends an HTTP request to the agent of a node. The status is 0 if there is no response.
func (c *cluster) request(node, token, method, path, body string) (status int, response string) {
	url := "http://" + c.hosts[node].ip + ":8500" + path
	req, err := http.NewRequestWithContext(c.t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	req.Header.Set("X-Consul-Token", token)
	resp, err := c.http.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err.Error()
	}
	return resp.StatusCode, string(text)
}

// getJSON reads a path with the management token, and reports whether that succeeded.
func (c *cluster) getJSON(node, path string, into any) bool {
	status, body := c.request(node, c.managementToken, http.MethodGet, path, "")
	return status == http.StatusOK && json.Unmarshal([]byte(body), into) == nil
}

// mustPut writes with the management token and returns the response.
func (c *cluster) mustPut(path, body string) string {
	c.t.Helper()
	status, response := c.request("s1", c.managementToken, http.MethodPut, path, body)
	if status != http.StatusOK {
		c.t.Fatalf("PUT %s: got %d %s, want 200", path, status, response)
	}
	return response
}

// await waits until done reports true.
func (c *cluster) await(what string, done func() bool) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	if err := c.hosts["s1"].proc.Await(ctx, 100*time.Millisecond, func(context.Context) bool { return done() }); err != nil {
		c.t.Fatalf("wait for %s: %v", what, err)
	}
}

// raftServer is a server in the Raft configuration.
type raftServer struct {
	ID, Address string
	Voter       bool
}

// raftServers returns the Raft configuration, or nil if it cannot be read.
func (c *cluster) raftServers() []raftServer {
	var config struct{ Servers []raftServer }
	c.getJSON("s1", "/v1/operator/raft/configuration", &config)
	slices.SortFunc(config.Servers, func(a, b raftServer) int { return strings.Compare(a.Address, b.Address) })
	return config.Servers
}

func (c *cluster) voters() []raftServer {
	return slices.DeleteFunc(c.raftServers(), func(s raftServer) bool { return !s.Voter })
}

// protectedState is what a compromised client host must not be able to change.
type protectedState struct {
	Raft []raftServer
	// AnonymousWrite is the status of a KV write without a token, and AnonymousSelf that of /v1/agent/self, which each
	// agent authorizes itself. Both are by node, and show the ACL mode of its agent.
	AnonymousWrite, AnonymousSelf map[string]int
	// Catalog has the entries and health checks of the servers and the external node, by path.
	Catalog map[string]any
}

// protectedState reads the protected state.
func (c *cluster) protectedState() protectedState {
	c.t.Helper()
	s := protectedState{
		Raft:           c.raftServers(),
		AnonymousWrite: map[string]int{},
		AnonymousSelf:  map[string]int{},
		Catalog:        map[string]any{},
	}
	for _, node := range append(slices.Clone(serverNodes), victimNode) {
		s.AnonymousWrite[node], _ = c.request(node, "", http.MethodPut, "/v1/kv/anonymous", "x")
		s.AnonymousSelf[node], _ = c.request(node, "", http.MethodGet, "/v1/agent/self", "")
	}
	for _, node := range append(slices.Clone(serverNodes), externalNode) {
		for _, path := range []string{"/v1/catalog/node/" + node, "/v1/health/node/" + node} {
			var entry any
			if !c.getJSON("s1", path, &entry) {
				c.t.Fatalf("GET %s failed", path)
			}
			s.Catalog[path] = entry
		}
	}
	return s
}

// checkUnchanged fails the test if the protected state differs from before, or if a server or the other client agent no
// longer accepts writes.
func (c *cluster) checkUnchanged(before protectedState) {
	c.t.Helper()
	for _, node := range append(slices.Clone(serverNodes), victimNode) {
		if status, body := c.request(node, c.managementToken, http.MethodPut, "/v1/kv/written/"+node, "x"); status != http.StatusOK {
			c.t.Errorf("write through %s: got %d %s, want 200", node, status, body)
		}
	}
	if diff := cmp.Diff(before, c.protectedState()); diff != "" {
		c.t.Errorf("the protected state changed (-before +after):\n%s", diff)
	}
}
