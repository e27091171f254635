package main

import (
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// manPage returns the man page of c, with the sections of its help in the same order. Cobra's own
// generator joins the lines of tables and shows an empty default for every option.
func manPage(c *cobra.Command) string {
	var b strings.Builder
	name := strings.ReplaceAll(c.CommandPath(), " ", "-")
	about := c.Long
	if about == "" {
		about = c.Short + "."
	}
	fmt.Fprintf(&b, ".TH \"%s\" \"1\" \"\" \"ctl\" \"ctl manual\"\n.nh\n.ad l\n", strings.ToUpper(name))
	fmt.Fprintf(&b, ".SH NAME\n%s \\- %s\n", escapeRoff(name), escapeRoff(c.Short))
	arguments := strings.TrimPrefix(cli.UsageLine(c), c.CommandPath())
	fmt.Fprintf(&b, ".SH SYNOPSIS\n\\fB%s\\fR%s\n.SH DESCRIPTION\n", escapeRoff(c.CommandPath()), escapeRoff(arguments))
	for i, p := range strings.Split(strings.TrimSpace(about), "\n\n") {
		if i > 0 {
			b.WriteString(".PP\n")
		}
		if strings.HasPrefix(p, "  ") { // a table
			b.WriteString(".in 2n\n" + roffVerbatim(strings.ReplaceAll(p[2:], "\n  ", "\n")) + ".in\n")
			continue
		}
		b.WriteString(escapeRoff(p) + "\n")
	}
	if c.HasExample() {
		b.WriteString(".SH EXAMPLE\n" + roffVerbatim(strings.Trim(c.Example, "\n")))
	}
	if c.HasAvailableSubCommands() {
		b.WriteString(".SH COMMANDS\n")
		for _, sub := range c.Commands() {
			if sub.IsAvailableCommand() {
				fmt.Fprintf(&b, ".TP\n\\fB%s\\fR(1)\n%s\n", escapeRoff(strings.ReplaceAll(sub.CommandPath(), " ", "-")), escapeRoff(sub.Short))
			}
		}
		return b.String()
	}
	for _, group := range cli.FlagGroups(c) {
		fmt.Fprintf(&b, ".SH %s\n", strings.ToUpper(group.Name))
		group.Flags.VisitAll(func(f *pflag.Flag) {
			if !f.Hidden {
				b.WriteString(manOption(f))
			}
		})
	}
	return b.String()
}

func manOption(f *pflag.Flag) string {
	value, usage := pflag.UnquoteUsage(f)
	name := "\\fB" + escapeRoff("--"+f.Name) + "\\fR"
	if f.Shorthand != "" {
		name = "\\fB" + escapeRoff("-"+f.Shorthand) + "\\fR, " + name
	}
	if value != "" {
		name += " \\fI" + escapeRoff(value) + "\\fR"
	}
	if def := flagDefault(f); def != "" {
		usage += " (default " + def + ")"
	}
	return ".TP\n" + name + "\n" + escapeRoff(usage) + "\n"
}

// roffVerbatim returns roff that preserves the text's line breaks.
func roffVerbatim(text string) string { return ".nf\n" + escapeRoff(text) + "\n.fi\n" }

// escapeRoff escapes text: backslashes, dashes that are typed as such, and dots and quotes at the beginning
// of a line, which would be requests.
func escapeRoff(text string) string {
	lines := strings.Split(strings.NewReplacer(`\`, `\e`, "-", `\-`).Replace(text), "\n")
	for i, l := range lines {
		if strings.HasPrefix(l, ".") || strings.HasPrefix(l, "'") {
			lines[i] = `\&` + l
		}
	}
	return strings.Join(lines, "\n")
}
