// Package kv implements the KV store commands: kv get, put, delete, export and import, which Consul has, and the
// extensions kv ls, tree, edit, diff, cp, mv, mirror, history, rollback and purge.
//
// Flags, output and exit codes of the former match Consul's CLI, except that invalid base64 and a corrupt import file
// write nothing at all. The extensions write only with check-and-set, and use detailed exit codes.
package kv

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl kv` with its subcommands.
func NewCommand(f *cli.Factory) *cobra.Command {
	cmd := cli.Group("kv", "Read and write data in the KV store", `ctl kv put config/limit 10
ctl kv get config/limit
ctl kv get -recurse config/
ctl kv delete -recurse config/`,
		newGetCommand(f), newPutCommand(f), newDeleteCommand(f), newExportCommand(f), newImportCommand(f),
		newLsCommand(f), newTreeCommand(f), newEditCommand(f), newDiffCommand(f), newCpCommand(f), newMvCommand(f), newMirrorCommand(f), newHistoryCommand(f), newRollbackCommand(f), newPurgeCommand(f))
	cmd.Long = "Read and write data in the key/value (KV) store."
	return cmd
}

// trimLeadingSlash removes one leading slash, which operators may type but no key can have.
func trimLeadingSlash(key string) string { return strings.TrimPrefix(key, "/") }

// optionalKeyArg returns the only argument, or "" if there is none.
func optionalKeyArg(cmd *cobra.Command, args []string) (string, error) {
	switch len(args) {
	case 0:
		return "", nil
	case 1:
		return trimLeadingSlash(args[0]), nil
	default:
		return "", cli.Usagef(cmd, "Too many arguments (expected 1, got %d)", len(args))
	}
}
