package agentconn

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/hashicorp/consul/api"
)

// Agent is one agent with the settings that it reports.
type Agent struct {
	Endpoint
	Node, Datacenter string
	DNSPort          int // 0 or less without a DNS server
	DNSDomain        string

	// canForward reports whether this agent's version can forward requests to other nodes.
	canForward bool
	// forwarded reports whether requests go to the queried agent, which forwards them.
	forwarded bool
}

// selfTimeout is the timeout for reading /v1/agent/self.
const selfTimeout = 5 * time.Second

// AgentAt returns the agent at an address that the operator gave; "" is the agent used last or, if that is
// unreachable, the next configured one that responds. Client must have been called.
func (c *Conn) AgentAt(ctx context.Context, address string) (*Agent, error) {
	if address == "" {
		return c.findReachableAgent(ctx)
	}
	list, err := c.Endpoints([]string{address})
	if err != nil {
		return nil, err
	}
	return fetchAgentInfo(ctx, list[0])
}

// findReachableAgent fails over like any request, but returns an agent whose own requests do not.
func (c *Conn) findReachableAgent(ctx context.Context) (agent *Agent, err error) {
	endpoints, first := c.endpointPerAgent(c.agents), c.agents.current()
	for i := range endpoints {
		index := (first + i) % len(endpoints)
		c.agents.setCurrent(index)
		agent, err = fetchAgentInfo(ctx, endpoints[index])
		if _, unreachable := errors.AsType[*unreachableError](err); !unreachable || ctx.Err() != nil {
			break
		}
	}
	return agent, err
}

// fetchAgentInfo reads the settings of the agent at e.
func fetchAgentInfo(ctx context.Context, e Endpoint) (*Agent, error) {
	ctx, cancel := context.WithTimeout(ctx, selfTimeout)
	defer cancel()
	resp, err := e.API().Get(ctx, "/v1/agent/self", client.Options{}, nil)
	if err != nil {
		return nil, err
	}
	var self struct {
		Config struct {
			NodeName, Datacenter string
		}
		DebugConfig struct {
			DNSPort   int
			DNSDomain string
			// RemoteOperations is missing in older versions, and in Consul.
			RemoteOperations *bool `json:"RemoteActs"`
		}
	}
	if err := json.Unmarshal(resp.Body, &self); err != nil {
		return nil, fmt.Errorf("read agent settings from %s: %w", e.Address, err)
	}
	return &Agent{
		Endpoint: e, Node: self.Config.NodeName, Datacenter: self.Config.Datacenter,
		DNSPort: self.DebugConfig.DNSPort, DNSDomain: self.DebugConfig.DNSDomain,
		canForward: self.DebugConfig.RemoteOperations != nil,
	}, nil
}

// AgentForNode returns the agent of a catalog node. If the queried agent is a different one, it forwards requests if
// the node has remote_operations enabled. Otherwise the agent is expected at the node's address on the queried agent's port,
// and gets credentials instead of the token. If the operator gave an address, only that one is used. The node name is
// checked, because several agents may run at one address. The error has no kind, because the queried agent is not at
// fault.
func (c *Conn) AgentForNode(ctx context.Context, queried *Agent, node *api.Node, address string) (*Agent, error) {
	if address != "" {
		list, err := c.Endpoints([]string{address})
		if err != nil {
			return nil, err
		}
		return fetchAndVerifyNodeAgent(ctx, list[0], node)
	}
	if queried.isNode(node) {
		return queried, nil
	}
	reason, err := queried.whyCannotForward(ctx, node)
	if err != nil {
		return nil, fmt.Errorf("the cluster members could not be listed: %v", err) //nolint:errorlint // see above
	}
	if reason == "" {
		return &Agent{Endpoint: queried.Endpoint, Node: node.Node, Datacenter: queried.Datacenter, forwarded: true}, nil
	}
	var found *Agent
	discovered := Node{Name: node.Node, Address: APIAddressOnHost(queried.Address, node.Address), Datacenter: node.Datacenter}
	e, err := c.NodeEndpoint(queried.Endpoint, discovered)
	if err == nil {
		found, err = fetchAndVerifyNodeAgent(ctx, e, node)
	}
	if err != nil && !IsRejection(err) {
		return nil, fmt.Errorf("%w (it was contacted directly because %s, or run this command on node %s)", err, reason, node.Node)
	}
	return found, err
}

var errRejected = errors.New("rejected the request")

// IsRejection reports whether err, from [Conn.AgentForNode] or from a request, is a denial or a rate limit.
func IsRejection(err error) bool {
	status := client.StatusCode(err)
	return errors.Is(err, errRejected) || status == http.StatusForbidden || status == http.StatusTooManyRequests
}

// fetchAndVerifyNodeAgent returns the agent at e, or an error if it is not node's agent.
func fetchAndVerifyNodeAgent(ctx context.Context, e Endpoint, node *api.Node) (*Agent, error) {
	found, err := fetchAgentInfo(ctx, e)
	if IsRejection(err) {
		return nil, fmt.Errorf("the agent on node %s %w: %v", node.Node, errRejected, err) //nolint:errorlint // see AgentForNode
	}
	if err != nil {
		return nil, fmt.Errorf("the agent on node %s is unreachable at %s: %v", node.Node, e.Address, err) //nolint:errorlint // see AgentForNode
	}
	if !found.isNode(node) {
		return nil, fmt.Errorf("the agent at %s is %s, not %s", e.Address, found.Node, node.Node)
	}
	return found, nil
}

// APIAddressOnHost returns the address of the HTTP API on another host, expected at the port of the agent at address.
// HTTPS is never replaced by HTTP. Use the result with [Conn.NodeEndpoint].
func APIAddressOnHost(address, host string) string {
	scheme, port := "http", "8500"
	if u, err := url.Parse(address); err == nil && (u.Scheme == "http" || u.Scheme == "https") {
		scheme = u.Scheme
		port = cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[scheme])
	}
	return scheme + "://" + net.JoinHostPort(host, port)
}

func (a *Agent) isNode(node *api.Node) bool {
	return a.Node == node.Node && a.inDatacenter(node.Datacenter)
}

func (a *Agent) inDatacenter(datacenter string) bool {
	return datacenter == "" || a.Datacenter == datacenter
}

// whyCannotForward returns why this agent cannot forward requests to node's agent and how to fix that, or "" if it can.
func (a *Agent) whyCannotForward(ctx context.Context, node *api.Node) (string, error) {
	switch {
	case !a.inDatacenter(node.Datacenter):
		return fmt.Sprintf("agent %s can only reach nodes in datacenter %s; connect to an agent in %s", a.Node, a.Datacenter, node.Datacenter), nil
	case !a.canForward:
		return fmt.Sprintf("agent %s runs a version that cannot forward requests to other nodes; connect to a newer agent", a.Node), nil
	}
	m, err := a.fetchGossipMember(ctx, node)
	if err != nil {
		return "", err
	}
	if m != nil && m.Tags["remote_acts"] == "1" {
		return "", nil
	}
	return fmt.Sprintf(`remote operations are disabled on node %s; set "remote_operations": true in its agent configuration and restart the agent`, node.Node), nil
}

// fetchGossipMember returns the member of this agent's gossip pool with the name of node, or nil.
func (a *Agent) fetchGossipMember(ctx context.Context, node *api.Node) (*api.AgentMember, error) {
	var members []api.AgentMember
	if _, err := a.API().Get(ctx, "/v1/agent/members", client.Options{}, &members); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(members, func(m api.AgentMember) bool { return strings.EqualFold(m.Name, node.Node) }); i >= 0 {
		return &members[i], nil
	}
	return nil, nil
}

// StoppedReason returns why no agent is running on node, or "" if one is. It also returns "" for nodes in other
// datacenters, which this agent does not know.
func (a *Agent) StoppedReason(ctx context.Context, node *api.Node) (string, error) {
	if !a.inDatacenter(node.Datacenter) || a.isNode(node) {
		return "", nil
	}
	m, err := a.fetchGossipMember(ctx, node)
	switch {
	case err != nil:
		return "", fmt.Errorf("list cluster members: %w", err)
	case m == nil:
		return fmt.Sprintf("node %s has no agent (it is not a gossip member in datacenter %s)", node.Node, a.Datacenter), nil
	case stoppedStatuses[m.Status] != "":
		return fmt.Sprintf("the agent on node %s is not running (status: %s)", node.Node, stoppedStatuses[m.Status]), nil
	}
	return "", nil
}

// stoppedStatuses names the Serf member statuses of agents that are not running.
var stoppedStatuses = map[int]string{3: "left", 4: "failed"}

// SetMaintenance enables or disables maintenance mode for one of this agent's services, or for its node if service is
// empty.
func (a *Agent) SetMaintenance(ctx context.Context, service string, enable bool, reason string) error {
	query := url.Values{"enable": {strconv.FormatBool(enable)}}
	if reason != "" {
		query.Set("reason", reason)
	}
	path := "/v1/agent/maintenance"
	switch {
	case a.forwarded:
		path = "/v1/ctl/node/" + url.PathEscape(a.Node) + "/maintenance"
		if service != "" {
			query.Set("service", service)
		}
	case service != "":
		path = "/v1/agent/service/maintenance/" + url.PathEscape(service)
	}
	resp, err := a.API().Open(ctx, http.MethodPut, path, query, nil)
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

// IsForwarded reports whether requests to this agent are relayed by the queried agent.
func (a *Agent) IsForwarded() bool { return a.forwarded }

// Monitor opens this agent's log stream at the given minimum level. The caller must close the response body.
func (a *Agent) Monitor(ctx context.Context, level string, json bool) (*http.Response, error) {
	query := url.Values{"loglevel": {level}}
	if json {
		query.Set("logjson", "true")
	}
	path := "/v1/agent/monitor"
	if a.forwarded {
		path = "/v1/ctl/node/" + url.PathEscape(a.Node) + "/monitor"
	}
	return a.API().Open(ctx, http.MethodGet, path, query, nil)
}
