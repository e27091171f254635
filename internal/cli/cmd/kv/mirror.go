package kv

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	kvmirror "github.com/ctl-sh/ctl/internal/api/mirror"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
)

type mirrorOptions struct {
	conn   *cli.Conn
	change *cli.Change
	from   string
	once   bool
}

func newMirrorCommand(f *cli.Factory) *cobra.Command {
	o := &mirrorOptions{}
	cmd := &cobra.Command{
		Use:   "mirror [options] [PREFIX [TARGET]]",
		Short: "Replicate keys from another datacenter",
		Long: `A mirror replicates KV keys from another datacenter. Without arguments, this
command lists the mirrors that the leader runs, with their replication lag.
Define these mirrors in the kv_mirrors server setting.

With -from, run a mirror until interrupted. The mirror copies the keys under
PREFIX from another datacenter to this one, then replicates every change. To
store the replicated keys under a different prefix, specify TARGET.

The mirror deletes any key under TARGET that does not exist in the source
datacenter. Keys outside TARGET are never changed. You can rerun the command at
any time; it only transfers the differences.`,
		Example: `ctl kv mirror
ctl kv mirror -from dc2 -dry-run config/
ctl kv mirror -from dc2 -once config/
ctl kv mirror -from dc2 config/ dc2/config/`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 0 && o.from == "":
				return o.listMirrors(cmd.Context())
			case len(args) == 0 || len(args) > 2 || trimLeadingSlash(args[0]) == "":
				return cli.Usagef(cmd, "-from requires a source prefix, such as config/, and an optional target prefix")
			case o.from == "":
				return cli.Usagef(cmd, "specify the source datacenter with -from")
			}
			prefix := trimLeadingSlash(args[0])
			return o.runMirror(cmd.Context(), kvmirror.Spec{Datacenter: o.from, Prefix: prefix, Target: cmp.Or(trimLeadingSlash(args[len(args)-1]), prefix)})
		},
	}
	cmd.Flags().StringVar(&o.from, "from", "", "`NAME` of the source datacenter")
	cmd.Flags().BoolVar(&o.once, "once", false, "sync once and exit")
	o.conn = f.ConnectServer(cmd)
	o.conn.CompleteFlag(cmd, "from", agentconn.DatacenterNames)
	o.change = f.Change(cmd, o.conn)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

func formatMirrorLag(m api.MirrorStatus) string {
	if m.Lag == 0 {
		return "none"
	}
	return time.Duration(m.Lag * float64(time.Second)).Round(time.Second).String()
}

var mirrorStatusView = cli.View[api.MirrorStatus]{
	Name:  func(m api.MirrorStatus) string { return m.TargetPrefix },
	Empty: "No mirrors. Define them with kv_mirrors in the server configuration.",
	Columns: []cli.Column[api.MirrorStatus]{
		{Name: "From", Value: func(m api.MirrorStatus) string { return m.Datacenter }},
		{Name: "Prefix", Value: func(m api.MirrorStatus) string { return m.Prefix }},
		{Name: "Target", Value: func(m api.MirrorStatus) string { return m.TargetPrefix }},
		{Name: "Keys", Value: func(m api.MirrorStatus) string { return strconv.Itoa(m.Keys) }},
		{Name: "Lag", Value: formatMirrorLag, Tone: func(m api.MirrorStatus) iostreams.Tone {
			if m.Lag > 0 {
				return iostreams.Warn
			}
			return iostreams.Good
		}},
		{Name: "Error", Value: func(m api.MirrorStatus) string { return m.Error }, Tone: func(api.MirrorStatus) iostreams.Tone { return iostreams.Bad }},
	},
}

func (o *mirrorOptions) listMirrors(ctx context.Context) error {
	if _, err := o.conn.Client(); err != nil {
		return err
	}
	list, err := o.conn.API().KVMirrors(ctx, client.Options{})
	if err != nil {
		return cli.Failf("Error listing mirrors: %w", err)
	}
	return cli.Show(o.change.List(), mirrorStatusView, list)
}

// runMirror runs a mirror. It first counts the changes in a dry run, because the target may have other keys.
func (o *mirrorOptions) runMirror(ctx context.Context, spec kvmirror.Spec) error {
	if _, err := o.conn.Client(); err != nil {
		return err
	}
	if err := o.checkPrefixOverlap(ctx, spec); err != nil {
		return err
	}
	log := slog.New(slog.DiscardHandler)
	client := client.New(lineageapi.NewGuard(lineageapi.GuardConfig{Logger: log}).PinningTransport(o.conn.Transport()))
	plan := kvmirror.New(spec, client, true, log)
	if err := plan.Sync(ctx); err != nil {
		return mirrorError(spec, err)
	}
	s, _ := plan.State()
	action := fmt.Sprintf("write %s under %s from datacenter %s",
		cli.Pluralize(s.Written, "key", "keys"), spec.Target, spec.Datacenter)
	if s.Deleted > 0 {
		action += fmt.Sprintf(", and delete %d that do not exist there", s.Deleted)
		o.change.RequireConfirmation()
	}
	if ok, err := o.change.Begin("%s", action); !ok {
		return err
	}
	m := kvmirror.New(spec, client, false, log)
	if err := m.Sync(ctx); err != nil {
		return mirrorError(spec, err)
	}
	if err := o.printSyncStatus(m); err != nil || o.once {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { m.Run(ctx) })
	defer running.Wait()
	defer stop()
	return o.watchSyncStatus(ctx, m)
}

// checkPrefixOverlap fails if source and target overlap in the same datacenter, so that the mirror would replicate its
// own writes or delete its source.
func (o *mirrorOptions) checkPrefixOverlap(ctx context.Context, spec kvmirror.Spec) error {
	if spec.Target == spec.Prefix || !strings.HasPrefix(spec.Target, spec.Prefix) && !strings.HasPrefix(spec.Prefix, spec.Target) {
		return nil
	}
	localDC := o.conn.QueryOptions(ctx).Datacenter
	if localDC == "" {
		var self struct{ Config struct{ Datacenter string } }
		if _, err := o.conn.QueryJSON("/v1/agent/self", o.conn.QueryOptions(ctx), &self); err != nil {
			return cli.Failf("Error reading the local datacenter name: %w", err)
		}
		localDC = self.Config.Datacenter
	}
	if !strings.EqualFold(localDC, spec.Datacenter) {
		return nil
	}
	return cli.Failf("Error: the mirror would modify its own source: %s is both the source and the target datacenter, and the "+
		"prefixes %s and %s overlap. Choose a different target prefix",
		spec.Datacenter, spec.Prefix, spec.Target)
}

func mirrorError(spec kvmirror.Spec, err error) error {
	return cli.Failf("Error replicating keys with prefix %s from %s: %w", spec.Prefix, spec.Datacenter, err)
}

func (o *mirrorOptions) printSyncStatus(m *kvmirror.Mirror) error {
	s, _ := m.State()
	return o.change.Printf("Up to date: %s. Written: %d, deleted: %d",
		cli.Pluralize(s.Keys, "key", "keys"), s.Written, s.Deleted)
}

// watchSyncStatus prints changes and failures until ctx is done.
func (o *mirrorOptions) watchSyncStatus(ctx context.Context, m *kvmirror.Mirror) error {
	last, _ := m.State()
	for {
		s, changed := m.State()
		var err error
		switch {
		case s.Err != nil && (last.Err == nil || last.Err.Error() != s.Err.Error()):
			err = o.change.Printf("Will retry: %v", s.Err)
			last = s
		case s.Err == nil && s.Behind.IsZero() && (last.Err != nil || s.Written != last.Written || s.Deleted != last.Deleted):
			err = o.printSyncStatus(m)
			last = s
		}
		if err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}
