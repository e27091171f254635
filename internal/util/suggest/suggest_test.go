package suggest

import (
	"strings"
	"testing"
)

func TestEditDistance(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, a, b string
		want       int
	}{
		{"equal", "services", "services", 0},
		{"insertion and replacement", "servce", "services", 2},
		{"transposition counts once", "encrpyt", "encrypt", 1},
		{"empty", "", "kv", 2},
		{"too long to compare", strings.Repeat("a", 101), strings.Repeat("a", 101), 100},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if got := EditDistance(c.a, c.b); got != c.want {
				t.Errorf("Distance(%q, %q) = %d, want %d", c.a, c.b, got, c.want)
			}
			if got := EditDistance(c.b, c.a); got != c.want {
				t.Errorf("Distance(%q, %q) = %d, want %d", c.b, c.a, got, c.want)
			}
		})
	}
}

func TestHint(t *testing.T) {
	t.Parallel()
	words := []string{"json", "jsonl", "yaml", "go-template=TEMPLATE", "kv"}
	for typed, want := range map[string]string{
		"jsno":        "; did you mean json?",
		"go-template": "; did you mean go-template?",
		"kb":          "; did you mean kv?",
		"bv":          "",
		"xml":         "",
		"":            "",
	} {
		if got := Hint(typed, words); got != want {
			t.Errorf("Suggest(%q) = %q, want %q", typed, got, want)
		}
	}
}
