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
	key      string
	isPrefix bool
}

func (s subtree) String() string {
	if s.isPrefix {
		return "keys under " + s.key
	}
	return s.key
}

func (s subtree) toRange(limit int) source.KeyRange {
	return source.KeyRange{Key: s.key, Recurse: s.isPrefix, Limit: limit}
}

// doSubtreeAction executes an action that keys and prefixes support. It returns false for other actions.
func doSubtreeAction(env *page.Env, a ui.Action, s subtree) (e page.Effect, ok bool) {
	switch a {
	case ui.Rename, ui.CopyTo:
		if env.ReadOnlyReason != "" {
			return page.ReadOnlyWarning(env.ReadOnlyReason), true
		}
		return copyOperation{from: s, move: a == ui.Rename}.promptForTarget(env), true
	case ui.Compare:
		return promptForCompare(env, s), true
	case ui.Export:
		return promptForExport(s), true
	default:
		return page.Effect{}, false
	}
}

// copyOperation copies or renames a key or all keys with a prefix. Like ctl kv cp and mv, it reads everything before
// the first write, and only writes keys that have not changed since.
type copyOperation struct {
	from subtree
	to   string
	move bool
}

func (t copyOperation) actionVerb() string {
	if t.move {
		return "Rename"
	}
	return "Copy"
}

// promptForTarget prompts for the new name, then reads the source and target keys.
func (t copyOperation) promptForTarget(env *page.Env) page.Effect {
	hint := "New key name. You will be asked to confirm before any key is overwritten."
	if t.from.isPrefix {
		hint = "New prefix, usually ending in a slash. You will be asked to confirm before any key is overwritten."
	}
	prompt := &ui.InputDialog{Question: t.actionVerb() + " " + t.from.String() + " to", Hint: hint, Validate: t.validateTarget}
	prompt.Input.Set(t.from.key)
	return page.Effect{Dialog: prompt, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Message(ui.Info, "Canceled.")
		}
		t.to = a.Text
		return page.Effect{Fetch: &page.Fetch{Label: "keys", Ranges: []source.KeyRange{t.from.toRange(maxKeys), subtree{t.to, t.from.isPrefix}.toRange(maxKeys)},
			Then: func(read [][]source.Key, err error) page.Effect {
				if err != nil {
					return page.Message(ui.Critical, "Nothing was changed: "+err.Error())
				}
				return t.confirmPlan(env, read[0], read[1])
			}}}
	}}
}

// validateTarget returns an error message for an invalid new name, or "".
func (t copyOperation) validateTarget(to string) string {
	switch from := t.from.key; {
	case to == "":
		return "Enter a name, or press esc to cancel."
	case strings.HasPrefix(to, "/"):
		return "A key cannot start with a slash."
	case to == from:
		return "Enter a different name, or press esc to cancel."
	case t.from.isPrefix && (strings.HasPrefix(to, from) || strings.HasPrefix(from, to)):
		return "The prefixes overlap. Move the keys to a temporary prefix first."
	}
	return ""
}

// confirmPlan prompts for confirmation, listing the full impact.
func (t copyOperation) confirmPlan(env *page.Env, sources, existing []source.Key) page.Effect {
	if len(sources) == 0 {
		return page.Message(ui.Warning, "Nothing to do: no keys left at "+t.from.key+".")
	}
	p := t.buildPlan(sources, existing)
	if len(p.steps) == 0 {
		return page.Message(ui.Info, "Nothing to do: "+format.Plural(p.same, "key")+" at "+t.to+" already up to date.")
	}
	impact := []string{format.Plural(len(sources), "key") + ", " + formatByteSize(p.bytes)}
	if p.same > 0 {
		impact = append(impact, format.Plural(p.same, "key")+" unchanged")
	}
	if len(p.overwritten) > 0 {
		impact = append(impact, format.Plural(len(p.overwritten), "key")+" overwritten: "+formatFirstKeys(p.overwritten))
	}
	if p.locked > 0 && t.move {
		impact = append(impact, format.Plural(p.locked, "key")+" locked by a session; the lock will be lost")
	}
	impact = append(impact, "writes keys one at a time and stops if another client has changed one")
	to, done := " to "+t.to, "copied"
	if t.move {
		done = "renamed"
	}
	verb := t.actionVerb()
	action := source.WriteKeys{Description: strings.ToLower(verb) + " " + t.from.String() + to, Steps: p.steps, CommandLine: t.cliCommand(p),
		SuccessText: format.Plural(len(sources), "key") + " " + done + to}
	return page.ConfirmActions(env, verb, p.lines, impact, action)
}

// cliCommand returns the equivalent ctl command.
func (t copyOperation) cliCommand(p copyPlan) string {
	command := "kv cp"
	if t.move {
		command = "kv mv"
	}
	if t.from.isPrefix {
		command += " -recurse"
	}
	if len(p.overwritten) > 0 || t.move && p.locked > 0 {
		command += " -force"
	}
	return shellquote.FormatCommand(command, t.from.key, t.to)
}

// copyPlan contains the steps and the impact of a copyOperation.
type copyPlan struct {
	steps       []source.KeyStep
	lines       []string // "from -> to" for each key
	overwritten []string // existing keys with another value
	same        int      // number of existing keys with the same value
	locked      int
	bytes       int
}

func (t copyOperation) buildPlan(sources, existing []source.Key) copyPlan {
	at := indexKeysByName(existing)
	var p copyPlan
	for _, k := range sources {
		to := t.to + strings.TrimPrefix(k.Key, t.from.key)
		s := source.KeyStep{To: to, Value: k.Value, Flags: k.Flags}
		if t.move {
			s.Delete, s.DeleteIndex = k.Key, k.ModifyIndex
		}
		if old, ok := at[to]; ok {
			s.Index = old.ModifyIndex
			if hasValueAndFlags(old, k.Value, k.Flags) {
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

func indexKeysByName(keys []source.Key) map[string]source.Key {
	out := make(map[string]source.Key, len(keys))
	for _, k := range keys {
		out[k.Key] = k
	}
	return out
}

func hasValueAndFlags(k source.Key, value []byte, flags uint64) bool {
	return bytes.Equal(k.Value, value) && k.Flags == flags
}

// formatFirstKeys names at most three keys.
func formatFirstKeys(keys []string) string {
	if n := len(keys); n > 3 {
		return fmt.Sprintf("%s and %d more", strings.Join(keys[:3], ", "), n-3)
	}
	return strings.Join(keys, ", ")
}

// formatByteSize formats a number of bytes.
func formatByteSize(n int) string {
	const k = 1 << 10
	switch {
	case n < 10*k:
		return format.Plural(n, "byte")
	case n < 10*k*k:
		return strconv.Itoa(n/k) + " KiB"
	}
	return strconv.Itoa(n/k/k) + " MiB"
}

// fetchAndConfirmDelete prompts for confirmation, with the number of keys, and deletes the prefixes and keys.
func fetchAndConfirmDelete(env *page.Env, targets []subtree, unmark func()) page.Effect {
	if env.ReadOnlyReason != "" {
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	}
	// Keys below a prefix that is also deleted are not counted twice.
	targets = slices.DeleteFunc(slices.Clone(targets), func(s subtree) bool {
		return slices.ContainsFunc(targets, func(p subtree) bool { return p.isPrefix && p != s && strings.HasPrefix(s.key, p.key) })
	})
	ranges := make([]source.KeyRange, len(targets))
	for i, s := range targets {
		ranges[i] = source.KeyRange{Key: s.key, Recurse: s.isPrefix, NamesOnly: s.isPrefix}
	}
	return page.Effect{Fetch: &page.Fetch{Label: "keys", Ranges: ranges, Then: func(read [][]source.Key, err error) page.Effect {
		if err != nil {
			return page.Message(ui.Critical, "Nothing was deleted: "+err.Error())
		}
		return confirmDelete(env, targets, read, unmark)
	}}}
}

func confirmDelete(env *page.Env, targets []subtree, existing [][]source.Key, unmark func()) page.Effect {
	var objects, impact, examples []string
	var actions []source.Action
	count := 0
	for i, s := range targets {
		n := len(existing[i])
		if n == 0 {
			continue // deleted meanwhile
		}
		count += n
		if !s.isPrefix {
			objects = append(objects, s.key)
			actions = append(actions, source.DeleteKey{Key: s.key, Index: existing[i][0].ModifyIndex})
			continue
		}
		objects = append(objects, s.key+" ("+format.Plural(n, "key")+")")
		actions = append(actions, source.DeleteTree{Prefix: s.key, Count: n})
		for _, k := range existing[i] {
			examples = append(examples, k.Key)
		}
	}
	if count == 0 {
		return page.Message(ui.Warning, "Nothing to delete: no keys left at "+targets[0].key+".")
	}
	impact = append(impact, format.Plural(count, "key")+" in total; fails if the count changes")
	if len(examples) > 0 {
		impact = append(impact, formatFirstKeys(examples))
	}
	verb := "Delete prefix"
	if len(targets) > 1 || !targets[0].isPrefix {
		verb = "Delete"
	}
	e := page.ConfirmActions(env, verb, objects, impact, actions...)
	e.Unselect = unmark
	return e
}
