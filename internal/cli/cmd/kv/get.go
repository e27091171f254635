package kv

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

type getOptions struct {
	f         *cli.Factory
	conn      *cli.Conn
	out       *cli.Output
	watch     *cli.Watch
	progress  *cli.Progress
	base64    bool
	detailed  bool
	keys      bool
	recurse   bool
	separator string
	atIndex   uint64
}

func newGetCommand(f *cli.Factory) *cobra.Command {
	o := &getOptions{f: f}
	cmd := &cobra.Command{
		Use:        "get [options] [KEY or PREFIX]",
		SuggestFor: []string{"read", "cat"},
		Short:      "Read a key or all keys under a prefix",
		Long: `Print the value of a key, followed by a newline. With --recurse, print a
key:value line for every key that starts with the prefix. With --keys, print
only the key names.`,
		Example: `ctl kv get config/limit
ctl kv get -detailed config/limit
ctl kv get -recurse config/
ctl kv get -keys -separator "" config/
ctl kv get -stale config/limit
ctl kv get -watch -once -timeout 10m config/limit`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.runGet(cmd, args) },
	}
	flags := cmd.Flags()
	flags.BoolVar(&o.base64, "base64", false, "show values in base64")
	flags.BoolVar(&o.detailed, "detailed", false, "include indexes, flags, session and expiration time")
	flags.BoolVar(&o.keys, "keys", false, "list key names without their values")
	flags.BoolVar(&o.recurse, "recurse", false, "read all keys that start with the prefix")
	flags.StringVar(&o.separator, "separator", "/", "with --keys, truncate each key name at the first `SEPARATOR` after the prefix")
	flags.Uint64Var(&o.atIndex, "at", 0, "show the value at this `INDEX`, if it is still in the key's history")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.watch = f.Watch(cmd, o.out, o.conn)
	o.progress = f.Progress(cmd)
	cmd.ValidArgsFunction = o.conn.Complete(agentconn.KeyNames, 1)
	return cmd
}

func (o *getOptions) runGet(cmd *cobra.Command, args []string) error {
	key, err := optionalKeyArg(cmd, args)
	if err != nil {
		return err
	}
	if key == "" && !o.keys && !o.recurse {
		return cli.Failf("Error! Missing KEY argument")
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	ctx := cmd.Context()
	switch {
	case o.atIndex != 0 && (o.keys || o.recurse || o.detailed || o.watch.Enabled()):
		return cli.Failf("Error! -at reads a single key and cannot be used with -keys, -recurse, -detailed or -watch")
	case o.atIndex != 0:
		return o.printHistoricalValue(ctx, key)
	case o.keys && !(o.detailed && o.recurse):
		return o.printKeyNames(ctx, key)
	case o.recurse:
		return o.printEntriesWithPrefix(ctx, key)
	default:
		return o.printSingleKey(ctx, client.KV(), key)
	}
}

func (o *getOptions) printHistoricalValue(ctx context.Context, key string) error {
	versions, _, err := fetchKeyVersions(o.conn, o.conn.QueryOptions(ctx), key, url.Values{"at": {strconv.FormatUint(o.atIndex, 10)}})
	if err != nil {
		return err
	}
	if len(versions) == 0 {
		return cli.FailKindf(failure.NotFound, "Error! No key exists at: %s (index %d)", key, o.atIndex)
	}
	return cli.ShowDocument(o.out, keyVersionView, versions[0], versions, func(w io.Writer) error {
		value := string(versions[0].Value)
		if o.base64 {
			value = base64.StdEncoding.EncodeToString(versions[0].Value)
		}
		_, err := fmt.Fprintln(w, value)
		return err
	})
}

// printKeyNames prints names as they arrive. A watch keeps them all in memory to compare them.
func (o *getOptions) printKeyNames(ctx context.Context, prefix string) error {
	separator := o.separator
	if o.recurse {
		separator = ""
	}
	if o.watch.Enabled() {
		name := func(name string) string { return name }
		_, err := cli.Read(ctx, o.watch, keyNameView, name, func(q *api.QueryOptions) ([]string, *api.QueryMeta, error) {
			client, err := o.conn.Client()
			if err != nil {
				return nil, nil, err
			}
			names, meta, err := client.KV().Keys(prefix, separator, q)
			if err != nil {
				return nil, nil, cli.Failf("Error querying Consul agent: %w", err)
			}
			return names, meta, nil
		})
		return err
	}
	ctx, cancel, err := o.watch.WithTimeout(ctx)
	if err != nil {
		return err
	}
	defer cancel()
	sink := cli.NewSink(o.out, keyNameView)
	if err := streamKeyNames(ctx, o.conn, prefix, separator, sink.Add); err != nil {
		return errors.Join(err, sink.Flush())
	}
	return sink.Close()
}

var keyNameView = cli.View[string]{
	NoHeader: true,
	Columns:  []cli.Column[string]{{Name: "Key", Value: func(name string) string { return name }}},
	Line:     func(w io.Writer, _ int, name string) { fmt.Fprintln(w, name) },
}

// printEntriesWithPrefix prints entries as they arrive. A watch keeps them all in memory to compare them.
func (o *getOptions) printEntriesWithPrefix(ctx context.Context, prefix string) error {
	view := o.entryView()
	view.Line = func(w io.Writer, i int, e *entry) {
		if !o.detailed {
			fmt.Fprintf(w, "%s:%s\n", e.Key, o.displayValue(e))
			return
		}
		if i > 0 {
			fmt.Fprintln(w)
		}
		o.writeDetails(w, e)
	}
	if o.watch.Enabled() {
		_, err := cli.Read(ctx, o.watch, view, entryKey, func(q *api.QueryOptions) ([]*entry, *api.QueryMeta, error) {
			return fetchEntries(o.conn, q, prefix, url.Values{"recurse": {""}})
		})
		return err
	}
	ctx, cancel, err := o.watch.WithTimeout(ctx)
	if err != nil {
		return err
	}
	defer cancel()
	bar := o.progress.Start(cli.Work{What: "Reading", Unit: "keys", Listed: true})
	defer bar.Stop()
	sink := cli.NewSink(o.out, view)
	if err := streamEntries(ctx, o.conn, prefix, bar, sink.Add); err != nil {
		// Keys received before the error are shown. The JSON array is left unterminated, to show
		// that it is incomplete.
		return errors.Join(err, sink.Flush())
	}
	return sink.Close()
}

func (o *getOptions) printSingleKey(ctx context.Context, kv *api.KV, key string) error {
	view := o.entryView()
	view.Line = func(w io.Writer, _ int, e *entry) {
		if o.detailed {
			o.writeDetails(w, e)
			return
		}
		fmt.Fprintf(w, "%s\n", o.displayValue(e))
	}
	_, err := cli.Read(ctx, o.watch, view, entryKey, func(q *api.QueryOptions) ([]*entry, *api.QueryMeta, error) {
		entries, meta, err := fetchEntries(o.conn, q, key, url.Values{})
		if err != nil || len(entries) > 0 || o.watch.Enabled() { // a watch may wait for the key to be created
			return entries, meta, err
		}
		return nil, nil, cli.FailKindf(failure.NotFound, "Error! No key exists at: %s%s", key, childKeysHint(ctx, kv, key, "Run `ctl kv get -recurse PREFIX` to read them, or `ctl kv "+
			"ls PREFIX` to list them.", q))
	})
	return err
}

// childKeysHint returns a line with the number of keys under key and the hint, or "" if there are none. PREFIX in hint
// is replaced by their prefix. Errors are ignored, because the missing key is reported anyway.
func childKeysHint(ctx context.Context, kv *api.KV, key, hint string, q *api.QueryOptions) string {
	prefix := strings.TrimSuffix(key, "/") + "/"
	names, _, err := kv.Keys(prefix, "", q.WithContext(ctx))
	if err != nil || len(names) == 0 {
		return ""
	}
	return fmt.Sprintf("\nKeys under %s: %d. ", prefix, len(names)) + strings.ReplaceAll(hint, "PREFIX", prefix)
}

func entryKey(e *entry) string { return e.Key }

// maxCellLength is the maximum length of a value in a table.
const maxCellLength = 60

// entryView returns the table view of entries; the caller sets their text format.
func (o *getOptions) entryView() cli.View[*entry] {
	number := func(n uint64) string { return strconv.FormatUint(n, 10) }
	return cli.View[*entry]{Columns: []cli.Column[*entry]{
		{Name: "Key", Value: func(e *entry) string { return e.Key }},
		{Name: "Value", Value: func(e *entry) string {
			text := []rune(string(o.displayValue(e)))
			if len(text) > maxCellLength {
				return fmt.Sprintf("%s... (%d bytes)", string(text[:maxCellLength]), len(e.Value))
			}
			return string(text)
		}},
		{Name: "Flags", Wide: true, Value: func(e *entry) string { return number(e.Flags) }},
		{Name: "CreateIndex", Wide: true, Value: func(e *entry) string { return number(e.CreateIndex) }},
		{Name: "ModifyIndex", Wide: true, Value: func(e *entry) string { return number(e.ModifyIndex) }},
		{Name: "LockIndex", Wide: true, Value: func(e *entry) string { return number(e.LockIndex) }},
		{Name: "Session", Wide: true, Value: func(e *entry) string { return e.Session }},
		{Name: "Expires", Wide: true, Value: (*entry).formatExpiry},
	}}
}

func (o *getOptions) displayValue(e *entry) []byte {
	if !o.base64 {
		return e.Value
	}
	return []byte(base64.StdEncoding.EncodeToString(e.Value))
}

// writeDetails writes one entry as labeled lines. w is buffered, retains write errors and is flushed at the end.
func (o *getOptions) writeDetails(w io.Writer, e *entry) {
	session := e.Session
	if session == "" {
		session = "-"
	}
	for _, line := range []struct {
		label string
		value any
	}{
		{"CreateIndex", e.CreateIndex},
		{"Expires", e.formatExpiry()},
		{"Flags", e.Flags},
		{"Key", e.Key},
		{"LockIndex", e.LockIndex},
		{"ModifyIndex", e.ModifyIndex},
		{"Session", session},
	} {
		if line.value != "" { // keys without a TTL have no Expires line
			fmt.Fprintf(w, "%-17s%v\n", line.label, line.value)
		}
	}
	switch {
	case o.keys:
		fmt.Fprintln(w)
	case len(e.Value) == 0:
		fmt.Fprintln(w, "Value")
	default:
		fmt.Fprintf(w, "%-17s%s\n", "Value", o.displayValue(e))
	}
}
