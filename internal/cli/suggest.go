package cli

import (
	"slices"

	"github.com/ctl-sh/ctl/internal/util/suggest"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// equivalents maps words that users type as a top-level command, often from other tools, to the ctl commands that do the
// job. Where the answer is a single top-level command, that command's SuggestFor has the word instead.
var equivalents = map[string][]string{
	"backup":   {"snapshot save"},
	"describe": {"services show NAME", "health node NAME"},
	"get":      {"kv get", "services list", "members"},
	"leader":   {"operator raft list-peers"},
	"list":     {"services list", "members", "kv ls"},
	"mesh":     {"connect", "intention", "config"},
	"peers":    {"operator raft list-peers", "peering list"},
	"server":   {"agent -server"},
	"start":    {"agent", "demo"},
	"tokens":   {"acl token list"},
	"whoami":   {"acl token read -self"},
}

// suggestCommand returns a "did you mean" sentence for name, or "". It suggests the first of these that exists: the
// equivalents of name; the commands under parent that list name in SuggestFor, and nested commands with exactly that
// name; parent's commands with similar names.
func suggestCommand(parent *cobra.Command, name string) string {
	var candidates []string
	if !parent.HasParent() {
		for _, line := range equivalents[name] {
			candidates = append(candidates, parent.Name()+" "+line)
		}
	}
	if len(candidates) == 0 {
		candidates = findByNameOrSuggestFor(parent, parent, name)
	}
	if len(candidates) == 0 {
		for _, c := range parent.Commands() {
			if c.IsAvailableCommand() && suggest.IsSimilar(name, c.Name()) {
				candidates = append(candidates, c.CommandPath())
			}
		}
	}
	return suggest.DidYouMean(candidates)
}

func findByNameOrSuggestFor(parent, group *cobra.Command, name string) []string {
	var paths []string
	for _, c := range group.Commands() {
		if !c.IsAvailableCommand() {
			continue
		}
		if group == parent && slices.Contains(c.SuggestFor, name) || c.Name() == name {
			paths = append(paths, c.CommandPath())
		}
		paths = append(paths, findByNameOrSuggestFor(parent, c, name)...)
	}
	return paths
}

// suggestCommandOrTopic is like suggestCommand but also considers help topics.
func suggestCommandOrTopic(parent *cobra.Command, name string) string {
	if text := unknownCommandHint(parent, name); text != "" || parent.HasParent() {
		return text
	}
	var names []string
	for _, t := range Topics() {
		names = append(names, t.Name)
	}
	return suggest.Hint(name, names)
}

// suggestFlag returns a sentence with similar flags of cmd. err is the error of pflag.
func suggestFlag(cmd *cobra.Command, err *pflag.NotExistError) string {
	name := err.GetSpecifiedName()
	var near []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if !f.Hidden && suggest.IsSimilar(name, f.Name) {
			near = append(near, "--"+f.Name)
		}
	})
	return suggest.DidYouMean(near)
}
