// Package catalog implements the catalog commands. catalog datacenters, catalog nodes and catalog services read the
// catalog; catalog prune removes nodes and services that have been critical for a long time.
//
// Messages, columns and exit codes match Consul's CLI, which has no prune command.
package catalog

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl catalog` and its subcommands.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("catalog", "Query the catalog and prune dead entries", `ctl catalog services -tags
ctl catalog nodes -service web
ctl catalog prune -critical-for 24h -dry-run`,
		newDatacentersCommand(f), newNodesCommand(f), newServicesCommand(f), newPruneCommand(f))
}

func newDatacentersCommand(f *cli.Factory) *cobra.Command {
	var (
		conn  *cli.Conn
		out   *cli.Output
		watch *cli.Watch
	)
	cmd := &cobra.Command{
		Use:   "datacenters [options]",
		Short: "List the known datacenters",
		Long:  "List the known datacenters, one per line, nearest first.",
		Example: `ctl catalog datacenters
ctl catalog datacenters -format json`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := conn.Client(); err != nil {
				return err
			}
			same := func(name string) string { return name }
			_, err := cli.Read(cmd.Context(), watch, datacentersView, same, func(q *api.QueryOptions) ([]string, *api.QueryMeta, error) {
				var names []string
				meta, err := conn.QueryJSON("/v1/catalog/datacenters", q, &names)
				if err != nil {
					return nil, nil, cli.Failf("Error listing datacenters: %w", err)
				}
				return names, meta, nil
			})
			return err
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

var datacentersView = cli.View[string]{
	NoHeader: true,
	Columns:  []cli.Column[string]{{Name: "Datacenter", Value: func(name string) string { return name }}},
}

type nodesOptions struct {
	f        *cli.Factory
	conn     *cli.Conn
	out      *cli.Output
	watch    *cli.Watch
	detailed bool
	filter   string
	near     string
	meta     []string
	service  string
}

func newNodesCommand(f *cli.Factory) *cobra.Command {
	o := &nodesOptions{f: f}
	cmd := &cobra.Command{
		Use:   "nodes [options]",
		Short: "List the nodes in the catalog",
		Long:  "List the nodes in the catalog. You can filter them by service, by node metadata\nor with a filter expression.",
		Example: `ctl catalog nodes
ctl catalog nodes -detailed
ctl catalog nodes -node-meta rack=r1 -node-meta disk=ssd
ctl catalog nodes -format json`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context()) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.detailed, "detailed", false, "show full IDs, tagged addresses and metadata")
	flags.StringVar(&o.filter, "filter", "", "filter the results with this `EXPRESSION`")
	flags.StringVar(&o.near, "near", "", "sort by round-trip time from `NODE`; use _agent for the agent that you connect to")
	flags.StringArrayVar(&o.meta, "node-meta", nil, "only list nodes with this `KEY=VALUE` metadata; can be repeated")
	flags.StringVar(&o.service, "service", "", "only list nodes that run the service `NAME`")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.watch = f.Watch(cmd, o.out, o.conn)
	o.conn.CompleteFlag(cmd, "service", agentconn.ServiceNames)
	o.conn.CompleteFlag(cmd, "near", agentconn.NodeNames)
	return cmd
}

func (o *nodesOptions) run(ctx context.Context) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	meta, err := parseNodeMeta(o.meta)
	if err != nil {
		return err
	}
	view := nodesView
	if o.detailed {
		view = detailedNodesView
	}
	name := func(n *api.Node) string { return n.Node }
	_, err = cli.Read(ctx, o.watch, view, name, func(query *api.QueryOptions) ([]*api.Node, *api.QueryMeta, error) {
		query.Near, query.Filter = o.near, o.filter
		if len(meta) > 0 {
			query.NodeMeta = meta
		}
		nodes, queryMeta, err := o.fetchNodes(client.Catalog(), query)
		if err != nil {
			return nil, nil, cli.Failf("Error listing nodes: %w", err)
		}
		if o.watch.Enabled() { // a watch identifies rows by name
			nodes = slices.CompactFunc(nodes, func(a, b *api.Node) bool { return a.Node == b.Node })
		}
		return nodes, queryMeta, nil
	})
	return err
}

// parseNodeMeta parses the values of -node-meta.
func parseNodeMeta(pairs []string) (map[string]string, error) {
	meta := map[string]string{}
	for _, m := range pairs {
		k, v, ok := strings.Cut(m, "=")
		if !ok || k == "" {
			return nil, cli.Failf("Error! Invalid -node-meta %q: expected KEY=VALUE", m)
		}
		meta[k] = v
	}
	return meta, nil
}

// fetchNodes returns the nodes. With -service, a node is returned once for each of its instances, as in Consul.
func (o *nodesOptions) fetchNodes(catalog *api.Catalog, query *api.QueryOptions) ([]*api.Node, *api.QueryMeta, error) {
	if o.service == "" {
		return catalog.Nodes(query)
	}
	instances, queryMeta, err := catalog.Service(o.service, "", query)
	nodes := []*api.Node{}
	for _, s := range instances {
		nodes = append(nodes, &api.Node{
			ID: s.ID, Node: s.Node, Address: s.Address, Datacenter: s.Datacenter,
			TaggedAddresses: s.TaggedAddresses, Meta: s.NodeMeta,
			CreateIndex: s.CreateIndex, ModifyIndex: s.ModifyIndex, Partition: s.Partition,
		})
	}
	return nodes, queryMeta, err
}

const noNodesMessage = "No nodes match the given query - try expanding your search."

// nodesView is the default node listing; -o wide adds the columns of -detailed.
var nodesView = cli.View[*api.Node]{
	Empty:         noNodesMessage,
	EmptyOnStderr: true,
	Columns: append(nodeColumns(func(n *api.Node) string { return n.ID[:min(8, len(n.ID))] }),
		cli.Column[*api.Node]{Name: "TaggedAddresses", Wide: true, Value: formatTaggedAddresses},
		cli.Column[*api.Node]{Name: "Meta", Wide: true, Value: formatNodeMeta}),
}

// detailedNodesView is the node listing for -detailed.
var detailedNodesView = cli.View[*api.Node]{
	Empty:         noNodesMessage,
	EmptyOnStderr: true,
	Columns: append(nodeColumns(func(n *api.Node) string { return n.ID }),
		cli.Column[*api.Node]{Name: "TaggedAddresses", Value: formatTaggedAddresses},
		cli.Column[*api.Node]{Name: "Meta", Value: formatNodeMeta}),
}

func nodeColumns(formatID func(*api.Node) string) []cli.Column[*api.Node] {
	return []cli.Column[*api.Node]{
		{Name: "Node", Value: func(n *api.Node) string { return n.Node }},
		{Name: "ID", Value: formatID},
		{Name: "Address", Value: func(n *api.Node) string { return n.Address }},
		{Name: "DC", Value: func(n *api.Node) string { return n.Datacenter }},
	}
}

func formatTaggedAddresses(n *api.Node) string { return formatKeyValues(n.TaggedAddresses) }

func formatNodeMeta(n *api.Node) string { return formatKeyValues(n.Meta) }

func formatKeyValues(m map[string]string) string {
	list := make([]string, 0, len(m))
	for _, k := range slices.Sorted(maps.Keys(m)) {
		list = append(list, k+"="+m[k])
	}
	return strings.Join(list, ", ")
}
