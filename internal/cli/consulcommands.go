package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// unimplementedConsulCommands lists Consul commands that ctl does not have, one entry per command group.
const unimplementedConsulCommands = `resource
`

// isUnimplementedConsulCommand reports whether Consul has a command of this name below parent.
func isUnimplementedConsulCommand(parent *cobra.Command, name string) bool {
	_, path, _ := strings.Cut(parent.CommandPath(), " ")
	path = strings.TrimSpace(path + " " + name)
	for known := range strings.Lines(unimplementedConsulCommands) {
		if strings.TrimSuffix(known, "\n") == path {
			return true
		}
	}
	return false
}

// unknownCommandHint returns the suffix of an unknown-command error: similar names under parent or, for a Consul
// command, a note that it is not implemented. The latter has no suggestions, because the user did not mistype.
func unknownCommandHint(parent *cobra.Command, name string) string {
	if isUnimplementedConsulCommand(parent, name) {
		return "; this is a Consul command that " + parent.Root().Name() + " does not implement yet. Nothing was done"
	}
	return suggestCommand(parent, name)
}
