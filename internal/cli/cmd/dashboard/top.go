package dashboard

import (
	"context"
	"fmt"
	"io"
	"slices"

	consulapi "github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages/top"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

type topOptions struct {
	options
	view  top.Options
	watch *cli.Watch
}

// NewTopCommand returns `ctl top`.
func NewTopCommand(f *cli.Factory) *cobra.Command {
	o := &topOptions{options: options{f: f}}
	cmd := &cobra.Command{
		Use:   "top [options]",
		Short: "Show which callers put the most load on the cluster",
		Long: `Show the heaviest callers in the datacenter over the last minute, including DNS
clients and the agents themselves. A caller is a combination of token, node and
client address. The command works without a leader and requires operator:read.
Names that your token is not allowed to read are hidden. If a server does not
respond, a warning says that the results are partial.

On a terminal, it opens the dashboard's top page. Press tab to change the
grouping, s to change the sort column, B to rate-limit the selected token or
node, and U to lift the limit.

With --once, --timeout, --format or --jq, or if stdout is not a terminal, it
prints one sample. Tables show rates per second. JSON has counts: divide them by
the Seconds field to get rates.

Load is a row's share of the estimated cost of all requests: a write counts as
four reads, and every 4 KiB as one more.`,
		Example: `ctl top
ctl top -by key -sort writes
ctl top -once -rows 10
ctl top -by token -o json`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.runTop(cmd) },
	}
	cli.EnumFlag(cmd, &o.view.By, "by", "group requests by `FIELD`", api.TopGroupings[:])
	cli.EnumFlag(cmd, &o.view.Sort, "sort", "sort by `COLUMN`", api.TopColumns[:])
	cmd.Flags().IntVarP(&o.view.MaxRows, "rows", "n", 0,
		fmt.Sprintf("maximum `NUMBER` of rows; 0 shows all, up to %d", api.MaxTopRows))
	o.addSharedFlags(cmd)
	o.watch = f.Watch(cmd, o.format, o.conn)
	cmd.Flags().Lookup("once").Usage = "print one sample and exit; with --watch, exit after the first change"
	return cmd
}

func (o *topOptions) runTop(cmd *cobra.Command) error {
	if o.view.MaxRows < 0 {
		return cli.Usagef(cmd, "--rows must not be negative; use 0 to show all rows")
	}
	flags := cmd.Flags()
	printing := slices.ContainsFunc([]string{"watch", "once", "timeout"}, flags.Changed)
	if !printing && o.format.IsPretty() && o.f.Streams.OutTerminal {
		return o.run(cmd.Context(), func() (page.Page, error) { return top.New(o.view), nil })
	}
	if !o.watch.Enabled() { // without --watch, --once has the same meaning as for the dashboard
		if err := flags.Set("once", "false"); err != nil {
			return err
		}
	}
	if _, err := o.conn.Client(); err != nil {
		return err
	}
	view := o.newView()
	var warned []string
	_, err := cli.ReadDocument(cmd.Context(), o.watch, view, (*top.Row).ID,
		func(q *consulapi.QueryOptions) (cli.Document[*top.Row], *consulapi.QueryMeta, error) {
			data, err := o.readTop(q.Context())
			if err != nil {
				return cli.Document[*top.Row]{}, nil, err
			}
			report := top.NewReport(data, o.view.MaxRows)
			for _, text := range report.Warnings {
				if !slices.Contains(warned, text) {
					fmt.Fprintln(o.f.Streams.Err, text)
				}
			}
			warned = report.Warnings
			return o.newDocument(view, data.Sample, report), nil, nil
		})
	return err
}

// readTop reads a sample and, for the formats that show them, the rate limits.
func (o *topOptions) readTop(ctx context.Context) (*source.Top, error) {
	sample, err := o.conn.API().Top(ctx, o.view.By, o.view.Sort, client.Options{})
	if agentconn.IsNotFound(err) {
		return nil, cli.FailKindf(failure.NotFound, source.TopUnsupported)
	} else if err != nil {
		return nil, cli.Failf("Error reading the request counts: %w", err)
	}
	data := &source.Top{Sample: sample}
	if o.format.IsText() {
		if data.Limits, err = o.conn.API().Limits(ctx, client.Options{Stale: true}); err != nil {
			data.LimitsError = err.Error()
		}
	}
	return data, nil
}

// newView returns a view with the page's columns.
func (o *topOptions) newView() cli.View[*top.Row] {
	v := cli.View[*top.Row]{Name: (*top.Row).ID, JSON: func(r *top.Row) any { return r.TopRow }}
	columns := slices.Concat(top.NameColumns(o.view.By), top.UsageColumns(o.view.Sort), top.LimitColumns(o.view.By))
	// A terminal gets the columns that usually fit its width; -o wide shows all.
	narrow := func(width int) bool { return o.f.Streams.OutTerminal && o.f.Streams.Width() < width }
	for i, c := range columns {
		if c.Right && c.Title != "Load" && c.Title != "Limit" {
			c.Title += "/s"
		}
		v.Columns = append(v.Columns, cli.Column[*top.Row]{
			Name:  c.Title,
			Value: func(r *top.Row) string { return c.Cell(r).Text },
			Wide:  c.Wide && narrow(160) || c.Drop > 2 && len(columns) > 9 && narrow(120),
			Fit:   i == 0,
		})
	}
	return v
}

// newDocument returns the output for a sample. Its text is the table, followed by the totals.
func (o *topOptions) newDocument(v cli.View[*top.Row], sample api.Top, report *top.Report) cli.Document[*top.Row] {
	head := sample
	head.Rows = nil
	sample.Rows = append([]api.TopRow{}, sample.Rows[:len(report.Rows)]...)
	return cli.Document[*top.Row]{JSON: sample, Head: head, Rows: report.Rows, Text: func(w io.Writer) error {
		if err := cli.WriteTable(w, o.format, v, report.Rows); err != nil {
			return err
		}
		_, err := fmt.Fprintf(w, "\nTotal per second: %s\nPeriod: last %.0f s\nNot listed: %s of the load\n",
			report.Total.FormatRates(), sample.Seconds, report.Other.FormatShare())
		return err
	}}
}
