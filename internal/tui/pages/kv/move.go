package kv

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// maxKeys is the maximum number of keys that are copied, renamed, exported or imported at once. For
// more keys ctl kv is better, because it shows its progress.
const maxKeys = 1000

// subtree is a key, or all keys with a prefix, as the object of an action.
type subtree struct {
	key   string
	below bool
}

func (s subtree) String() string {
	if s.below {
		return "all below " + s.key
	}
	return s.key
}

func (s subtree) within(most int) source.KeyRange {
	return source.KeyRange{Key: s.key, Recurse: s.below, Limit: most}
}

// onSubtree executes an action that keys and prefixes support. It returns false for other actions.
func onSubtree(env *page.Env, a ui.Action, s subtree) (e page.Effect, ok bool) {
	switch a {
	case ui.Rename, ui.CopyTo:
		if env.ReadOnlyReason != "" {
			return page.ReadOnlyWarning(env.ReadOnlyReason), true
		}
		return copying{from: s, move: a == ui.Rename}.ask(env), true
	case ui.Compare:
		return compareWith(env, s), true
	case ui.Export:
		return export(s), true
	default:
		return page.Effect{}, false
	}
}

// copying copies or renames a key or all keys with a prefix. It has the rules of ctl kv cp and mv:
// it reads everything before the first write, and only writes keys that have not changed since.
type copying struct {
	from subtree
	to   string
	move bool
}

func (t copying) verb() string {
	if t.move {
		return "Rename"
	}
	return "Copy"
}

// ask asks for the new name, then reads the keys at both places.
func (t copying) ask(env *page.Env) page.Effect {
	hint := "The other name. You will see first what is there already."
	if t.from.below {
		hint = "The prefix that stands in its place, most often ending in a slash. You will see first what is there already."
	}
	ask := &ui.InputDialog{Question: t.verb() + " " + t.from.String() + " to", Hint: hint, Validate: t.validate}
	ask.Input.Set(t.from.key)
	return page.Effect{Dialog: ask, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Message(ui.Info, "Nothing was done.")
		}
		t.to = a.Text
		return page.Effect{Fetch: &page.Fetch{Label: "keys", Ranges: []source.KeyRange{t.from.within(maxKeys), subtree{t.to, t.from.below}.within(maxKeys)},
			Then: func(read [][]source.Key, err error) page.Effect {
				if err != nil {
					return page.Message(ui.Critical, "Nothing was changed: "+err.Error())
				}
				return t.confirm(env, read[0], read[1])
			}}}
	}}
}

// validate returns an error message for an invalid new name, or "".
func (t copying) validate(to string) string {
	switch from := t.from.key; {
	case to == "":
		return "Enter a name; esc cancels."
	case strings.HasPrefix(to, "/"):
		return "A key does not begin with a slash."
	case to == from:
		return "This is already its name; esc cancels."
	case t.from.below && (strings.HasPrefix(to, from) || strings.HasPrefix(from, to)):
		return "One prefix contains the other: move the keys to a third prefix first."
	}
	return ""
}

// confirm asks for confirmation, with all effects.
func (t copying) confirm(env *page.Env, sources, there []source.Key) page.Effect {
	if len(sources) == 0 {
		return page.Message(ui.Warning, "There are no longer any keys at "+t.from.key+"; nothing was done.")
	}
	p := t.plan(sources, there)
	if len(p.steps) == 0 {
		return page.Message(ui.Info, "Nothing to do: "+format.Plural(p.same, "key")+" at "+t.to+" already, with the same values.")
	}
	blast := []string{format.Plural(len(sources), "key") + ", " + size(p.bytes)}
	if p.same > 0 {
		blast = append(blast, format.Plural(p.same, "key")+" with the same value already")
	}
	if len(p.overwritten) > 0 {
		blast = append(blast, format.Plural(len(p.overwritten), "key")+" overwritten: "+firstKeys(p.overwritten))
	}
	if p.locked > 0 && t.move {
		blast = append(blast, format.Plural(p.locked, "key")+" locked by a session, which loses the lock")
	}
	blast = append(blast, "keys are written one by one; it stops at the first one that has been changed meanwhile")
	to, done := " to "+t.to, "copied"
	if t.move {
		done = "renamed"
	}
	verb := t.verb()
	act := source.WriteKeys{Description: strings.ToLower(verb) + " " + t.from.String() + to, Steps: p.steps, CommandLine: t.command(p),
		SuccessText: format.Plural(len(sources), "key") + " " + done + to}
	return page.ConfirmActions(env, verb, p.lines, blast, act)
}

// command returns the equivalent ctl command.
func (t copying) command(p movePlan) string {
	command := "kv cp"
	if t.move {
		command = "kv mv"
	}
	if t.from.below {
		command += " -recurse"
	}
	if len(p.overwritten) > 0 || t.move && p.locked > 0 {
		command += " -force"
	}
	return shellquote.FormatCommand(command, t.from.key, t.to)
}

// movePlan contains the effects of a copying.
type movePlan struct {
	steps       []source.KeyStep
	lines       []string // "from -> to" for each key
	overwritten []string // existing keys with another value
	same        int      // number of existing keys with the same value
	locked      int
	bytes       int
}

func (t copying) plan(sources, there []source.Key) movePlan {
	at := byName(there)
	var p movePlan
	for _, k := range sources {
		to := t.to + strings.TrimPrefix(k.Key, t.from.key)
		s := source.KeyStep{To: to, Value: k.Value, Flags: k.Flags}
		if t.move {
			s.Delete, s.DeleteIndex = k.Key, k.ModifyIndex
		}
		if old, ok := at[to]; ok {
			s.Index = old.ModifyIndex
			if same(old, k.Value, k.Flags) {
				s.To = ""
				p.same++
			} else {
				p.overwritten = append(p.overwritten, to)
			}
		}
		if k.Session != "" {
			p.locked++
		}
		p.bytes += len(k.Value)
		p.lines = append(p.lines, k.Key+" -> "+to)
		if s.To != "" || s.Delete != "" {
			p.steps = append(p.steps, s)
		}
	}
	return p
}

func byName(keys []source.Key) map[string]source.Key {
	out := make(map[string]source.Key, len(keys))
	for _, k := range keys {
		out[k.Key] = k
	}
	return out
}

func same(k source.Key, value []byte, flags uint64) bool {
	return bytes.Equal(k.Value, value) && k.Flags == flags
}

// firstKeys names at most three keys.
func firstKeys(keys []string) string {
	if n := len(keys); n > 3 {
		return fmt.Sprintf("%s and %d more", strings.Join(keys[:3], ", "), n-3)
	}
	return strings.Join(keys, ", ")
}

// size formats a number of bytes.
func size(n int) string {
	const k = 1 << 10
	switch {
	case n < 10*k:
		return format.Plural(n, "byte")
	case n < 10*k*k:
		return strconv.Itoa(n/k) + " KiB"
	}
	return strconv.Itoa(n/k/k) + " MiB"
}

// deleteKeys asks for confirmation, with the number of keys, and deletes the prefixes and keys.
func deleteKeys(env *page.Env, all []subtree, unmark func()) page.Effect {
	if env.ReadOnlyReason != "" {
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	}
	// Keys below a prefix that is also deleted are not counted twice.
	all = slices.DeleteFunc(slices.Clone(all), func(s subtree) bool {
		return slices.ContainsFunc(all, func(p subtree) bool { return p.below && p != s && strings.HasPrefix(s.key, p.key) })
	})
	ranges := make([]source.KeyRange, len(all))
	for i, s := range all {
		ranges[i] = source.KeyRange{Key: s.key, Recurse: s.below, NamesOnly: s.below}
	}
	return page.Effect{Fetch: &page.Fetch{Label: "keys", Ranges: ranges, Then: func(read [][]source.Key, err error) page.Effect {
		if err != nil {
			return page.Message(ui.Critical, "Nothing was deleted: "+err.Error())
		}
		return confirmDelete(env, all, read, unmark)
	}}}
}

func confirmDelete(env *page.Env, all []subtree, read [][]source.Key, unmark func()) page.Effect {
	var objects, blast, examples []string
	var acts []source.Action
	count := 0
	for i, s := range all {
		n := len(read[i])
		if n == 0 {
			continue // deleted meanwhile
		}
		count += n
		if !s.below {
			objects = append(objects, s.key)
			acts = append(acts, source.DeleteKey{Key: s.key, Index: read[i][0].ModifyIndex})
			continue
		}
		objects = append(objects, s.key+" ("+format.Plural(n, "key")+")")
		acts = append(acts, source.DeleteTree{Prefix: s.key, Count: n})
		for _, k := range read[i] {
			examples = append(examples, k.Key)
		}
	}
	if count == 0 {
		return page.Message(ui.Warning, "There are no longer any keys at "+all[0].key+"; nothing was done.")
	}
	blast = append(blast, format.Plural(count, "key")+" in all; not if that has changed meanwhile")
	if len(examples) > 0 {
		blast = append(blast, firstKeys(examples))
	}
	verb := "Delete all keys below"
	if len(all) > 1 || !all[0].below {
		verb = "Delete"
	}
	e := page.ConfirmActions(env, verb, objects, blast, acts...)
	e.Unselect = unmark
	return e
}
