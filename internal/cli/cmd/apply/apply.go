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

// desiredStateOptions holds the flags that determine the desired state.
type desiredStateOptions struct {
	f        *cli.Factory
	conn     *cli.Conn
	files    []string
	label    string
	prune    bool
	pruneAll bool // prune even if nothing remains

	// obsolete are the objects that were applied with the label and are not in the files.
	obsolete []manifest.Document
}

func (s *desiredStateOptions) addFlags(cmd *cobra.Command, pruneUsage string) {
	cmd.Flags().StringArrayVarP(&s.files, "filename", "f", nil, "`FILE` or directory with documents, or -; may be repeated")
	cmd.Flags().StringVarP(&s.label, "label", "l", "", "`NAME` of the set to which the documents belong")
	cmd.Flags().BoolVar(&s.prune, "prune", false, pruneUsage)
	cmd.Flags().BoolVar(&s.pruneAll, "prune-all", false, "permit --prune if the files contain nothing that was applied with the label")
	cmd.Flags().BoolP("recursive", "R", true, "has no effect: directories are always read with those below them")
	cmd.Flags().Lookup("recursive").Hidden = true // accepted for kubectl users
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return cli.Usagef(cmd, "Give each file or directory with its own -f: -f %s", args[0])
		}
		return nil
	}
}

func (s *desiredStateOptions) validateFlags(cmd *cobra.Command) error {
	switch {
	case len(s.files) == 0:
		return cli.Usagef(cmd, "Give the files with -f: a file, a directory or -")
	case s.prune && s.label == "":
		return cli.Usagef(cmd, "-prune requires -label: only objects that were applied with this label are deleted")
	case s.label != "":
		if err := manifest.ValidateLabel(s.label); err != nil {
			return cli.Usagef(cmd, "-label: %w", err)
		}
	}
	return nil
}

// planChanges returns the changes needed to reach the desired state want.
func (s *desiredStateOptions) planChanges(ctx context.Context, want []manifest.Document) ([]manifest.Change, error) {
	if _, err := s.conn.Client(); err != nil {
		return nil, err
	}
	for _, d := range want {
		for _, w := range d.Warnings() {
			fmt.Fprintf(s.f.Streams.Err, "Warning: %s: %s\n", d.Position, w)
		}
	}
	read := want
	if s.prune {
		own, shared, err := manifest.ListLabeled(ctx, s.conn, s.label)
		if err != nil {
			return nil, cli.Failf("Error reading what was applied with the label %s: %w", s.label, err)
		}
		own, labeled := manifest.Subtract(own, want), slices.Concat(own, shared)
		s.obsolete = manifest.Subtract(labeled, want)
		if len(own) > 0 && len(s.obsolete) == len(labeled) && !s.pruneAll {
			return nil, cli.FailKindf(failure.Invalid, "The files contain nothing that was applied with the label %s, so --prune would delete all of it: %s. "+
				"Nothing was changed. Check the label and the files, or give --prune-all.", s.label, cli.Pluralize(len(own), "object", "objects"))
		}
		read = slices.Concat(want, own)
		for _, d := range manifest.Subtract(shared, want) {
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
	desiredStateOptions
	change      *cli.Change
	progress    *cli.Progress
	printSchema bool
}

// NewCommand returns `ctl apply`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &applyOptions{desiredStateOptions: desiredStateOptions{f: f}}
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
			if o.printSchema {
				_, err := f.Streams.Out.Write(manifest.Schema)
				return err
			}
			return o.runApply(cmd)
		},
	}
	o.addFlags(cmd, "delete what was applied with the label and is no longer in the files")
	cmd.Flags().BoolVar(&o.printSchema, "print-schema", false, "print the JSON Schema of documents, for editors, and exit")
	o.conn = f.ConnectServer(cmd)
	o.change = f.Change(cmd, o.conn)
	o.change.LimitOutput(cmd)
	o.progress = f.Progress(cmd)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

func (o *applyOptions) runApply(cmd *cobra.Command) error {
	if err := o.validateFlags(cmd); err != nil {
		return err
	}
	want, err := manifest.ReadFiles(o.files, o.f.Streams.In)
	if err != nil {
		return err
	}
	changes, err := o.planChanges(cmd.Context(), want)
	if err != nil {
		return err
	}
	if o.change.DryRun() {
		return cli.Show(o.change.List(), differenceView, toDifferences(changes))
	}
	if len(changes) > 0 {
		if slices.ContainsFunc(changes, func(c manifest.Change) bool { return c.Want == nil }) {
			o.change.RequireConfirmation()
		}
		if ok, err := o.change.Begin("%s", summarizeChanges(changes)); !ok {
			return err
		}
	}
	var added []manifest.Document
	if o.label != "" { // record first, so that no change is missed if the command is interrupted
		if added, err = o.updateLabelRecord(cmd.Context(), want, nil); err != nil {
			return err
		}
	}
	failed, err := o.applyChanges(cmd, changes)
	if o.label != "" && failed != nil {
		// Objects that could not be written belong to another client, unless they had the label before.
		removed := slices.Concat(manifest.Subtract(o.obsolete, failed.undeleted), manifest.Subtract(failed.unwritten, manifest.Subtract(want, added)))
		if len(removed) > 0 {
			if _, relabelErr := o.updateLabelRecord(cmd.Context(), nil, removed); err == nil {
				err = relabelErr
			}
		}
	}
	if err == nil && len(want) == 0 && len(changes) == 0 {
		return o.change.Printf("Nothing to change: the files contain no documents")
	}
	if err == nil && len(changes) == 0 {
		return o.change.Printf("Nothing to change: %s", cli.Pluralize(len(want), "object is", "objects are")+" as the files describe")
	}
	return err
}

func (o *applyOptions) updateLabelRecord(ctx context.Context, added, removed []manifest.Document) ([]manifest.Document, error) {
	unlabeled, err := manifest.Relabel(ctx, o.conn, o.label, added, removed)
	if err != nil {
		return nil, cli.Failf("Error recording what is applied with the label %s, in the key %s%s: %w", o.label, manifest.RecordPrefix, o.label, err)
	}
	return unlabeled, nil
}

// failedObjects lists the objects that are known not to have been changed.
type failedObjects struct{ unwritten, undeleted []manifest.Document }

// applyChanges applies changes and returns the objects that failed, or nil if it had to stop early.
func (o *applyOptions) applyChanges(cmd *cobra.Command, changes []manifest.Change) (*failedObjects, error) {
	bar := o.progress.Start(cli.Work{What: "Applying", Unit: "objects", Items: int64(len(changes))})
	defer bar.Stop()
	var failures []error
	var outputErr error
	var failed failedObjects
	done := 0
	applyErr := manifest.Apply(cmd.Context(), o.conn, changes, func(c manifest.Change, err error) {
		bar.Add(1, 0)
		d := c.Document()
		if err != nil {
			at := ""
			if d.Position != "" {
				at = d.Position + ": "
			}
			failures = append(failures, cli.Failf("%sError applying %s: %w", at, d.Title(), err))
			switch kind := o.conn.DescribeFailure(err).Kind; {
			case c.Want == nil:
				failed.undeleted = append(failed.undeleted, d)
			case kind != failure.OutcomeUnknown && kind != failure.Timeout:
				failed.unwritten = append(failed.unwritten, d)
			}
			return
		}
		done++
		if err := o.change.Record(d.Kind+"/"+d.Name, "%s %s", pastTense[c.Verb()], d.Title()); err != nil {
			outputErr = err
		}
	})
	if applyErr != nil {
		return nil, cli.Failf("%w. Before that, %d of %d changes were made; run the same command again to continue", applyErr, done, len(changes))
	}
	if len(failures) == 0 {
		return &failed, outputErr
	}
	last := len(failures) - 1
	for _, err := range failures[:last] {
		o.f.ReportError(cmd, err)
	}
	return &failed, failures[last]
}

var pastTense = map[string]string{"create": "Created", "update": "Updated", "delete": "Deleted"}

// maxListedDeletions is the number of deletions that a confirmation prompt lists.
const maxListedDeletions = 10

// summarizeChanges describes changes, such as "create 2 objects, delete 1 object (key a)".
func summarizeChanges(changes []manifest.Change) string {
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
			parts = append(parts, verb+" "+cli.Pluralize(n, "object", "objects"))
		}
	}
	text := strings.Join(parts, ", ")
	if n := len(deleted); n > maxListedDeletions {
		text += fmt.Sprintf(" (%s and %d more)", strings.Join(deleted[:maxListedDeletions], ", "), n-maxListedDeletions)
	} else if n > 0 {
		text += " (" + strings.Join(deleted, ", ") + ")"
	}
	return text
}
