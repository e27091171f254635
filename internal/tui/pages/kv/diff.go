package kv

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/charmbracelet/x/ansi"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/linediff"
)

// keyLocation is a key or a prefix, in the current cluster or in that of a context.
type keyLocation struct {
	subtree
	context string // "" is the current one
}

func (p keyLocation) String() string {
	if p.context == "" {
		return p.key
	}
	return strings.TrimSpace("@" + p.context + " " + p.key)
}

func (p keyLocation) toRange() source.KeyRange {
	r := p.subtree.toRange(maxKeys)
	r.Context = p.context
	return r
}

// promptForCompare prompts for the location to compare s with.
func promptForCompare(env *page.Env, s subtree) page.Effect {
	parse := func(text string) (keyLocation, string) {
		to := keyLocation{subtree: subtree{text, s.isPrefix}}
		if rest, ok := strings.CutPrefix(text, "@"); ok {
			name, key, given := strings.Cut(rest, " ")
			to = keyLocation{s, name}
			if given {
				to.key = strings.TrimSpace(key)
			}
			if !slices.ContainsFunc(env.Contexts, func(c page.Context) bool { return c.Name == name }) {
				return to, "Unknown context: " + name + "."
			}
		}
		if to.context == "" && to.key == s.key {
			return to, "Enter a different name or @CONTEXT, or press esc to cancel."
		}
		return to, ""
	}
	prompt := &ui.InputDialog{Question: "Compare " + s.String() + " with", Hint: "Another key or prefix, or @CONTEXT for the same keys in another cluster.", Validate: func(text string) string {
		_, problem := parse(text)
		return problem
	}}
	prompt.Input.Set(s.key)
	return page.Effect{Dialog: prompt, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Effect{}
		}
		to, _ := parse(a.Text)
		return fetchAndShowDiff(keyLocation{subtree: s}, to)
	}}
}

// fetchAndShowDiff reads two locations and shows their differences.
func fetchAndShowDiff(a, b keyLocation) page.Effect {
	return page.Effect{Fetch: &page.Fetch{Label: "keys", Ranges: []source.KeyRange{a.toRange(), b.toRange()}, Then: func(read [][]source.Key, err error) page.Effect {
		if err != nil {
			return page.Message(ui.Critical, "Compare failed: "+err.Error())
		}
		text, numDiffs := diffKeys(a, b, read[0], read[1])
		if numDiffs == 0 {
			return page.Message(ui.Passing, "No differences in "+format.Plural(len(read[0]), "key")+" between "+a.String()+" and "+b.String()+".")
		}
		return page.Effect{Open: &diffPage{Page: page.NewOutput(a.String()+" and "+b.String(), text), command: diffCommandLine(a, b)}}
	}}}
}

// diffCommandLine returns the equivalent command.
func diffCommandLine(a, b keyLocation) string {
	words := []string{"ctl", "kv", "diff", "-values"}
	if b.context != "" {
		words = append(words, "-against-context="+b.context)
	}
	return source.QuoteCommandLine(append(words, a.key, b.key))
}

// diffKeys returns a line diff of the keys that differ, and their number.
func diffKeys(a, b keyLocation, keysA, keysB []source.Key) (text string, numDiffs int) {
	values := map[string][2]*source.Key{}
	for i := range keysA {
		values[strings.TrimPrefix(keysA[i].Key, a.key)] = [2]*source.Key{&keysA[i], nil}
	}
	for i := range keysB {
		name := strings.TrimPrefix(keysB[i].Key, b.key)
		values[name] = [2]*source.Key{values[name][0], &keysB[i]}
	}
	var w strings.Builder
	for _, name := range slices.Sorted(maps.Keys(values)) {
		was, now := values[name][0], values[name][1]
		switch {
		case was == nil:
			fmt.Fprintf(&w, "\nonly in %s: %s\n", b, now.Key)
			was = &source.Key{}
		case now == nil:
			fmt.Fprintf(&w, "\nonly in %s: %s\n", a, was.Key)
			now = &source.Key{}
		case hasValueAndFlags(*was, now.Value, now.Flags):
			continue
		default:
			fmt.Fprintf(&w, "\n%s\n", was.Key)
			if was.Flags != now.Flags {
				fmt.Fprintf(&w, "  flags: %d vs. %d\n", was.Flags, now.Flags)
			}
		}
		numDiffs++
		if !utf8.Valid(was.Value) || !utf8.Valid(now.Value) {
			fmt.Fprintf(&w, "  binary values: %d vs. %d bytes\n", len(was.Value), len(now.Value))
			continue
		}
		_ = linediff.Write(&w, "  ", string(was.Value), string(now.Value)) // a Builder does not fail
	}
	return fmt.Sprintf("%d of %s changed from %s (-) to %s (+)\n%s", numDiffs, format.Plural(len(values), "key"), a, b, w.String()), numDiffs
}

// diffPage shows a colored diff.
type diffPage struct {
	page.Page
	command string
}

// Unrecorded implements page.Unrecorded.
func (*diffPage) Unrecorded() {}

func (p *diffPage) Command() string { return p.command }

func (p *diffPage) View(env *page.Env, width, height int) []string {
	lines := p.Page.View(env, width, height)
	for i, l := range lines {
		text := ansi.Strip(l)
		switch {
		case strings.HasPrefix(text, "  -"):
			lines[i] = env.Theme.Level(ui.Critical).Render(text)
		case strings.HasPrefix(text, "  +"):
			lines[i] = env.Theme.Level(ui.Passing).Render(text)
		case strings.HasPrefix(text, "  @@"):
			lines[i] = env.Theme.Level(ui.Faint).Render(text)
		}
	}
	return lines
}

func (p *diffPage) Do(env *page.Env, a ui.Action) page.Effect {
	if a == ui.CopyCtl {
		return page.Effect{Copy: p.command, CopyLabel: "command"}
	}
	return p.Page.Do(env, a)
}
