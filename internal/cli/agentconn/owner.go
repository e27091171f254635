package agentconn

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"
)

// Agent is one agent with the settings that it reports.
type Agent struct {
	Endpoint
	Node, Datacenter string
	DNSPort          int // 0 or less without a DNS server
	DNSDomain        string

	// passes is whether the version of this agent passes requests on to other nodes.
	passes bool
	// through is whether requests are sent to the queried agent, which passes them on.
	through bool
}

// selfTime is the timeout for the settings of an agent.
const selfTime = 5 * time.Second

// AgentAt returns the agent at an address that the operator gave; "" is the agent used last. Client must have been
// called.
func (c *Conn) AgentAt(ctx context.Context, address string) (*Agent, error) {
	if address == "" {
		address = c.Address()
	}
	list, err := c.Endpoints([]string{address})
	if err != nil {
		return nil, err
	}
	return readAgent(ctx, list[0])
}

// readAgent reads the settings of the agent at e.
func readAgent(ctx context.Context, e Endpoint) (*Agent, error) {
	ctx, cancel := context.WithTimeout(ctx, selfTime)
	defer cancel()
	resp, err := e.Request(ctx, http.MethodGet, "/v1/agent/self")
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var self struct {
		Config struct {
			NodeName, Datacenter string
		}
		DebugConfig struct {
			DNSPort   int
			DNSDomain string
			// RemoteActs is missing in older versions, and in Consul.
			RemoteActs *bool
		}
	}
	if err := json.NewDecoder(resp.Body).Decode(&self); err != nil {
		return nil, fmt.Errorf("read the settings of the agent at %s: %w", e.Address, err)
	}
	return &Agent{
		Endpoint: e, Node: self.Config.NodeName, Datacenter: self.Config.Datacenter,
		DNSPort: self.DebugConfig.DNSPort, DNSDomain: self.DebugConfig.DNSDomain,
		passes: self.DebugConfig.RemoteActs != nil,
	}, nil
}

// AgentOf returns the agent of a node of the catalog. If asked, the queried agent, is another one, it
// passes requests on if the node has remote_acts. Otherwise the agent is expected at the node's address,
// with the port of asked, and gets credentials instead of the token. If the operator gave an address, only
// that one is used. The name is checked, because several agents may run at one address. The error has no
// kind, because the queried agent is not at fault.
func (c *Conn) AgentOf(ctx context.Context, asked *Agent, node *api.Node, address string) (*Agent, error) {
	if address != "" {
		list, err := c.Endpoints([]string{address})
		if err != nil {
			return nil, err
		}
		return readAgentOf(ctx, list[0], node)
	}
	if asked.runs(node) {
		return asked, nil
	}
	obstacle, err := asked.obstacle(ctx, node)
	if err != nil {
		return nil, fmt.Errorf("the members cannot be read: %v", err) //nolint:errorlint // see above
	}
	if obstacle == "" {
		return &Agent{Endpoint: asked.Endpoint, Node: node.Node, Datacenter: asked.Datacenter, through: true}, nil
	}
	var found *Agent
	learned := Node{Name: node.Node, Address: SameAPI(asked.Address, node.Address), Datacenter: node.Datacenter}
	e, err := c.NodeEndpoint(asked.Endpoint, learned)
	if err == nil {
		found, err = readAgentOf(ctx, e, node)
	}
	if err != nil {
		return nil, fmt.Errorf("%s, or run this command on node %s (%w)", obstacle, node.Node, err)
	}
	return found, nil
}

// readAgentOf returns the agent at e if it is that of node.
func readAgentOf(ctx context.Context, e Endpoint, node *api.Node) (*Agent, error) {
	found, err := readAgent(ctx, e)
	if err != nil {
		return nil, fmt.Errorf("the agent of node %s cannot be reached at %s: %v", node.Node, e.Address, err) //nolint:errorlint // see AgentOf
	}
	if !found.runs(node) {
		return nil, fmt.Errorf("the agent at %s is %s, not %s", e.Address, found.Node, node.Node)
	}
	return found, nil
}

// SameAPI returns the address of the HTTP API on another host, expected at the port of the agent at address.
// HTTPS is never replaced by HTTP. Use the result with [Conn.NodeEndpoint].
func SameAPI(address, host string) string {
	scheme, port := "http", "8500"
	if u, err := url.Parse(address); err == nil && (u.Scheme == "http" || u.Scheme == "https") {
		scheme = u.Scheme
		port = cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[scheme])
	}
	return scheme + "://" + net.JoinHostPort(host, port)
}

func (a *Agent) runs(node *api.Node) bool { return a.Node == node.Node && a.isIn(node.Datacenter) }

func (a *Agent) isIn(datacenter string) bool { return datacenter == "" || a.Datacenter == datacenter }

// obstacle returns why this agent cannot pass requests on to the agent of node, and what to do; "" if it
// can.
func (a *Agent) obstacle(ctx context.Context, node *api.Node) (string, error) {
	switch {
	case !a.isIn(node.Datacenter):
		return fmt.Sprintf("agent %s reaches only the nodes of datacenter %s: query an agent of %s", a.Node, a.Datacenter, node.Datacenter), nil
	case !a.passes:
		return fmt.Sprintf("agent %s is of a version that does not pass requests on to other nodes: query a newer agent", a.Node), nil
	}
	m, err := a.member(ctx, node)
	if err != nil {
		return "", err
	}
	if m != nil && m.Tags["remote_acts"] == "1" {
		return "", nil
	}
	return fmt.Sprintf(`node %s accepts no requests of other agents: set "remote_acts": true in the configuration of its agent and restart it`, node.Node), nil
}

// member returns the member of this agent's gossip pool with the name of node, or nil.
func (a *Agent) member(ctx context.Context, node *api.Node) (*api.AgentMember, error) {
	resp, err := a.Request(ctx, http.MethodGet, "/v1/agent/members")
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	var members []api.AgentMember
	if err := json.NewDecoder(resp.Body).Decode(&members); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(members, func(m api.AgentMember) bool { return strings.EqualFold(m.Name, node.Node) }); i >= 0 {
		return &members[i], nil
	}
	return nil, nil
}

// Stopped returns the reason why no agent runs on a node, or "" if one runs. Of nodes of other datacenters,
// which this agent does not know, it returns "".
func (a *Agent) Stopped(ctx context.Context, node *api.Node) (string, error) {
	if !a.isIn(node.Datacenter) || a.runs(node) {
		return "", nil
	}
	m, err := a.member(ctx, node)
	switch {
	case err != nil:
		return "", fmt.Errorf("read the members: %w", err)
	case m == nil:
		return fmt.Sprintf("node %s has no agent: it is not a member of datacenter %s", node.Node, a.Datacenter), nil
	case stopped[m.Status] != "":
		return fmt.Sprintf("the agent of node %s does not run: its state is %s", node.Node, stopped[m.Status]), nil
	}
	return "", nil
}

// stopped contains the states of members whose agent does not run, as numbered by Serf.
var stopped = map[int]string{3: "left", 4: "failed"}

// SetMaintenance starts or ends the maintenance mode of a service of this agent, or of its node if
// service is empty.
func (a *Agent) SetMaintenance(ctx context.Context, service string, enable bool, reason string) error {
	query := url.Values{"enable": {strconv.FormatBool(enable)}}
	if reason != "" {
		query.Set("reason", reason)
	}
	path := "/v1/agent/maintenance"
	switch {
	case a.through:
		path = "/v1/ctl/node/" + url.PathEscape(a.Node) + "/maintenance"
		if service != "" {
			query.Set("service", service)
		}
	case service != "":
		path = "/v1/agent/service/maintenance/" + url.PathEscape(service)
	}
	resp, err := a.Request(ctx, http.MethodPut, path+"?"+query.Encode())
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// Monitor opens the log stream of this agent, from level on. The caller must close the response's body.
func (a *Agent) Monitor(ctx context.Context, level string, json bool) (*http.Response, error) {
	query := url.Values{"loglevel": {level}}
	if json {
		query.Set("logjson", "true")
	}
	path := "/v1/agent/monitor?"
	if a.through {
		path = "/v1/ctl/node/" + url.PathEscape(a.Node) + "/monitor?"
	}
	return a.Request(ctx, http.MethodGet, path+query.Encode())
}

// Request sends a request without a body to this agent. path may contain a query. It returns a response
// with status 200, whose body the caller must close; any other status is returned as an api.StatusError.
func (e *Endpoint) Request(ctx context.Context, method, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, strings.TrimSuffix(e.URL, "/")+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := e.HTTP.Do(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		return nil, ErrorOf(resp)
	}
	return resp, nil
}
