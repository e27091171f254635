package cli

import (
	"slices"

	"github.com/ctl-sh/ctl/internal/util/suggest"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// suggestCommand returns a sentence with the commands below parent that name probably means, or "":
// those that list name in SuggestFor, because other programs call them so, and those with this very
// name in a group below; without any, the commands of parent whose names are similar.
func suggestCommand(parent *cobra.Command, name string) string {
	meant := meantBy(parent, parent, name)
	if len(meant) == 0 {
		for _, c := range parent.Commands() {
			if c.IsAvailableCommand() && suggest.IsSimilar(name, c.Name()) {
				meant = append(meant, c.CommandPath())
			}
		}
	}
	return suggest.DidYouMean(meant)
}

func meantBy(parent, group *cobra.Command, name string) []string {
	var paths []string
	for _, c := range group.Commands() {
		if !c.IsAvailableCommand() {
			continue
		}
		if group == parent && slices.Contains(c.SuggestFor, name) || c.Name() == name {
			paths = append(paths, c.CommandPath())
		}
		paths = append(paths, meantBy(parent, c, name)...)
	}
	return paths
}

// suggestHelp is suggestCommand that also considers help topics.
func suggestHelp(parent *cobra.Command, name string) string {
	if text := unknownCommand(parent, name); text != "" || parent.HasParent() {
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
