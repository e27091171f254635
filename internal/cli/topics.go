package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli/agentconn"
)

// Topic is a help page that is not about a single command.
type Topic struct {
	Name, Short string
	// write writes the page in lines of at most helpWidth characters.
	write func(io.Writer)
}

// Write writes the topic's page.
func (t Topic) Write(w io.Writer) { t.write(w) }

// Topics lists the topics of `ctl help TOPIC`, in the order help shows them.
func Topics() []Topic {
	return []Topic{
		{"environment", "Environment variables and their precedence", writeEnvironmentHelp},
		{"exit-codes", "Exit codes and their meanings", writeExitCodesHelp},
		{"formatting", "Output formats: JSON, YAML, templates and jq", func(w io.Writer) { io.WriteString(w, formattingTopic) }},
		{"coming-from-consul", "Differences and new features for Consul users", func(w io.Writer) { io.WriteString(w, comingFromConsulTopic) }},
	}
}

func lookupTopic(name string) (Topic, bool) {
	for _, t := range Topics() {
		if t.Name == name {
			return t, true
		}
	}
	return Topic{}, false
}

func writeEnvironmentHelp(w io.Writer) {
	fmt.Fprintln(w, wrapText(`These environment variables configure how commands connect to an agent. The order of precedence is: flag, CTL_* variable, CONSUL_* variable, current context, default. Run "ctl config explain" to see where each setting comes from.

An empty variable is treated as unset. If multiple token sources have the same precedence, ctl uses the token file first, then the token command, then the token value. A context selected with --context has the same precedence as a flag. If a flag or variable sets a different address, the current context is ignored entirely.`, helpWidth))
	fmt.Fprintln(w)
	for _, s := range agentconn.Settings() {
		if s.Hidden || s.Env == "" {
			continue
		}
		usage, _, _ := strings.Cut(strings.ReplaceAll(s.Usage, "`", ""), " (default")
		if !s.NoFlag {
			usage += " (--" + s.Name + ")"
		}
		writeTermAndMeaning(w, strings.Join(s.Variables(), ", "), usage)
	}
	for _, v := range OtherVariables() {
		writeTermAndMeaning(w, v.Name, v.Meaning)
	}
}

func writeExitCodesHelp(w io.Writer) {
	fmt.Fprint(w, wrapText(`Exit codes are Consul-compatible. Codes marked "detailed" are always used by commands that do not exist in Consul. Other commands exit with code 1 instead, unless you pass --exit-codes detailed or set CTL_EXIT_CODES=detailed.`, helpWidth)+"\n\n")
	for _, c := range ExitCodes() {
		text := wrapText(strings.ReplaceAll(c.Meaning, "`", ""), helpWidth-7)
		fmt.Fprintf(w, "  %3d  %s\n", c.Code, strings.ReplaceAll(text, "\n", "\n       "))
	}
}

// writeTermAndMeaning writes a term and, indented below it, its meaning.
func writeTermAndMeaning(w io.Writer, term, meaning string) {
	fmt.Fprintf(w, "  %s\n      %s\n", term, strings.ReplaceAll(wrapText(meaning, helpWidth-6), "\n", "\n      "))
}

const formattingTopic = `Use -o FORMAT (or -format or --format) to choose a command's output format.

  pretty   Consul-compatible text, identical on a terminal and in a pipe
           (default)
  table    a table, even for commands that do not print one by default
  wide     a table with all columns
  json     the HTTP API response, with the API's field names
  yaml     the same data as YAML
  jsonl    one JSON object per line
  name     one name per line
  go-template=TEMPLATE, go-template-file=FILE
           a Go template applied to the JSON output, with the extra functions
           json, join SEPARATOR LIST, upper, lower and base64decode

--jq EXPRESSION filters the JSON output with a jq expression. You do not need
to install jq or pass -o json. Each result is printed on its own line, and
strings are printed without quotes. Add -o json to indent the results. With
-o jsonl, the expression is applied to each row separately, which uses less
memory. With --watch, it is applied to each new result. Expressions cannot
read files or environment variables.

With json, yaml and jsonl, errors are written to stderr as a JSON object with
the fields Class, Message, Status, Address, AddressFrom, Context and Hint.

Long-running commands show their progress on stderr if it is a terminal. Use
--progress json to get one line of JSON per second instead; the last line
includes the field Ended. Use --progress none to turn progress output off.

With --watch, commands keep running and show changes. On a terminal, they
redraw the screen. Otherwise, they write one line of JSON per change.

Examples:
  ctl members -o wide
  ctl kv get -recurse -o jsonl config/
  ctl catalog nodes -o name
  ctl members --jq '.[] | select(.Status != 1) | .Name'
  ctl catalog services --jq keys
  ctl members -o go-template='{{range .}}{{.Name}} {{.Addr}}{{"\n"}}{{end}}'

By default, color is only used on terminals. To override this, use (in order
of precedence) --color always|never|auto, NO_COLOR, CLICOLOR_FORCE or
CLICOLOR. Color is never the only way that information is conveyed.
`

const comingFromConsulTopic = `Replace "consul" with "ctl". Commands, flags (with one or two dashes), CONSUL_*
variables, output and exit codes are the same. In addition, ctl offers:

  -o and -format     print any list as table, wide, json, yaml, jsonl, name or
                     a template ("ctl help formatting")
  contexts           switch between named clusters ("ctl context")
  --dry-run, --yes   preview or confirm any command that makes changes
  --watch            stream changes from read commands
  declarative files  manage cluster state in files ("ctl apply", "ctl diff")
  migration          copy a Consul cluster's state and migrate its agents one
                     at a time ("ctl migrate")
  exit codes         tell failure types apart with --exit-codes detailed
                     ("ctl help exit-codes")
  flags anywhere     put flags before the command or after its arguments,
                     except where the arguments are data ("kv put")

Intentional differences:

  version            prints the ctl version first, and the compatible Consul
                     version on a separate line
  kv put -base64     writes nothing if the base64 data is invalid
  kv import          validates all data before writing any keys
  kv delete -recurse requires a prefix; use "" to delete all keys
  unknown command    exits 127, as Consul does, and suggests similar commands

For agents, configuration and features that are not implemented yet, see
docs/how-to/consul-compatibility.md.
`
