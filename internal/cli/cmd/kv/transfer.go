package kv

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"path"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// exportedEntry is a key in the file that export writes and import reads. The format is compatible with Consul's.
type exportedEntry struct {
	Key   string `json:"key"`
	Flags uint64 `json:"flags"`
	Value string `json:"value"` // base64
}

func newExportCommand(f *cli.Factory) *cobra.Command {
	var (
		conn     *cli.Conn
		out      *cli.Output
		progress *cli.Progress
	)
	cmd := &cobra.Command{
		Use:   "export [options] [PREFIX]",
		Short: "Export the keys under a prefix as JSON",
		Long: `Export every key that starts with PREFIX, including flags and values, as JSON
for "ctl kv import". If PREFIX is omitted, all keys are exported.

An export of more than 10,000 keys takes several requests, so keys can change
while it runs. For a point-in-time copy, use "ctl snapshot save".`,
		Example: `ctl kv export > keys.json
ctl kv export config/ > config.json`,
		RunE: func(cmd *cobra.Command, args []string) error {
			prefix, err := optionalKeyArg(cmd, args)
			if err != nil {
				return err
			}
			if _, err := conn.Client(); err != nil {
				return err
			}
			bar := progress.Start(cli.Work{What: "Exporting", Unit: "keys", Listed: true})
			defer bar.Stop()
			sink := cli.NewSink(out, exportView)
			if err := streamEntries(cmd.Context(), conn, prefix, bar, func(e *entry) error {
				return sink.Add(exportedEntry{e.Key, e.Flags, base64.StdEncoding.EncodeToString(e.Value)})
			}); err != nil {
				// The array is left unterminated, so that the file is not mistaken for a complete
				// one.
				return errors.Join(err, sink.Flush())
			}
			if conn.Incomplete() {
				return errors.Join(cli.Failf("Error! The export is incomplete because the token lacks permission to read some "+
					"keys under the prefix"), sink.Flush())
			}
			return sink.Close()
		},
	}
	out = f.Output(cmd)
	progress = f.Progress(cmd)
	conn = f.ConnectServer(cmd)
	cmd.ValidArgsFunction = conn.Complete(agentconn.KeyNames, 1)
	return cmd
}

// exportView formats the export file; its text format is also JSON.
var exportView = cli.View[exportedEntry]{
	Document: true,
	Indent:   "\t",
	Columns: []cli.Column[exportedEntry]{
		{Name: "Key", Value: func(e exportedEntry) string { return e.Key }},
		{Name: "Flags", Value: func(e exportedEntry) string { return strconv.FormatUint(e.Flags, 10) }},
		{Name: "Value", Value: func(e exportedEntry) string { return e.Value }},
	},
}

type importOptions struct {
	f        *cli.Factory
	conn     *cli.Conn
	change   *cli.Change
	progress *cli.Progress
	prefix   string
}

func newImportCommand(f *cli.Factory) *cobra.Command {
	o := &importOptions{f: f}
	cmd := &cobra.Command{
		Use:   "import [options] DATA",
		Short: "Import keys from a JSON export",
		Long: `Import keys exported by "ctl kv export" or "consul kv export". DATA is literal
JSON, @FILE to read from a file, or - to read from stdin. All data is validated
before any key is written. Existing keys are overwritten.`,
		Example: `ctl kv import @keys.json
ctl kv export config/ | ctl kv import -http-addr other:8500 -
ctl kv import -prefix copy/ @keys.json`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.runImport(cmd, args) },
	}
	cmd.Flags().StringVar(&o.prefix, "prefix", "", "`PREFIX` to prepend to every key; a trailing / is added if missing")
	o.conn = f.ConnectServer(cmd)
	o.change = f.Change(cmd, o.conn)
	o.progress = f.Progress(cmd)
	return cmd
}

func (o *importOptions) runImport(cmd *cobra.Command, args []string) error {
	switch {
	case len(args) == 0:
		return cli.Failf("Error! Missing DATA argument")
	case len(args) > 1:
		return cli.Usagef(cmd, "Too many arguments (expected 1, got %d)", len(args))
	}
	data, err := o.f.ReadData(args[0])
	if err != nil {
		return cli.Failf("Error! Failed reading data: %w", err)
	}
	pairs, err := decodeExport(data, o.prefix)
	if err != nil {
		return err
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	if ok, err := o.change.Begin("write %s", cli.Pluralize(len(pairs), "key", "keys")); !ok {
		return err
	}
	work := cli.Work{What: "Importing", Unit: "keys", Items: int64(len(pairs))}
	for _, p := range pairs {
		work.Bytes += int64(len(p.Value))
	}
	bar := o.progress.Start(work)
	defer bar.Stop()
	for i, p := range pairs {
		if _, err := client.KV().Put(p, o.conn.WriteOptions(cmd.Context())); err != nil {
			return cli.Failf("Error! Failed writing data for key %s (%d of %d keys imported before it): %w", p.Key, i, len(pairs), err)
		}
		bar.Add(1, int64(len(p.Value)))
		if err := o.change.Printf("Imported: %s", p.Key); err != nil {
			return err
		}
	}
	return nil
}

// decodeExport parses the whole export, so that errors are found before anything is written.
func decodeExport(data []byte, prefix string) ([]*api.KVPair, error) {
	var list []exportedEntry
	if err := json.Unmarshal(data, &list); err != nil {
		return nil, cli.Failf("Cannot unmarshal data: %w", err)
	}
	pairs := make([]*api.KVPair, len(list))
	for i, e := range list {
		value, err := base64.StdEncoding.DecodeString(e.Value)
		if err != nil {
			return nil, cli.Failf("Error! Failed decoding value for key %s: %w; nothing was written", e.Key, err)
		}
		key := trimLeadingSlash(path.Join(prefix, path.Clean("/"+e.Key))) // ".." cannot leave the prefix
		if key != "" && strings.HasSuffix(e.Key, "/") {
			key += "/"
		}
		if key == "" {
			return nil, cli.Failf("Error! Entry %d is missing a key; nothing was written", i+1)
		}
		pairs[i] = &api.KVPair{Key: key, Flags: e.Flags, Value: value}
	}
	return pairs, nil
}
