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

// place is a key or a prefix, in the current cluster or in that of a context.
type place struct {
	subtree
	context string // "" is the current one
}

func (p place) String() string {
	if p.context == "" {
		return p.key
	}
	return strings.TrimSpace("@" + p.context + " " + p.key)
}

func (p place) within() source.KeyRange {
	r := p.subtree.within(maxKeys)
	r.Context = p.context
	return r
}

// compareWith asks for the place with which s is compared.
func compareWith(env *page.Env, s subtree) page.Effect {
	parse := func(text string) (place, string) {
		to := place{subtree: subtree{text, s.below}}
		if rest, ok := strings.CutPrefix(text, "@"); ok {
			name, key, given := strings.Cut(rest, " ")
			to = place{s, name}
			if given {
				to.key = strings.TrimSpace(key)
			}
			if !slices.ContainsFunc(env.Contexts, func(c page.Context) bool { return c.Name == name }) {
				return to, "There is no context " + name + "."
			}
		}
		if to.context == "" && to.key == s.key {
			return to, "Enter another name, or @ and a context; esc cancels."
		}
		return to, ""
	}
	ask := &ui.InputDialog{Question: "Compare " + s.String() + " with", Hint: "Another name or prefix, or @CONTEXT for the same keys in another cluster.", Validate: func(text string) string {
		_, problem := parse(text)
		return problem
	}}
	ask.Input.Set(s.key)
	return page.Effect{Dialog: ask, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Effect{}
		}
		to, _ := parse(a.Text)
		return compare(place{subtree: s}, to)
	}}
}

// compare reads two places and shows their differences.
func compare(a, b place) page.Effect {
	return page.Effect{Fetch: &page.Fetch{Label: "keys", Ranges: []source.KeyRange{a.within(), b.within()}, Then: func(read [][]source.Key, err error) page.Effect {
		if err != nil {
			return page.Message(ui.Critical, "Nothing was compared: "+err.Error())
		}
		text, differ := differences(a, b, read[0], read[1])
		if differ == 0 {
			return page.Message(ui.Passing, "No difference: "+format.Plural(len(read[0]), "key")+" at "+a.String()+" and "+b.String()+".")
		}
		return page.Effect{Open: &diffPage{Page: page.NewOutput(a.String()+" and "+b.String(), text), command: diffCommand(a, b)}}
	}}}
}

// diffCommand returns the equivalent command.
func diffCommand(a, b place) string {
	words := []string{"ctl", "kv", "diff", "-values"}
	if b.context != "" {
		words = append(words, "-against-context="+b.context)
	}
	return source.QuoteCommandLine(append(words, a.key, b.key))
}

// differences returns the keys that differ, with the lines of their values, and their number.
func differences(a, b place, here, there []source.Key) (text string, differ int) {
	values := map[string][2]*source.Key{}
	for i := range here {
		values[strings.TrimPrefix(here[i].Key, a.key)] = [2]*source.Key{&here[i], nil}
	}
	for i := range there {
		name := strings.TrimPrefix(there[i].Key, b.key)
		values[name] = [2]*source.Key{values[name][0], &there[i]}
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
		case same(*was, now.Value, now.Flags):
			continue
		default:
			fmt.Fprintf(&w, "\n%s\n", was.Key)
			if was.Flags != now.Flags {
				fmt.Fprintf(&w, "  flags %d and %d\n", was.Flags, now.Flags)
			}
		}
		differ++
		if !utf8.Valid(was.Value) || !utf8.Valid(now.Value) {
			fmt.Fprintf(&w, "  %d and %d bytes that are not text\n", len(was.Value), len(now.Value))
			continue
		}
		_ = linediff.Write(&w, "  ", string(was.Value), string(now.Value)) // a Builder does not fail
	}
	return fmt.Sprintf("%d of %s differ: - is %s, + is %s\n%s", differ, format.Plural(len(values), "key"), a, b, w.String()), differ
}

// diffPage shows differences in colours.
type diffPage struct {
	page.Page
	command string
}

// Unrecorded implements Unrecorded.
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
