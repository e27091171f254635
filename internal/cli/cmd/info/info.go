// Package info implements the command that shows an agent's version, role and internal counters.
package info

import (
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl info`. Its text output matches Consul's CLI: groups and keys are sorted, and keys are
// indented by a tab.
func NewCommand(f *cli.Factory) *cobra.Command {
	var (
		conn  *cli.Conn
		out   *cli.Output
		watch *cli.Watch
	)
	cmd := &cobra.Command{
		Use:   "info [options]",
		Short: "Show the agent's version, role and statistics",
		Long: `Show the agent's version, role and leader, along with Raft and gossip statistics.

The "acl" field is enabled, disabled or permissive. ACLs are permissive from
the time you run "ctl acl init" until you run "ctl acl enforce".`,
		Example: `ctl info
ctl info -format json`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if _, err := conn.Client(); err != nil {
				return err
			}
			_, err := cli.ReadDocument(cmd.Context(), watch, statView, statView.Name, func(q *api.QueryOptions) (cli.Document[stat], *api.QueryMeta, error) {
				var self map[string]map[string]any
				if _, err := conn.QueryJSON("/v1/agent/self", q, &self); err != nil {
					return cli.Document[stat]{}, nil, cli.Failf("Error querying agent: %w", err)
				}
				stats, ok := self["Stats"]
				if !ok {
					return cli.Document[stat]{}, nil, cli.Failf("Agent response did not contain 'Stats' key")
				}
				return cli.Document[stat]{JSON: stats, Rows: flattenStats(stats), Text: func(w io.Writer) error { return writeStats(w, stats) }}, nil, nil
			})
			return err
		},
	}
	out = f.Output(cmd)
	conn = f.Connect(cmd)
	watch = f.Watch(cmd, out, conn)
	return cmd
}

// stat is one value of the agent's Stats.
type stat struct {
	Group, Key string
	Value      any
}

var statView = cli.View[stat]{
	Name: func(n stat) string { return n.Group + "." + n.Key },
	Columns: []cli.Column[stat]{
		{Name: "Group", Value: func(n stat) string { return n.Group }},
		{Name: "Key", Value: func(n stat) string { return n.Key }},
		{Name: "Value", Value: func(n stat) string { return fmt.Sprint(n.Value) }},
	},
}

func flattenStats(stats map[string]any) []stat {
	var list []stat
	for _, group := range slices.Sorted(maps.Keys(stats)) {
		values, _ := stats[group].(map[string]any)
		for _, key := range slices.Sorted(maps.Keys(values)) {
			list = append(list, stat{group, key, values[key]})
		}
	}
	return list
}

func writeStats(w io.Writer, stats map[string]any) error {
	for _, group := range slices.Sorted(maps.Keys(stats)) {
		fmt.Fprintf(w, "%s:\n", group)
		values, ok := stats[group].(map[string]any)
		if !ok {
			continue
		}
		for _, key := range slices.Sorted(maps.Keys(values)) {
			fmt.Fprintf(w, "\t%s = %v\n", key, values[key])
		}
	}
	return nil
}
