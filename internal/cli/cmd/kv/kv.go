// Package kv holds the commands of the key/value store: kv get, put, delete, export and import,
// which Consul has, and kv ls, tree, edit, diff, cp, mv, mirror, history, rollback and purge, which it does not have.
//
// Flags, texts and exit codes of the former follow Consul's command line, except that invalid
// base64 and a damaged import file write nothing at all. The latter write only with check-and-set,
// and their exit codes are detailed.
package kv

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl kv` with its commands.
func NewCommand(f *cli.Factory) *cobra.Command {
	cmd := cli.Group("kv", "Read and write keys", `ctl kv put config/limit 10
ctl kv get config/limit
ctl kv get -recurse config/
ctl kv delete -recurse config/`,
		newGet(f), newPut(f), newDelete(f), newExport(f), newImport(f),
		newLs(f), newTree(f), newEdit(f), newDiff(f), newCp(f), newMv(f), newMirror(f), newHistory(f), newRollback(f), newPurge(f))
	cmd.Long = "Read and write the key/value store."
	return cmd
}

// trimKey removes one leading slash, which operators may type but no key can have.
func trimKey(key string) string { return strings.TrimPrefix(key, "/") }

// oneKey returns the only argument, or "" if there is none and the command allows that.
func oneKey(cmd *cobra.Command, args []string) (string, error) {
	switch len(args) {
	case 0:
		return "", nil
	case 1:
		return trimKey(args[0]), nil
	default:
		return "", cli.Usagef(cmd, "Too many arguments (expected 1, got %d)", len(args))
	}
}
