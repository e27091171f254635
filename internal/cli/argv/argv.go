// Package argv makes cobra accept the argument syntax of Go's flag package, which Consul's command line uses: long
// flags with one dash, and flags before the command.
//
// Rewrite changes the arguments before cobra parses them, using the command tree. It never validates a name or a value,
// so all error messages are cobra's. Invariants, checked by a fuzz test: the number of arguments never changes, the
// only edit is one added dash, and a second rewrite changes nothing. A value is never edited.
//
// In both syntaxes a flag takes the next argument as its value even if that starts with a dash, "-" alone is a
// positional argument (standard input) and "--" ends the flags.
package argv

import (
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// stopFlagsKey marks commands whose first positional argument ends the flags.
const stopFlagsKey = "ctl.argv.tail"

// StopFlagsAtFirstArg ends the flags of cmd at its first positional argument, for commands whose values or
// subcommands may look like flags (`kv put KEY -5`). It configures both cobra and Rewrite, so that
// they cannot disagree.
func StopFlagsAtFirstArg(cmd *cobra.Command) {
	if cmd.Annotations == nil {
		cmd.Annotations = map[string]string{}
	}
	cmd.Annotations[stopFlagsKey] = "true"
	cmd.Flags().SetInterspersed(false)
}

// StopsFlagsAtFirstArg reports whether StopFlagsAtFirstArg was called on cmd.
func StopsFlagsAtFirstArg(cmd *cobra.Command) bool { return cmd.Annotations[stopFlagsKey] == "true" }

// Rewrite returns args with a dash added to every long flag that has only one. It does not modify
// args. The root's help command must exist already (cobra adds it when it executes; Prepare adds it
// earlier).
func Rewrite(root *cobra.Command, args []string) []string {
	tokens := classifyArgs(root, args)
	out := make([]string, len(tokens))
	for i, t := range tokens {
		out[i] = t.text
	}
	return out
}

// MoveFlagsAfterCommand moves flags from before the command to after it, where cobra expects them: `--http-addr x
// kv get k` becomes `kv get --http-addr x k`. args must have been rewritten. Nothing is moved if no
// command follows. The result is never nil, because cobra would then use the arguments of the
// process.
func MoveFlagsAfterCommand(root *cobra.Command, args []string) []string {
	tokens := classifyArgs(root, args)
	last := -1
	for i, t := range tokens {
		if t.kind == command {
			last = i
		}
	}
	path, flags := []string{}, []string{}
	for _, t := range tokens[:last+1] {
		if t.kind == command {
			path = append(path, t.text)
		} else {
			flags = append(flags, t.text)
		}
	}
	return append(append(path, flags...), args[last+1:]...)
}

// separateValueKey marks boolean flags whose value can be the next argument.
const separateValueKey = "ctl.argv.value"

// AllowSeparateValue lets a boolean flag take its value from the next argument, as in `-passingonly true`. It is for
// flags that Consul documents with a value.
func AllowSeparateValue(flag *pflag.Flag) {
	flag.Annotations = map[string][]string{separateValueKey: {"true"}}
}

func isSeparateBoolValue(flag *pflag.Flag, arg, next string) bool {
	if flag == nil || flag.Annotations[separateValueKey] == nil || strings.Contains(arg, "=") {
		return false
	}
	_, err := strconv.ParseBool(next)
	return err == nil
}

// JoinBoolValues returns args with each separate value of a boolean flag joined to the flag by "=", which is the only
// form that cobra accepts. args must have been rewritten.
func JoinBoolValues(root *cobra.Command, args []string) []string {
	out := make([]string, 0, len(args))
	for _, t := range classifyArgs(root, args) {
		if t.kind == boolValue {
			out[len(out)-1] += "=" + t.text
		} else {
			out = append(out, t.text)
		}
	}
	return out
}

// Prepare adds the help command, which cobra would only add while executing and which Rewrite
// needs. The help flag takes no value, so Rewrite does not need it.
func Prepare(root *cobra.Command) { root.InitDefaultHelpCmd() }

type tokenKind uint8

const (
	command    tokenKind = iota // the name of a command on the path
	flagName                    // a flag, with or without =value
	flagValue                   // the value of the preceding flag
	boolValue                   // the value of the preceding boolean flag; see AllowSeparateValue
	positional                  // an argument, or anything after the end of the flags
)

type token struct {
	text string
	kind tokenKind
}

// classifyArgs walks args along the command tree and returns each argument's kind and rewritten text.
func classifyArgs(root *cobra.Command, args []string) []token {
	tokens := make([]token, 0, len(args))
	add := func(k tokenKind, texts ...string) {
		for _, t := range texts {
			tokens = append(tokens, token{t, k})
		}
	}
	cmd, descending := root, true
	for i := 0; i < len(args); i++ {
		arg := args[i]
		if arg == "--" {
			add(positional, args[i:]...)
			break
		}
		if !strings.HasPrefix(arg, "-") && descending {
			if sub := FindSubcommand(cmd, arg); sub != nil {
				cmd = sub
				add(command, arg)
				continue
			}
		}
		if !looksLikeFlag(arg) {
			descending = false
			if StopsFlagsAtFirstArg(cmd) {
				add(positional, args[i:]...)
				break
			}
			add(positional, arg)
			continue
		}
		text, flag := normalizeFlag(cmd, arg)
		add(flagName, text)
		switch {
		case i+1 == len(args):
		case consumesNextArg(flag, arg):
			i++
			add(flagValue, args[i])
		case isSeparateBoolValue(flag, arg, args[i+1]):
			i++
			add(boolValue, args[i])
		}
	}
	return tokens
}

// looksLikeFlag returns false for plain words, for "-" alone, which is standard input, and for
// negative numbers.
func looksLikeFlag(arg string) bool {
	if len(arg) < 2 || arg[0] != '-' {
		return false
	}
	return arg[1] != '.' && (arg[1] < '0' || arg[1] > '9')
}

// normalizeFlag returns arg in the form that cobra expects, and the flag that it names, if any. A name of
// two or more characters is a long name, known or not, so that the error for a mistyped name shows
// the whole name.
func normalizeFlag(cmd *cobra.Command, arg string) (string, *pflag.Flag) {
	name, _, _ := strings.Cut(strings.TrimLeft(arg[1:], "-"), "=")
	if strings.HasPrefix(arg, "--") {
		return arg, lookupFlag(cmd, name)
	}
	if utf8.RuneCountInString(name) < 2 {
		return arg, lookupShorthand(cmd, name)
	}
	flag := lookupFlag(cmd, name)
	if flag == nil && slices.Contains(attachedShorthands, name) {
		if short := lookupShorthand(cmd, name[:1]); short != nil {
			return arg, nil // shorthand with its value; no value follows
		}
	}
	return "-" + arg, flag
}

// attachedShorthands lists the shorthands that may be written together with their value. There is no general
// rule, because `-ojson` and a mistyped `-outptu` cannot be distinguished.
var attachedShorthands = []string{"ojson", "ojsonl", "oname", "opretty", "otable", "owide", "oyaml"}

func consumesNextArg(flag *pflag.Flag, arg string) bool {
	return flag != nil && flag.NoOptDefVal == "" && !strings.Contains(arg, "=")
}

// lookupFlag finds a long flag of cmd. For a flag that precedes its command it searches the commands
// below. A name has the same meaning in the whole tree, so the first match is sufficient.
func lookupFlag(cmd *cobra.Command, name string) *pflag.Flag {
	return findFlagInTree(cmd, func(c *cobra.Command) *pflag.Flag { return c.Flag(name) })
}

func lookupShorthand(cmd *cobra.Command, name string) *pflag.Flag {
	if len(name) != 1 { // pflag's shorthands are single bytes
		return nil
	}
	return findFlagInTree(cmd, func(c *cobra.Command) *pflag.Flag {
		if f := c.Flags().ShorthandLookup(name); f != nil {
			return f
		}
		return c.PersistentFlags().ShorthandLookup(name)
	})
}

func findFlagInTree(cmd *cobra.Command, find func(*cobra.Command) *pflag.Flag) *pflag.Flag {
	if f := find(cmd); f != nil {
		return f
	}
	for _, sub := range cmd.Commands() {
		if f := findFlagInTree(sub, find); f != nil {
			return f
		}
	}
	return nil
}

// FindCommand returns the command named by the leading args, and the remaining arguments.
func FindCommand(root *cobra.Command, args []string) (*cobra.Command, []string) {
	cmd := root
	for i, a := range args {
		sub := FindSubcommand(cmd, a)
		if sub == nil {
			return cmd, args[i:]
		}
		cmd = sub
	}
	return cmd, nil
}

// FindSubcommand returns the command directly below cmd with that name or alias, or nil.
func FindSubcommand(cmd *cobra.Command, name string) *cobra.Command {
	for _, sub := range cmd.Commands() {
		if sub.Name() == name || sub.HasAlias(name) {
			return sub
		}
	}
	return nil
}
