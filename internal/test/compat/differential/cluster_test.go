package differential

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

var loopback agentproc.Allocator

// cluster is one side of the comparison.
type cluster struct {
	agents    map[string]*agentproc.Process
	transport http.RoundTripper
}

// response is what an agent returned. If it closed the connection, status is 0.
type response struct {
	status int
	header http.Header
	body   string
}

func (r response) succeeded() bool { return r.status/100 == 2 }

// startCluster starts a server and a client agent of binary, and creates the limited tokens.
func startCluster(t *testing.T, binary string) *cluster {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "differential") //nolint:usetesting // on a disk, fsync takes most of the time
	if err != nil {
		dir = t.TempDir()
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	c := &cluster{agents: map[string]*agentproc.Process{}, transport: &http.Transport{DisableCompression: true}}
	addresses := loopback.Loopback(2)
	for i, name := range []string{serverName, clientName} {
		spec := agentproc.Spec{Binary: binary, Dir: filepath.Join(dir, name), Name: name, Bind: addresses[i], Extra: agentSettings(i)}
		if name == serverName {
			spec.Server, spec.Expect = true, 1
			spec.Extra["ports"] = object{"grpc_tls": 8503} // for peering
		} else {
			spec.Join = addresses[:1]
		}
		p, err := agentproc.Start(spec)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		c.agents[name] = p
	}
	for _, name := range []string{serverName, clientName} {
		c.await(t, name, "/v1/health/node/"+name, "passing")
		c.await(t, name, "/v1/catalog/node/"+name, "lan_ipv4")
	}
	c.await(t, serverName, "/v1/connect/ca/roots", "BEGIN CERTIFICATE")
	for i, token := range limitedTokens {
		policy := object{"Name": "fixed-" + token.name, "Rules": token.rules}
		c.mustSend(t, serverName, "PUT /v1/acl/policy", encodeJSON(policy))
		c.mustSend(t, serverName, "PUT /v1/acl/token", encodeJSON(object{
			"AccessorID":  fmt.Sprintf("%s1%011d", fixedIDPrefix, i),
			"SecretID":    secretID(token.name),
			"Description": "fixed-" + token.name,
			"Policies":    []object{{"Name": policy["Name"]}},
		}))
	}
	return c
}

// fixedIDPrefix starts the UUIDs that are the same on both sides: the built-in ones and those of startCluster.
const fixedIDPrefix = "00000000-0000-0000-0000-"

// secretID returns the SecretID of the token with the given name. Any other string is its own SecretID.
func secretID(name string) string {
	for i, token := range limitedTokens {
		if token.name == name {
			return fmt.Sprintf("%s2%011d", fixedIDPrefix, i)
		}
	}
	return name
}

func agentSettings(i int) object {
	return object{
		"node_id":              fmt.Sprintf("%s3%011d", fixedIDPrefix, i),
		"log_level":            "ERROR",
		"disable_update_check": true,
		"retry_interval":       "1s",
		"connect":              object{"enabled": true},
		"performance":          object{"raft_multiplier": 1},
		"gossip_lan":           object{"probe_interval": "1h", "probe_timeout": "1m"}, // no false failures on a busy host
		"acl": object{
			"enabled":        true,
			"default_policy": "deny",
			"tokens":         object{"initial_management": management, "agent": management},
		},
	}
}

// await waits until the response to a GET of path contains text.
func (c *cluster) await(t *testing.T, agent, path, text string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	err := c.agents[agent].Await(ctx, 100*time.Millisecond, func(context.Context) bool {
		return strings.Contains(c.sendAsManagement(agent, "GET "+path, "").body, text)
	})
	if err != nil {
		t.Fatalf("GET %s never returned %q: %v", path, text, err)
	}
}

// send sends a request whose placeholders have been filled in. It does not follow redirects.
func (c *cluster) send(r *request) response {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	url := "http://" + c.agents[r.agent].Spec.HTTPAddr() + r.path
	req, err := http.NewRequestWithContext(ctx, r.method, url, strings.NewReader(r.body))
	if err != nil {
		panic(err) // a generator did not escape its path
	}
	if r.token != anonymous {
		req.Header.Set("X-Consul-Token", secretID(r.token))
	}
	if name, value, ok := strings.Cut(r.header, ": "); ok {
		req.Header.Set(name, value)
	}
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return response{body: err.Error()}
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return response{body: err.Error()}
	}
	return response{resp.StatusCode, resp.Header, string(body)}
}

// sendAsManagement sends line, "METHOD /path", with the management token.
func (c *cluster) sendAsManagement(agent, line, body string) response {
	method, path, _ := strings.Cut(line, " ")
	return c.send(&request{method: method, path: path, body: body, token: management, agent: agent})
}

// mustSend is like sendAsManagement, but fails the test unless the request succeeds. It returns the response body.
func (c *cluster) mustSend(t *testing.T, agent, line, body string) string {
	t.Helper()
	resp := c.sendAsManagement(agent, line, body)
	if !resp.succeeded() {
		t.Fatalf("%s: %s on %s: status %d: %s", c.agents[agent].Spec.Binary, line, agent, resp.status, resp.body)
	}
	return resp.body
}

// crashReport waits briefly for an agent to exit, and returns the end of its log, or "" if all are running.
func (c *cluster) crashReport() string {
	select {
	case <-c.agents[serverName].Exited():
		return c.agents[serverName].LogTail(6000)
	case <-c.agents[clientName].Exited():
		return c.agents[clientName].LogTail(6000)
	case <-time.After(50 * time.Millisecond):
		return ""
	}
}
