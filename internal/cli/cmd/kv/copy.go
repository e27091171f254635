package kv

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// copyOptions are the options of kv cp and kv mv.
type copyOptions struct {
	conn     *cli.Conn
	change   *cli.Change
	progress *cli.Progress
	move     bool
	recurse  bool
	force    bool
}

func newCpCommand(f *cli.Factory) *cobra.Command {
	return configureCopyCommand(f, &copyOptions{}, &cobra.Command{
		Use:        "cp [options] FROM TO",
		SuggestFor: []string{"copy"},
		Short:      "Copy a key or all keys under a prefix",
		Long: `Copy a key, including its flags. With --recurse, copy every key that starts with
FROM, replacing that prefix with TO.` + copyHelpSuffix,
		Example: `ctl kv cp config/limit config/limit.old
ctl kv cp -recurse config/ backup/
ctl kv cp -recurse -dry-run config/ backup/`,
	})
}

func newMvCommand(f *cli.Factory) *cobra.Command {
	return configureCopyCommand(f, &copyOptions{move: true}, &cobra.Command{
		Use:        "mv [options] FROM TO",
		SuggestFor: []string{"rename", "move"},
		Short:      "Rename a key or all keys under a prefix",
		Long: `Rename a key. With --recurse, rename every key that starts with FROM, replacing
that prefix with TO. Each key is copied, then the original is deleted. If the
original changes during the rename, it is not deleted.` + copyHelpSuffix,
		Example: `ctl kv mv config/limit config/max
ctl kv mv -recurse config/ settings/
ctl kv mv -recurse -dry-run config/ settings/`,
	})
}

const copyHelpSuffix = `

All keys are checked before anything is written. Overwriting a key that has a
different value requires --force and a confirmation. Keys are written one at a
time using check-and-set. If a key is modified concurrently, the command stops,
reports its progress and exits with code 14. Run it again to resume.`

func configureCopyCommand(f *cli.Factory, o *copyOptions, cmd *cobra.Command) *cobra.Command {
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) != 2 {
			return cli.Usagef(cmd, "expected FROM and TO, got %s", cli.Pluralize(len(args), "argument", "arguments"))
		}
		return o.runCopy(cmd, trimLeadingSlash(args[0]), trimLeadingSlash(args[1]))
	}
	cmd.Flags().BoolVar(&o.recurse, "recurse", false, "include all keys that start with FROM")
	cmd.Flags().BoolVar(&o.force, "force", false, "overwrite keys that have a different value")
	o.conn = f.ConnectServer(cmd)
	o.change = f.Change(cmd, o.conn)
	o.change.LimitOutput(cmd)
	o.progress = f.Progress(cmd)
	cmd.ValidArgsFunction = o.conn.Complete(agentconn.KeyNames, 2)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

// copyStep is one key to copy or move.
type copyStep struct {
	From, To string
	// Action is copy, move, overwrite or, if the target already has the value, none.
	Action string

	source      *api.KVPair
	targetIndex uint64 // ModifyIndex of the target; 0 if it must not exist
}

const (
	actionCopy      = "copy"
	actionMove      = "move"
	actionOverwrite = "overwrite"
	actionNone      = "none"
)

var copyStepView = cli.View[*copyStep]{
	Name:  func(s *copyStep) string { return s.To },
	Empty: "No changes needed.",
	Line: func(w io.Writer, _ int, s *copyStep) {
		if s.Action == actionNone {
			fmt.Fprintf(w, "%s is already copied to %s\n", s.From, s.To)
			return
		}
		fmt.Fprintf(w, "%s %s -> %s\n", s.Action, s.From, s.To)
	},
	Columns: []cli.Column[*copyStep]{
		{Name: "Action", Value: func(s *copyStep) string { return s.Action }},
		{Name: "From", Value: func(s *copyStep) string { return s.From }},
		{Name: "To", Value: func(s *copyStep) string { return s.To }},
	},
}

func (o *copyOptions) runCopy(cmd *cobra.Command, from, to string) error {
	switch {
	case from == to:
		return cli.Usagef(cmd, "FROM and TO are the same")
	case !o.recurse && (from == "" || to == ""):
		return cli.Usagef(cmd, "FROM and TO must not be empty; use -recurse to copy all keys under a prefix")
	case o.recurse && (strings.HasPrefix(from, to) || strings.HasPrefix(to, from)):
		return cli.Usagef(cmd, "%q and %q overlap (one is a prefix of the other); use a temporary prefix as an intermediate step", from, to)
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	plan, err := o.planSteps(cmd.Context(), client.KV(), from, to)
	if err != nil {
		return err
	}
	if o.change.DryRun() {
		return cli.Show(o.change.List(), copyStepView, plan)
	}
	verb, progressLabel, overwritten := "copy", "Copying", 0
	if o.move {
		verb, progressLabel = "move", "Moving"
	}
	for _, s := range plan {
		if s.Action == actionOverwrite {
			overwritten++
		}
	}
	action := fmt.Sprintf("%s %s from %s to %s", verb, cli.Pluralize(len(plan), "key", "keys"), from, to)
	if overwritten > 0 {
		action += fmt.Sprintf(", and overwrite %d of them", overwritten)
		o.change.RequireConfirmation()
	}
	if ok, err := o.change.Begin("%s", action); !ok {
		return err
	}
	bar := o.progress.Start(cli.Work{What: progressLabel, Unit: "keys", Items: int64(len(plan))})
	defer bar.Stop()
	for i, s := range plan {
		if err := o.copyOrMoveKey(cmd.Context(), client.KV(), s); err != nil {
			return fmt.Errorf("%w. %d of %d keys were processed before the error; the remaining %d were not changed. Run the "+
				"same command again to resume",
				err, i, len(plan), len(plan)-i-1)
		}
		bar.Add(1, 0)
		if err := o.printStepResult(s); err != nil {
			return err
		}
	}
	return nil
}

func (o *copyOptions) printStepResult(s *copyStep) error {
	switch {
	case o.move:
		return o.change.Printf("Moved: %s -> %s", s.From, s.To)
	case s.Action == actionNone:
		return o.change.Printf("Already copied: %s -> %s", s.From, s.To)
	default:
		return o.change.Printf("Copied: %s -> %s", s.From, s.To)
	}
}

// planSteps reads the source and target keys, checks for conflicts and returns the steps.
func (o *copyOptions) planSteps(ctx context.Context, kv *api.KV, from, to string) ([]*copyStep, error) {
	sources, err := o.readPairsFromLeader(ctx, kv, from)
	if err != nil {
		return nil, err
	}
	if len(sources) == 0 {
		hint := ""
		if !o.recurse {
			hint = childKeysHint(ctx, kv, from, "Use -recurse to include them.", o.conn.QueryOptions(ctx))
		}
		return nil, cli.FailKindf(failure.NotFound, "No key found %s. Nothing was changed.%s", o.describeKeyOrPrefix(from), hint)
	}
	existing, err := o.readPairsFromLeader(ctx, kv, to)
	if err != nil {
		return nil, err
	}
	targets := make(map[string]*api.KVPair, len(existing))
	for _, t := range existing {
		targets[t.Key] = t
	}
	var plan []*copyStep
	var conflicting, locked []string
	for _, source := range sources {
		s := &copyStep{From: source.Key, To: to + strings.TrimPrefix(source.Key, from), Action: actionCopy, source: source}
		if s.To == "" {
			return nil, cli.Failf("Key %s would have an empty name at the destination. Nothing was changed.", s.From)
		}
		if o.move {
			s.Action = actionMove
		}
		if o.move && source.Session != "" {
			locked = append(locked, s.From)
		}
		if t := targets[s.To]; t != nil {
			s.targetIndex = t.ModifyIndex
			switch {
			case !bytes.Equal(t.Value, source.Value) || t.Flags != source.Flags:
				s.Action = actionOverwrite
				conflicting = append(conflicting, s.To)
			case !o.move:
				s.Action = actionNone
			}
		}
		plan = append(plan, s)
	}
	switch {
	case len(conflicting) > 0 && !o.force:
		return nil, cli.FailKindf(failure.Conflict, "Destination already exists with a different value: %s. Nothing was "+
			"changed. Use -force to overwrite.", abbreviateKeyList(conflicting))
	case len(locked) > 0 && !o.force:
		return nil, cli.FailKindf(failure.Conflict, "Moving a locked key would release its lock: %s. Nothing was changed. Use "+
			"-force to move it anyway.", abbreviateKeyList(locked))
	}
	return plan, nil
}

func (o *copyOptions) describeKeyOrPrefix(from string) string {
	if o.recurse {
		return "with prefix " + from
	}
	return "at " + from
}

// abbreviateKeyList lists at most five keys.
func abbreviateKeyList(keys []string) string {
	if n := len(keys); n > 5 {
		return fmt.Sprintf("%s and %d more", strings.Join(keys[:5], ", "), n-5)
	}
	return strings.Join(keys, ", ")
}

// readPairsFromLeader returns the key or, with --recurse, all keys with that prefix. A plan based on a stale read would
// fail its check-and-set.
func (o *copyOptions) readPairsFromLeader(ctx context.Context, kv *api.KV, key string) (api.KVPairs, error) {
	q := o.conn.QueryOptions(ctx)
	q.AllowStale = false
	if o.recurse {
		pairs, _, err := kv.List(key, q)
		if err != nil {
			return nil, cli.Failf("Error reading keys with prefix %s: %w. Nothing was changed", key, err)
		}
		return pairs, nil
	}
	pair, _, err := kv.Get(key, q)
	switch {
	case err != nil:
		return nil, cli.Failf("Error reading key %s: %w. Nothing was changed", key, err)
	case pair == nil:
		return nil, nil
	default:
		return api.KVPairs{pair}, nil
	}
}

func (o *copyOptions) copyOrMoveKey(ctx context.Context, kv *api.KV, s *copyStep) error {
	alreadyCopied := o.move && s.Action == actionMove && s.targetIndex != 0 // a previous run has copied it; only the deletion remains
	if s.Action != actionNone && !alreadyCopied {
		pair := &api.KVPair{Key: s.To, Flags: s.source.Flags, Value: s.source.Value, ModifyIndex: s.targetIndex}
		ok, _, err := kv.CAS(pair, o.conn.WriteOptions(ctx))
		if err != nil {
			return cli.Failf("Error writing key %s: %w", s.To, err)
		}
		if !ok {
			return cli.FailKindf(failure.Conflict, "Key %s was not written because it was modified concurrently", s.To)
		}
	}
	if !o.move {
		return nil
	}
	ok, _, err := kv.DeleteCAS(&api.KVPair{Key: s.From, ModifyIndex: s.source.ModifyIndex}, o.conn.WriteOptions(ctx))
	if err != nil {
		return cli.Failf("Error deleting key %s after copying it to %s: %w", s.From, s.To, err)
	}
	if !ok {
		return cli.FailKindf(failure.Conflict, "Key %s was not deleted because it was modified concurrently; the copy at %s has the old value", s.From, s.To)
	}
	return nil
}
