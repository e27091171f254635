package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// helpWidth is the maximum width of a line of help, on a terminal and in a pipe.
const helpWidth = 79

// writeHelp writes the help of cmd: description, examples, usage line, and its commands or its
// options, the connection options last.
func writeHelp(w io.Writer, cmd *cobra.Command) {
	about := cmd.Long
	if about == "" {
		about = cmd.Short + "."
	}
	fmt.Fprintln(w, wrapText(about, helpWidth))
	if cmd.HasExample() {
		fmt.Fprintf(w, "\nExamples:\n%s\n", indentLines(cmd.Example))
	}
	fmt.Fprintf(w, "\nUsage:\n  %s\n", UsageLine(cmd))
	if cmd.HasAvailableSubCommands() {
		writeSubcommands(w, cmd)
		fmt.Fprintf(w, "\nRun `%s COMMAND -h` for more information about a command.\n", cmd.CommandPath())
		if !cmd.HasParent() {
			var names []string
			for _, t := range Topics() {
				names = append(names, t.Name)
			}
			fmt.Fprintf(w, "Run `%s help TOPIC` to read a help topic:\n  %s\n", cmd.Name(), strings.Join(names, ", "))
		}
		return
	}
	for _, group := range FlagGroups(cmd) {
		usages := optionalValue().ReplaceAllString(group.Flags.FlagUsagesWrapped(helpWidth), "--$1[=$2]       ")
		fmt.Fprintf(w, "\n%s:\n%s", group.Name, usages)
	}
}

// setAnnotation sets an annotation of cmd and keeps its other annotations.
func setAnnotation(cmd *cobra.Command, key, value string) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[key] = value
}

// featuredKey is the annotation of a command whose summary appears in a grouped list.
const featuredKey = "featured"

// AddCommandGroup puts subcommands of parent under a heading in its help. To fit on one screen, help shows summaries only
// for the featured commands, and lists the others by name. Names that parent does not have are ignored.
func AddCommandGroup(parent *cobra.Command, title string, featured, others []string) {
	parent.AddGroup(&cobra.Group{ID: title, Title: title})
	for _, sub := range parent.Commands() {
		switch {
		case slices.Contains(featured, sub.Name()):
			sub.GroupID = title
			setAnnotation(sub, featuredKey, "true")
		case slices.Contains(others, sub.Name()):
			sub.GroupID = title
		}
	}
}

// writeSubcommands lists the subcommands of cmd, by group if it has groups.
func writeSubcommands(w io.Writer, cmd *cobra.Command) {
	if len(cmd.Groups()) == 0 {
		fmt.Fprint(w, "\nCommands:\n")
		for _, sub := range cmd.Commands() {
			if sub.IsAvailableCommand() {
				fmt.Fprintf(w, "  %-*s  %s\n", sub.NamePadding(), sub.Name(), sub.Short)
			}
		}
		return
	}
	fmt.Fprintln(w)
	for _, group := range cmd.Groups() {
		title := group.Title
		var others []string
		for _, sub := range cmd.Commands() {
			switch {
			case sub.GroupID != group.ID:
			case sub.Annotations[featuredKey] == "":
				others = append(others, sub.Name())
			default:
				fmt.Fprintf(w, "%-12s  %-9s  %s\n", title, sub.Name(), sub.Short)
				title = ""
			}
		}
		fmt.Fprintf(w, "%-12s  Also: %s\n", title, strings.Join(others, ", "))
	}
}

// optionalValue matches a flag whose value may be omitted, as pflag writes it. The replacement has the same width.
var optionalValue = lazyregexp.New(`--(\S+) (\S+)\[="true"\]`)

// UsageLine returns the synopsis of cmd, on one line.
func UsageLine(cmd *cobra.Command) string {
	_, arguments, _ := strings.Cut(cmd.Use, " ")
	return strings.TrimSpace(cmd.CommandPath() + " " + arguments)
}

// FlagGroup is a group of flags that help shows under one heading.
type FlagGroup struct {
	Name  string
	Flags *pflag.FlagSet
}

// FlagGroups returns the visible flags of cmd by heading, the command's own flags first. Headings
// without flags are omitted.
func FlagGroups(cmd *cobra.Command) []FlagGroup {
	groups := []FlagGroup{
		{"Command Options", pflag.NewFlagSet("", pflag.ContinueOnError)},
		{groupHTTP, pflag.NewFlagSet("", pflag.ContinueOnError)},
		{groupGlobal, pflag.NewFlagSet("", pflag.ContinueOnError)},
	}
	cmd.InitDefaultHelpFlag()
	cmd.Flags().SortFlags = false // the groups sort, or keep the order of definition
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		switch {
		case f.Name == "help":
		case f.Annotations[groupKey] != nil:
			for _, g := range groups {
				if g.Name == f.Annotations[groupKey][0] {
					g.Flags.AddFlag(f)
				}
			}
		default:
			groups[0].Flags.AddFlag(f)
		}
	})
	for _, g := range groups[1:] {
		g.Flags.SortFlags = false
	}
	var used []FlagGroup
	for _, g := range groups {
		if g.Flags.HasAvailableFlags() {
			used = append(used, g)
		}
	}
	return used
}

// wrapText breaks the paragraphs of text, which are separated by empty lines, into lines of at most
// width characters, between words. An indented paragraph is a table and is not changed.
func wrapText(text string, width int) string {
	var b strings.Builder
	for i, paragraph := range strings.Split(strings.TrimSpace(text), "\n\n") {
		if i > 0 {
			b.WriteString("\n\n")
		}
		if strings.HasPrefix(paragraph, " ") {
			b.WriteString(paragraph)
			continue
		}
		column := 0
		for word := range strings.FieldsSeq(paragraph) {
			n := utf8.RuneCountInString(word)
			switch {
			case column == 0:
			case column+1+n > width:
				b.WriteByte('\n')
				column = 0
			default:
				b.WriteByte(' ')
				column++
			}
			b.WriteString(word)
			column += n
		}
	}
	return b.String()
}

func indentLines(text string) string {
	lines := strings.Split(strings.Trim(text, "\n"), "\n")
	for i, l := range lines {
		lines[i] = strings.TrimRight("  "+l, " ")
	}
	return strings.Join(lines, "\n")
}
