package iostreams_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.yaml.in/yaml/v3"

	"github.com/ctl-sh/ctl/internal/util/iostreams"
)

func TestWriteYAML(t *testing.T) {
	type row struct {
		Z string
		A any `json:"a"`
	}
	for _, c := range []struct {
		name string
		v    any
		want string
	}{
		{"the order and the names of the JSON", row{"z", 1}, "Z: z\na: 1\n"},
		{"a list of rows", []row{{"1", nil}, {"", true}}, "- Z: \"1\"\n  a: null\n- Z: \"\"\n  a: true\n"},
		{"empty list", []row{}, "[]\n"},
		{"a map without members", map[string]int{}, "{}\n"},
		{"numbers keep full precision", []any{uint64(18446744073709551615), 1.5, 1e30}, "- 18446744073709551615\n- 1.5\n- 1e+30\n"},
		{"text that YAML 1.1 reads as a boolean or a time", []string{"no", "On", "12:30"}, "- \"no\"\n- \"On\"\n- \"12:30\"\n"},
		{"text of several lines", row{"a\nb\n", nil}, "Z: |\n  a\n  b\na: null\n"},
		{"keys that look like other types", map[string]int{"true": 1, "1": 2}, "\"1\": 2\n\"true\": 1\n"},
		{"escapes that YAML does not have", json.RawMessage(`"a\/b \ud83d\ude00"`), "\"a/b \\U0001F600\"\n"},
		{"control characters", "a\x7f", "\"a\\x7F\"\n"},
		{"a long key", map[string]int{strings.Repeat("k", 1100): 1}, "? " + strings.Repeat("k", 1100) + "\n: 1\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var b strings.Builder
			if err := iostreams.WriteYAML(&b, c.v); err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(b.String(), c.want); d != "" {
				t.Errorf("(- got, + want):\n%s", d)
			}
		})
	}
	if err := iostreams.WriteYAML(&strings.Builder{}, func() {}); err == nil {
		t.Error("a function was encoded without an error")
	}
}

// TestYAMLIsReadable round-trips all short strings of characters that are significant in multi-line blocks.
func TestYAMLIsReadable(t *testing.T) {
	t.Parallel()
	texts := []string{""}
	for i := 0; len(texts[i]) < 5; i++ {
		for _, c := range []string{"a", " ", "\t", "\n", "#"} {
			texts = append(texts, texts[i]+c)
		}
	}
	for _, text := range texts {
		var b strings.Builder
		var got struct{ A struct{ B string } }
		err := iostreams.WriteYAML(&b, map[string]any{"a": map[string]string{"b": text}})
		if err == nil {
			err = yaml.Unmarshal([]byte(b.String()), &got)
		}
		if err != nil || got.A.B != text {
			t.Errorf("%q was read as %q, error %v, from:\n%s", text, got.A.B, err, &b)
		}
	}
}
