// Package query implements the commands for prepared queries. Consul's CLI has none.
package query

import (
	"io"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl query`.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("query", "Inspect and run prepared queries",
		`ctl query list
ctl query run db
ctl query explain geo-db-main`, newListCommand(f), newShowCommand(f), newRunCommand(f), newExplainCommand(f))
}

type preparedQuery = api.PreparedQueryDefinition

var queryView = cli.View[*preparedQuery]{
	Empty: "No prepared queries",
	Columns: []cli.Column[*preparedQuery]{
		{Name: "Name", Value: func(q *preparedQuery) string { return q.Name }},
		{Name: "Service", Value: func(q *preparedQuery) string { return q.Service.Service }},
		{Name: "Template", Value: func(q *preparedQuery) string { return strconv.FormatBool(q.Template.Type != "") }},
		{Name: "Failover", Value: formatFailoverTargets},
		{Name: "ID", Value: func(q *preparedQuery) string { return q.ID }},
		{Name: "Tags", Wide: true, Value: func(q *preparedQuery) string { return strings.Join(q.Service.Tags, ",") }},
		{Name: "Session", Wide: true, Value: func(q *preparedQuery) string { return q.Session }},
	},
}

// formatFailoverTargets lists the datacenters and peers that are tried, in order.
func formatFailoverTargets(q *preparedQuery) string {
	f := q.Service.Failover
	var list []string
	if f.NearestN > 0 {
		list = append(list, "nearest "+strconv.Itoa(f.NearestN))
	}
	list = append(list, f.Datacenters...)
	for _, t := range f.Targets {
		list = append(list, t.Peer+t.Datacenter)
	}
	return strings.Join(list, ",")
}

func newListCommand(f *cli.Factory) *cobra.Command {
	var (
		conn  *cli.Conn
		out   *cli.Output
		watch *cli.Watch
	)
	cmd := &cobra.Command{
		Use:     "list [options]",
		Short:   "List prepared queries",
		Example: `ctl query list`,
		Args:    cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			client, err := conn.Client()
			if err != nil {
				return err
			}
			id := func(q *preparedQuery) string { return q.ID }
			_, err = cli.Read(cmd.Context(), watch, queryView, id, func(q *api.QueryOptions) ([]*preparedQuery, *api.QueryMeta, error) {
				list, meta, err := client.PreparedQuery().List(q)
				if err != nil {
					err = cli.Failf("Error listing prepared queries: %w", err)
				}
				return list, meta, err
			})
			return err
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

func findQuery(conn *cli.Conn, cmd *cobra.Command, nameOrID string) (*preparedQuery, error) {
	client, err := conn.Client()
	if err != nil {
		return nil, err
	}
	list, _, err := client.PreparedQuery().List(conn.QueryOptions(cmd.Context()))
	if err != nil {
		return nil, cli.Failf("Error reading prepared queries: %w", err)
	}
	for _, q := range list {
		if q.ID == nameOrID || strings.EqualFold(q.Name, nameOrID) {
			return q, nil
		}
	}
	return nil, cli.Failf("Error! Prepared query %q not found; run `ctl query list` to see the available queries", nameOrID)
}

func queryNameArg(cmd *cobra.Command, args []string) (string, error) {
	if len(args) != 1 {
		return "", cli.Usagef(cmd, "Expected one argument, the query name or ID (got %d)", len(args))
	}
	return args[0], nil
}

func newShowCommand(f *cli.Factory) *cobra.Command {
	var conn *cli.Conn
	var out *cli.Output
	cmd := &cobra.Command{
		Use:     "show [options] NAME",
		Short:   "Show the definition of a prepared query",
		Example: `ctl query show db`,
		RunE: func(cmd *cobra.Command, args []string) error {
			name, err := queryNameArg(cmd, args)
			if err != nil {
				return err
			}
			q, err := findQuery(conn, cmd, name)
			if err != nil {
				return err
			}
			return showQueryDefinition(out, q)
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	return cmd
}

// showQueryDefinition prints a definition. The text format is the JSON that the API accepts.
func showQueryDefinition(out *cli.Output, q *preparedQuery) error {
	return cli.ShowDocument(out, queryView, q, []*preparedQuery{q}, func(w io.Writer) error { return cli.WriteJSON(w, q) })
}

func newExplainCommand(f *cli.Factory) *cobra.Command {
	var conn *cli.Conn
	var out *cli.Output
	cmd := &cobra.Command{
		Use:   "explain [options] NAME",
		Short: "Show which prepared query a name resolves to",
		Long: `Show which prepared query a name resolves to. A query with that exact name takes
precedence. Otherwise, the template with the longest matching prefix is shown,
with its variables filled in.`,
		Example: `ctl query explain geo-db-main`,
		RunE: func(cmd *cobra.Command, args []string) error {
			name, err := queryNameArg(cmd, args)
			if err != nil {
				return err
			}
			if _, err := conn.Client(); err != nil {
				return err
			}
			var resp struct{ Query *preparedQuery }
			if _, err := conn.QueryJSON("/v1/query/"+name+"/explain", conn.QueryOptions(cmd.Context()), &resp); err != nil {
				return cli.Failf("Error explaining query %q: %w", name, err)
			}
			return showQueryDefinition(out, resp.Query)
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	return cmd
}

var resultView = cli.View[api.ServiceEntry]{
	Empty: "No healthy instances",
	Columns: []cli.Column[api.ServiceEntry]{
		{Name: "Service", Value: func(e api.ServiceEntry) string { return e.Service.Service }},
		{Name: "Node", Value: func(e api.ServiceEntry) string { return e.Node.Node }},
		{Name: "Datacenter", Value: func(e api.ServiceEntry) string { return e.Node.Datacenter }},
		{Name: "Address", Value: func(e api.ServiceEntry) string {
			if e.Service.Address != "" {
				return e.Service.Address
			}
			return e.Node.Address
		}},
		{Name: "Port", Value: func(e api.ServiceEntry) string { return strconv.Itoa(e.Service.Port) }},
		{Name: "Health", Value: func(e api.ServiceEntry) string { return e.Checks.AggregatedStatus() }},
	},
}

func newRunCommand(f *cli.Factory) *cobra.Command {
	var conn *cli.Conn
	var out *cli.Output
	cmd := &cobra.Command{
		Use:   "run [options] NAME",
		Short: "Run a prepared query and list the matching instances",
		Example: `ctl query run db
dig @127.0.0.1 -p 8600 db.query.consul    # the same query over DNS`,
		RunE: func(cmd *cobra.Command, args []string) error {
			name, err := queryNameArg(cmd, args)
			if err != nil {
				return err
			}
			client, err := conn.Client()
			if err != nil {
				return err
			}
			found, _, err := client.PreparedQuery().Execute(name, conn.QueryOptions(cmd.Context()))
			if err != nil {
				return cli.Failf("Error running query %q: %w", name, err)
			}
			return cli.Show(out, resultView, found.Nodes)
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	return cmd
}
