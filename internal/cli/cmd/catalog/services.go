package catalog

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

type servicesOptions struct {
	f     *cli.Factory
	conn  *cli.Conn
	out   *cli.Output
	watch *cli.Watch
	node  string
	meta  []string
	tags  bool
}

func newServicesCommand(f *cli.Factory) *cobra.Command {
	o := &servicesOptions{f: f}
	cmd := &cobra.Command{
		Use:   "services [options]",
		Short: "List the services in the catalog",
		Long:  "List the names of the services in the catalog. You can filter them by node or by\nnode metadata.",
		Example: `ctl catalog services
ctl catalog services -tags
ctl catalog services -node-meta rack=r1 -format json`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context()) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.node, "node", "", "only list services on the node `NAME`")
	flags.StringArrayVar(&o.meta, "node-meta", nil, "only list services on nodes with this `KEY=VALUE` metadata; can be repeated")
	flags.BoolVar(&o.tags, "tags", false, "show each service's tags")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.watch = f.Watch(cmd, o.out, o.conn)
	o.conn.CompleteFlag(cmd, "node", agentconn.NodeNames)
	return cmd
}

// serviceRow is a service with its sorted tags.
type serviceRow struct {
	Service string
	Tags    []string
}

func (o *servicesOptions) run(ctx context.Context) error {
	if o.node != "" && len(o.meta) > 0 {
		fmt.Fprintln(o.f.Streams.Err, "Warning: -node-meta has no effect with -node")
	}
	meta, err := parseNodeMeta(o.meta)
	if err != nil {
		return err
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	name := func(t serviceRow) string { return t.Service }
	_, err = cli.ReadDocument(ctx, o.watch, servicesView, name, func(q *api.QueryOptions) (cli.Document[serviceRow], *api.QueryMeta, error) {
		services, queryMeta, err := o.fetchServiceTags(client.Catalog(), q, meta)
		if err != nil {
			return cli.Document[serviceRow]{}, nil, cli.Failf("Error listing services: %w", err)
		}
		return o.buildServiceListing(services), queryMeta, nil
	})
	return err
}

func (o *servicesOptions) buildServiceListing(services map[string][]string) cli.Document[serviceRow] {
	rows, maxWidth := make([]serviceRow, 0, len(services)), 0
	for _, name := range slices.Sorted(maps.Keys(services)) {
		slices.Sort(services[name])
		rows = append(rows, serviceRow{name, services[name]})
		maxWidth = max(maxWidth, len(name))
	}
	return cli.Document[serviceRow]{JSON: services, Rows: rows, Text: func(w io.Writer) error {
		for _, row := range rows {
			if o.tags {
				fmt.Fprintf(w, "%-*s%s\n", maxWidth+6, row.Service, strings.Join(row.Tags, ","))
			} else {
				fmt.Fprintln(w, row.Service)
			}
		}
		if len(rows) == 0 {
			fmt.Fprintln(o.f.Streams.Err, "No services match the given query - try expanding your search.")
		}
		return nil
	}}
}

var servicesView = cli.View[serviceRow]{
	Columns: []cli.Column[serviceRow]{
		{Name: "Service", Value: func(t serviceRow) string { return t.Service }},
		{Name: "Tags", Value: func(t serviceRow) string { return strings.Join(t.Tags, ",") }},
	},
}

// fetchServiceTags returns the tags of each service, keyed by service name.
func (o *servicesOptions) fetchServiceTags(catalog *api.Catalog, query *api.QueryOptions, nodeMeta map[string]string) (map[string][]string, *api.QueryMeta, error) {
	if o.node == "" {
		query.NodeMeta = nodeMeta
		services, queryMeta, err := catalog.Services(query)
		if services == nil {
			services = map[string][]string{}
		}
		return services, queryMeta, err
	}
	node, queryMeta, err := catalog.Node(o.node, query)
	services := map[string][]string{}
	if err != nil || node == nil {
		return services, queryMeta, err
	}
	for _, s := range node.Services {
		if services[s.Service] == nil {
			services[s.Service] = []string{}
		}
		services[s.Service] = append(services[s.Service], s.Tags...)
	}
	return services, queryMeta, nil
}
