// Package migrate implements `ctl migrate`, which moves the state of another cluster to this one.
package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/cli/migrate"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/spf13/cobra"
)

type options struct {
	f        *cli.Factory
	conn     *cli.Conn
	change   *cli.Change
	progress *cli.Progress

	from, token, tokenFile, caFile, snapshot string
	follow, overwrite, finish, verbose       bool

	skippedKinds bool // the source has kinds of objects that cannot be copied
}

// NewCommand returns `ctl migrate`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &options{f: f}
	cmd := &cobra.Command{
		Use:   "migrate [options] -from ADDRESS",
		Short: "Migrate data from a Consul cluster",
		Long: `Copy data from a Consul or ctl cluster to this cluster: KV keys, policies,
roles, tokens (including SecretIDs), auth methods, config entries, intentions,
prepared queries and external nodes.

The command is safe to run again, and resumes if it was interrupted. Objects
that already exist in the new cluster with different contents are skipped and
listed. Without -watch or -dry-run, the exit code is 1 if anything was skipped.

With -watch, the command keeps replicating changes from the old cluster until
interrupted. It also mirrors each cluster's services into the other, so that
clients can discover all instances while you move agents one at a time. When
you are done, run the command with -finish to remove the mirrored services.

You need a management token for each cluster. Locks, sessions, service mesh
certificates and services registered by agents are not copied. Your applications
and agents re-create them in the new cluster.`,
		Example: `ctl migrate -from http://10.0.0.1:8500 -from-token-file old.token -dry-run
ctl migrate -from http://10.0.0.1:8500 -from-token-file old.token -watch
ctl migrate -from http://10.0.0.1:8500 -from-token-file old.token -finish
consul snapshot decode backup.snap | ctl migrate -snapshot -`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.runMigrate(cmd) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.from, "from", "", "`ADDRESS` of an agent in the old cluster, or a context name")
	flags.StringVar(&o.token, "from-token", "", "management `TOKEN` for the old cluster")
	flags.StringVar(&o.tokenFile, "from-token-file", "", "`FILE` that contains the management token for the old cluster")
	flags.StringVar(&o.caFile, "from-ca-file", "", "CA certificate `FILE` for the old cluster; for other TLS "+
		"settings, pass a context name to -from")
	flags.StringVar(&o.snapshot, "snapshot", "", "migrate from a `FILE` that contains the output of \"consul snapshot decode\", or - for stdin")
	flags.BoolVar(&o.follow, "watch", false, "replicate changes and mirror services between the clusters until interrupted")
	flags.BoolVar(&o.follow, "follow", false, "former name of -watch")
	flags.Lookup("follow").Hidden = true
	flags.BoolVar(&o.overwrite, "overwrite", false, "overwrite objects that differ in the new cluster")
	flags.BoolVar(&o.finish, "finish", false, "remove the services mirrored by -watch; add -from to also clean up the old cluster")
	flags.BoolVarP(&o.verbose, "verbose", "v", false, "list every copied object")
	o.conn = f.ConnectServer(cmd)
	o.change = f.Change(cmd, o.conn)
	o.progress = f.Progress(cmd)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

func (o *options) validateFlags(cmd *cobra.Command) error {
	switch {
	case o.from == "" && (o.snapshot == "" && !o.finish || o.token+o.tokenFile+o.caFile != ""):
		return cli.Usagef(cmd, "missing -from; specify the address of an agent in the old cluster")
	case o.from != "" && o.snapshot != "":
		return cli.Usagef(cmd, "-from and -snapshot are mutually exclusive")
	case o.snapshot != "" && (o.follow || o.finish):
		return cli.Usagef(cmd, "-watch and -finish cannot be used with -snapshot; use -from instead")
	case o.finish && (o.follow || o.overwrite):
		return cli.Usagef(cmd, "-finish cannot be used with -watch or -overwrite")
	case o.token != "" && o.tokenFile != "":
		return cli.Usagef(cmd, "-from-token and -from-token-file are mutually exclusive")
	}
	return nil
}

func (o *options) runMigrate(cmd *cobra.Command) error {
	if err := o.validateFlags(cmd); err != nil {
		return err
	}
	if _, err := o.conn.Client(); err != nil {
		return err
	}
	if o.finish {
		return o.cleanUpMigration(cmd.Context())
	}
	from, err := o.openSource()
	if err != nil {
		return err
	}
	if o.from != "" {
		if err := o.validateSourceCluster(cmd.Context(), from); err != nil {
			return err
		}
	}
	return o.copyAndFollowCluster(cmd.Context(), from)
}

// sourceAgent is the connection to the source cluster. Its errors include the address, because error reports describe
// the connection to this cluster.
type sourceAgent struct{ conn *cli.Conn }

// Do implements manifest.Agent.
func (c sourceAgent) Do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	resp, err := c.conn.Do(ctx, method, path, query, body)
	if err != nil && ctx.Err() == nil {
		if urlErr, ok := errors.AsType[*url.Error](err); ok {
			err = urlErr.Err // drop the request URL
		}
		return nil, failure.Newf(failure.Unavailable, "cannot reach the old cluster at %s: %s", c.conn.Address(), err)
	}
	return resp, err
}

// openSource returns the cluster from which to copy.
func (o *options) openSource() (manifest.Agent, error) {
	if o.snapshot != "" {
		return o.readSnapshot()
	}
	if file, _, err := o.f.Contexts(); err == nil && slices.Contains(file.Names(), o.from) && o.token+o.tokenFile+o.caFile == "" {
		conn, err := o.f.ConnToContext(o.from)
		if err != nil {
			return nil, cli.Failf("-from: context %s: %w", o.from, err)
		}
		return sourceAgent{conn}, nil
	}
	settings := map[string]string{"http-addr": o.from}
	for name, value := range map[string]string{"token": o.token, "token-file": o.tokenFile, "ca-file": o.caFile} {
		if value != "" {
			settings[name] = value
		}
	}
	conn, err := o.f.ConnFromSettings(settings)
	if err != nil {
		return nil, cli.Failf("-from: %w", err)
	}
	return sourceAgent{conn}, nil
}

func (o *options) readSnapshot() (manifest.Agent, error) {
	in, name := o.f.Streams.In, "stdin"
	if o.snapshot != "-" {
		file, err := os.Open(o.snapshot)
		if err != nil {
			return nil, cli.Failf("-snapshot: %w", err)
		}
		defer file.Close()
		in, name = file, o.snapshot
	}
	s, err := migrate.ReadSnapshot(in)
	if err != nil {
		return nil, cli.Failf("%s: %w", name, err)
	}
	for _, kind := range s.UnknownTypes() {
		o.skippedKinds = true
		fmt.Fprintf(o.f.Streams.Err, "Skipped %s: not supported by this command\n", kind)
	}
	return s, nil
}

// validateSourceCluster fails if both addresses belong to the same cluster, whose services would be mirrored into
// itself. It warns about features of the source cluster that are not copied.
func (o *options) validateSourceCluster(ctx context.Context, from manifest.Agent) error {
	same, err := migrate.SameCluster(ctx, from, o.conn)
	switch {
	case err != nil:
		return cli.Failf("Error comparing the clusters: %w", err)
	case same:
		return cli.Failf("%s and %s are in the same cluster; point -from at the old cluster and -http-addr at the new one", o.from, o.conn.Address())
	}
	parts, err := migrate.UnsupportedFeatures(ctx, from)
	if err != nil {
		return cli.Failf("Error reading the old cluster: %w", err)
	}
	for _, part := range parts {
		o.skippedKinds = true
		fmt.Fprintf(o.f.Streams.Err, "Skipped %s\n", part)
	}
	return nil
}

// copyAndFollowCluster copies everything and then, with -watch, replicates each change.
func (o *options) copyAndFollowCluster(ctx context.Context, from manifest.Agent) error {
	out := o.change.List()
	view := eventView
	if o.change.DryRun() {
		view.Line = newEventLineWriter(map[string]string{migrate.Create: "Would create", migrate.Update: "Would update", migrate.Delete: "Would delete"})
	}
	r := &eventReporter{sink: cli.NewSink(out, view), brief: out.IsPretty() && !o.verbose, skipped: map[string]int{}}
	m, err := migrate.New(ctx, migrate.Config{From: from, To: o.conn, Overwrite: o.overwrite, Report: r.countOrWriteEvent})
	if err != nil {
		return cli.Failf("Error starting the migration: %w", err)
	}
	changes, err := m.Plan(ctx)
	if err != nil {
		return cli.Failf("Error comparing the clusters: %w", err)
	}
	if o.change.DryRun() {
		r.verb = "Would copy"
		for _, c := range changes {
			d := c.Document()
			r.countOrWriteEvent(migrate.Event{Action: c.Verb(), Kind: d.Kind, Name: d.Name})
		}
		return r.close()
	}
	description := "copy " + cli.Pluralize(len(changes), "object", "objects")
	if n := countChanges(changes, m.Overwrites); n > 0 {
		description += fmt.Sprintf(", overwriting %s", cli.Pluralize(n, "existing object", "existing objects"))
		o.change.RequireConfirmation()
	}
	if ok, err := o.change.Begin("%s", description); !ok {
		return err
	}
	r.verb = "Copied"
	r.bar = o.progress.Start(cli.Work{What: "Copying", Unit: "objects", Items: int64(len(changes))})
	err = m.Copy(ctx)
	r.bar.Stop()
	r.bar = nil
	if err != nil {
		_ = r.writeSummary() // the error matters more than a closed output
		return cli.Failf("Error copying data: %w. Run the same command again to continue", err)
	}
	if o.follow {
		if err := r.writeSummary(); err != nil {
			return err
		}
		fmt.Fprintln(o.f.Streams.Err, "Replicating changes from the old cluster until interrupted.")
		r.brief = false
		if err := m.Sync(ctx); err != nil {
			return cli.Failf("Stopped replicating from the old cluster: %w", err)
		}
		return r.sink.Close()
	}
	switch err := r.close(); {
	case err != nil:
		return err
	case r.rejected > 0:
		return cli.Failf("%s rejected by the new cluster; fix the errors and run the same command again",
			cli.Pluralize(r.rejected, "object was", "objects were"))
	case r.leftBehind > 0 || o.skippedKinds:
		return cli.Failf("The migration is incomplete; review the lines that start with \"Skipped\"")
	}
	return nil
}

func countChanges(changes []manifest.Change, match func(manifest.Change) bool) (n int) {
	for _, c := range changes {
		if match(c) {
			n++
		}
	}
	return n
}

// cleanUpMigration removes the mirrored services and the journal.
func (o *options) cleanUpMigration(ctx context.Context) error {
	where := "from the new cluster"
	if o.from != "" {
		where = "from both clusters"
	}
	description := fmt.Sprintf("delete the migration journal and remove the mirrored services %s", where)
	names, err := migrate.MirroredNodes(ctx, o.conn)
	if err != nil {
		return cli.Failf("Error reading the new cluster: %w", err)
	}
	if len(names) > 0 {
		o.change.RequireConfirmation()
		listed := names[:min(len(names), maxListedPerReason)]
		description += fmt.Sprintf(", so that clients of the new cluster can no longer discover the services on %s not been migrated (%s",
			cli.Pluralize(len(names), "node that has", "nodes that have"), strings.Join(listed, ", "))
		if len(names) > len(listed) {
			description += ", …"
		}
		description += ")"
	}
	if ok, err := o.change.Begin("%s", description); !ok {
		return err
	}
	n, err := migrate.Finish(ctx, o.conn)
	if err != nil {
		return cli.Failf("Error removing mirrored services: %w", err)
	}
	if err := o.change.Printf("Removed the mirrored services of %s from the new cluster", cli.Pluralize(n, "node", "nodes")); err != nil || o.from == "" {
		return err
	}
	from, err := o.openSource()
	if err != nil {
		return err
	}
	if n, err = migrate.FinishOld(ctx, from); err != nil {
		return cli.Failf("Error removing mirrored services from the old cluster: %w", err)
	}
	return o.change.Printf("Removed the mirrored services of %s from the old cluster", cli.Pluralize(n, "node", "nodes"))
}

var eventView = cli.View[migrate.Event]{
	Name: func(e migrate.Event) string { return strings.Trim(e.Kind+"/"+e.Name, "/") },
	Line: newEventLineWriter(map[string]string{migrate.Create: "Created", migrate.Update: "Updated", migrate.Delete: "Deleted"}),
	Columns: []cli.Column[migrate.Event]{
		{Name: "Action", Value: func(e migrate.Event) string { return e.Action }},
		{Name: "Kind", Value: func(e migrate.Event) string { return e.Kind }},
		{Name: "Name", Value: func(e migrate.Event) string { return e.Name }},
		{Name: "Reason", Value: func(e migrate.Event) string { return e.Reason }, Fit: true},
	},
}

// newEventLineWriter returns a function that writes an event as a line. verbs has the words for the changes of objects,
// by action.
func newEventLineWriter(verbs map[string]string) func(io.Writer, int, migrate.Event) {
	return func(w io.Writer, _ int, e migrate.Event) {
		object := e.Kind + " " + e.Name
		switch e.Action {
		case "":
			fmt.Fprintln(w, e.Reason)
		case migrate.Leave:
			fmt.Fprintf(w, "Skipped %s: %s\n", object, e.Reason)
		case migrate.Fail:
			fmt.Fprintf(w, "Rejected %s: %s\n", object, e.Reason)
		case migrate.Retry:
			fmt.Fprintf(w, "Will retry: failed to %s\n", e.Reason)
		case migrate.Recover:
			fmt.Fprintf(w, "Recovered: now able to %s\n", e.Reason)
		default:
			fmt.Fprintf(w, "%s %s\n", verbs[e.Action], object)
		}
	}
}
