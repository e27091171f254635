package entry

import (
	"strings"
	"testing"
)

// FuzzParse parses arbitrary input as an entry. An accepted entry is normalized: writing it back changes nothing, and
// the state store can restore it.
func FuzzParse(f *testing.F) {
	for _, line := range readRecording(f, "entries.txt") {
		if seed, ok := strings.CutPrefix(line, "> "); ok {
			f.Add(seed)
		}
	}
	for _, line := range readRecording(f, "observed.txt") {
		if seed, ok := strings.CutPrefix(line, "> "); ok {
			f.Add(seed)
		}
	}
	all, _ := parseRecordedErrors(readRecording(f, "errors.txt"))
	for _, r := range all {
		f.Add(buildRequestBody(r.kind, r.input))
	}
	f.Fuzz(func(t *testing.T, text string) {
		stored, err := normalizeEntry(text)
		if err != nil {
			return
		}
		again, err := normalizeEntry(stored)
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
