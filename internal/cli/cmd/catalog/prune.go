package catalog

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
	consulapi "github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

type pruneOptions struct {
	conn        *cli.Conn
	change      *cli.Change
	criticalFor time.Duration
}

func newPruneCommand(f *cli.Factory) *cobra.Command {
	o := &pruneOptions{}
	cmd := &cobra.Command{
		Use:   "prune [options]",
		Short: "Remove nodes and services that stay critical",
		Long: `Remove service instances that have been failing for a long time. An instance is
removed if one of its service checks has been critical for at least the
--critical-for duration. If a node's agent has been down that long, the node is
removed with all its services and checks. Use --dry-run to print the equivalent
commands without running them.

A check is ignored if the servers have no record of when it became critical.`,
		Example: `ctl catalog prune -critical-for=1h -dry-run
ctl catalog prune -critical-for=72h -yes`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context()) },
	}
	cmd.Flags().DurationVar(&o.criticalFor, "critical-for", 0, "only include entries that have been critical for at least "+
		"`DURATION`, such as 1h")
	o.conn = f.ConnectServer(cmd)
	o.change = f.Change(cmd, o.conn)
	o.change.RequireConfirmation()
	return cmd
}

// pruneCandidate is a node or service instance to remove.
type pruneCandidate struct {
	Node      string
	ServiceID string `json:",omitempty"` // empty for a node
	Checks    []string
	Services  []string  `json:",omitempty"` // services on the node
	Since     time.Time // when the first of its checks became critical
	Seconds   int64
	Command   string // equivalent command
}

func (l *pruneCandidate) displayName() string {
	if l.ServiceID == "" {
		return "node " + l.Node
	}
	return fmt.Sprintf("service %s on %s", l.ServiceID, l.Node)
}

var candidatesView = cli.View[*pruneCandidate]{
	Name:  (*pruneCandidate).displayName,
	Empty: "No nodes or services have been critical for that long.",
	Line: func(w io.Writer, _ int, l *pruneCandidate) {
		fmt.Fprintf(w, "%s  # critical for %s: %s", l.Command, time.Duration(l.Seconds)*time.Second, strings.Join(l.Checks, ", "))
		if len(l.Services) > 0 {
			fmt.Fprintf(w, "; also removes: %s", strings.Join(l.Services, ", "))
		}
		fmt.Fprintln(w)
	},
	Columns: []cli.Column[*pruneCandidate]{
		{Name: "Node", Value: func(l *pruneCandidate) string { return l.Node }},
		{Name: "ServiceID", Value: func(l *pruneCandidate) string { return l.ServiceID }},
		{Name: "Critical for", Value: func(l *pruneCandidate) string { return (time.Duration(l.Seconds) * time.Second).String() }},
		{Name: "Checks", Value: func(l *pruneCandidate) string { return strings.Join(l.Checks, ",") }},
		{Name: "Command", Value: func(l *pruneCandidate) string { return l.Command }},
	},
}

func (o *pruneOptions) run(ctx context.Context) error {
	if o.criticalFor <= 0 {
		return cli.Failf("Error! Missing -critical-for: specify how long a check must have been critical, such as -critical-for=1h")
	}
	list, err := o.findCandidates(ctx)
	if err != nil {
		return err
	}
	if o.change.DryRun() || len(list) == 0 {
		return cli.Show(o.change.List(), candidatesView, list)
	}
	var names []string
	for _, l := range list {
		names = append(names, l.displayName())
	}
	if ok, err := o.change.Begin("remove %s", strings.Join(names, ", ")); !ok {
		return err
	}
	// Read the checks again: some may have recovered while the operator was confirming.
	current, err := o.findCandidates(ctx)
	if err != nil {
		return err
	}
	stillCritical := map[string]bool{}
	for _, l := range current {
		stillCritical[l.Command] = true
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	for _, l := range list {
		if !stillCritical[l.Command] {
			if err := o.change.Printf("Skipped %s: no longer critical", l.displayName()); err != nil {
				return err
			}
			continue
		}
		if err := o.removeCandidate(ctx, client, l); err != nil {
			return cli.Failf("Error removing %s: %w", l.displayName(), err)
		}
		if err := o.change.Printf("Removed %s", l.displayName()); err != nil {
			return err
		}
	}
	return nil
}

func (o *pruneOptions) removeCandidate(ctx context.Context, client *consulapi.Client, l *pruneCandidate) error {
	if l.ServiceID == "" {
		return client.Agent().ForceLeaveOptions(l.Node, consulapi.ForceLeaveOpts{Prune: true}, o.conn.QueryOptions(ctx))
	}
	_, err := client.Catalog().Deregister(&consulapi.CatalogDeregistration{Node: l.Node, ServiceID: l.ServiceID}, o.conn.WriteOptions(ctx))
	return err
}

// findCandidates returns the nodes and services that have been critical for long enough, nodes first.
func (o *pruneOptions) findCandidates(ctx context.Context) ([]*pruneCandidate, error) {
	checks, err := o.listLongCriticalChecks(ctx)
	if err != nil {
		return nil, err
	}
	dead, found := map[string]bool{}, map[string]*pruneCandidate{}
	for _, c := range checks {
		if c.CheckID == api.SerfHealthCheckID {
			dead[c.Node] = true
		}
	}
	for _, c := range checks {
		l := &pruneCandidate{Node: c.Node, ServiceID: c.ServiceID, Since: c.Since, Seconds: c.Seconds}
		switch {
		case c.CheckID == api.SerfHealthCheckID:
			l.Command = "ctl force-leave -prune " + shellquote.Quote(c.Node)
		case c.ServiceID == "" || c.ServiceID == api.ConsulService || dead[c.Node]:
			continue // node checks other than serfHealth are not about the agent
		default:
			l.Command = fmt.Sprintf("ctl services deregister -node=%s -id=%s", shellquote.Quote(c.Node), shellquote.Quote(c.ServiceID))
		}
		if known := found[l.Command]; known != nil {
			l = known
		}
		found[l.Command] = l
		l.Checks = append(l.Checks, c.CheckID)
		if c.Seconds > l.Seconds {
			l.Since, l.Seconds = c.Since, c.Seconds
		}
	}
	list := []*pruneCandidate{}
	for _, command := range slices.Sorted(maps.Keys(found)) {
		list = append(list, found[command])
	}
	return list, o.fillNodeServices(ctx, list)
}

// listLongCriticalChecks returns the checks that have been critical for at least -critical-for.
func (o *pruneOptions) listLongCriticalChecks(ctx context.Context) ([]api.CriticalCheck, error) {
	if _, err := o.conn.Client(); err != nil { // reports configuration errors
		return nil, err
	}
	checks, err := o.conn.API().CriticalChecks(ctx, client.Options{Query: url.Values{"for": {o.criticalFor.String()}}})
	status, ok := err.(consulapi.StatusError) //nolint:errorlint // a wrapped one has a kind and a hint to report
	switch {
	case status.Code == http.StatusNotFound:
		return nil, cli.Failf("Error listing critical checks: the servers do not report how long checks have been critical " +
			"(they run Consul or an older version of ctl)")
	case ok:
		return nil, cli.Failf("Error listing critical checks: %d (%s)", status.Code, status.Body)
	case err != nil:
		return nil, cli.Failf("Error listing critical checks: %w", err)
	}
	return checks, nil
}

// fillNodeServices fills in the services that are removed together with nodes.
func (o *pruneOptions) fillNodeServices(ctx context.Context, list []*pruneCandidate) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	for _, l := range list {
		if l.ServiceID != "" {
			continue
		}
		node, err := cli.NodeByName(client, l.Node, o.conn.QueryOptions(ctx))
		if err != nil {
			return cli.Failf("Error reading node %s: %w", l.Node, err)
		}
		if node != nil {
			l.Services = slices.Sorted(maps.Keys(node.Services))
		}
	}
	return nil
}
