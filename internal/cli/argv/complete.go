package argv

import (
	"bytes"
	"strings"

	"github.com/spf13/cobra"
)

// IsCompletion reports whether args are a shell completion request; see PrepareCompletion.
func IsCompletion(args []string) bool {
	return len(args) > 0 && (args[0] == cobra.ShellCompRequestCmd || args[0] == cobra.ShellCompNoDescRequestCmd)
}

// PrepareCompletion prepares a completion request for cobra. All words but the last are rewritten and reordered like
// any command line. If the last word starts a long flag with one dash, it is completed as if it had two. restore then
// removes the second dash from the completions, because a shell offers only words that begin with the typed text.
// args[0] is cobra's completion command.
func PrepareCompletion(root *cobra.Command, args []string) (rewritten []string, restore func([]byte) []byte) {
	restore = func(completions []byte) []byte { return completions }
	if len(args) < 2 {
		return args, restore
	}
	words := args[1:]
	tokens := classifyArgs(root, words)
	last := tokens[len(tokens)-1]
	before := MoveFlagsAfterCommand(root, Rewrite(root, words[:len(words)-1]))
	if cmd, rest := FindCommand(root, before); cmd.HasSubCommands() {
		// A group has no flags of its own; flags before the name of a command must not prevent the
		// completion of that name.
		before = before[:len(before)-len(rest)]
	}

	typed := words[len(words)-1]
	if last.kind == flagName && !strings.HasPrefix(typed, "--") {
		last.text = "-" + typed
		restore = trimOneDashPerLine
	}
	out := append([]string{args[0]}, before...)
	return append(out, last.text), restore
}

// trimOneDashPerLine removes one dash from every line that begins with two.
func trimOneDashPerLine(completions []byte) []byte {
	lines := bytes.SplitAfter(completions, []byte("\n"))
	for i, l := range lines {
		if bytes.HasPrefix(l, []byte("--")) {
			lines[i] = l[1:]
		}
	}
	return bytes.Join(lines, nil)
}
