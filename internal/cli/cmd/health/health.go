// Package health implements `ctl health`, which shows the health of a cluster, service or node.
//
// It only reads, and shows problems first. Consul has no such command, so exit codes are detailed: 16 means that a
// check is critical, and 3 that the data does not rule it out. Warnings and maintenance mode are shown but do not count
// as problems.
package health

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/clusterhealth"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

type options struct {
	conn   *cli.Conn
	out    *cli.Output
	watch  *cli.Watch
	peer   string
	errOut io.Writer
}

// NewCommand returns `ctl health`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &options{}
	cmd := &cobra.Command{
		Use:        "health [options] [service NAME|node NAME]",
		SuggestFor: []string{"status"},
		Short:      "Show the health of the cluster, a service or a node",
		Long: `Show the health of the cluster: its leader, its members, how many services and
checks are passing, and every check that is not, the worst first. Without a leader,
show the last state that the agent's server has.

With "service NAME", show the checks of all instances of a service and of the
nodes they are on; with "node NAME", those of a node and of all services on it;
the worst first. With -peer, the service is one that another cluster exports to this one;
its instances have one check each, without a reason.

The reason is the part of a check's output that explains the failure; -o wide shows the
whole output. Only a terminal shortens the reason, to its width.

Exit codes: 0 nothing is critical; 16 a check is critical or, for the cluster, a
member has failed or there is no leader; 13 the service or node does not exist;
3 unknown: nothing visible is critical, but the data is filtered by ACLs, stale or out
of sync. A verdict needs node:read and service:read for everything that it covers.
Warnings and maintenance are shown, but exit 0; checks that fail on a node in maintenance
count as maintenance. With --watch, changes of checks are
shown at once, those of the leader and the members within 2 s.`,
		Example: `ctl health
ctl health -o wide
ctl health -o json
ctl health service web
ctl health service -peer west web
ctl health node n2`,
		RunE: func(cmd *cobra.Command, args []string) error {
			o.errOut = f.Streams.Err
			switch {
			case o.peer != "" && (len(args) == 0 || args[0] != "service"):
				return cli.Usagef(cmd, "-peer requires service NAME: other clusters share only services")
			case len(args) == 0:
				return o.runClusterSummary(cmd.Context())
			case args[0] != "service" && args[0] != "node":
				return cli.Usagef(cmd, "unknown object %q: use service NAME or node NAME", args[0])
			case len(args) != 2 || args[1] == "":
				return cli.Usagef(cmd, "exactly one %s name is required, %d were given", args[0], len(args)-1)
			case args[0] == "service":
				return o.showServiceOrNodeChecks(cmd.Context(), clusterhealth.Scope{Service: args[1]}, fetchServiceChecks)
			default:
				return o.showServiceOrNodeChecks(cmd.Context(), clusterhealth.Scope{Node: args[1]}, fetchNodeChecks)
			}
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
			switch {
			case len(args) == 0:
				return []cobra.Completion{"service", "node"}, cobra.ShellCompDirectiveNoFileComp
			case len(args) == 1 && args[0] == "service":
				return o.conn.Complete(agentconn.ServiceNames, 2)(cmd, args, typed)
			case len(args) == 1 && args[0] == "node":
				return o.conn.Complete(agentconn.NodeNames, 2)(cmd, args, typed)
			default:
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
		},
	}
	cmd.Flags().StringVar(&o.peer, "peer", "", "the service of the other cluster `NAME`")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.conn.CompleteFlag(cmd, "peer", agentconn.PeeringNames)
	o.watch = f.Watch(cmd, o.out, o.conn)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

// fetchChecksFunc returns the checks of the named service or node. It fails with NotFound if that does not exist.
type fetchChecksFunc func(client *api.Client, name string, q *api.QueryOptions) (api.HealthChecks, *api.QueryMeta, error)

// showServiceOrNodeChecks shows the checks of one service or node.
func (o *options) showServiceOrNodeChecks(ctx context.Context, scope clusterhealth.Scope, fetch fetchChecksFunc) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	var verdict error
	_, err = cli.Read(ctx, o.watch, checkView, evaluatedCheck.key, func(q *api.QueryOptions) ([]evaluatedCheck, *api.QueryMeta, error) {
		var (
			list     api.HealthChecks
			meta     *api.QueryMeta
			filtered bool
		)
		q.Peer = o.peer
		gaps, err := clusterhealth.QueryWithGaps(o.conn.API().Client, scope, q, func() (err error) {
			o.conn.ClearIncomplete() // left by the requests that detect gaps
			list, meta, err = fetch(client, cmp.Or(scope.Service, scope.Node), q)
			filtered = o.conn.Incomplete()
			return err
		})
		if o.peer != "" { // ACL rules and registrations for local names do not apply to imported services
			gaps = health.Gaps{NoLeader: gaps.NoLeader, Error: gaps.Error}
			gaps.ServicesHidden = filtered
		}
		if gaps.Any() && len(list) == 0 && q.WaitIndex == 0 && (err == nil || failure.Is(err, failure.NotFound)) {
			return nil, nil, cli.UnknownStateError(gaps.String()) // it may exist, and have checks
		}
		if err != nil {
			return nil, nil, err
		}
		if scope.Service != "" && o.peer == "" && q.WaitIndex == 0 {
			if note := clusterhealth.DescribeFailingProxies(q.Context(), o.conn.API().Client, scope.Service, gaps); note != "" {
				fmt.Fprintf(o.errOut, "Warning: %s.\n", note)
			}
		}
		if !gaps.Any() {
			o.conn.ClearIncomplete()
		}
		checks := withEffectiveStates(list, gaps)
		slices.SortFunc(checks, compareWorstFirst)
		seen := health.OK
		if len(checks) > 0 && checks[0].state == api.HealthCritical {
			seen = health.Critical
		}
		verdict = exitErrorForVerdict(gaps.Verdict(seen), cli.UnknownStateError(gaps.String()))
		return checks, meta, nil
	})
	return cmp.Or(err, verdict)
}

// exitErrorForVerdict maps a verdict to the error that sets the command's exit code.
func exitErrorForVerdict(verdict health.Level, ifUnknown error) error {
	switch verdict {
	case health.Critical:
		return cli.ErrUnhealthy
	case health.Unknown:
		return ifUnknown
	default:
		return nil
	}
}

func fetchServiceChecks(client *api.Client, name string, q *api.QueryOptions) (api.HealthChecks, *api.QueryMeta, error) {
	instances, meta, err := client.Health().Service(name, "", false, q)
	switch {
	case err != nil:
		return nil, nil, cli.Failf("Error reading the health of service %q: %w", name, err)
	case len(instances) == 0 && q.WaitIndex == 0 && q.Peer != "":
		return nil, nil, cli.FailKindf(failure.NotFound, "The cluster %q exports no service %q. `ctl services list -peer %s` lists its services.", q.Peer, name, q.Peer)
	case len(instances) == 0 && q.WaitIndex == 0:
		return nil, nil, cli.FailKindf(failure.NotFound, "Service %q does not exist. `ctl services list` lists all services.", name)
	}
	var checks api.HealthChecks
	seen := map[string]bool{} // a node's checks occur once for each of its instances
	for _, i := range instances {
		for _, c := range i.Checks {
			if !seen[nodeAndCheckID(c)] {
				seen[nodeAndCheckID(c)] = true
				checks = append(checks, c)
			}
		}
	}
	return checks, meta, nil
}

func fetchNodeChecks(client *api.Client, name string, q *api.QueryOptions) (api.HealthChecks, *api.QueryMeta, error) {
	checks, meta, err := client.Health().Node(name, q)
	if err == nil && len(checks) == 0 && q.WaitIndex == 0 {
		// A node may have no checks: only the catalog shows whether it exists.
		var node *api.CatalogNode
		if node, _, err = client.Catalog().Node(name, q); err == nil && node == nil {
			return nil, nil, cli.FailKindf(failure.NotFound, "Node %q does not exist. `ctl catalog nodes` lists all nodes.", name)
		}
	}
	if err != nil {
		return nil, nil, cli.Failf("Error reading the health of node %q: %w", name, err)
	}
	return checks, meta, nil
}

func nodeAndCheckID(c *api.HealthCheck) string { return c.Node + "/" + c.CheckID }

// evaluatedCheck is a check with its effective state. As in `ctl check`, a failing check counts as maintenance if its
// node or instance is in maintenance mode.
type evaluatedCheck struct {
	*api.HealthCheck
	state string
}

func (c evaluatedCheck) key() string { return nodeAndCheckID(c.HealthCheck) }

// stateUnknown replaces the status of a passing check if that status is stale or out of sync.
const stateUnknown = "unknown"

func withEffectiveStates(list api.HealthChecks, gaps health.Gaps) []evaluatedCheck {
	all := make([]health.Check, len(list))
	for i, c := range list {
		all[i] = health.Check{Node: c.Node, CheckID: c.CheckID, ServiceID: c.ServiceID}
	}
	services := health.EvaluateServices(slices.Values(all), nil, gaps)
	checks := make([]evaluatedCheck, len(list))
	for i, c := range list {
		checks[i] = evaluatedCheck{c, c.Status}
		switch passing := c.Status == api.HealthPassing; {
		case !passing && services.IsUnderMaintenance(c.Node, c.ServiceID):
			checks[i].state = api.HealthMaint
		case passing && gaps.ForCheck(c.Node, c.ServiceName, c.CheckID).Any():
			c.Status, checks[i].state = stateUnknown, stateUnknown
		}
	}
	return checks
}

func shortFailureReason(c evaluatedCheck) string {
	return health.ShortCheckReason(c.CheckID, c.Output, c.Notes)
}

// statesBySeverity lists the states of checks in descending order of severity.
var statesBySeverity = []string{api.HealthCritical, api.HealthWarning, stateUnknown, api.HealthMaint, api.HealthPassing}

func compareWorstFirst(a, b evaluatedCheck) int {
	return cmp.Or(
		cmp.Compare(slices.Index(statesBySeverity, a.state), slices.Index(statesBySeverity, b.state)),
		strings.Compare(a.Node, b.Node), strings.Compare(a.ServiceID, b.ServiceID), strings.Compare(a.CheckID, b.CheckID))
}

func stateTone(state string) iostreams.Tone {
	switch state {
	case api.HealthPassing:
		return iostreams.Good
	case api.HealthCritical:
		return iostreams.Bad
	default:
		return iostreams.Warn
	}
}

var checkView = cli.View[evaluatedCheck]{
	Empty: "There are no checks.",
	Name:  evaluatedCheck.key,
	Columns: []cli.Column[evaluatedCheck]{
		{Name: "State", Value: func(c evaluatedCheck) string { return c.state }, Tone: func(c evaluatedCheck) iostreams.Tone { return stateTone(c.state) }},
		{Name: "Node", Value: func(c evaluatedCheck) string { return c.Node }},
		{Name: "Service", Value: func(c evaluatedCheck) string { return c.ServiceID }},
		{Name: "Check", Value: func(c evaluatedCheck) string { return c.CheckID }},
		{Name: "Reason", Fit: true, Value: shortFailureReason},
		{Name: "Notes", Wide: true, Value: func(c evaluatedCheck) string { return strings.TrimSpace(c.Notes) }},
		{Name: "Output", Wide: true, Value: func(c evaluatedCheck) string { return strings.TrimSpace(c.Output) }},
	},
}

// stateCounts holds the number of objects in each state.
type stateCounts struct {
	Total       int
	Passing     int
	Warning     int
	Critical    int
	Maintenance int
	Unknown     int
}

func (c *stateCounts) add(state string) {
	c.Total++
	switch state {
	case api.HealthPassing:
		c.Passing++
	case api.HealthWarning:
		c.Warning++
	case api.HealthMaint:
		c.Maintenance++
	case stateUnknown:
		c.Unknown++
	default:
		c.Critical++
	}
}

// writeSummaryLine writes "12: 10 passing, 2 critical", without states that have no objects. aclFiltered means that
// ACLs may hide more objects.
func (c stateCounts) writeSummaryLine(w io.Writer, label string, aclFiltered bool) {
	if aclFiltered && c.Total == 0 {
		fmt.Fprintf(w, "%-10s unknown\n", label)
		return
	}
	fmt.Fprintf(w, "%-10s %d", label, c.Total)
	if aclFiltered {
		fmt.Fprint(w, " visible")
	}
	separator := ": "
	for _, part := range []struct {
		n     int
		state string
	}{{c.Passing, "passing"}, {c.Warning, "warning"}, {c.Critical, "critical"}, {c.Maintenance, "in maintenance"}, {c.Unknown, "unknown"}} {
		if part.n > 0 {
			fmt.Fprintf(w, "%s%d %s", separator, part.n, part.state)
			separator = ", "
		}
	}
	fmt.Fprintln(w)
}
