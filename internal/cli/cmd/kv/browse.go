package kv

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// separator separates the levels of a key path.
const separator = "/"

// dirPrefix returns the prefix of all keys under path; for "" and "/" it is "".
func dirPrefix(path string) string {
	if path = trimLeadingSlash(path); path == "" || strings.HasSuffix(path, separator) {
		return path
	}
	return path + separator
}

type lsOptions struct {
	conn     *cli.Conn
	out      *cli.Output
	watch    *cli.Watch
	progress *cli.Progress
	long     bool
}

func newLsCommand(f *cli.Factory) *cobra.Command {
	o := &lsOptions{}
	cmd := &cobra.Command{
		Use:        "ls [options] [PATH]",
		SuggestFor: []string{"list"},
		Short:      "List one level of keys",
		Long: `List the keys directly under PATH, like files in a directory. Prefixes that have
keys under them end with a slash. Use -l to show each entry's key count, size
and latest modify index. With -l, the command reads every value. Use -o name to
print full key names.`,
		Example: `ctl kv ls
ctl kv ls config
ctl kv ls -l config`,
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := optionalKeyArg(cmd, args)
			if err != nil {
				return err
			}
			return o.runLs(cmd.Context(), dirPrefix(path))
		},
	}
	cmd.Flags().BoolVarP(&o.long, "long", "l", false, "show the key count, size and latest modify index")
	o.out = f.Output(cmd)
	o.progress = f.Progress(cmd)
	o.conn = f.ConnectServer(cmd)
	o.watch = f.Watch(cmd, o.out, o.conn)
	cmd.ValidArgsFunction = o.conn.Complete(agentconn.KeyNames, 1)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

// dirEntry is a name on one level: a key, or a prefix with keys under it.
type dirEntry struct {
	Name        string // on this level, with a trailing slash if there are keys below it
	Key         string // full key or prefix
	Keys        int    `json:",omitempty"`
	Bytes       int    `json:",omitempty"`
	ModifyIndex uint64 `json:",omitempty"` // highest of all keys
}

func (o *lsOptions) runLs(ctx context.Context, prefix string) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	view := cli.View[dirEntry]{
		Name:     func(c dirEntry) string { return c.Key },
		NoHeader: !o.long,
		Columns:  []cli.Column[dirEntry]{{Name: "Name", Value: func(c dirEntry) string { return c.Name }}},
	}
	if o.long {
		view.Columns = append(view.Columns,
			cli.Column[dirEntry]{Name: "Keys", Value: func(c dirEntry) string { return strconv.Itoa(c.Keys) }},
			cli.Column[dirEntry]{Name: "Bytes", Value: func(c dirEntry) string { return strconv.Itoa(c.Bytes) }},
			cli.Column[dirEntry]{Name: "ModifyIndex", Value: func(c dirEntry) string { return strconv.FormatUint(c.ModifyIndex, 10) }})
	}
	if !o.long && !o.watch.Enabled() {
		return o.printDirEntries(ctx, prefix, view)
	}
	key := func(c dirEntry) string { return c.Key }
	_, err = cli.Read(ctx, o.watch, view, key, func(q *api.QueryOptions) ([]dirEntry, *api.QueryMeta, error) {
		list, meta, err := o.fetchDirEntries(client.KV(), prefix, q)
		if err == nil && o.long {
			list, err = o.fetchDirEntriesWithSizes(q.Context(), prefix)
		}
		if err == nil && len(list) == 0 && prefix != "" && !o.watch.Enabled() {
			err = noKeysUnderPrefixError(prefix)
		}
		return list, meta, err
	})
	return err
}

// printDirEntries prints names as they arrive.
func (o *lsOptions) printDirEntries(ctx context.Context, prefix string, view cli.View[dirEntry]) error {
	ctx, cancel, err := o.watch.WithTimeout(ctx)
	if err != nil {
		return err
	}
	defer cancel()
	sink, found := cli.NewSink(o.out, view), false
	err = streamKeyNames(ctx, o.conn, prefix, separator, func(key string) error {
		if key == prefix { // the key that equals the prefix itself
			return nil
		}
		found = true
		return sink.Add(dirEntry{Name: strings.TrimPrefix(key, prefix), Key: key})
	})
	switch {
	case err != nil:
		return errors.Join(err, sink.Flush())
	case !found && prefix != "":
		return noKeysUnderPrefixError(prefix)
	}
	return sink.Close()
}

func noKeysUnderPrefixError(prefix string) error {
	return cli.FailKindf(failure.NotFound, "No keys found under %s. Run `ctl kv get -keys %s` to list the keys that start with this prefix.",
		prefix, strings.TrimSuffix(prefix, separator))
}

func (o *lsOptions) fetchDirEntries(kv *api.KV, prefix string, q *api.QueryOptions) ([]dirEntry, *api.QueryMeta, error) {
	keys, meta, err := kv.Keys(prefix, separator, q)
	if err != nil {
		return nil, nil, cli.Failf("Error listing keys: %w", err)
	}
	var list []dirEntry
	for _, k := range keys {
		if k != prefix { // skip the key that equals the prefix itself
			list = append(list, dirEntry{Name: strings.TrimPrefix(k, prefix), Key: k})
		}
	}
	return list, meta, nil
}

// fetchDirEntriesWithSizes counts the keys and bytes of each entry under prefix. It keeps only one level in memory.
func (o *lsOptions) fetchDirEntriesWithSizes(ctx context.Context, prefix string) ([]dirEntry, error) {
	bar := o.progress.Start(cli.Work{What: "Reading", Unit: "keys"})
	defer bar.Stop()
	var list []dirEntry
	err := streamEntries(ctx, o.conn, prefix, bar, func(e *entry) error {
		name := strings.TrimPrefix(e.Key, prefix)
		if i := strings.Index(name, separator); i >= 0 {
			name = name[:i+1]
		}
		if name == "" {
			return nil
		}
		if len(list) == 0 || list[len(list)-1].Name != name { // keys arrive sorted
			list = append(list, dirEntry{Name: name, Key: prefix + name})
		}
		last := &list[len(list)-1]
		last.Keys++
		last.Bytes += len(e.Value)
		last.ModifyIndex = max(last.ModifyIndex, e.ModifyIndex)
		return nil
	})
	return list, err
}

type treeOptions struct {
	f     *cli.Factory
	conn  *cli.Conn
	out   *cli.Output
	watch *cli.Watch
	depth int
}

func newTreeCommand(f *cli.Factory) *cobra.Command {
	o := &treeOptions{f: f}
	cmd := &cobra.Command{
		Use:   "tree [options] [PATH]",
		Short: "Show keys as a tree",
		Long: `Show the keys under PATH as a tree, followed by the total key count. Use -depth
to limit the number of levels; deeper keys are counted but not listed. Values
are not read.`,
		Example: `ctl kv tree
ctl kv tree -depth 1
ctl kv tree config`,
		RunE: func(cmd *cobra.Command, args []string) error {
			path, err := optionalKeyArg(cmd, args)
			if err != nil {
				return err
			}
			if o.depth < 0 {
				return cli.Usagef(cmd, "-depth %d is negative; use 0 to show all levels", o.depth)
			}
			return o.runTree(cmd.Context(), dirPrefix(path))
		},
	}
	cmd.Flags().IntVar(&o.depth, "depth", 0, "show at most `N` levels; 0 shows all")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.watch = f.Watch(cmd, o.out, o.conn)
	cmd.ValidArgsFunction = o.conn.Complete(agentconn.KeyNames, 1)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

// treeNode is one line of a key tree.
type treeNode struct {
	Key   string // full key, or a prefix with the slash
	Depth int    // 1 is the first level
	Keys  int    // number of keys at and below it

	name     string
	isKey    bool
	children []*treeNode
}

var treeNodeView = cli.View[*treeNode]{
	JSON: func(b *treeNode) any {
		return struct {
			Key         string
			Depth, Keys int
		}{b.Key, b.Depth, b.Keys}
	},
	Columns: []cli.Column[*treeNode]{
		{Name: "Key", Value: func(b *treeNode) string { return b.Key }},
		{Name: "Depth", Value: func(b *treeNode) string { return strconv.Itoa(b.Depth) }},
		{Name: "Keys", Value: func(b *treeNode) string { return strconv.Itoa(b.Keys) }},
	},
}

func (o *treeOptions) runTree(ctx context.Context, prefix string) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	key := func(b *treeNode) string { return b.Key }
	_, err = cli.ReadDocument(ctx, o.watch, treeNodeView, key, func(q *api.QueryOptions) (cli.Document[*treeNode], *api.QueryMeta, error) {
		keys, meta, err := client.KV().Keys(prefix, "", q)
		if err != nil {
			return cli.Document[*treeNode]{}, nil, cli.Failf("Error listing keys: %w", err)
		}
		if len(keys) == 0 && prefix != "" && !o.watch.Enabled() {
			return cli.Document[*treeNode]{}, nil, noKeysUnderPrefixError(prefix)
		}
		return o.renderTree(prefix, buildKeyTree(prefix, keys)), meta, nil
	})
	return err
}

func (o *treeOptions) renderTree(prefix string, root *treeNode) cli.Document[*treeNode] {
	rows := root.appendDescendants(o.depth, []*treeNode{})
	return cli.Document[*treeNode]{JSON: rows, Rows: rows, Text: func(w io.Writer) error {
		name := prefix
		if name == "" {
			name = separator
		}
		fmt.Fprintln(w, name)
		root.drawChildren(w, "", o.depth)
		_, err := fmt.Fprintf(w, "\n%s\n", cli.Pluralize(root.Keys, "key", "keys"))
		return err
	}}
}

// buildKeyTree builds the tree of keys, which must all begin with prefix.
func buildKeyTree(prefix string, keys []string) *treeNode {
	slices.Sort(keys)
	root := &treeNode{Key: prefix}
	for _, key := range keys {
		node := root
		node.Keys++
		for rest := strings.TrimPrefix(key, prefix); rest != ""; {
			name := rest
			if i := strings.Index(rest, separator); i >= 0 {
				name = rest[:i+1]
			}
			rest = rest[len(name):]
			node = node.getOrAddChild(name)
			node.Keys++
		}
		node.isKey = true
	}
	return root
}

// getOrAddChild returns the child with that name. Keys are sorted, so it is either the last child or new.
func (b *treeNode) getOrAddChild(name string) *treeNode {
	if n := len(b.children); n > 0 && b.children[n-1].name == name {
		return b.children[n-1]
	}
	c := &treeNode{Key: b.Key + name, Depth: b.Depth + 1, name: name}
	b.children = append(b.children, c)
	return c
}

func (b *treeNode) appendDescendants(maxDepth int, list []*treeNode) []*treeNode {
	for _, c := range b.children {
		list = append(list, c)
		if maxDepth == 0 || c.Depth < maxDepth {
			list = c.appendDescendants(maxDepth, list)
		}
	}
	return list
}

// drawChildren writes the subtree under b, with indent before every line. w is buffered and retains write errors.
func (b *treeNode) drawChildren(w io.Writer, indent string, maxDepth int) {
	for i, c := range b.children {
		connector, childIndent := "├── ", "│   "
		if i == len(b.children)-1 {
			connector, childIndent = "└── ", "    "
		}
		collapsed := maxDepth != 0 && c.Depth >= maxDepth && len(c.children) > 0
		fmt.Fprint(w, indent, connector, iostreams.EscapeLine(c.name))
		if collapsed {
			fmt.Fprintf(w, " (%s)", cli.Pluralize(c.Keys, "key", "keys"))
		}
		fmt.Fprintln(w)
		if !collapsed {
			c.drawChildren(w, indent+childIndent, maxDepth)
		}
	}
}
