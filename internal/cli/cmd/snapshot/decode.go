package snapshot

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"os"

	"github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/state"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
	"github.com/tinylib/msgp/msgp"
)

// consulTypeNames maps table names, which never change, to Consul's names for the same data.
var consulTypeNames = map[string]string{
	"acl-auth-methods":  "ACLAuthMethod",
	"acl-binding-rules": "ACLBindingRule",
	"acl-policies":      "ACLPolicy",
	"acl-roles":         "ACLRole",
	"acl-tokens":        "ACLToken",
	"autopilot":         "Autopilot",
	"ca-authority":      "ConnectCAConfig",
	"ca-keys":           "ConnectCAProviderState",
	"ca-roots":          "ConnectCA",
	"checks":            "Register",
	"config-entries":    "ConfigEntry",
	"coordinates":       "CoordinateBatchUpdate",
	"indexes":           "Index",
	"kvs":               "KVS",
	"nodes":             "Register",
	"peerings":          "Peering",
	"prepared-queries":  "PreparedQuery",
	"services":          "Register",
	"sessions":          "Session",
	"tombstones":        "Tombstone",
	"virtual-ips":       "ServiceVirtualIP",
}

// typeName returns the name under which a table's rows are shown: Consul's if it has one, otherwise the table name.
func typeName(table string) string { return cmp.Or(consulTypeNames[table], table) }

func newDecodeCommand(f *cli.Factory) *cobra.Command {
	return &cobra.Command{
		Use:   "decode [options] FILE",
		Short: "Print the contents of a snapshot as JSON lines",
		Long: `Verify a snapshot, then print each object in it as one line of JSON with the
fields Type, Table and Data. This command does not require an agent. FILE can be
a pipe, or - for stdin.

The output contains secrets, including tokens and the CA's private key. The
fields of Data reflect how objects are stored and can change between versions.`,
		Example: `ctl snapshot decode backup.snap`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return cli.Usagef(cmd, "This command takes one argument: the snapshot file (got %d)", len(args))
			}
			in, err := openInput(f.Streams, args[0])
			if err != nil {
				return err
			}
			defer in.Close()
			return withSeekableFile(in, func(file *os.File, _ int64) error {
				if err := decodeSnapshot(f.Streams, file); err != nil {
					return cli.Failf("Error decoding %s: %w", args[0], err)
				}
				return nil
			})
		},
	}
}

// decodedRow is a line of the output.
type decodedRow struct {
	Type, Table string
	Data        any
}

// decodeSnapshot prints the rows of an archive. It prints nothing if the archive is corrupt.
func decodeSnapshot(streams *iostreams.Streams, file io.ReadSeeker) error {
	if _, err := verifyArchive(file); err != nil {
		return err
	}
	if _, err := file.Seek(0, io.SeekStart); err != nil {
		return err
	}
	tables := map[string]store.Table{}
	for _, m := range state.Modules() {
		for _, t := range m.Tables {
			tables[t.Schema.Name] = t
		}
	}
	out := iostreams.NewBuffer(streams.Out)
	_, err := snapshot.Read(file, func(r io.Reader) error {
		return store.EachRow(r, func(table string, row []byte) error {
			data, err := decodeRow(tables[table], row)
			if err != nil {
				return fmt.Errorf("table %s: %w", table, err)
			}
			return iostreams.WriteJSON(out, decodedRow{typeName(table), table, data}, "")
		})
	})
	return cmp.Or(err, out.Flush())
}

// decodeRow returns the JSON value of a row. Rows of unknown tables, for which table is zero, keep their stored field
// names.
func decodeRow(table store.Table, row []byte) (any, error) {
	if table.New == nil {
		var text bytes.Buffer
		_, err := msgp.UnmarshalAsJSON(&text, row)
		return json.RawMessage(text.Bytes()), err
	}
	decoded := table.New()
	if _, err := decoded.UnmarshalMsg(row); err != nil {
		return nil, err
	}
	if entry, ok := decoded.(*configentry.Row); ok {
		return json.RawMessage(entry.JSON), nil
	}
	return decoded, nil
}
