package maint

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	consulapi "github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// drainOptions sets a node's maintenance mode through the node's agent, which owns that state.
type drainOptions struct {
	conn   *cli.Conn
	change *cli.Change

	undo         bool
	reason, addr string
	timeout      time.Duration
}

// defaultDrainTimeout is the default time to wait until a node is no longer discoverable.
const defaultDrainTimeout = 30 * time.Second

// NewDrainCommand returns `ctl drain`.
func NewDrainCommand(f *cli.Factory) *cobra.Command {
	d := &drainOptions{}
	cmd := &cobra.Command{
		Use:   "drain [options] NODE",
		Short: "Put any node into maintenance mode and wait for DNS",
		Long: `Put a node into maintenance mode. You can run this command on any host. The
command first lists the services that would be left without a healthy instance
and asks you to confirm. It then waits until the node's instances disappear from
the catalog and from the queried agent's DNS responses. Caching resolvers may
keep returning the instances until the TTL expires.

Only the agent on a node can change that node's maintenance mode. If the node
has "remote_operations": true in its configuration, the agent that you connect
to forwards the request. Otherwise, the command connects directly to the node's
HTTP API, assuming that all agents use the same port. Use -addr to specify a
different address.

Use -undo to end maintenance mode. If the node's agent is down, -undo removes
the maintenance check from the catalog. The agent then leaves maintenance mode
when it restarts.

Exit codes:

  10  the node's agent is unreachable
  13  the node was not found
  15  the node is in maintenance mode, but still discoverable after -timeout`,
		Example: `ctl drain n2
ctl drain -reason "new disk" --yes n2
ctl drain --dry-run n2          # preview the effect
ctl drain -undo n2`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 1 && args[0] == "":
				return cli.Usagef(cmd, "the node name must not be empty")
			case len(args) != 1:
				return cli.Usagef(cmd, "expected exactly one node name, got %d", len(args))
			case d.undo && d.reason != "":
				return cli.Usagef(cmd, "-reason and -undo are mutually exclusive")
			}
			return d.runDrain(cmd.Context(), args[0])
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&d.undo, "undo", false, "take the node out of maintenance mode")
	flags.StringVar(&d.reason, "reason", "", "`TEXT` describing the reason for the maintenance, shown to other operators")
	flags.StringVar(&d.addr, "addr", "", "HTTP `ADDRESS` of the node's agent")
	flags.DurationVar(&d.timeout, "timeout", defaultDrainTimeout, "maximum `DURATION` to wait for the node to disappear from service discovery")
	d.conn = f.ConnectServer(cmd)
	d.change = f.Change(cmd, d.conn)
	cmd.ValidArgsFunction = d.conn.Complete(agentconn.NodeNames, 1)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

func (d *drainOptions) runDrain(ctx context.Context, name string) error {
	client, err := d.conn.Client()
	if err != nil {
		return err
	}
	node, queried, nodeAgent, err := d.findNodeAndAgents(ctx, client, name)
	if err != nil {
		return err
	}
	name = node.Node.Node
	before, err := d.fetchMaintenanceCheck(ctx, client, name)
	if err != nil {
		return err
	}
	if nodeAgent == nil {
		return d.endMaintenanceViaCatalog(ctx, client, node.Node, before, "Node "+name)
	}
	if d.undo {
		if ok, err := d.change.Begin("take node %s out of maintenance mode", name); !ok {
			return err
		}
		if err := d.setNodeMaintenanceAndWait(ctx, client, nodeAgent, name); err != nil {
			return err
		}
		if before == nil {
			return d.change.Record(name, "Node %s was not in maintenance mode.", name)
		}
		return d.change.Record(name, "Node %s is no longer in maintenance mode.", name)
	}
	found, lost, err := d.findAffectedServices(ctx, client, node)
	if err != nil {
		return err
	}
	effect := "no service would lose its last healthy instance"
	if len(lost) > 0 {
		effect = "these services would have no healthy instance: " + strings.Join(lost, ", ")
	}
	d.change.RequireConfirmation()
	if ok, err := d.change.Begin("drain node %s (%s)", name, effect); !ok {
		return err
	}
	if err := d.setNodeMaintenanceAndWait(ctx, client, nodeAgent, name); err != nil {
		return err
	}
	if d.takesOver(before) {
		err = d.change.Printf("Node %s was drained by `ctl roll`. The roll will now leave it in maintenance mode.", name)
	} else if before != nil { // the agent keeps the first reason
		err = d.change.Printf("Node %s was already in maintenance mode. Keeping the original reason: %s", name, health.ShortCheckReason(before.CheckID, before.Output, before.Notes))
	}
	if err != nil {
		return err
	}
	// Another node may have been drained since the prompt.
	if lost, err = d.servicesWithoutOtherInstances(ctx, client, name, found); err != nil {
		return err
	}
	if len(lost) > 0 {
		if err := d.change.Printf("These services now have no healthy instance: %s.", strings.Join(lost, ", ")); err != nil {
			return err
		}
	}
	remaining, dnsErr := d.waitForDNSRemoval(ctx, queried, found)
	after, err := d.fetchMaintenanceCheck(ctx, client, name)
	switch {
	case err != nil:
		return err
	case after == nil:
		return cli.FailKindf(failure.Conflict, "Node %s is no longer in maintenance mode: another operator disabled it.", name)
	case dnsErr != nil:
		return d.change.Record(name, "Node %s is in maintenance mode, and the catalog no longer returns its instances. DNS "+
			"could not be checked: %v", name, dnsErr)
	case remaining != "":
		return cli.FailKindf(failure.Timeout, "Node %s is in maintenance mode but is still discoverable. After %v, DNS on "+
			"agent %s still returns the node's instance of %s.", name, d.timeout, queried.Node, remaining)
	}
	return d.change.Record(name, "Node %s is in maintenance mode. The catalog and DNS no longer return its instances.", name)
}

// takesOver reports whether this command should replace check, which may be nil, because a roll has created it.
func (d *drainOptions) takesOver(check *consulapi.HealthCheck) bool {
	return !d.undo && check != nil && check.Notes == api.RollMaintenanceReason && check.Notes != d.reason
}

// endMaintenanceViaCatalog disables maintenance mode for a node without a running agent, or for a service on it, by
// removing the maintenance check from the catalog. A restarted agent disables the mode too, because it drops what was
// removed from the catalog. check is nil if the mode is off; subject names the node or service in messages.
func (d *drainOptions) endMaintenanceViaCatalog(ctx context.Context, client *consulapi.Client, node *consulapi.Node, check *consulapi.HealthCheck, subject string) error {
	if check == nil {
		return d.change.Record(node.Node, "%s was not in maintenance mode.", subject)
	}
	if ok, err := d.change.Begin("remove check %s on node %s from the catalog, because no agent is running on the node", check.CheckID, node.Node); !ok {
		return err
	}
	removal := &consulapi.CatalogDeregistration{Node: node.Node, Datacenter: node.Datacenter, CheckID: check.CheckID}
	if _, err := client.Catalog().Deregister(removal, d.conn.WriteOptions(ctx)); err != nil {
		return cli.Failf("No agent is running on node %s, and check %s could not be removed from the catalog: %w", node.Node, check.CheckID, err)
	}
	return d.change.Record(node.Node, "%s is no longer in maintenance mode. No agent is running on the node, so the "+
		"maintenance check was removed from the catalog.", subject)
}

// fetchMaintenanceCheck returns a node's maintenance check, or nil if it is not in maintenance mode.
func (d *drainOptions) fetchMaintenanceCheck(ctx context.Context, client *consulapi.Client, nodeName string) (*consulapi.HealthCheck, error) {
	return d.fetchNodeCheck(ctx, client, nodeName, api.NodeMaintenanceCheckID)
}

// fetchNodeCheck returns one of a node's checks, or nil.
func (d *drainOptions) fetchNodeCheck(ctx context.Context, client *consulapi.Client, nodeName, checkID string) (*consulapi.HealthCheck, error) {
	checks, _, err := client.Health().Node(nodeName, d.conn.QueryOptions(ctx))
	if err != nil {
		return nil, cli.Failf("Error reading checks for node %s: %w", nodeName, err)
	}
	if i := slices.IndexFunc(checks, func(c *consulapi.HealthCheck) bool { return c.CheckID == checkID }); i >= 0 {
		return checks[i], nil
	}
	return nil, nil
}

// findNodeAndAgents returns a node, the queried agent and the node's agent, which may be the same. nodeAgent is nil if
// no agent runs on the node and maintenance is being disabled, which works without one.
func (d *drainOptions) findNodeAndAgents(ctx context.Context, client *consulapi.Client, nodeName string) (node *consulapi.CatalogNode, queried, nodeAgent *agentconn.Agent, err error) {
	if node, err = cli.NodeByName(client, nodeName, d.conn.QueryOptions(ctx)); err != nil {
		return nil, nil, nil, cli.Failf("Error reading node %q: %w", nodeName, err)
	}
	if node == nil {
		return nil, nil, nil, cli.FailKindf(failure.NotFound, "Node %q not found. Run `ctl catalog nodes` to list all nodes.", nodeName)
	}
	if queried, err = d.conn.AgentAt(ctx, ""); err != nil {
		return nil, nil, nil, cli.Failf("Error reading the agent configuration: %w", err)
	}
	if d.addr == "" {
		stopped, err := queried.StoppedReason(ctx, node.Node)
		switch {
		case err != nil:
			return nil, nil, nil, cli.Failf("Error locating the agent for node %s: %w", node.Node.Node, err)
		case stopped != "" && d.undo:
			return node, queried, nil, nil
		case stopped != "":
			return nil, nil, nil, cli.FailKindf(failure.Unavailable, "Cannot enable maintenance mode: %s. Nothing was changed.", stopped)
		}
	}
	if nodeAgent, err = d.conn.AgentForNode(ctx, queried, node.Node, d.addr); err != nil {
		return nil, nil, nil, cli.ExitWithCode(failure.Unavailable.ExitCode(), cli.Failf("Cannot change maintenance mode: %w. Nothing was changed.", err))
	}
	return node, queried, nodeAgent, nil
}

func (d *drainOptions) setServiceMaintenance(ctx context.Context, nodeName, service string) error {
	client, err := d.conn.Client()
	if err != nil {
		return err
	}
	node, _, nodeAgent, err := d.findNodeAndAgents(ctx, client, nodeName)
	if err != nil {
		return err
	}
	if nodeAgent == nil {
		check, err := d.fetchNodeCheck(ctx, client, node.Node.Node, api.ServiceMaintenanceCheckPrefix+service)
		if err != nil {
			return err
		}
		return d.endMaintenanceViaCatalog(ctx, client, node.Node, check, fmt.Sprintf("Service %q on node %s", service, node.Node.Node))
	}
	verb := "enable"
	if d.undo {
		verb = "disable"
	}
	if ok, err := d.change.Begin("%s maintenance mode for service %q on node %s", verb, service, node.Node.Node); !ok {
		return err
	}
	if err := nodeAgent.SetMaintenance(ctx, service, !d.undo, d.reason); err != nil {
		return cli.Failf("Error setting service maintenance: %w", err)
	}
	return d.change.Record(service, "Service maintenance is now %sd for %q on node %s", verb, service, node.Node.Node)
}

// pollInterval is how often to check whether a change has propagated.
const pollInterval = 100 * time.Millisecond

// setNodeMaintenanceAndWait changes the maintenance mode and waits until the catalog reflects it.
func (d *drainOptions) setNodeMaintenanceAndWait(ctx context.Context, client *consulapi.Client, nodeAgent *agentconn.Agent, nodeName string) error {
	if err := nodeAgent.SetMaintenance(ctx, "", !d.undo, d.reason); err != nil {
		if status, ok := errors.AsType[consulapi.StatusError](err); ok && (status.Code == http.StatusConflict || status.Code == http.StatusServiceUnavailable) {
			return cli.FailKindf(failure.Unavailable, "The agent on node %s did not confirm the change: %s.", nodeName, status.Body)
		}
		return cli.Failf("Error setting maintenance mode on node %s: %w", nodeName, err)
	}
	for deadline := time.Now().Add(d.timeout); ; backoff.Sleep(ctx, pollInterval) {
		check, err := d.fetchMaintenanceCheck(ctx, client, nodeName)
		if err != nil {
			return cli.Failf("Maintenance mode was changed on node %s, but the catalog could not be read: %w", nodeName, err)
		}
		if d.takesOver(check) { // the agent updates the catalog before it responds
			return cli.FailKindf(failure.Conflict, "Node %s is still drained by `ctl roll`, which will return it to "+
				"service. Its agent may be too old to change the reason. Drain the node again after its turn in the roll.", nodeName)
		}
		if (check == nil) == d.undo {
			return nil
		}
		if time.Now().After(deadline) {
			return cli.FailKindf(failure.Timeout, "Maintenance mode was changed on node %s, but the catalog still does not "+
				"show the change after %v. Either another operator reverted it, or the agent cannot reach a server (check the agent log).", nodeName, d.timeout)
		}
	}
}

// findAffectedServices returns the node's services that DNS currently returns, and the names of those that have no
// healthy instance on other nodes.
func (d *drainOptions) findAffectedServices(ctx context.Context, client *consulapi.Client, node *consulapi.CatalogNode) (inDNS []dnsService, withoutOtherInstances []string, err error) {
	var names []string
	for _, s := range node.Services {
		names = append(names, s.Service)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		onNode, others, err := d.fetchHealthySRVTargets(ctx, client, node.Node.Node, name)
		if err != nil {
			return nil, nil, err
		}
		if len(onNode) == 0 {
			continue
		}
		if len(others) == 0 {
			withoutOtherInstances = append(withoutOtherInstances, name)
		}
		// An address that other nodes have also registered remains in DNS.
		onNode = slices.DeleteFunc(onNode, func(t dnsTarget) bool { return slices.Contains(others, t) })
		inDNS = append(inDNS, dnsService{name: name, datacenter: node.Node.Datacenter, targets: onNode})
	}
	return inDNS, withoutOtherInstances, nil
}

// servicesWithoutOtherInstances returns the names of the services that have no healthy instance on other nodes.
func (d *drainOptions) servicesWithoutOtherInstances(ctx context.Context, client *consulapi.Client, node string, services []dnsService) (names []string, err error) {
	for _, s := range services {
		_, others, err := d.fetchHealthySRVTargets(ctx, client, node, s.name)
		if err != nil {
			return nil, err
		}
		if len(others) == 0 {
			names = append(names, s.name)
		}
	}
	return names, nil
}

// fetchHealthySRVTargets returns the healthy instances of a service on the node and on others.
func (d *drainOptions) fetchHealthySRVTargets(ctx context.Context, client *consulapi.Client, node, service string) (onNode, others []dnsTarget, err error) {
	entries, _, err := client.Health().Service(service, "", false, d.conn.QueryOptions(ctx))
	if err != nil {
		return nil, nil, cli.Failf("Error reading the health of service %q: %w", service, err)
	}
	for _, e := range entries {
		switch {
		case e.Checks.AggregatedStatus() == api.Critical, e.Checks.AggregatedStatus() == api.Maintenance:
		case e.Node.Node == node:
			onNode = append(onNode, srvTargetFor(e))
		default:
			others = append(others, srvTargetFor(e))
		}
	}
	return onNode, others, nil
}
