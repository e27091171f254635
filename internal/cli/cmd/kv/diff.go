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

func newDiff(f *cli.Factory) *cobra.Command {
	o := &diffOptions{f: f}
	cmd := &cobra.Command{
		Use:   "diff [options] PREFIX [OTHER]",
		Short: "Compare the keys below two prefixes, or in two clusters",
		Long: `Compare the values and flags of all keys that begin with PREFIX with those that
begin with OTHER. With --against-context, compare with the cluster of a context,
with --against-datacenter with another datacenter; OTHER is then PREFIX unless it
is given. The output lists keys that exist only in the first (-), only in the second
(+) or differ (~), without values, which may be secrets; --values shows them, line by
line.

Exit codes: 0 no difference, 1 a difference, 2 and above a failure.`,
		Example: `ctl kv diff config/ backup/
ctl kv diff -values config/ backup/
ctl kv diff -against-context staging config/
ctl kv diff -against-datacenter west config/
ctl kv diff -o jsonl config/ backup/`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 0 || len(args) > 2:
				return cli.Usagef(cmd, "one or two prefixes are required, %d were given; use '' for all keys", len(args))
			case len(args) == 1 && o.context == "" && o.dc == "":
				return cli.Usagef(cmd, "give a second prefix, -against-context or -against-datacenter to compare with")
			}
			return o.run(cmd.Context(), trimKey(args[0]), trimKey(args[len(args)-1]))
		},
	}
	cmd.Flags().StringVar(&o.context, "against-context", "", "compare with the cluster of the context `NAME`")
	cmd.Flags().StringVar(&o.dc, "against-datacenter", "", "compare with the datacenter `NAME`, of that cluster or of this one")
	cmd.Flags().BoolVar(&o.values, "values", false, "show the lines of values that differ; they may be secrets")
	// Names are fixed; this fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc("against-context", f.CompleteContexts(-1))
	o.out = f.Output(cmd)
	o.progress = f.Progress(cmd)
	o.conn = f.ConnectServer(cmd)
	o.conn.CompleteFlag(cmd, "against-datacenter", agentconn.LiveDatacenters)
	cmd.ValidArgsFunction = o.conn.Complete(agentconn.LiveKeys, 2)
	cli.ComparisonExit(cmd)
	return cmd
}

// side is the data of one key that is compared.
type side struct {
	Bytes int
	Flags uint64
	Value []byte `json:",omitempty"` // only with --values

	digest [sha256.Size]byte
}

// difference is a key that differs between the two sides.
type difference struct {
	Change string // removed: exists only here; added: only there; changed: differs
	Key    string // without the prefix
	Here   *side  // nil if it does not exist here
	There  *side
}

const (
	changeRemoved = "removed"
	changeAdded   = "added"
	changeChanged = "changed"
)

func (d difference) mark() string {
	switch d.Change {
	case changeRemoved:
		return "-"
	case changeAdded:
		return "+"
	default:
		return "~"
	}
}

func size(s *side) string {
	if s == nil {
		return ""
	}
	text := fmt.Sprintf("%d bytes", s.Bytes)
	if s.Bytes == 1 {
		text = "1 byte"
	}
	if s.Flags != 0 {
		text += ", flags " + strconv.FormatUint(s.Flags, 10)
	}
	return text
}

var differences = cli.View[difference]{
	Name:  func(d difference) string { return d.Key },
	Empty: "No difference.",
	Line: func(w io.Writer, _ int, d difference) {
		text := size(d.Here) + size(d.There)
		if d.Here != nil && d.There != nil {
			text = size(d.Here) + " -> " + size(d.There)
		}
		fmt.Fprintf(w, "%s %s (%s)\n", d.mark(), d.Key, text)
		writeValues(w, d)
	},
	Columns: []cli.Column[difference]{
		{Name: "Change", Value: func(d difference) string { return d.Change }, Tone: func(d difference) iostreams.Tone {
			return map[string]iostreams.Tone{changeRemoved: iostreams.Bad, changeAdded: iostreams.Good, changeChanged: iostreams.Warn}[d.Change]
		}},
		{Name: "Key", Value: func(d difference) string { return d.Key }},
		{Name: "Here", Value: func(d difference) string { return size(d.Here) }},
		{Name: "There", Value: func(d difference) string { return size(d.There) }},
	},
}

// writeValues writes the lines that differ, if the values were kept. Values that would confuse a
// terminal are not shown. Write errors are kept by w, which is buffered.
func writeValues(w io.Writer, d difference) {
	var values [2]string
	for i, s := range []*side{d.Here, d.There} {
		if s == nil {
			continue
		}
		values[i] = string(s.Value)
		if !isText(values[i]) {
			fmt.Fprintln(w, "    not text; -o json shows it in base64")
			return
		}
	}
	_ = linediff.Write(w, "    ", values[0], values[1])
}

// isText reports whether value is UTF-8 without control characters other than white space.
func isText(value string) bool {
	return utf8.ValidString(value) && !strings.ContainsFunc(value, func(r rune) bool { return unicode.IsControl(r) && !unicode.IsSpace(r) })
}

func (o *diffOptions) run(ctx context.Context, prefix, other string) error {
	if _, err := o.conn.Client(); err != nil {
		return err
	}
	there := o.conn
	if o.context != "" {
		var err error
		if there, err = o.f.ConnTo(o.context); err != nil {
			return cli.Failf("-against-context %s: %w", o.context, err)
		}
	}
	if o.dc != "" {
		there = there.In(o.dc)
	}
	bar := o.progress.Start(cli.Work{What: "Comparing", Unit: "keys"})
	list, err := o.compare(ctx, bar, prefix, there, other)
	bar.End()
	if err != nil {
		return err
	}
	if err := cli.Show(o.out, differences, list); err != nil || len(list) == 0 {
		return err
	}
	return cli.ErrReported
}

// compare stores a digest of every key of one side, and compares the other side while reading it.
func (o *diffOptions) compare(ctx context.Context, bar *cli.Bar, prefix string, there *cli.Conn, other string) ([]difference, error) {
	known := map[string]*side{}
	if err := stream(ctx, o.conn, prefix, bar, func(e *entry) error {
		known[strings.TrimPrefix(e.Key, prefix)] = o.side(e)
		return nil
	}); err != nil {
		return nil, err
	}
	list := []difference{}
	if err := stream(ctx, there, other, bar, func(e *entry) error {
		key, now := strings.TrimPrefix(e.Key, other), o.side(e)
		was := known[key]
		delete(known, key)
		switch {
		case was == nil:
			list = append(list, difference{changeAdded, key, nil, now})
		case was.digest != now.digest || was.Flags != now.Flags:
			list = append(list, difference{changeChanged, key, was, now})
		}
		return nil
	}); err != nil {
		return nil, fmt.Errorf("on the other side: %w", err)
	}
	for key, was := range known {
		list = append(list, difference{changeRemoved, key, was, nil})
	}
	slices.SortFunc(list, func(a, b difference) int { return strings.Compare(a.Key, b.Key) })
	return list, nil
}

func (o *diffOptions) side(e *entry) *side {
	s := &side{Bytes: len(e.Value), Flags: e.Flags, digest: sha256.Sum256(e.Value)}
	if o.values {
		s.Value = e.Value
	}
	return s
}
