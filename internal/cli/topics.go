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
		{"exit-codes", "Meaning of exit codes", writeExitCodesHelp},
		{"formatting", "Formats of output: -o json, templates and others", func(w io.Writer) { io.WriteString(w, formattingTopic) }},
		{"coming-from-consul", "Differences and additions for users of Consul", func(w io.Writer) { io.WriteString(w, comingFromConsulTopic) }},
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
	fmt.Fprintln(w, wrapText(`Variables that configure how commands reach an agent. Order of precedence: option, CTL_* variable, CONSUL_* variable, context in use, default. "ctl config explain" shows the source of each setting.

An empty variable counts as not set. If several tokens have the same precedence, a file is used first, then a command. A context given with --context has the precedence of an option. If an option or a variable sets another address, the whole context in use is ignored.`, helpWidth))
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
	fmt.Fprint(w, wrapText(`Exit codes are those of Consul's commands. Codes marked "detailed" are used with --exit-codes detailed or CTL_EXIT_CODES=detailed, and always by commands that Consul does not have. Otherwise these failures exit 1.`, helpWidth)+"\n\n")
	for _, c := range ExitCodes() {
		text := wrapText(strings.ReplaceAll(c.Meaning, "`", ""), helpWidth-7)
		fmt.Fprintf(w, "  %3d  %s\n", c.Code, strings.ReplaceAll(text, "\n", "\n       "))
	}
}

// writeTermAndMeaning writes a term and, indented below it, its meaning.
func writeTermAndMeaning(w io.Writer, term, meaning string) {
	fmt.Fprintf(w, "  %s\n      %s\n", term, strings.ReplaceAll(wrapText(meaning, helpWidth-6), "\n", "\n      "))
}

const formattingTopic = `Commands that show something have -o FORMAT; -format and --format are the same.

  pretty   the default: the text of Consul's command, the same on a terminal
           and in a pipe
  table    a table, even if pretty is not one
  wide     the table with all columns
  json     the answer of the HTTP API, with its field names
  yaml     the same as YAML
  jsonl    one JSON object per row, each on its own line
  name     only the name of each row, each on its own line
  go-template=TEMPLATE, go-template-file=FILE
           a Go template over the JSON; additional functions are json,
           join SEPARATOR LIST, upper, lower and base64decode

--jq EXPRESSION filters the JSON with a jq expression. jq need not be
installed, and -o json need not be given. Every result is printed on its own
line, strings without quotes; with -o json results are indented. With -o jsonl
the expression is applied to each row separately, which saves memory, and with
--watch to every new result. Expressions cannot read files or environment
variables.

With json, yaml and jsonl, errors are a JSON object on standard error, with
Class, Message, Status, Address, AddressFrom, Context and Hint.

Commands that may take long show their progress on standard error, if that is
a terminal. --progress json writes it as one line of JSON per second, the last
one with the field Ended; --progress none writes nothing.

With --watch, commands keep running and show changes: on a terminal they redraw
the screen; otherwise they write one line of JSON per change.

Examples:
  ctl members -o wide
  ctl kv get -recurse -o jsonl config/
  ctl catalog nodes -o name
  ctl members --jq '.[] | select(.Status != 1) | .Name'
  ctl catalog services --jq keys
  ctl members -o go-template='{{range .}}{{.Name}} {{.Addr}}{{"\n"}}{{end}}'

Colour is used on terminals only. --color always|never|auto overrides this,
then NO_COLOR, CLICOLOR_FORCE and CLICOLOR. No information is shown by colour
alone.
`

const comingFromConsulTopic = `Replace "consul" by "ctl": commands, options with one dash or two, CONSUL_*
variables, texts and exit codes are the same. Beyond that:

  -o and -format     every listing as table, wide, json, yaml, jsonl, name or
                     template ("ctl help formatting")
  contexts           named clusters instead of variables ("ctl context")
  --dry-run, --yes   on every command that changes something
  --watch            on reads: show changes as they come
  files              the state of a cluster as files ("ctl apply", "ctl diff")
  moving             copy the state of a Consul cluster, and move its agents
                     one by one ("ctl migrate")
  exit codes         --exit-codes detailed distinguishes kinds of failure
                     ("ctl help exit-codes")
  options anywhere   also before the command and after its arguments, except
                     where data follows ("kv put")

What differs on purpose:

  version            starts with ctl's own version; the version of Consul it is
                     compatible with is on a separate line
  kv put -base64     writes nothing if the base64 is invalid
  kv import          checks all data before the first key is written
  kv delete -recurse requires a prefix; use "" to delete all keys
  unknown command    exits 127, as Consul does, and suggests similar commands

The page docs/how-to/consul-compatibility.md has more: agents, configuration and
features that are not implemented yet.
`
