package snapshot

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/state/kv"
	state "github.com/ctl-sh/ctl/internal/state/store" //nolint:depguard // reads the format of a file
	"github.com/spf13/cobra"
)

// share is a part of the state with the number of its rows and their size in bytes. The fields are those of
// Consul's JSON.
type share struct {
	Name  string
	Sum   int64
	Count int
}

// content is the result of the command.
type content struct {
	Meta struct {
		ID          string
		Size        int64
		Index, Term uint64
		Version     int
	}
	Stats       []share
	StatsKV     []share // nil without -kvdetails
	TotalSize   int64
	TotalSizeKV int64
}

type details struct {
	on     bool
	depth  int
	filter string
}

func newInspect(f *cli.Factory) *cobra.Command {
	var out *cli.Output
	var keys details
	cmd := &cobra.Command{
		Use:   "inspect [options] FILE",
		Short: "Show what a snapshot contains",
		Long: `Verify a snapshot and show its index, and the number and size of its rows by table.
No agent is needed. FILE may be a pipe, or - for standard input.`,
		Example: `ctl snapshot inspect backup.snap
ctl snapshot inspect -kvdetails -kvdepth 1 backup.snap
ctl snapshot inspect -format json backup.snap`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.Usagef(cmd, "This command takes one argument: the snapshot file (got %d)", len(args))
			}
			file, err := openInput(f.Streams, args[0])
			if err != nil {
				return err
			}
			defer file.Close()
			c, err := inspect(file, keys)
			if err != nil {
				return cli.Failf("Error reading %s: %w", args[0], err)
			}
			return cli.ShowDocument(out, view, c, c.Stats, c.write)
		},
	}
	cmd.Flags().BoolVar(&keys.on, "kvdetails", false, "also show the size of keys")
	cmd.Flags().IntVar(&keys.depth, "kvdepth", 2, "group keys by their first `N` parts")
	cmd.Flags().StringVar(&keys.filter, "kvfilter", "", "only keys that begin with `PREFIX`")
	out = f.Output(cmd)
	return cmd
}

var view = cli.View[share]{
	Columns: []cli.Column[share]{
		{Name: "Name", Value: func(s share) string { return s.Name }},
		{Name: "Count", Value: func(s share) string { return strconv.Itoa(s.Count) }},
		{Name: "Sum", Value: func(s share) string { return strconv.FormatInt(s.Sum, 10) }},
	},
}

// shares adds up the sizes of rows.
type shares map[string]*share

func (s shares) add(name string, bytes int) {
	if s[name] == nil {
		s[name] = &share{Name: name}
	}
	s[name].Sum += int64(bytes)
	s[name].Count++
}

// list returns the shares, the largest first, and their total size.
func (s shares) list() (list []share, total int64) {
	for _, x := range s {
		list = append(list, *x)
		total += x.Sum
	}
	slices.SortFunc(list, func(a, b share) int { return cmp.Or(cmp.Compare(b.Sum, a.Sum), cmp.Compare(a.Name, b.Name)) })
	return list, total
}

func inspect(r io.Reader, keys details) (*content, error) {
	tables, prefixes := shares{}, shares{}
	meta, err := snapshot.Read(r, func(r io.Reader) error {
		return state.EachRow(r, func(table string, row []byte) error {
			tables.add(table, len(row))
			if !keys.on || table != kv.TableEntries {
				return nil
			}
			var e kv.Entry
			if _, err := e.UnmarshalMsg(row); err != nil {
				return fmt.Errorf("a key: %w", err)
			}
			if strings.HasPrefix(e.Key, keys.filter) {
				prefixes.add(shortened(e.Key, keys.depth), len(row))
			}
			return nil
		})
	})
	if err != nil {
		return nil, err
	}
	c := &content{}
	c.Meta.ID, c.Meta.Size, c.Meta.Index, c.Meta.Term, c.Meta.Version = meta.ID, meta.Size, meta.Index, meta.Term, meta.Version
	c.Stats, c.TotalSize = tables.list()
	c.StatsKV, c.TotalSizeKV = prefixes.list()
	return c, nil
}

// shortened returns the first parts of a key.
func shortened(key string, depth int) string {
	parts := strings.Split(key, "/")
	return strings.Join(parts[:min(len(parts), max(depth, 1))], "/")
}

// write writes the text of Consul's command.
func (c *content) write(w io.Writer) error {
	t := tabwriter.NewWriter(w, 8, 8, 6, ' ', 0)
	fmt.Fprintf(t, " ID\t%s\n Size\t%d\n Index\t%d\n Term\t%d\n Version\t%d\n", c.Meta.ID, c.Meta.Size, c.Meta.Index, c.Meta.Term, c.Meta.Version)
	fmt.Fprintln(t)
	table(t, "Type", c.Stats, c.TotalSize)
	if c.StatsKV != nil {
		fmt.Fprintln(t)
		table(t, "Key Name", c.StatsKV, c.TotalSizeKV)
	}
	return t.Flush()
}

func table(t io.Writer, title string, list []share, total int64) {
	rule := strings.Repeat("-", 4)
	fmt.Fprintf(t, " %s\tCount\tSize\n %s\t%s\t%s\n", title, rule, rule, rule)
	for _, s := range list {
		fmt.Fprintf(t, " %s\t%d\t%s\n", s.Name, s.Count, size(s.Sum))
	}
	fmt.Fprintf(t, " %s\t%s\t%s\n Total\t\t%s\n", rule, rule, rule, size(total))
}

// size formats a number of bytes, as in "12.3KB".
func size(n int64) string {
	value, units := float64(n), []string{"B", "KB", "MB", "GB", "TB"}
	for len(units) > 1 && value >= 1024 {
		value, units = value/1024, units[1:]
	}
	return strings.TrimSuffix(strconv.FormatFloat(value, 'f', 1, 64), ".0") + units[0]
}
