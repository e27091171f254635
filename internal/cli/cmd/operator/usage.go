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

	allDatacenters, billable, connect bool
}

func newUsageInstancesCommand(f *cli.Factory) *cobra.Command {
	o := &usageOptions{}
	cmd := &cobra.Command{
		Use:   "instances [options]",
		Short: "Count services, service instances and nodes",
		Long: `Count services, service instances and nodes. As in Consul, billable instances
exclude proxies, gateways and the built-in consul service.`,
		Example: `ctl operator usage instances
ctl operator usage instances -all-datacenters -format json`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.billable && o.connect {
				return cli.Usagef(cmd, "-billable and -connect are mutually exclusive")
			}
			client, err := o.conn.Client()
			if err != nil {
				return err
			}
			name := func(u datacenterUsage) string { return u.Datacenter }
			_, err = cli.ReadDocument(cmd.Context(), o.watch, usageView, name, func(q *api.QueryOptions) (cli.Document[datacenterUsage], *api.QueryMeta, error) {
				resp, meta, err := o.fetchUsage(client, q)
				if err != nil {
					return cli.Document[datacenterUsage]{}, nil, cli.Failf("Error fetching usage information: %w", err)
				}
				rows := make([]datacenterUsage, 0, len(resp.Usage))
				for _, dc := range slices.Sorted(maps.Keys(resp.Usage)) {
					rows = append(rows, datacenterUsage{dc, resp.Usage[dc]})
				}
				return cli.Document[datacenterUsage]{JSON: resp, Rows: rows, Text: func(w io.Writer) error { return o.writeUsageTables(w, rows) }}, meta, nil
			})
			return err
		},
	}
	cmd.Flags().BoolVar(&o.allDatacenters, "all-datacenters", false, "include all datacenters")
	cmd.Flags().BoolVar(&o.billable, "billable", false, "show only billable instances and nodes")
	cmd.Flags().BoolVar(&o.connect, "connect", false, "show only service mesh instances")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.watch = f.Watch(cmd, o.out, o.conn)
	return cmd
}

// fetchUsage queries one datacenter, or all of them. In that case the responses have no common index to block on.
func (o *usageOptions) fetchUsage(client *api.Client, q *api.QueryOptions) (*api.Usage, *api.QueryMeta, error) {
	if !o.allDatacenters {
		return client.Operator().Usage(q)
	}
	datacenters, err := client.Catalog().Datacenters()
	if err != nil {
		return nil, nil, err
	}
	all := &api.Usage{Usage: map[string]api.ServiceUsage{}}
	for _, dc := range datacenters {
		dcQuery := *q
		dcQuery.Datacenter, dcQuery.WaitIndex = dc, 0
		one, _, err := client.Operator().Usage(&dcQuery)
		if err != nil {
			return nil, nil, fmt.Errorf("datacenter %s: %w", dc, err)
		}
		maps.Copy(all.Usage, one.Usage)
	}
	return all, nil, nil
}

// datacenterUsage holds the object counts of one datacenter.
type datacenterUsage struct {
	Datacenter string
	api.ServiceUsage
}

var usageView = cli.View[datacenterUsage]{
	Columns: []cli.Column[datacenterUsage]{
		{Name: "Datacenter", Value: func(u datacenterUsage) string { return u.Datacenter }},
		{Name: "Nodes", Value: func(u datacenterUsage) string { return strconv.Itoa(u.Nodes) }},
		{Name: "Services", Value: func(u datacenterUsage) string { return strconv.Itoa(u.Services) }},
		{Name: "Instances", Value: func(u datacenterUsage) string { return strconv.Itoa(u.ServiceInstances) }},
		{Name: "Billable", Value: func(u datacenterUsage) string { return strconv.Itoa(u.BillableServiceInstances) }},
	},
}

// writeUsageTables writes the same tables as Consul's command. With -all-datacenters they have a datacenter column.
func (o *usageOptions) writeUsageTables(out io.Writer, rows []datacenterUsage) error {
	w := tabwriter.NewWriter(out, 0, 0, 6, ' ', 0)
	var services, billable, nodes int
	for _, u := range rows {
		services, billable, nodes = services+u.Services, billable+u.BillableServiceInstances, nodes+u.Nodes
	}
	if !o.connect {
		fmt.Fprintf(w, "Billable Service Instances Total: %d\n", billable)
		for _, u := range rows {
			fmt.Fprintf(w, "%s Billable Service Instances: %d\n", u.Datacenter, u.BillableServiceInstances)
		}
		fmt.Fprintln(w, "\nBillable Services")
		o.writeTableRow(w, "Datacenter", "Services", "Service instances")
		for _, u := range rows {
			o.writeTableRow(w, u.Datacenter, u.Services, u.BillableServiceInstances)
		}
		if o.allDatacenters {
			o.writeTableRow(w, "", "", "")
			o.writeTableRow(w, "Total", services, billable)
		}
		fmt.Fprintln(w, "\n\nNodes\nDatacenter\tCount")
		for _, u := range rows {
			fmt.Fprintf(w, "%s\t%d\n", u.Datacenter, u.Nodes)
		}
		fmt.Fprintf(w, "\t\nTotal\t%d\n\n\n", nodes)
	}
	if !o.billable {
		total := 0
		fmt.Fprintln(w, "Connect Services")
		o.writeTableRow(w, "Datacenter", "Type", "Service instances")
		for _, u := range rows {
			for _, kind := range slices.Sorted(maps.Keys(u.ConnectServiceInstances)) {
				o.writeTableRow(w, u.Datacenter, kind, u.ConnectServiceInstances[kind])
				total += u.ConnectServiceInstances[kind]
			}
		}
		if o.allDatacenters {
			o.writeTableRow(w, "", "", "")
			o.writeTableRow(w, "Total", "", total)
		}
	}
	return w.Flush()
}

// writeTableRow writes one row, with the datacenter column if -all-datacenters is set.
func (o *usageOptions) writeTableRow(w io.Writer, datacenter string, first, second any) {
	if o.allDatacenters {
		fmt.Fprintf(w, "%s\t", datacenter)
	}
	fmt.Fprintf(w, "%v\t%v\n", first, second)
}
