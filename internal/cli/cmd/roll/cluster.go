package roll

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/clusterhealth"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	consulapi "github.com/hashicorp/consul/api"
)

// cluster is the datacenter that is rolled. Each method makes one attempt, which ctx must limit.
type cluster interface {
	// checkPermissions fails unless the token has all of the permissions, and can read the whole catalog.
	checkPermissions(ctx context.Context, required []permission) error
	readMembership(ctx context.Context) (*membership, error)
	// listNodes returns the names of the catalog nodes that run service or, if it is "", match filter.
	listNodes(ctx context.Context, service, filter string) ([]string, error)
	readNode(ctx context.Context, name string) (*nodeHealth, error)
	listInstances(ctx context.Context, service string) (instances, error)

	setMaintenance(ctx context.Context, n node, enable bool) error
	// probe fails unless a node's agent serves a request that requires agent:read.
	probe(ctx context.Context, n node) error
	transferLeadership(ctx context.Context, serverID string) error

	// getKey returns a key's value and modify index, which is 0 if the key does not exist.
	getKey(ctx context.Context, key string, stale bool) (value []byte, index uint64, err error)
	// casKey sets a key or, if value is nil, deletes it. It has no effect unless the key has the modify index.
	casKey(ctx context.Context, key string, value []byte, index uint64) (ok bool, err error)
}

// node identifies a node that runs an agent.
type node struct {
	Name, Address string
	Server        bool `json:",omitempty"`
}

// instances holds the node name of every instance of a service that is not critical, and of every instance whose node
// is in maintenance mode.
type instances struct{ healthy, drained []string }

// membership is the state of all agents.
type membership struct {
	// nodes holds the gossip members that have not left, by name.
	nodes map[string]node
	// alive and started have an entry for every member. started is "" if the agent is too old to publish it.
	alive   map[string]bool
	started map[string]string
	servers *clusterhealth.Servers
	// instances and probes cache the results of listInstances and probe.
	instances map[string]instances
	probes    map[string]error
}

func newMembership() *membership {
	return &membership{
		nodes: map[string]node{}, alive: map[string]bool{}, started: map[string]string{},
		instances: map[string]instances{}, probes: map[string]error{},
	}
}

// raftServer returns a node's entry in the Raft configuration, or nil.
func (m *membership) raftServer(name string) *health.Server {
	if i := slices.IndexFunc(m.servers.Raft, func(s *health.Server) bool { return s.Node == name }); i >= 0 {
		return m.servers.Raft[i]
	}
	return nil
}

// permission is an element of the request and response of /v1/internal/acl/authorize.
type permission struct {
	Resource, Segment, Access string
	Allow                     bool `json:",omitempty"`
}

// maxPermissions is the number of permissions that one request can check.
const maxPermissions = 64

// Serf's status codes.
const (
	statusAlive = 1
	statusLeft  = 3
)

// httpCluster implements cluster with the HTTP API.
type httpCluster struct {
	conn *cli.Conn
	api  *client.Client
}

func newHTTPCluster(conn *cli.Conn) *httpCluster {
	format := client.ErrorFormat{Status: client.ConsulStatusError}
	return &httpCluster{conn, client.NewHTTP(conn.LocalTransport(), format).Client}
}

// consistentRead returns the options of a read that a deposed leader cannot serve.
func consistentRead() client.Options { return client.Options{Query: url.Values{"consistent": {""}}} }

func (c *httpCluster) checkPermissions(ctx context.Context, required []permission) error {
	var missing []string
	for chunk := range slices.Chunk(required, maxPermissions) {
		var results []permission
		_, err := c.api.Post(ctx, "/v1/internal/acl/authorize", client.Options{Stale: true}, chunk, &results)
		if client.StatusCode(err) == http.StatusUnauthorized { // ACLs are disabled
			break
		}
		if err != nil {
			return cli.Failf("Error checking the token's permissions: %w", err)
		}
		for _, p := range results {
			if !p.Allow {
				text := fmt.Sprintf("%s:%s on %q", p.Resource, p.Access, p.Segment)
				missing = append(missing, strings.TrimSuffix(text, ` on ""`))
			}
		}
	}
	gaps := clusterhealth.ReadGaps(ctx, c.api, clusterhealth.Scope{}, true)
	if gaps.NodesHidden {
		missing = append(missing, "node:read on all nodes")
	}
	if gaps.ServicesHidden {
		missing = append(missing, "service:read on all services")
	}
	if len(missing) > 0 {
		return cli.FailKindf(failure.PermissionDenied, "Permission denied: the token lacks %s. Use a token that has "+
			"these permissions.", health.FormatNames(missing))
	}
	if gaps.Error != "" {
		return cli.Failf("Error checking the token's permissions: %s", gaps.Error)
	}
	queried, err := c.conn.AgentAt(ctx, "")
	if err != nil {
		return cli.Failf("Error reading the agent configuration: %w", err)
	}
	if dc := c.conn.QueryOptions(ctx).Datacenter; dc != "" && !strings.EqualFold(dc, queried.Datacenter) {
		return cli.Failf("Cannot roll datacenter %s through an agent in %s. Connect to an agent in %[1]s.",
			dc, queried.Datacenter)
	}
	return nil
}

func (c *httpCluster) readMembership(ctx context.Context) (*membership, error) {
	var members []*consulapi.AgentMember
	resp, err := c.api.Get(ctx, "/v1/agent/members", client.Options{}, &members)
	if err != nil {
		return nil, err
	}
	m := newMembership()
	for _, member := range members {
		if member.Status != statusLeft {
			m.nodes[member.Name] = node{member.Name, member.Addr, member.Tags["role"] == api.RoleServer}
		}
		m.alive[member.Name], m.started[member.Name] = member.Status == statusAlive, member.Tags[api.TagStarted]
	}
	m.servers, err = clusterhealth.ReadServers(ctx, c.api, members, resp.IsFiltered(), true)
	return m, err
}

func (c *httpCluster) listNodes(ctx context.Context, service, filter string) (names []string, err error) {
	path, o := "/v1/catalog/nodes", consistentRead()
	if service != "" {
		path = "/v1/catalog/service/" + url.PathEscape(service)
	} else {
		o.Query.Set("filter", filter)
	}
	var rows []struct{ Node string }
	_, err = c.api.Get(ctx, path, o, &rows)
	for _, row := range rows {
		names = append(names, row.Node)
	}
	return names, err
}

func (c *httpCluster) readNode(ctx context.Context, name string) (*nodeHealth, error) {
	var entry consulapi.CatalogNode
	if _, err := c.api.Get(ctx, "/v1/catalog/node/"+url.PathEscape(name), consistentRead(), &entry); err != nil {
		return nil, err
	}
	h := &nodeHealth{services: map[string]string{}}
	for id, s := range entry.Services {
		h.services[id] = s.Service
	}
	_, err := c.api.Get(ctx, "/v1/health/node/"+url.PathEscape(name), consistentRead(), &h.checks)
	return h, err
}

func (c *httpCluster) listInstances(ctx context.Context, service string) (nodes instances, err error) {
	var entries []consulapi.ServiceEntry
	_, err = c.api.Get(ctx, "/v1/health/service/"+url.PathEscape(service), consistentRead(), &entries)
	isMaintenance := func(c *consulapi.HealthCheck) bool { return c.CheckID == api.NodeMaintenanceCheckID }
	for _, e := range entries {
		if status := e.Checks.AggregatedStatus(); status == api.Passing || status == api.Warning {
			nodes.healthy = append(nodes.healthy, e.Node.Node)
		} else if slices.ContainsFunc(e.Checks, isMaintenance) {
			nodes.drained = append(nodes.drained, e.Node.Node)
		}
	}
	return nodes, err
}

// findAgent returns a node's agent. It is looked up every time, because the agent that relays requests restarts too.
func (c *httpCluster) findAgent(ctx context.Context, n node) (*agentconn.Agent, error) {
	queried, err := c.conn.AgentAt(ctx, "")
	if err != nil {
		return nil, err
	}
	return c.conn.AgentForNode(ctx, queried, &consulapi.Node{Node: n.Name, Address: n.Address}, "")
}

func (c *httpCluster) setMaintenance(ctx context.Context, n node, enable bool) error {
	agent, err := c.findAgent(ctx, n)
	if err != nil {
		return err
	}
	return agent.SetMaintenance(ctx, "", enable, api.RollMaintenanceReason)
}

func (c *httpCluster) probe(ctx context.Context, n node) error {
	agent, err := c.findAgent(ctx, n)
	if err != nil || !agent.IsForwarded() { // findAgent has read its settings
		return err
	}
	resp, err := agent.Monitor(ctx, "error", false) // the only read that agents forward
	if err != nil {
		return err
	}
	return resp.Body.Close()
}

func (c *httpCluster) transferLeadership(ctx context.Context, serverID string) error {
	o := client.Options{Query: url.Values{"id": {serverID}}}
	_, err := c.api.Post(ctx, "/v1/operator/raft/transfer-leader", o, nil, nil)
	return err
}

func (c *httpCluster) getKey(ctx context.Context, key string, stale bool) ([]byte, uint64, error) {
	o := consistentRead()
	if stale {
		o = client.Options{Stale: true}
	}
	var pairs []consulapi.KVPair
	_, err := c.api.Get(ctx, "/v1/kv/"+key, o, &pairs)
	switch {
	case agentconn.IsNotFound(err):
		return nil, 0, nil
	case len(pairs) == 0:
		return nil, 0, err
	}
	return pairs[0].Value, pairs[0].ModifyIndex, err
}

func (c *httpCluster) casKey(ctx context.Context, key string, value []byte, index uint64) (ok bool, err error) {
	method := http.MethodPut
	if value == nil {
		method = http.MethodDelete
	}
	o := client.Options{Query: url.Values{"cas": {strconv.FormatUint(index, 10)}}}
	_, err = c.api.Do(ctx, method, "/v1/kv/"+key, o, value, &ok)
	return ok, err
}
