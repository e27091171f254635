package entry

import (
	"strings"
	"testing"
)

// FuzzParse writes any text as an entry. An accepted entry is complete: writing it back changes nothing, and the state can
// restore it.
func FuzzParse(f *testing.F) {
	for _, line := range recording(f, "entries.txt") {
		if seed, ok := strings.CutPrefix(line, "> "); ok {
			f.Add(seed)
		}
	}
	for _, line := range recording(f, "observed.txt") {
		if seed, ok := strings.CutPrefix(line, "> "); ok {
			f.Add(seed)
		}
	}
	all, _ := refusals(recording(f, "errors.txt"))
	for _, r := range all {
		f.Add(body(r.kind, r.input))
	}
	f.Fuzz(func(t *testing.T, text string) {
		stored, err := write(text)
		if err != nil {
			return
		}
		again, err := write(stored)
		if err != nil || again != stored {
			t.Errorf("an entry changes if it is written back: %v\n  from %s\nbefore %s\n after %s", err, text, stored, again)
		}
		e, err := Parse([]byte(stored))
		if err != nil {
			t.Fatal(err)
		}
		kind, _ := e.Key()
		restored, err := Restore(kind, []byte(stored))
		if err != nil {
			t.Fatalf("restore %s: %v", stored, err)
		}
		if same, err := Encode(restored); err != nil || string(same) != stored {
			t.Errorf("an entry changes in the state: %v\nbefore %s\n after %s", err, stored, same)
		}
	})
}
