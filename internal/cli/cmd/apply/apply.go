// Package apply contains the commands apply, diff and export, which keep the state of a cluster in files.
package apply

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/spf13/cobra"
)

// source contains the flags that determine the wanted state.
type source struct {
	f     *cli.Factory
	conn  *cli.Conn
	files []string
	label string
	prune bool
	all   bool // prune even if nothing remains

	// obsolete are the objects that were applied with the label and are not in the files.
	obsolete []manifest.Document
}

func (s *source) flags(cmd *cobra.Command, prune string) {
	cmd.Flags().StringArrayVarP(&s.files, "filename", "f", nil, "`FILE` or directory with documents, or -; may be repeated")
	cmd.Flags().StringVarP(&s.label, "label", "l", "", "`NAME` of the set to which the documents belong")
	cmd.Flags().BoolVar(&s.prune, "prune", false, prune)
	cmd.Flags().BoolVar(&s.all, "prune-all", false, "permit --prune if the files contain nothing that was applied with the label")
	cmd.Flags().BoolP("recursive", "R", true, "has no effect: directories are always read with those below them")
	cmd.Flags().Lookup("recursive").Hidden = true // for the habits of kubectl
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return cli.Usagef(cmd, "Give each file or directory with its own -f: -f %s", args[0])
		}
		return nil
	}
}

func (s *source) check(cmd *cobra.Command) error {
	switch {
	case len(s.files) == 0:
		return cli.Usagef(cmd, "Give the files with -f: a file, a directory or -")
	case s.prune && s.label == "":
		return cli.Usagef(cmd, "-prune requires -label: only objects that were applied with this label are deleted")
	case s.label != "":
		if err := manifest.ValidLabel(s.label); err != nil {
			return cli.Usagef(cmd, "-label: %w", err)
		}
	}
	return nil
}

// plan returns the changes that the wanted documents need.
func (s *source) plan(ctx context.Context, want []manifest.Document) ([]manifest.Change, error) {
	if _, err := s.conn.Client(); err != nil {
		return nil, err
	}
	for _, d := range want {
		for _, w := range d.Warnings() {
			fmt.Fprintf(s.f.Streams.Err, "Warning: %s: %s\n", d.At, w)
		}
	}
	read := want
	if s.prune {
		own, shared, err := manifest.Labelled(ctx, s.conn, s.label)
		if err != nil {
			return nil, cli.Failf("Error reading what was applied with the label %s: %w", s.label, err)
		}
		own, labelled := manifest.Without(own, want), slices.Concat(own, shared)
		s.obsolete = manifest.Without(labelled, want)
		if len(own) > 0 && len(s.obsolete) == len(labelled) && !s.all {
			return nil, cli.Fail(failure.Invalid, "The files contain nothing that was applied with the label %s, so --prune would delete all of it: %s. "+
				"Nothing was changed. Check the label and the files, or give --prune-all.", s.label, cli.Count(len(own), "object", "objects"))
		}
		read = slices.Concat(want, own)
		for _, d := range manifest.Without(shared, want) {
			fmt.Fprintf(s.f.Streams.Err, "Not deleting %s %s: it also has another label. `ctl kv get -recurse %s` lists the labels.\n", d.Kind, d.Name, manifest.RecordPrefix)
		}
	}
	have, err := manifest.Read(ctx, s.conn, read)
	if err != nil {
		return nil, cli.Failf("Error reading the state of the cluster: %w", err)
	}
	return manifest.Plan(want, have), nil
}

type applyOptions struct {
	source
	change   *cli.Change
	progress *cli.Progress
	schema   bool
}

// NewCommand returns the command apply.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &applyOptions{source: source{f: f}}
	cmd := &cobra.Command{
		Use:   "apply [options] -f FILE",
		Short: "Make the cluster as files describe it",
		Long: `Create and update keys, configuration entries, intentions, policies, roles, auth methods,
prepared queries and external nodes as files describe them. ctl export writes such files,
and ctl diff shows what apply would change. A file is YAML or JSON with any number of
documents, each with a kind, a name and a spec; a directory stands for all its files.

Objects that the files do not mention stay as they are. With --label, apply records what it
has applied; with --prune it then deletes what was applied with the same label and is no
longer in the files, after a confirmation.

Each object is changed only if it is still as it was read. If another client has changed it,
it is not overwritten, and the command exits 14; run it again. If an object is refused, the
others are applied all the same.`,
		Example: `ctl apply -f cluster/
ctl apply -dry-run -f cluster/
ctl apply -f shop/ -label shop -prune
ctl apply -print-schema > ctl.schema.json`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.schema {
				_, err := f.Streams.Out.Write(manifest.Schema)
				return err
			}
			return o.run(cmd)
		},
	}
	o.flags(cmd, "delete what was applied with the label and is no longer in the files")
	cmd.Flags().BoolVar(&o.schema, "print-schema", false, "print the JSON Schema of documents, for editors, and exit")
	o.conn = f.ConnectServer(cmd)
	o.change = f.Change(cmd, o.conn)
	o.change.Brief(cmd)
	o.progress = f.Progress(cmd)
	cli.DetailedExit(cmd)
	return cmd
}

func (o *applyOptions) run(cmd *cobra.Command) error {
	if err := o.check(cmd); err != nil {
		return err
	}
	want, err := manifest.ReadFiles(o.files, o.f.Streams.In)
	if err != nil {
		return err
	}
	changes, err := o.plan(cmd.Context(), want)
	if err != nil {
		return err
	}
	if o.change.DryRun() {
		return cli.Show(o.change.List(), differences, differencesOf(changes))
	}
	if len(changes) > 0 {
		if slices.ContainsFunc(changes, func(c manifest.Change) bool { return c.Want == nil }) {
			o.change.Ask()
		}
		if ok, err := o.change.Begin("%s", summary(changes)); !ok {
			return err
		}
	}
	var added []manifest.Document
	if o.label != "" { // before the changes, so that none of them is forgotten if the command is interrupted
		if added, err = o.relabel(cmd.Context(), want, nil); err != nil {
			return err
		}
	}
	left, err := o.apply(cmd, changes)
	if o.label != "" && left != nil {
		// Objects that could not be written belong to another client, unless they had the label before.
		removed := slices.Concat(manifest.Without(o.obsolete, left.undeleted), manifest.Without(left.unwritten, manifest.Without(want, added)))
		if len(removed) > 0 {
			if _, unrecorded := o.relabel(cmd.Context(), nil, removed); err == nil {
				err = unrecorded
			}
		}
	}
	if err == nil && len(want) == 0 && len(changes) == 0 {
		return o.change.Printf("Nothing to change: the files contain no documents")
	}
	if err == nil && len(changes) == 0 {
		return o.change.Printf("Nothing to change: %s", cli.Count(len(want), "object is", "objects are")+" as the files describe")
	}
	return err
}

func (o *applyOptions) relabel(ctx context.Context, added, removed []manifest.Document) ([]manifest.Document, error) {
	unlabelled, err := manifest.Relabel(ctx, o.conn, o.label, added, removed)
	if err != nil {
		return nil, cli.Failf("Error recording what is applied with the label %s, in the key %s%s: %w", o.label, manifest.RecordPrefix, o.label, err)
	}
	return unlabelled, nil
}

// leftover contains the objects that certainly were not changed.
type leftover struct{ unwritten, undeleted []manifest.Document }

// apply makes the changes and returns what failed, or nil if it had to stop before the end.
func (o *applyOptions) apply(cmd *cobra.Command, changes []manifest.Change) (*leftover, error) {
	bar := o.progress.Start(cli.Work{What: "Applying", Unit: "objects", Items: int64(len(changes))})
	defer bar.End()
	var failures []error
	var unreported error
	var left leftover
	done := 0
	stopped := manifest.Apply(cmd.Context(), o.conn, changes, func(c manifest.Change, err error) {
		bar.Add(1, 0)
		d := c.Document()
		if err != nil {
			at := ""
			if d.At != "" {
				at = d.At + ": "
			}
			failures = append(failures, cli.Failf("%sError applying %s: %w", at, d.Title(), err))
			switch kind := o.conn.Failure(err).Kind; {
			case c.Want == nil:
				left.undeleted = append(left.undeleted, d)
			case kind != failure.OutcomeUnknown && kind != failure.Timeout:
				left.unwritten = append(left.unwritten, d)
			}
			return
		}
		done++
		if err := o.change.Made(d.Kind+"/"+d.Name, "%s %s", past[c.Verb()], d.Title()); err != nil {
			unreported = err
		}
	})
	if stopped != nil {
		return nil, cli.Failf("%w. Before that, %d of %d changes were made; run the same command again to continue", stopped, done, len(changes))
	}
	if len(failures) == 0 {
		return &left, unreported
	}
	last := len(failures) - 1
	for _, err := range failures[:last] {
		o.f.Report(cmd, err)
	}
	return &left, failures[last]
}

var past = map[string]string{"create": "Created", "update": "Updated", "delete": "Deleted"}

// maxNamed is the number of deletions that a confirmation names.
const maxNamed = 10

// summary describes changes, such as "create 2 objects, delete 1 object (key a)".
func summary(changes []manifest.Change) string {
	verbs := map[string]int{}
	var deleted []string
	for _, c := range changes {
		verbs[c.Verb()]++
		if c.Want == nil {
			deleted = append(deleted, c.Document().Title())
		}
	}
	var parts []string
	for _, verb := range []string{"create", "update", "delete"} {
		if n := verbs[verb]; n > 0 {
			parts = append(parts, verb+" "+cli.Count(n, "object", "objects"))
		}
	}
	text := strings.Join(parts, ", ")
	if n := len(deleted); n > maxNamed {
		text += fmt.Sprintf(" (%s and %d more)", strings.Join(deleted[:maxNamed], ", "), n-maxNamed)
	} else if n > 0 {
		text += " (" + strings.Join(deleted, ", ") + ")"
	}
	return text
}
