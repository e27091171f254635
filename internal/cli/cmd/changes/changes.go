// Package changes implements `ctl changes`, which shows the cluster's change history.
package changes

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	consulapi "github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

type options struct {
	conn    *cli.Conn
	out     *cli.Output
	watch   *cli.Watch
	since   time.Duration
	kind    string
	node    string
	service string
}

// NewCommand returns `ctl changes`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &options{}
	cmd := &cobra.Command{
		Use:   "changes [options]",
		Short: "Show recent changes in the cluster",
		Long: `Show recent changes in the cluster, oldest first. The kinds of change are:

  health         a check changed status, or maintenance mode started or ended
  service        a service instance was registered or deregistered
  member         an agent joined, failed, left or rejoined
  leader         a server gained or lost leadership
  configuration  a Raft peer was added or removed, or its voter status changed

Servers keep up to 24 hours of history in memory. For checks that change very
often, the oldest changes are dropped first. If the history is shorter than
--since, the last line of the output shows when the history starts.

Exit code 13 means that the node or service was not found in the catalog or in
the history.`,
		Example: `ctl changes
ctl changes -since 2h -kind member,leader
ctl changes -service web --watch
ctl changes -since 10m -o json`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context()) },
	}
	flags := cmd.Flags()
	flags.DurationVar(&o.since, "since", time.Hour, "show changes from the last `DURATION`, such as 30m or 2h")
	flags.StringVar(&o.kind, "kind", "", "comma-separated `KINDS` of change to show")
	flags.StringVar(&o.node, "node", "", "show only changes to node `NAME` and its services")
	flags.StringVar(&o.service, "service", "", "show only changes to service `NAME`")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.watch = f.Watch(cmd, o.out, o.conn)
	o.conn.CompleteFlag(cmd, "node", agentconn.NodeNames)
	o.conn.CompleteFlag(cmd, "service", agentconn.ServiceNames)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

func (o *options) run(ctx context.Context) error {
	if o.since <= 0 {
		return cli.Failf("invalid -since %v: must be a positive duration, such as 2h", o.since)
	}
	if _, err := o.conn.Client(); err != nil {
		return err
	}
	var started time.Time
	_, err := cli.ReadDocument(ctx, o.watch, changesView, changeRowID, func(q *consulapi.QueryOptions) (cli.Document[api.Change], *consulapi.QueryMeta, error) {
		since := o.since
		if started.IsZero() {
			started = time.Now()
		} else {
			since += time.Since(started) // a watch does not drop old changes
		}
		history, meta, err := o.fetchHistory(since, q)
		if agentconn.IsNotFound(err) {
			return cli.Document[api.Change]{}, nil, cli.FailKindf(failure.Unsupported, "The servers do not keep a change history. Upgrade them to "+
				"this version of ctl or later.")
		}
		if err != nil {
			return cli.Document[api.Change]{}, nil, cli.Failf("Error reading changes: %w", err)
		}
		if len(history.Changes) == 0 && !o.watch.Enabled() { // a watch may wait for a new node
			if err := o.checkFilterTargetsExist(q); err != nil {
				return cli.Document[api.Change]{}, nil, err
			}
		}
		return cli.Document[api.Change]{JSON: history.Changes, Rows: history.Changes, Text: func(w io.Writer) error {
			return o.printChanges(w, history.Changes, history.Begin, time.Now().Add(-since))
		}}, meta, nil
	})
	return err
}

// fetchHistory returns the changes that are at most maxAge old, or the whole history if maxAge is 0.
func (o *options) fetchHistory(maxAge time.Duration, q *consulapi.QueryOptions) (api.History, *consulapi.QueryMeta, error) {
	params := url.Values{}
	if maxAge > 0 {
		params.Set("since", maxAge.String())
	}
	for name, value := range map[string]string{"kind": o.kind, "node": o.node, "service": o.service} {
		if value != "" {
			params.Set(name, value)
		}
	}
	h, resp, err := o.conn.API().History(q.Context(), agentconn.ReadOptions(q, params))
	return h, &consulapi.QueryMeta{LastIndex: resp.Index}, err
}

// clockSkewTolerance is how much later than requested the history may begin before the output mentions it.
const clockSkewTolerance = 5 * time.Second

func (o *options) printChanges(w io.Writer, changes []api.Change, historyStart, requestedStart time.Time) error {
	if len(changes) == 0 {
		fmt.Fprintln(w, "No changes.")
	} else if err := cli.WriteTable(w, o.out, changesView, changes); err != nil {
		return err
	}
	if historyStart.Sub(requestedStart) > clockSkewTolerance {
		_, err := fmt.Fprintf(w, "\nHistory starts at %s; earlier changes are not available.\n", historyStart.Local().Format(time.DateTime))
		return err
	}
	return nil
}

func changeRowID(c api.Change) string {
	return strings.Join([]string{c.Time.Format(time.RFC3339Nano), c.Kind, c.Node, cmp.Or(c.Check, c.ServiceID), c.After}, "/")
}

var changesView = cli.View[api.Change]{
	Name: changeRowID,
	Columns: []cli.Column[api.Change]{
		{Name: "Time", Value: func(c api.Change) string { return c.Time.Local().Format(time.DateTime) }},
		{Name: "Kind", Value: func(c api.Change) string { return c.Kind }},
		{Name: "Node", Value: func(c api.Change) string { return c.Node }},
		{Name: "Service", Value: func(c api.Change) string { return c.Service }},
		{Name: "Check", Value: func(c api.Change) string { return c.Check }},
		{Name: "Change", Value: describeChange, Tone: changeTone},
		{Name: "Reason", Fit: true, Value: func(c api.Change) string { return health.ShortReason(c.Reason) }},
		{Name: "Output", Wide: true, Value: func(c api.Change) string { return c.Reason }},
	},
}

func describeChange(c api.Change) string {
	switch {
	case c.Kind == "member" && c.Before == "":
		return "joined"
	case c.Kind == "leader" && c.After == "":
		return "no longer leader"
	case c.Kind == "service" && c.After == "":
		return "deregistered"
	case c.Before == api.Maintenance && c.After == "":
		return "maintenance ended"
	case c.Before == "":
		return c.After
	case c.After == "":
		return c.Before + " -> removed"
	default:
		return c.Before + " -> " + c.After
	}
}

func changeTone(c api.Change) iostreams.Tone {
	switch c.After {
	case api.Passing, "alive":
		return iostreams.Good
	case api.Critical, "failed":
		return iostreams.Bad
	case api.Warning, api.Maintenance, "leaving":
		return iostreams.Warn
	default:
		return iostreams.Plain
	}
}
