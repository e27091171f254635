package operator

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"text/tabwriter"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

type usageOptions struct {
	conn  *cli.Conn
	out   *cli.Output
	watch *cli.Watch

	all, billable, connect bool
}

func newUsage(f *cli.Factory) *cobra.Command {
	o := &usageOptions{}
	cmd := &cobra.Command{
		Use:   "instances [options]",
		Short: "Count services, their instances and nodes",
		Long: `Count services, their instances and nodes. Billable instances, as Consul calls
them, are neither proxies and gateways nor the servers.`,
		Example: `ctl operator usage instances
ctl operator usage instances -all-datacenters -format json`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := o.conn.Client()
			if err != nil {
				return err
			}
			name := func(u usage) string { return u.Datacenter }
			_, err = cli.ReadDocument(cmd.Context(), o.watch, usages, name, func(q *api.QueryOptions) (cli.Document[usage], *api.QueryMeta, error) {
				answer, meta, err := o.fetch(client, q)
				if err != nil {
					return cli.Document[usage]{}, nil, cli.Failf("Error fetching usage information: %w", err)
				}
				rows := make([]usage, 0, len(answer.Usage))
				for _, dc := range slices.Sorted(maps.Keys(answer.Usage)) {
					rows = append(rows, usage{dc, answer.Usage[dc]})
				}
				return cli.Document[usage]{JSON: answer, Rows: rows, Text: func(w io.Writer) error { return o.write(w, rows) }}, meta, nil
			})
			return err
		},
	}
	cmd.Flags().BoolVar(&o.all, "all-datacenters", false, "count in all datacenters")
	cmd.Flags().BoolVar(&o.billable, "billable", false, "show only billable instances")
	cmd.Flags().BoolVar(&o.connect, "connect", false, "show only instances of the service mesh")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.watch = f.Watch(cmd, o.out, o.conn)
	return cmd
}

// fetch asks one datacenter, or each of them: the answers have no common index to wait for.
func (o *usageOptions) fetch(client *api.Client, q *api.QueryOptions) (*api.Usage, *api.QueryMeta, error) {
	if !o.all {
		return client.Operator().Usage(q)
	}
	datacenters, err := client.Catalog().Datacenters()
	if err != nil {
		return nil, nil, err
	}
	all := &api.Usage{Usage: map[string]api.ServiceUsage{}}
	for _, dc := range datacenters {
		there := *q
		there.Datacenter, there.WaitIndex = dc, 0
		one, _, err := client.Operator().Usage(&there)
		if err != nil {
			return nil, nil, fmt.Errorf("datacenter %s: %w", dc, err)
		}
		maps.Copy(all.Usage, one.Usage)
	}
	return all, nil, nil
}

// usage contains the numbers of objects in one datacenter.
type usage struct {
	Datacenter string
	api.ServiceUsage
}

var usages = cli.View[usage]{
	Columns: []cli.Column[usage]{
		{Name: "Datacenter", Value: func(u usage) string { return u.Datacenter }},
		{Name: "Nodes", Value: func(u usage) string { return strconv.Itoa(u.Nodes) }},
		{Name: "Services", Value: func(u usage) string { return strconv.Itoa(u.Services) }},
		{Name: "Instances", Value: func(u usage) string { return strconv.Itoa(u.ServiceInstances) }},
		{Name: "Billable", Value: func(u usage) string { return strconv.Itoa(u.BillableServiceInstances) }},
	},
}

// write writes the tables of Consul's command. Datacenters have a column where all were asked.
func (o *usageOptions) write(out io.Writer, rows []usage) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	var services, billable, nodes int
	for _, u := range rows {
		services, billable, nodes = services+u.Services, billable+u.BillableServiceInstances, nodes+u.Nodes
	}
	if o.billable || !o.connect {
		fmt.Fprintf(w, "Billable Service Instances Total: %d\n", billable)
		for _, u := range rows {
			fmt.Fprintf(w, "%s Billable Service Instances: %d\n", u.Datacenter, u.BillableServiceInstances)
		}
		fmt.Fprintln(w, "\nBillable Services")
		o.line(w, "Datacenter", "Services", "Service instances")
		for _, u := range rows {
			o.line(w, u.Datacenter, u.Services, u.BillableServiceInstances)
		}
		if o.all {
			o.line(w, "Total", services, billable)
		}
	}
	if !o.billable && !o.connect {
		fmt.Fprintln(w, "\nNodes\nDatacenter\tCount")
		for _, u := range rows {
			fmt.Fprintf(w, "%s\t%d\n", u.Datacenter, u.Nodes)
		}
		fmt.Fprintf(w, "Total\t%d\n\n", nodes)
	}
	if o.connect || !o.billable {
		fmt.Fprintln(w, "Connect Services")
		o.line(w, "Datacenter", "Type", "Service instances")
		for _, u := range rows {
			for _, kind := range slices.Sorted(maps.Keys(u.ConnectServiceInstances)) {
				o.line(w, u.Datacenter, kind, u.ConnectServiceInstances[kind])
			}
		}
	}
	return w.Flush()
}

// line writes a line of a table, with its datacenter where all were asked.
func (o *usageOptions) line(w io.Writer, datacenter string, first, second any) {
	if o.all {
		fmt.Fprintf(w, "%s\t", datacenter)
	}
	fmt.Fprintf(w, "%v\t%v\n", first, second)
}
