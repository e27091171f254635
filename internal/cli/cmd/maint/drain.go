package maint

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/reason"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// drain sets the maintenance mode of a node through the agent of that node, which owns it.
type drain struct {
	conn   *cli.Conn
	change *cli.Change

	undo         bool
	reason, addr string
	timeout      time.Duration
}

// drainTime is the default time to wait until a node is no longer found.
const drainTime = 30 * time.Second

// NewDrainCommand returns `ctl drain`.
func NewDrainCommand(f *cli.Factory) *cobra.Command {
	d := &drain{}
	cmd := &cobra.Command{
		Use:   "drain [options] NODE",
		Short: "Put any node into maintenance mode and wait for DNS",
		Long: `Put a node into maintenance mode, from any machine. Show first which services would
have no healthy instance left, and ask for confirmation. Then wait until the catalog and
the DNS server of the queried agent no longer return the node's instances. Resolvers that
cache answers may return them until the TTL has passed.

Only the node's own agent can change its maintenance mode. The queried agent passes the
request on if the node has "remote_acts": true in its configuration. Otherwise the HTTP
API of the node's agent must be reachable from here. It is expected at the node's
address, with the port of the queried agent; -addr gives another address. If no agent
runs on the node, -undo removes the maintenance from the catalog, and the agent ends it
when it starts again.

Exit codes: 13 the node does not exist; 10 its agent cannot be reached; 15 the node is in
maintenance mode, but was still found after -timeout.`,
		Example: `ctl drain n2
ctl drain -reason "new disk" --yes n2
ctl drain --dry-run n2          # only show the effect
ctl drain -undo n2`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 1 && args[0] == "":
				return cli.Usagef(cmd, "the node name is empty")
			case len(args) != 1:
				return cli.Usagef(cmd, "exactly one node name is required, %d were given", len(args))
			case d.undo && d.reason != "":
				return cli.Usagef(cmd, "-reason cannot be combined with -undo")
			}
			return d.run(cmd.Context(), args[0])
		},
	}
	flags := cmd.Flags()
	flags.BoolVar(&d.undo, "undo", false, "end the maintenance mode")
	flags.StringVar(&d.reason, "reason", "", "`TEXT` that explains the reason, shown to other operators")
	flags.StringVar(&d.addr, "addr", "", "HTTP `ADDRESS` of the node's agent")
	flags.DurationVar(&d.timeout, "timeout", drainTime, "`TIME` to wait until the node is no longer found")
	d.conn = f.ConnectServer(cmd)
	d.change = f.Change(cmd, d.conn)
	cmd.ValidArgsFunction = d.conn.Complete(agentconn.LiveNodes, 1)
	cli.DetailedExit(cmd)
	return cmd
}

func (d *drain) run(ctx context.Context, name string) error {
	client, err := d.conn.Client()
	if err != nil {
		return err
	}
	node, asked, owner, err := d.find(ctx, client, name)
	if err != nil {
		return err
	}
	name = node.Node.Node
	before, err := d.maintenance(ctx, client, name)
	if err != nil {
		return err
	}
	if owner == nil {
		return d.endInCatalog(ctx, client, node.Node, before, "Node "+name)
	}
	if d.undo {
		if ok, err := d.change.Begin("end the maintenance of node %s", name); !ok {
			return err
		}
		if err := d.set(ctx, client, owner, name); err != nil {
			return err
		}
		if before == nil {
			return d.change.Made(name, "Node %s was not in maintenance.", name)
		}
		return d.change.Made(name, "Node %s is no longer in maintenance.", name)
	}
	found, lost, err := d.affected(ctx, client, node)
	if err != nil {
		return err
	}
	effect := "no service would lose its last healthy instance"
	if len(lost) > 0 {
		effect = "no healthy instance would be left of " + strings.Join(lost, ", ")
	}
	d.change.Ask()
	if ok, err := d.change.Begin("drain node %s (%s)", name, effect); !ok {
		return err
	}
	if err := d.set(ctx, client, owner, name); err != nil {
		return err
	}
	if before != nil { // the agent keeps the first reason
		if err := d.change.Printf("Node %s was already in maintenance, and its reason remains: %s", name, reason.ForCheck(before.CheckID, before.Output, before.Notes)); err != nil {
			return err
		}
	}
	// Another node may have been drained since the question.
	if lost, err = d.lost(ctx, client, name, found); err != nil {
		return err
	}
	if len(lost) > 0 {
		if err := d.change.Printf("No healthy instance is left of %s.", strings.Join(lost, ", ")); err != nil {
			return err
		}
	}
	remaining, dnsErr := d.awaitDNS(ctx, asked, found)
	after, err := d.maintenance(ctx, client, name)
	switch {
	case err != nil:
		return err
	case after == nil:
		return cli.Fail(failure.Conflict, "Node %s is no longer in maintenance: another operator has ended it.", name)
	case dnsErr != nil:
		return d.change.Made(name, "Node %s is in maintenance: the catalog no longer returns its instances. DNS could not be checked: %v", name, dnsErr)
	case remaining != "":
		return cli.Fail(failure.Timeout, "Node %s is in maintenance, but after %v the DNS server of agent %s still returns its instance of %s.", name, d.timeout, asked.Node, remaining)
	}
	return d.change.Made(name, "Node %s is in maintenance: the catalog and DNS no longer return its instances.", name)
}

// endInCatalog ends the maintenance mode of a node, or of a service on it, while no agent runs there: it
// removes check, which represents the mode, from the catalog. An agent that starts again ends the mode,
// too, because it drops what was removed from the catalog. check is nil if the mode is off; object names
// the node or service in messages.
func (d *drain) endInCatalog(ctx context.Context, client *api.Client, node *api.Node, check *api.HealthCheck, object string) error {
	if check == nil {
		return d.change.Made(node.Node, "%s was not in maintenance.", object)
	}
	if ok, err := d.change.Begin("remove the check %s of node %s from the catalog, because no agent runs there", check.CheckID, node.Node); !ok {
		return err
	}
	removal := &api.CatalogDeregistration{Node: node.Node, Datacenter: node.Datacenter, CheckID: check.CheckID}
	if _, err := client.Catalog().Deregister(removal, d.conn.Write(ctx)); err != nil {
		return cli.Failf("No agent runs on node %s, and the check %s cannot be removed from the catalog: %w", node.Node, check.CheckID, err)
	}
	return d.change.Made(node.Node, "%s is no longer in maintenance. No agent runs on the node, so the check was removed from the catalog.", object)
}

// maintenance returns the check that represents the maintenance mode of a node; nil if it is not in it.
func (d *drain) maintenance(ctx context.Context, client *api.Client, name string) (*api.HealthCheck, error) {
	return d.check(ctx, client, name, nodeCheck)
}

// check returns a check of a node, or nil.
func (d *drain) check(ctx context.Context, client *api.Client, name, id string) (*api.HealthCheck, error) {
	checks, _, err := client.Health().Node(name, d.conn.Query(ctx))
	if err != nil {
		return nil, cli.Failf("Error reading the checks of node %s: %w", name, err)
	}
	if i := slices.IndexFunc(checks, func(c *api.HealthCheck) bool { return c.CheckID == id }); i >= 0 {
		return checks[i], nil
	}
	return nil, nil
}

// find returns a node, the queried agent, and the agent of the node, which may be the same. owner is nil if
// no agent runs on the node and maintenance is to be ended, which is possible without it.
func (d *drain) find(ctx context.Context, client *api.Client, name string) (node *api.CatalogNode, asked, owner *agentconn.Agent, err error) {
	if node, _, err = client.Catalog().Node(name, d.conn.Query(ctx)); err != nil {
		return nil, nil, nil, cli.Failf("Error reading node %q: %w", name, err)
	}
	if node == nil {
		return nil, nil, nil, cli.Fail(failure.NotFound, "Node %q does not exist. `ctl catalog nodes` lists all nodes.", name)
	}
	if asked, err = d.conn.AgentAt(ctx, ""); err != nil {
		return nil, nil, nil, cli.Failf("Error reading the settings of the agent: %w", err)
	}
	if d.addr == "" {
		stopped, err := asked.Stopped(ctx, node.Node)
		switch {
		case err != nil:
			return nil, nil, nil, cli.Failf("Error looking for the agent of node %s: %w", node.Node.Node, err)
		case stopped != "" && d.undo:
			return node, asked, nil, nil
		case stopped != "":
			return nil, nil, nil, cli.Fail(failure.Unavailable, "Only the node's own agent can start its maintenance mode, but %s. Nothing was changed.", stopped)
		}
	}
	if owner, err = d.conn.AgentOf(ctx, asked, node.Node, d.addr); err != nil {
		return nil, nil, nil, cli.ExitAs(failure.Unavailable.ExitCode(), cli.Failf("Only the node's own agent can change its maintenance mode, but %w. Nothing was changed.", err))
	}
	return node, asked, owner, nil
}

// setService changes the maintenance mode of one service of a node.
func (d *drain) setService(ctx context.Context, name, service string) error {
	client, err := d.conn.Client()
	if err != nil {
		return err
	}
	node, _, owner, err := d.find(ctx, client, name)
	if err != nil {
		return err
	}
	if owner == nil {
		check, err := d.check(ctx, client, node.Node.Node, servicePrefix+service)
		if err != nil {
			return err
		}
		return d.endInCatalog(ctx, client, node.Node, check, fmt.Sprintf("Service %q on node %s", service, node.Node.Node))
	}
	verb := "enable"
	if d.undo {
		verb = "disable"
	}
	if ok, err := d.change.Begin("%s maintenance of service %q on node %s", verb, service, node.Node.Node); !ok {
		return err
	}
	if err := owner.SetMaintenance(ctx, service, !d.undo, d.reason); err != nil {
		return cli.Failf("Error setting service maintenance: %w", err)
	}
	return d.change.Made(service, "Service maintenance is now %sd for %q on node %s", verb, service, node.Node.Node)
}

// pollTime is the interval of checks whether a change has arrived.
const pollTime = 100 * time.Millisecond

// set changes the maintenance mode and waits until the catalog contains the change.
func (d *drain) set(ctx context.Context, client *api.Client, owner *agentconn.Agent, name string) error {
	if err := owner.SetMaintenance(ctx, "", !d.undo, d.reason); err != nil {
		if status, ok := errors.AsType[api.StatusError](err); ok && (status.Code == http.StatusConflict || status.Code == http.StatusServiceUnavailable) {
			return cli.Fail(failure.Unavailable, "The agent of node %s did not confirm the change: %s.", name, status.Body)
		}
		return cli.Failf("Error setting the maintenance of node %s: %w", name, err)
	}
	for end := time.Now().Add(d.timeout); ; backoff.Sleep(ctx, pollTime) {
		now, err := d.maintenance(ctx, client, name)
		if err != nil {
			return cli.Failf("The maintenance of node %s was set, but the catalog cannot be read: %w", name, err)
		}
		if (now == nil) == d.undo {
			return nil
		}
		if time.Now().After(end) {
			return cli.Fail(failure.Timeout, "The maintenance of node %s was set at its agent, but after %v the catalog does not contain the change: another operator has reverted it, or the agent cannot reach a server (see its log).", name, d.timeout)
		}
	}
}

// affected returns the services of node that DNS returns now, and the names of those that have no
// healthy instance on other nodes.
func (d *drain) affected(ctx context.Context, client *api.Client, node *api.CatalogNode) (found []dnsService, lost []string, err error) {
	var names []string
	for _, s := range node.Services {
		names = append(names, s.Service)
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		own, others, err := d.healthy(ctx, client, node.Node.Node, name)
		if err != nil {
			return nil, nil, err
		}
		if len(own) == 0 {
			continue
		}
		if len(others) == 0 {
			lost = append(lost, name)
		}
		// An address that other nodes have registered, too, remains in DNS.
		own = slices.DeleteFunc(own, func(t dnsTarget) bool { return slices.Contains(others, t) })
		found = append(found, dnsService{name: name, datacenter: node.Node.Datacenter, targets: own})
	}
	return found, lost, nil
}

// lost returns the names of the services that have no healthy instance on other nodes.
func (d *drain) lost(ctx context.Context, client *api.Client, node string, services []dnsService) (names []string, err error) {
	for _, s := range services {
		_, others, err := d.healthy(ctx, client, node, s.name)
		if err != nil {
			return nil, err
		}
		if len(others) == 0 {
			names = append(names, s.name)
		}
	}
	return names, nil
}

// healthy returns the healthy instances of a service on the node and on others.
func (d *drain) healthy(ctx context.Context, client *api.Client, node, service string) (own, others []dnsTarget, err error) {
	entries, _, err := client.Health().Service(service, "", false, d.conn.Query(ctx))
	if err != nil {
		return nil, nil, cli.Failf("Error reading the health of service %q: %w", service, err)
	}
	for _, e := range entries {
		switch {
		case e.Checks.AggregatedStatus() == api.HealthCritical, e.Checks.AggregatedStatus() == api.HealthMaint:
		case e.Node.Node == node:
			own = append(own, targetOf(e))
		default:
			others = append(others, targetOf(e))
		}
	}
	return own, others, nil
}
