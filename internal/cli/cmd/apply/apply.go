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
	cmd.Flags().StringArrayVarP(&s.files, "filename", "f", nil, "`FILE` or directory to read documents from, or - for stdin; can be repeated")
	cmd.Flags().StringVarP(&s.label, "label", "l", "", "`LABEL` that identifies this set of documents")
	cmd.Flags().BoolVar(&s.prune, "prune", false, pruneUsage)
	cmd.Flags().BoolVar(&s.pruneAll, "prune-all", false, "allow --prune even if it would delete every object "+
		"applied with this --label")
	cmd.Flags().BoolP("recursive", "R", true, "ignored; directories are always read recursively")
	cmd.Flags().Lookup("recursive").Hidden = true // accepted for kubectl users
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if len(args) > 0 {
			return cli.Usagef(cmd, "each file or directory requires its own -f flag: -f %s", args[0])
		}
		return nil
	}
}

func (s *desiredStateOptions) validateFlags(cmd *cobra.Command) error {
	switch {
	case len(s.files) == 0:
		return cli.Usagef(cmd, "missing -f; specify a file, a directory, or - for stdin")
	case s.prune && s.label == "":
		return cli.Usagef(cmd, "-prune requires -label: only objects that were applied with this label are deleted")
	case s.label != "":
		if err := manifest.ValidateLabel(s.label); err != nil {
			return cli.Usagef(cmd, "-label: %w", err)
		}
	}
	return nil
}

// skipFileWithoutKind reports whether to skip an HCL file without a Kind, and warns if so. The file may be a config
// entry with a typo, which pruning would delete, so only ACL policies are skipped then.
func (s *desiredStateOptions) skipFileWithoutKind(file string, isACLPolicy bool) bool {
	if s.prune && !isACLPolicy {
		return false
	}
	fmt.Fprintf(s.f.Streams.Err, "Warning: skipped %s: it has no Kind, so it is not a config entry\n", file)
	return true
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
			return nil, cli.Failf("Error listing the objects applied with label %s: %w", s.label, err)
		}
		own, labeled := manifest.Subtract(own, want), slices.Concat(own, shared)
		s.obsolete = manifest.Subtract(labeled, want)
		if len(own) > 0 && len(s.obsolete) == len(labeled) && !s.pruneAll {
			return nil, cli.FailKindf(failure.Invalid, "None of the objects applied with label %s are in the files, so "+
				"--prune would delete all of them (%s). Nothing was changed. Check the label and the files, or pass --prune-all.", s.label, cli.Pluralize(len(own), "object", "objects"))
		}
		read = slices.Concat(want, own)
		for _, d := range manifest.Subtract(shared, want) {
			fmt.Fprintf(s.f.Streams.Err, "Not deleting %s %s: it also has another label. Run `ctl kv get -recurse %s` to list the labels.\n", d.Kind, d.Name, manifest.RecordPrefix)
		}
	}
	have, err := manifest.Read(ctx, s.conn, read)
	if err != nil {
		return nil, cli.Failf("Error reading the cluster state: %w", err)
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
		Short: "Apply configuration from YAML, JSON or HCL files",
		Long: `Create or update KV keys, config entries, intentions, policies, roles, auth
methods, prepared queries and external nodes from YAML or JSON files. A file can
hold any number of documents, each with a kind, a name and a spec. If you pass a
directory, all the files in it are read. Use "ctl export" to generate these
files and "ctl diff" to preview the changes.

Config entries can also use the HCL or JSON format that "ctl config write"
accepts. If any file is invalid, nothing is applied.

Objects that are not in the files are left unchanged. With --label, the command
records which objects it applied. Add --prune to delete objects that were
applied with the same label but are no longer in the files. You are prompted
before anything is deleted.

If another client modifies an object while the command is running, the object is
not overwritten and the exit code is 14; run the command again. If one object is
rejected, the others are still applied.`,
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
	o.addFlags(cmd, "delete objects that were applied with this --label but are no longer in the files")
	cmd.Flags().BoolVar(&o.printSchema, "print-schema", false, "print the JSON Schema for documents (for use in editors) and exit")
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
	want, err := manifest.ReadFiles(o.files, o.f.Streams.In, o.skipFileWithoutKind)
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
		return o.change.Printf("Nothing to change: %s", cli.Pluralize(len(want), "object is", "objects are")+" up to date")
	}
	return err
}

func (o *applyOptions) updateLabelRecord(ctx context.Context, added, removed []manifest.Document) ([]manifest.Document, error) {
	unlabeled, err := manifest.Relabel(ctx, o.conn, o.label, added, removed)
	if err != nil {
		return nil, cli.Failf("Error recording the objects for label %s in KV key %s%s: %w", o.label, manifest.RecordPrefix, o.label, err)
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
		return nil, cli.Failf("%w. Stopped after %d of %d changes; run the same command again to continue", applyErr, done, len(changes))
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
