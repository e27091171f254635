package kv

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// exportedKey is a key in the file format of ctl kv export, which matches Consul's.
type exportedKey struct {
	Key   string `json:"key"`
	Flags uint64 `json:"flags"`
	Value []byte `json:"value"`
}

// maxExported is the maximum number of keys in an export, because all of them are kept in memory.
const maxExported = 100_000

// promptForExport prompts for a file name and writes the keys to that file.
func promptForExport(s subtree) page.Effect {
	prompt := &ui.InputDialog{Question: "Export " + s.String(), Hint: "Name of a new file, readable only by you, for use with `ctl kv import`:", Validate: func(name string) string {
		if name == "" {
			return "Enter a file name, or press esc to cancel."
		}
		return ""
	}}
	prompt.Input.Set(strings.ReplaceAll(strings.Trim(s.key, "/"), "/", "-") + ".json")
	return page.Effect{Dialog: prompt, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Message(ui.Info, "Canceled.")
		}
		return page.Effect{Fetch: &page.Fetch{Label: "keys", Ranges: []source.KeyRange{s.toRange(maxExported)}, Then: func(read [][]source.Key, err error) page.Effect {
			if err != nil {
				return page.Message(ui.Critical, "Export failed: "+err.Error())
			}
			if len(read[0]) == 0 {
				return page.Message(ui.Warning, "Nothing to export: no keys left at "+s.key+".")
			}
			return writeExport(a.Text, read[0])
		}}}
	}}
}

func writeExport(file string, keys []source.Key) page.Effect {
	out := make([]exportedKey, len(keys))
	for i, k := range keys {
		out[i] = exportedKey{k.Key, k.Flags, append([]byte{}, k.Value...)}
	}
	text, err := iostreams.MarshalJSON(out, "", "\t")
	if err != nil {
		return page.Message(ui.Critical, "Export failed: "+err.Error())
	}
	return page.Effect{File: &page.File{Name: file, Text: append(text, '\n'), Then: func(_ []byte, err error) page.Effect {
		if err != nil {
			return page.Message(ui.Critical, "Export failed: "+err.Error())
		}
		return page.Message(ui.Passing, format.Plural(len(keys), "key")+" exported to "+file)
	}}}
}

// promptForImport prompts for a file name and imports the file's keys, after showing which keys will change.
func promptForImport(env *page.Env) page.Effect {
	if env.ReadOnlyReason != "" {
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	}
	prompt := &ui.InputDialog{Question: "Import keys", Hint: "A file from `ctl kv export` or `consul kv export`. You will be " +
		"asked to confirm before any key is overwritten.", Validate: func(name string) string {
		if name == "" {
			return "Enter a file name, or press esc to cancel."
		}
		return ""
	}}
	return page.Effect{Dialog: prompt, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Message(ui.Info, "Canceled.")
		}
		return page.Effect{File: &page.File{Name: a.Text, Then: func(text []byte, err error) page.Effect {
			if err != nil {
				return page.Message(ui.Critical, "Import failed: "+err.Error())
			}
			keys, err := parseExport(text)
			if err != nil {
				return page.Message(ui.Critical, a.Text+": "+err.Error()+"; nothing was imported")
			}
			return fetchAndConfirmImport(env, a.Text, keys)
		}}}
	}}
}

// parseExport parses a file of keys and validates all of them.
func parseExport(text []byte) ([]exportedKey, error) {
	var keys []exportedKey
	d := json.NewDecoder(bytes.NewReader(text))
	if err := d.Decode(&keys); err != nil {
		return nil, annotateJSONError(text, d.InputOffset(), err)
	}
	if d.More() {
		return nil, fmt.Errorf("line %d: unexpected text after the list of keys", lineNumberAt(text, d.InputOffset()))
	}
	seen := map[string]bool{}
	for i, k := range keys {
		switch {
		case k.Key == "":
			return nil, fmt.Errorf("entry %d: missing key", i+1)
		case seen[k.Key]:
			return nil, fmt.Errorf("entry %d: duplicate key %s", i+1, k.Key)
		}
		seen[k.Key] = true
	}
	switch n := len(keys); {
	case n == 0:
		return nil, errors.New("the file contains no keys")
	case n > maxKeys:
		return nil, fmt.Errorf("the file contains %d keys, more than the limit of %d: use ctl kv import", n, maxKeys)
	}
	return keys, nil
}

func annotateJSONError(text []byte, offset int64, err error) error {
	var syntax *json.SyntaxError
	var kind *json.UnmarshalTypeError
	switch {
	case errors.As(err, &syntax):
		offset = syntax.Offset
	case errors.As(err, &kind):
		offset = kind.Offset
		what := `a list of {"key", "flags", "value"}`
		if kind.Field != "" {
			what = "a different type for " + kind.Field
		}
		err = fmt.Errorf("expected %s, got %s", what, kind.Value)
	}
	return fmt.Errorf("line %d: %w", lineNumberAt(text, offset), err)
}

func lineNumberAt(text []byte, offset int64) int {
	return 1 + bytes.Count(text[:max(0, min(int(offset), len(text)))], []byte("\n"))
}

// fetchAndConfirmImport reads the keys' current values and prompts for confirmation.
func fetchAndConfirmImport(env *page.Env, file string, keys []exportedKey) page.Effect {
	ranges := make([]source.KeyRange, len(keys))
	for i, k := range keys {
		ranges[i] = source.KeyRange{Key: k.Key}
	}
	return page.Effect{Fetch: &page.Fetch{Label: "keys", Ranges: ranges, Then: func(read [][]source.Key, err error) page.Effect {
		if err != nil {
			return page.Message(ui.Critical, "Import failed: "+err.Error())
		}
		return confirmImport(env, file, keys, read)
	}}}
}

func confirmImport(env *page.Env, file string, keys []exportedKey, existing [][]source.Key) page.Effect {
	var steps []source.KeyStep
	var objects, replaced []string
	for i, k := range keys {
		s := source.KeyStep{To: k.Key, Value: k.Value, Flags: k.Flags}
		if len(existing[i]) > 0 {
			if hasValueAndFlags(existing[i][0], k.Value, k.Flags) {
				continue
			}
			s.Index = existing[i][0].ModifyIndex
			replaced = append(replaced, k.Key)
		}
		steps, objects = append(steps, s), append(objects, k.Key)
	}
	if len(steps) == 0 {
		return page.Message(ui.Info, "Nothing to do: "+format.Plural(len(keys), "key")+" from "+file+" already up to date.")
	}
	impact := []string{format.Plural(len(steps)-len(replaced), "new key")}
	if len(replaced) > 0 {
		impact = append(impact, format.Plural(len(replaced), "key")+" overwritten: "+formatFirstKeys(replaced))
	}
	if n := len(keys) - len(steps); n > 0 {
		impact = append(impact, format.Plural(n, "key")+" unchanged")
	}
	return page.ConfirmActions(env, "Import", objects, impact, source.WriteKeys{Description: "import " + file, SuccessText: format.Plural(len(steps), "key") + " imported from " + file,
		CommandLine: shellquote.FormatCommand("kv import", "@"+file), Steps: steps})
}
