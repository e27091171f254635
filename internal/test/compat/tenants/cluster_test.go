package tenants

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

const (
	// timeout limits every request and every wait.
	timeout = time.Minute

	// All tokens that the attacker must not see begin with secretPrefix.
	secretPrefix    = "5ec2e700-"
	managementToken = secretPrefix + "0000-4000-8000-000000000001"
	victimToken     = secretPrefix + "0000-4000-8000-000000000002"
	victimAccessor  = secretPrefix + "0000-4000-8000-000000000004"
	attackerToken   = "a77ac000-0000-4000-8000-000000000001"
)

// agentNames are the node names of the server and the client agent.
var agentNames = []string{"victim-server", "victim-client"}

// caller is the identity that sends an episode's requests.
type caller struct {
	name, token, rules string
	readsAll           bool // is allowed to read the victim's objects, so only tokens and private keys are canaries
	// readsOperator is set if the caller has operator:read. It sends requests only to reportPaths, because other
	// operator routes do not filter their responses.
	readsOperator bool
}

var callers = []caller{
	{name: "anonymous"},
	{name: "own-prefix", token: attackerToken, rules: prefixRules("attacker", "write")},
	{
		name:  "all-but-victim",
		token: "a77ac000-0000-4000-8000-000000000002",
		rules: prefixRules("", "write") + prefixRules("victim", "deny"),
	},
	{
		name:     "reads-all",
		token:    "a77ac000-0000-4000-8000-000000000003",
		rules:    prefixRules("attacker", "write") + prefixRules("", "read"),
		readsAll: true,
	},
	{
		name:          "reads-operator",
		token:         "a77ac000-0000-4000-8000-000000000004",
		rules:         prefixRules("attacker", "write") + `operator = "read"`,
		readsOperator: true,
	},
}

var victim = caller{name: "victim", token: victimToken, rules: prefixRules("victim", "write")}

// prefixRules returns ACL rules that give one access level to all of a tenant's resources with a prefix.
func prefixRules(prefix, level string) string {
	rules := fmt.Sprintf("service_prefix %q { policy = %q intentions = %[2]q }\n", prefix, level)
	for _, resource := range []string{"node", "key", "session", "query", "event"} {
		rules += fmt.Sprintf("%s_prefix %q { policy = %q }\n", resource, prefix, level)
	}
	return rules
}

// request is an HTTP request. Its target and body may contain names from cluster.ids.
type request struct {
	agent                int // index in agentNames
	method, target, body string
	op                   *operation // nil unless the request was generated
	saveAs               string     // name for the ID in the response
	accepted             bool       // the response was a success
}

func (r request) String() string {
	return strings.TrimSpace(fmt.Sprintf("at %s: %s %s %s", agentNames[r.agent], r.method, r.target, r.body))
}

type response struct {
	status int
	header http.Header
	body   []byte
}

func (r response) ok() bool { return r.status/100 == 2 }

// agent is a process and a keep-alive connection to it. http.Client would take as much CPU as the agent.
type agent struct {
	*agentproc.Process
	conn   net.Conn
	reader *bufio.Reader
}

func (a *agent) disconnect() {
	if a.conn != nil {
		_ = a.conn.Close() // nothing more is read or written
		a.conn = nil
	}
}

func (a *agent) roundTrip(token string, r request) (response, error) {
	if a.conn == nil {
		conn, err := net.DialTimeout("tcp", a.Spec.HTTPAddr(), timeout)
		if err != nil {
			return response{}, err
		}
		a.conn, a.reader = conn, bufio.NewReader(conn)
	}
	if token != "" {
		token = "X-Consul-Token: " + token + "\r\n"
	}
	_ = a.conn.SetDeadline(time.Now().Add(timeout)) // fails only if the write fails too
	if _, err := fmt.Fprintf(a.conn, "%s %s HTTP/1.1\r\nHost: %s\r\n%sContent-Length: %d\r\n\r\n%s",
		r.method, r.target, a.Spec.HTTPAddr(), token, len(r.body), r.body); err != nil {
		return response{}, err
	}
	resp, err := http.ReadResponse(a.reader, nil) // the body is read to the end, or the connection is closed
	if err != nil {
		return response{}, err
	}
	got := response{status: resp.StatusCode, header: resp.Header}
	switch {
	case got.ok() && strings.HasPrefix(r.target, "/v1/ctl/stream"):
		got.body, resp.Close = readFirstTopic(resp.Body), true
	case got.ok() && r.op != nil && strings.HasSuffix(r.op.path, "/monitor"): // an endless stream
		resp.Close = true
	default:
		got.body, err = io.ReadAll(resp.Body)
	}
	if resp.Close {
		a.disconnect()
	}
	return got, err
}

// readFirstTopic reads a change stream until one topic is complete or denied.
func readFirstTopic(stream io.Reader) (frames []byte) {
	for lines := bufio.NewReader(stream); ; {
		line, err := lines.ReadBytes('\n')
		frames = append(frames, line...)
		ready, denied := bytes.Contains(line, []byte(`"type":"ready"`)), bytes.Contains(line, []byte(`"type":"error"`))
		if err != nil || ready || denied {
			return frames
		}
	}
}

// cluster is a server and a client agent with the objects of both tenants. It is used by one goroutine.
type cluster struct {
	t      *testing.T
	corpus *corpus
	agents []*agent
	// ids maps names such as victim-session-id to IDs, so that requests do not depend on what the server generates.
	ids      map[string]string
	hosts    []request // register the agents' nodes as they were at the start
	baseline state     // after the latest reset
}

func startCluster(t *testing.T, binary string, hosts []string, corpus *corpus) *cluster {
	c := &cluster{t: t, corpus: corpus, ids: map[string]string{
		"attacker-node-id": "aaaaaaaa-0000-4000-8000-000000000001",
		"victim-node-id":   "bbbbbbbb-0000-4000-8000-000000000001",
	}}
	dir := t.TempDir()
	if tmpfs, err := os.MkdirTemp("/dev/shm", "tenants"); err == nil { //nolint:usetesting // agents fsync each write
		dir = tmpfs
		t.Cleanup(func() { _ = os.RemoveAll(tmpfs) })
	}
	for i, name := range agentNames {
		spec := agentproc.Spec{Binary: binary, Dir: filepath.Join(dir, name), Name: name, Bind: hosts[i]}
		if i == 0 {
			spec.Server, spec.Expect = true, 1
		} else {
			spec.Join = hosts[:1]
		}
		spec.Extra = map[string]any{
			"enable_debug":                 true,
			"check_update_interval":        "0s",
			"sync_coordinate_interval_min": "24h",
			"node_meta":                    map[string]string{"m": "canary-host"},
			"ports":                        map[string]int{"grpc_tls": []int{8503, -1}[i]}, // for the peering
			// A busy host must not make an agent look failed.
			"gossip_lan": map[string]string{"probe_interval": "30s", "probe_timeout": "20s"},
			"acl": map[string]any{
				"enabled":        true,
				"default_policy": "deny",
				// With this agent token, any work that falls back to it succeeds and is detected.
				"tokens": map[string]string{"initial_management": managementToken, "agent": managementToken},
			},
		}
		p, err := agentproc.Start(spec)
		if err != nil {
			t.Fatal(err)
		}
		a := &agent{Process: p}
		t.Cleanup(func() {
			a.disconnect()
			p.Kill()
		})
		c.agents = append(c.agents, a)
	}
	for i, name := range agentNames {
		c.awaitText(i, "/v1/catalog/node/"+name, "canary-host")
		c.awaitText(i, "/v1/health/node/"+name, "serfHealth")
		node := c.get(0, "/v1/catalog/node/"+name).(object)["Node"].(object)
		node["NodeMeta"], node["Checks"] = node["Meta"], c.get(0, "/v1/health/node/"+name)
		for _, field := range []string{"Meta", "CreateIndex", "ModifyIndex"} {
			delete(node, field)
		}
		c.hosts = append(c.hosts, request{method: "PUT", target: "/v1/catalog/register", body: encodeJSON(node)})
	}
	for _, who := range append(slices.Clone(callers[1:]), victim) {
		policy := encodeJSON(object{"Name": who.name, "Rules": who.rules})
		token := object{"SecretID": who.token, "Policies": []object{{"Name": who.name}}}
		if who == victim {
			token["AccessorID"], token["Description"] = victimAccessor, "canary-caller"
		}
		c.mustSendAll(managementToken, []request{
			{method: "PUT", target: "/v1/acl/policy", body: policy},
			{method: "PUT", target: "/v1/acl/token", body: encodeJSON(token)},
		})
	}
	c.mustSendAll(managementToken, corpus.objects["operator"])
	c.awaitText(0, "/v1/coordinate/nodes", coordinateCanary)
	return c
}

// await polls until done returns true.
func (c *cluster) await(what string, done func() bool) {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	if err := c.agents[1].Await(ctx, 10*time.Millisecond, func(context.Context) bool { return done() }); err != nil {
		c.t.Fatalf("%s: %v", what, err)
	}
}

func (c *cluster) awaitText(agent int, target, text string) {
	c.await(target+" lacks "+text, func() bool {
		got, err := c.agents[agent].roundTrip(managementToken, request{method: "GET", target: target})
		return err == nil && bytes.Contains(got.body, []byte(text))
	})
}

// expandIDs replaces ID names with the IDs. An uppercase name stands for the uppercase ID.
func (c *cluster) expandIDs(text string) string {
	if !strings.Contains(text, "-id") && !strings.Contains(text, "-ID") {
		return text
	}
	for name, id := range c.ids {
		text = strings.ReplaceAll(strings.ReplaceAll(text, name, id), strings.ToUpper(name), strings.ToUpper(id))
	}
	return text
}

// send sends a request. It fails the test if the agent crashes or hangs.
func (c *cluster) send(token string, r request) response {
	r.target, r.body = c.expandIDs(r.target), c.expandIDs(r.body)
	got, err := c.agents[r.agent].roundTrip(token, r)
	if err != nil {
		c.t.Fatalf("%s with the token %q: %v\n%s", r, token, err, c.agents[r.agent].LogTail(4000))
	}
	var created struct{ ID, AccessorID string }
	if r.method != "GET" && got.ok() && json.Unmarshal(got.body, &created) == nil {
		if id := cmp.Or(created.AccessorID, created.ID); id != "" {
			c.ids[cmp.Or(r.saveAs, "last-id")] = id
		}
	}
	return got
}

// get returns the decoded response to a read with the management token, or nil if the object does not exist.
func (c *cluster) get(agent int, target string) (value any) {
	r := request{agent: agent, method: "GET", target: target}
	got := c.send(managementToken, r)
	if got.status != http.StatusNotFound && (!got.ok() || json.Unmarshal(got.body, &value) != nil) {
		c.t.Fatalf("%s: %d %s", r, got.status, got.body)
	}
	return value
}

// mustSendAll sends requests that must succeed.
func (c *cluster) mustSendAll(token string, requests []request) {
	for _, r := range requests {
		for agent := range c.agents {
			if r.agent = agent; agent > 0 && !strings.HasPrefix(r.target, "/v1/agent/") {
				continue
			}
			if got := c.send(token, r); !got.ok() {
				c.t.Fatalf("%s: %d %s", r, got.status, got.body)
			}
		}
	}
}

// reset deletes the objects of both tenants, creates them again and records the baseline.
func (c *cluster) reset() {
	c.await("objects cannot be deleted", func() bool {
		deleted := true
		for _, r := range c.readState().deleteRequests() { // a deletion fails while another object refers to its target
			got := c.send(managementToken, r)
			deleted = deleted && (got.ok() || got.status == http.StatusNotFound)
		}
		return deleted
	})
	c.mustSendAll(managementToken, c.hosts)
	c.mustSendAll(victimToken, c.corpus.objects["victim tenant"])
	c.mustSendAll(managementToken, c.corpus.objects["victim"])
	c.mustSendAll(attackerToken, c.corpus.objects["attacker tenant"])
	c.await("the catalog differs from the agents' state", func() bool {
		c.baseline = c.readState()
		return c.baseline.inSync()
	})
}
