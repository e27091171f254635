package dialogs

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// Menu is the dialog for typed commands. It remembers the commands that were entered. The zero value
// is ready to use.
type Menu struct {
	entered []string // the newest last
}

// Names are the names in the settings that can be arguments of commands.
type Names struct {
	Commands []string // configured commands, for run
	Filters  []string // saved filters, for filter
}

// typed is a command that can be typed, in addition to the paths of pages.
type typed struct {
	name, argument, help string
	// values are the possible arguments; nil means any text.
	values []string
}

// typedCommands returns the commands that the model executes.
func typedCommands(env *page.Env, n Names) []typed {
	var contexts []string
	for _, c := range env.Contexts {
		contexts = append(contexts, c.Name)
	}
	return []typed{
		{"search", "TEXT", "list everything with this name", nil},
		{"filter", "TEXT", "show only rows that match", n.Filters},
		{"at", "TIME", "show the state at a time, such as 14:03, or 5m ago", nil},
		{"now", "", "return to the current state", nil},
		{"ctx", "NAME", "switch to another context", contexts},
		{"dc", "NAME", "switch to another datacenter", env.State.Datacenters.Names},
		{"run", "NAME", "run one of your commands", n.Commands},
		{"output", "", "show the output of your last command", nil},
		{"theme", "NAME", "change the colours", ui.ThemeNames()},
		{"help", "", "list the keys", nil},
		{"quit", "", "quit", nil},
	}
}

// Open returns the dialog.
func (m *Menu) Open(env *page.Env, n Names) page.Effect {
	commands := typedCommands(env, n)
	menu := ui.NewPicker(ui.Picker{
		Heading:       "Command",
		AllowFreeText: true,
		EmptyText:     "Enter runs what you have typed.",
		Footer:        "enter runs, tab completes, esc closes",
		Find:          func(text string) []*ui.Item { return m.items(env, commands, strings.TrimLeft(text, " ")) },
	}, "")
	return page.Effect{Ask: menu, Then: func(a ui.DialogResult) page.Effect {
		line := strings.TrimSpace(a.Text)
		if a.ID != "" {
			line = a.ID
		}
		if !a.OK || line == "" {
			return page.Effect{}
		}
		m.entered = append(slices.DeleteFunc(m.entered, func(l string) bool { return l == line }), line)
		return page.Effect{Line: line}
	}}
}

// items returns the commands and pages for a typed text, the best first. Their IDs are command lines.
func (m *Menu) items(env *page.Env, commands []typed, text string) []*ui.Item {
	if word, begun, argument := strings.Cut(text, " "); argument {
		return arguments(commands, word, begun)
	}
	var out []*ui.Item
	if strings.Contains(text, "/") {
		if strings.HasSuffix(text, "/") {
			out = append(out, line(text))
		}
		for _, path := range pages.Complete(env, text) {
			out = append(out, line(path))
		}
		return out
	}
	if text == "" {
		out = m.recent()
	}
	ranked := [ui.NoMatch + 1][]*ui.Item{}
	q := ui.ParseQuery(text)
	add := func(i *ui.Item, name string, also ...string) {
		r := q.Rank(name)
		for _, a := range also {
			if len(text) > 2 && q.Rank(a) <= ui.MatchWordPrefix {
				r = min(r, ui.MatchSubstring)
			}
		}
		ranked[r] = append(ranked[r], i)
	}
	for _, s := range pages.Screens() {
		if !slices.ContainsFunc(out, func(i *ui.Item) bool { return i.ID == s.Name }) {
			add(&ui.Item{ID: s.Name, Name: s.Name, Insert: s.Name, Note: s.Help + " page"}, s.Name, append(s.Aliases, s.Help)...)
		}
	}
	for _, c := range commands {
		i := &ui.Item{ID: c.name, Name: c.name, Insert: c.name, Note: c.help}
		if c.argument != "" {
			i.Name, i.Insert, i.Incomplete = c.name+" "+c.argument, c.name+" ", true
		}
		add(i, c.name, c.help)
	}
	for _, items := range ranked[:ui.MatchFuzzy] {
		out = append(out, items...)
	}
	return out
}

// line returns the item for a complete command line.
func line(text string) *ui.Item { return &ui.Item{ID: text, Name: text, Insert: text} }

// maxRecent is the number of recent commands, and of recent pages, that are offered.
const maxRecent = 5

// recent returns the commands that were entered last, the newest first.
func (m *Menu) recent() []*ui.Item {
	var out []*ui.Item
	for _, text := range slices.Backward(m.entered) {
		if len(out) < maxRecent {
			i := line(text)
			i.Note = "recent"
			out = append(out, i)
		}
	}
	return out
}

// arguments returns the possible arguments of a command that match the begun one.
func arguments(commands []typed, word, begun string) []*ui.Item {
	q := ui.ParseQuery(begun)
	var out []*ui.Item
	for _, c := range commands {
		if c.name != word {
			continue
		}
		for _, v := range c.values {
			if q.Rank(v) <= ui.MatchSubstring {
				out = append(out, line(word+" "+v))
			}
		}
	}
	return out
}
