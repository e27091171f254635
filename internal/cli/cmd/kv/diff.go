package kv

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/ctl-sh/ctl/internal/util/linediff"
	"github.com/spf13/cobra"
)

type diffOptions struct {
	f        *cli.Factory
	conn     *cli.Conn
	out      *cli.Output
	progress *cli.Progress
	context  string // context to compare with
	dc       string
	values   bool
}

func newDiffCommand(f *cli.Factory) *cobra.Command {
	o := &diffOptions{f: f}
	cmd := &cobra.Command{
		Use:   "diff [options] PREFIX [OTHER]",
		Short: "Compare keys between two prefixes or clusters",
		Long: `Compare the values and flags of the keys under PREFIX with the keys under OTHER.
Use --against-context to compare with another cluster, or --against-datacenter
to compare with another datacenter. With either flag, OTHER defaults to PREFIX.

Keys are marked "-" if they exist only under PREFIX, "+" if they exist only
under OTHER, and "~" if they differ. Values are hidden because they may contain
secrets; use --values to see a line-by-line diff.

The exit code is 0 if the keys are identical, 1 if they differ, and 2 or higher
on error.`,
		Example: `ctl kv diff config/ backup/
ctl kv diff -values config/ backup/
ctl kv diff -against-context staging config/
ctl kv diff -against-datacenter west config/
ctl kv diff -o jsonl config/ backup/`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 0 || len(args) > 2:
				return cli.Usagef(cmd, "expected one or two prefixes, got %d; use '' for all keys", len(args))
			case len(args) == 1 && o.context == "" && o.dc == "":
				return cli.Usagef(cmd, "nothing to compare with; specify a second prefix, -against-context or -against-datacenter")
			}
			return o.runDiff(cmd.Context(), trimLeadingSlash(args[0]), trimLeadingSlash(args[len(args)-1]))
		},
	}
	cmd.Flags().StringVar(&o.context, "against-context", "", "compare with the cluster in context `NAME`")
	cmd.Flags().StringVar(&o.dc, "against-datacenter", "", "compare with datacenter `NAME`; can be combined with --against-context")
	cmd.Flags().BoolVar(&o.values, "values", false, "show a line-by-line diff of the values, which may reveal secrets")
	// This fails only if the flag does not exist.
	_ = cmd.RegisterFlagCompletionFunc("against-context", f.CompleteContexts(-1))
	o.out = f.Output(cmd)
	o.progress = f.Progress(cmd)
	o.conn = f.ConnectServer(cmd)
	o.conn.CompleteFlag(cmd, "against-datacenter", agentconn.DatacenterNames)
	cmd.ValidArgsFunction = o.conn.Complete(agentconn.KeyNames, 2)
	cli.UseDiffExitCodes(cmd)
	return cmd
}

// valueSummary describes a key on one side of a comparison.
type valueSummary struct {
	Bytes int
	Flags uint64
	Value []byte `json:",omitempty"` // only with --values

	digest [sha256.Size]byte
}

// keyDiff is a key that differs between the two sides.
type keyDiff struct {
	Change string        // removed: exists only here; added: only there; changed: differs
	Key    string        // without the prefix
	Here   *valueSummary // nil if it does not exist here
	There  *valueSummary
}

const (
	changeRemoved = "removed"
	changeAdded   = "added"
	changeChanged = "changed"
)

func (d keyDiff) changeSymbol() string {
	switch d.Change {
	case changeRemoved:
		return "-"
	case changeAdded:
		return "+"
	default:
		return "~"
	}
}

func formatSizeAndFlags(s *valueSummary) string {
	if s == nil {
		return ""
	}
	text := cli.Pluralize(s.Bytes, "byte", "bytes")
	if s.Bytes == 1 {
		text = "1 byte"
	}
	if s.Flags != 0 {
		text += ", flags " + strconv.FormatUint(s.Flags, 10)
	}
	return text
}

var keyDiffView = cli.View[keyDiff]{
	Name:  func(d keyDiff) string { return d.Key },
	Empty: "No differences.",
	Line: func(w io.Writer, _ int, d keyDiff) {
		text := formatSizeAndFlags(d.Here) + formatSizeAndFlags(d.There)
		if d.Here != nil && d.There != nil {
			text = formatSizeAndFlags(d.Here) + " -> " + formatSizeAndFlags(d.There)
		}
		fmt.Fprintf(w, "%s %s (%s)\n", d.changeSymbol(), d.Key, text)
		writeValueDiff(w, d)
	},
	Columns: []cli.Column[keyDiff]{
		{Name: "Change", Value: func(d keyDiff) string { return d.Change }, Tone: func(d keyDiff) iostreams.Tone {
			return map[string]iostreams.Tone{changeRemoved: iostreams.Bad, changeAdded: iostreams.Good, changeChanged: iostreams.Warn}[d.Change]
		}},
		{Name: "Key", Value: func(d keyDiff) string { return d.Key }},
		{Name: "Here", Value: func(d keyDiff) string { return formatSizeAndFlags(d.Here) }},
		{Name: "There", Value: func(d keyDiff) string { return formatSizeAndFlags(d.There) }},
	},
}

// writeValueDiff writes the lines that differ, if the values were kept. Non-text values are not shown. w is buffered
// and retains write errors.
func writeValueDiff(w io.Writer, d keyDiff) {
	var values [2]string
	for i, s := range []*valueSummary{d.Here, d.There} {
		if s == nil {
			continue
		}
		values[i] = string(s.Value)
		if !isText(values[i]) {
			fmt.Fprintln(w, "    binary value; use -o json to see it in base64")
			return
		}
	}
	_ = linediff.Write(w, "    ", values[0], values[1])
}

// isText reports whether value is UTF-8 without control characters other than white space.
func isText(value string) bool {
	return utf8.ValidString(value) && !strings.ContainsFunc(value, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) })
}

func (o *diffOptions) runDiff(ctx context.Context, prefix, otherPrefix string) error {
	if _, err := o.conn.Client(); err != nil {
		return err
	}
	otherConn := o.conn
	if o.context != "" {
		var err error
		if otherConn, err = o.f.ConnToContext(o.context); err != nil {
			return cli.Failf("-against-context %s: %w", o.context, err)
		}
	}
	if o.dc != "" {
		otherConn = otherConn.WithDatacenter(o.dc)
	}
	bar := o.progress.Start(cli.Work{What: "Comparing", Unit: "keys"})
	list, err := o.diffPrefixes(ctx, bar, prefix, otherConn, otherPrefix)
	bar.Stop()
	if err != nil {
		return err
	}
	if err := cli.Show(o.out, keyDiffView, list); err != nil || len(list) == 0 {
		return err
	}
	return cli.ErrReported
}

// diffPrefixes stores a digest of every key on one side, and compares the other side while streaming it.
func (o *diffOptions) diffPrefixes(ctx context.Context, bar *cli.Bar, prefix string, otherConn *cli.Conn, otherPrefix string) ([]keyDiff, error) {
	unmatched := map[string]*valueSummary{}
	if err := streamEntries(ctx, o.conn, prefix, bar, func(e *entry) error {
		unmatched[strings.TrimPrefix(e.Key, prefix)] = o.summarizeValue(e)
		return nil
	}); err != nil {
		return nil, err
	}
	list := []keyDiff{}
	if err := streamEntries(ctx, otherConn, otherPrefix, bar, func(e *entry) error {
		key, right := strings.TrimPrefix(e.Key, otherPrefix), o.summarizeValue(e)
		left := unmatched[key]
		delete(unmatched, key)
		switch {
		case left == nil:
			list = append(list, keyDiff{changeAdded, key, nil, right})
		case left.digest != right.digest || left.Flags != right.Flags:
			list = append(list, keyDiff{changeChanged, key, left, right})
		}
		return nil
	}); err != nil {
		return nil, fmt.Errorf("read the keys to compare against: %w", err)
	}
	for key, left := range unmatched {
		list = append(list, keyDiff{changeRemoved, key, left, nil})
	}
	slices.SortFunc(list, func(a, b keyDiff) int { return strings.Compare(a.Key, b.Key) })
	return list, nil
}

func (o *diffOptions) summarizeValue(e *entry) *valueSummary {
	s := &valueSummary{Bytes: len(e.Value), Flags: e.Flags, digest: sha256.Sum256(e.Value)}
	if o.values {
		s.Value = e.Value
	}
	return s
}
