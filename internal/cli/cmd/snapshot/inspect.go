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
	state "github.com/ctl-sh/ctl/internal/state/store"
	"github.com/spf13/cobra"
)

// sizeStat is the row count and byte size of a table or key prefix. The fields match Consul's JSON.
type sizeStat struct {
	Name  string
	Sum   int64
	Count int
}

// inspectResult is the result of the command.
type inspectResult struct {
	Meta struct {
		ID          string
		Size        int64
		Index, Term uint64
		Version     int
	}
	Stats       []sizeStat
	StatsKV     []sizeStat // nil without -kvdetails
	TotalSize   int64
	TotalSizeKV int64
}

type kvDetailOptions struct {
	enabled bool
	depth   int
	filter  string
}

func newInspectCommand(f *cli.Factory) *cobra.Command {
	var out *cli.Output
	var kvOpts kvDetailOptions
	cmd := &cobra.Command{
		Use:   "inspect [options] FILE",
		Short: "Verify a snapshot and summarize its contents",
		Long: `Verify a snapshot, then show its Raft index and the row count and size of each
type of data. This command does not require an agent. FILE can be a pipe, or - for
stdin.`,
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
			c, err := inspectSnapshot(file, kvOpts)
			if err != nil {
				return cli.Failf("Error reading %s: %w", args[0], err)
			}
			return cli.ShowDocument(out, sizeStatView, c, c.Stats, c.writeText)
		},
	}
	cmd.Flags().BoolVar(&kvOpts.enabled, "kvdetails", false, "include a size breakdown of KV keys")
	cmd.Flags().IntVar(&kvOpts.depth, "kvdepth", 2, "group KV keys by their first `N` path segments")
	cmd.Flags().StringVar(&kvOpts.filter, "kvfilter", "", "include only KV keys that start with `PREFIX`")
	out = f.Output(cmd)
	return cmd
}

var sizeStatView = cli.View[sizeStat]{
	Indent: "   ",
	Columns: []cli.Column[sizeStat]{
		{Name: "Name", Value: func(s sizeStat) string { return s.Name }},
		{Name: "Count", Value: func(s sizeStat) string { return strconv.Itoa(s.Count) }},
		{Name: "Sum", Value: func(s sizeStat) string { return strconv.FormatInt(s.Sum, 10) }},
	},
}

// sizeStats accumulates row sizes by name.
type sizeStats map[string]*sizeStat

func (s sizeStats) addRow(name string, bytes int) {
	if s[name] == nil {
		s[name] = &sizeStat{Name: name}
	}
	s[name].Sum += int64(bytes)
	s[name].Count++
}

// sortedBySize returns the stats, largest first, and their total size.
func (s sizeStats) sortedBySize() (list []sizeStat, total int64) {
	for _, x := range s {
		list = append(list, *x)
		total += x.Sum
	}
	slices.SortFunc(list, func(a, b sizeStat) int { return cmp.Or(cmp.Compare(b.Sum, a.Sum), cmp.Compare(a.Name, b.Name)) })
	return list, total
}

func inspectSnapshot(r io.Reader, kvOpts kvDetailOptions) (*inspectResult, error) {
	tables, prefixes := sizeStats{}, sizeStats{}
	meta, err := snapshot.Read(r, func(r io.Reader) error {
		return state.EachRow(r, func(table string, row []byte) error {
			tables.addRow(typeName(table), len(row))
			if !kvOpts.enabled || table != kv.TableEntries {
				return nil
			}
			var e kv.Entry
			if _, err := e.UnmarshalMsg(row); err != nil {
				return fmt.Errorf("decode KV entry: %w", err)
			}
			if strings.HasPrefix(e.Key, kvOpts.filter) {
				prefixes.addRow(truncateKeyToDepth(e.Key, kvOpts.depth), len(row))
			}
			return nil
		})
	})
	if err != nil {
		return nil, err
	}
	c := &inspectResult{}
	c.Meta.ID, c.Meta.Size, c.Meta.Index, c.Meta.Term, c.Meta.Version = meta.ID, meta.Size, meta.Index, meta.Term, meta.Version
	c.Stats, c.TotalSize = tables.sortedBySize()
	c.StatsKV, c.TotalSizeKV = prefixes.sortedBySize()
	return c, nil
}

// truncateKeyToDepth returns the first depth segments of a key.
func truncateKeyToDepth(key string, depth int) string {
	parts := strings.Split(key, "/")
	return strings.Join(parts[:min(len(parts), max(depth, 0))], "/")
}

// writeText writes the result in Consul's text format.
func (c *inspectResult) writeText(w io.Writer) error {
	t := tabwriter.NewWriter(w, 8, 8, 6, ' ', 0)
	fmt.Fprintf(t, " ID\t%s\n Size\t%d\n Index\t%d\n Term\t%d\n Version\t%d\n", c.Meta.ID, c.Meta.Size, c.Meta.Index, c.Meta.Term, c.Meta.Version)
	fmt.Fprintln(t)
	writeSizeTable(t, "Type", c.Stats, c.TotalSize)
	if c.StatsKV != nil {
		fmt.Fprintln(t)
		writeSizeTable(t, "Key Name", c.StatsKV, c.TotalSizeKV)
	}
	return t.Flush()
}

func writeSizeTable(t io.Writer, title string, list []sizeStat, total int64) {
	rule := strings.Repeat("-", 4)
	fmt.Fprintf(t, " %s\tCount\tSize\n %s\t%s\t%s\n", title, rule, rule, rule)
	for _, s := range list {
		fmt.Fprintf(t, " %s\t%d\t%s\n", s.Name, s.Count, formatBytes(s.Sum))
	}
	fmt.Fprintf(t, " %s\t%s\t%s\n Total\t\t%s\n", rule, rule, rule, formatBytes(total))
}

// formatBytes formats a number of bytes, as in "12.3KB".
func formatBytes(n int64) string {
	value, units := float64(n), []string{"B", "KB", "MB", "GB", "TB"}
	for len(units) > 1 && value >= 1024 {
		value, units = value/1024, units[1:]
	}
	return strings.TrimSuffix(strconv.FormatFloat(value, 'f', 1, 64), ".0") + units[0]
}
