package tui

import (
	"os"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
)

// writtenSteps returns the steps of the only action, as "index:key=value -deleted@index".
func writtenSteps(t *testing.T, d *driver) string {
	t.Helper()
	actions := d.feed.ExecutedActions()
	if len(actions) != 1 {
		t.Fatalf("done: %v", actions)
	}
	w, ok := actions[0].(source.WriteKeys)
	if !ok {
		t.Fatalf("done: %T", actions[0])
	}
	var out []string
	for _, s := range w.Steps {
		if s.To != "" {
			out = append(out, strings.Repeat("*", int(s.Index%7))+s.To+"="+string(s.Value))
		}
		if s.Delete != "" {
			out = append(out, "-"+s.Delete)
		}
	}
	return strings.Join(out, " ")
}

// replaceInput replaces the text that the dialog suggests and submits it.
func (d *driver) replaceInput(text string) {
	d.t.Helper()
	d.press("ctrl+u")
	d.typeText(text)
	d.press("enter")
}

func TestRenameAndCopy(t *testing.T) {
	// One key below old/ has another value, with an index that is 1 modulo 7, and one has the same.
	existingKeys := func(r source.KeyRange) ([]source.Key, error) {
		k := func(name, value string, index uint64) source.Key {
			return source.Key{Key: name, Found: true, Value: []byte(value), ModifyIndex: index}
		}
		switch r.Key {
		case "app/":
			return []source.Key{k("app/a", "1", 70), k("app/b", "2", 70), {Key: "app/c", Value: []byte("3"), Session: "s", ModifyIndex: 70}}, nil
		case "old/":
			return []source.Key{k("old/a", "other", 71), k("old/b", "2", 72)}, nil
		case "greeting":
			return []source.Key{k("greeting", "hello", 70)}, nil
		}
		return nil, nil
	}
	for _, c := range []struct {
		name, path, key, to string
		shows               []string
		want                string
		command             string
	}{
		{"a key", "kv/greeting", "r", "welcome", []string{"Rename?", "greeting -> welcome", "1 key, 5 bytes"}, "welcome=hello -greeting", "ctl kv mv greeting welcome"},
		{"a copy of a key", "kv/greeting", "t", "welcome", []string{"Copy?"}, "welcome=hello", "ctl kv cp greeting welcome"},
		{"a prefix", "kv/app/", "r", "new/", []string{"app/a -> new/a", "3 keys", "1 key locked by a session"},
			"new/a=1 -app/a new/b=2 -app/b new/c=3 -app/c", "ctl kv mv -recurse -force app/ new/"},
		{"prefix with existing keys", "kv/app/", "t", "old/", []string{"1 key unchanged", "1 key overwritten: old/a"},
			"*old/a=1 old/c=3", "ctl kv cp -recurse -force app/ old/"},
		{"a rename onto the same value only deletes", "kv/app/", "r", "old/", nil, "*old/a=1 -app/a -app/b old/c=3 -app/c", "ctl kv mv -recurse -force app/ old/"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDriver(t, tuitest.LiveState(), c.path)
			d.feed.OnReadKeys = existingKeys
			d.press(c.key)
			d.replaceInput(c.to)
			d.assertShows(c.shows...)
			d.assertShows("127.0.0.1:8500", "No")
			if len(d.feed.ExecutedActions()) != 0 {
				t.Error("executed without confirmation")
			}
			d.press("y")
			if got := writtenSteps(t, d); got != c.want {
				t.Errorf("wrote %s\nwant  %s", got, c.want)
			}
			if got := d.feed.ExecutedActions()[0].Command(); got != c.command {
				t.Errorf("the command is %s, want %s", got, c.command)
			}
		})
	}
}

func TestInvalidNames(t *testing.T) {
	for _, c := range []struct{ path, to, reason string }{
		{"kv/greeting", "", "Enter a name"},
		{"kv/greeting", "greeting", "Enter a different name"},
		{"kv/greeting", "/x", "cannot start with a slash"},
		{"kv/app/", "app/old/", "The prefixes overlap"},
		{"kv/app/", "a", "The prefixes overlap"},
	} {
		d := newDriver(t, tuitest.LiveState(), c.path)
		d.press("r")
		d.replaceInput(c.to)
		d.assertShows(c.reason)
		d.press("esc")
		if len(d.feed.ExecutedActions()) != 0 {
			t.Errorf("%s to %q was done", c.path, c.to)
		}
	}
}

func TestDeleteCountsFirst(t *testing.T) {
	d := newDriver(t, tuitest.LiveState(), "kv/app/")
	d.press("ctrl+d")
	d.assertShows("Delete prefix?", "app/ (2 keys)", "app/colour, app/limits.json")
	d.press("y")
	if actions := d.feed.ExecutedActions(); len(actions) != 1 || actions[0] != (source.DeleteTree{Prefix: "app/", Count: 2}) {
		t.Errorf("done: %v", actions)
	}

	// A marked key below a marked prefix counts once.
	d = newDriver(t, tuitest.LiveState(), "kv/app/")
	for range 4 {
		d.press("space")
	}
	d.press("ctrl+d")
	d.assertShows("app/ (2 keys)", "greeting", "3 keys in total")
	d.press("y")
	if actions := d.feed.ExecutedActions(); len(actions) != 2 || actions[0] != (source.DeleteTree{Prefix: "app/", Count: 2}) || actions[1] != (source.DeleteKey{Key: "greeting", Index: 90}) {
		t.Errorf("done: %v", actions)
	}
}

// TestFetchResultAfterNavigation opens another page while keys are being read: their confirmation dialog must not
// appear there.
func TestFetchResultAfterNavigation(t *testing.T) {
	d := newDriver(t, tuitest.LiveState(), "kv/app/")
	late := d.applyEffect(page.Effect{Fetch: &page.Fetch{Ranges: []source.KeyRange{{Key: "app/", Recurse: true}}, Then: func([][]source.Key, error) page.Effect {
		return page.Effect{Actions: []source.Action{source.DeleteTree{Prefix: "app/"}}}
	}}})
	d.press("3")
	d.runCmd(late)
	d.assertShows("Action canceled", "consul")
	if len(d.feed.ExecutedActions()) != 0 {
		t.Errorf("done: %v", d.feed.ExecutedActions())
	}
}

func TestExportAndImport(t *testing.T) {
	t.Chdir(t.TempDir())
	d := newDriver(t, tuitest.LiveState(), "kv/app/")
	d.press("x")
	d.assertShows("Export keys under app/", "app.json")
	d.press("enter")
	d.assertShows("2 keys exported to app.json")
	if st, err := os.Stat("app.json"); err != nil || st.Mode().Perm() != 0o600 {
		t.Fatalf("the file: %v, %v", st, err)
	}
	d.press("x")
	d.press("enter")
	d.assertShows("Export failed", "file exists")

	// Importing the same file again changes nothing.
	d.press("I")
	d.replaceInput("app.json")
	d.assertShows("Nothing to do: 2 keys")

	file := `[{"key":"app/colour","flags":0,"value":"dmFsdWU="},{"key":"app/new","flags":3,"value":"bmV3"},{"key":"greeting","flags":0,"value":"eA=="}]`
	if err := os.WriteFile("more.json", []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	d.press("I")
	d.replaceInput("more.json")
	d.assertShows("Import?", "1 new key", "1 key overwritten: greeting", "1 key unchanged", "ctl kv import @more.json")
	d.press("y")
	if got := writtenSteps(t, d); got != "app/new=new ******greeting=x" {
		t.Errorf("wrote %s", got)
	}
}

func TestImportReportsErrors(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ name, text, reason string }{
		{"no JSON", "[\n{\"key\": \"a\"},\nx", "bad.json: line 3"},
		{"no list", `{"key": "a"}`, "a list of"},
		{"a value that is no base64", "[\n{\"key\": \"a\", \"value\": \"%\"}]", "bad.json: line 2"},
		{"more behind it", "[{\"key\": \"a\", \"value\": \"\"}]\n[]", "unexpected text after"},
		{"no key", `[{"value": ""}]`, "entry 1: missing key"},
		{"a key twice", `[{"key": "a"}, {"key": "a"}]`, "duplicate key"},
		{"nothing", `[]`, "no keys"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDriver(t, tuitest.LiveState(), "kv")
			if err := os.WriteFile("bad.json", []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}
			d.press("I")
			d.replaceInput("bad.json")
			d.assertShows(c.reason, "nothing was imported")
			if len(d.feed.ExecutedActions()) != 0 {
				t.Error("written all the same")
			}
		})
	}
	d := newDriver(t, tuitest.LiveState(), "kv")
	d.press("I")
	d.replaceInput("none.json")
	d.assertShows("Import failed", "no such file")
}
