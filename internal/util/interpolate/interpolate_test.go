package interpolate_test

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/util/interpolate"
)

func newScope() *interpolate.Scope {
	s := interpolate.NewScope(map[string]string{"a.b": "db", "code": `${a.b}" $$`})
	s.DefineLookup("match", []string{"x", "7"})
	return s
}

func TestEval(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                                     "",
		"a$$b$c":                               "a$b$c",
		"$${a.b}-${ a.b }":                     "${a.b}-db",
		`${a.b == "db" ? "primary" : ""}`:      "primary",
		`${a.b != "db" ? "primary" : ""}`:      "",
		"${match(1) + 1} ${true}":              "8 true",
		"<${match(-1)}${match(0)}${match(2)}>": "<x>",
		`${"<${code}>"}`:                       `<${a.b}" $$>`,
	} {
		if got, err := newScope().Eval(text); got != want || err != nil {
			t.Errorf("Eval(%q) = %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestEvalRejectsInvalidText(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"${":                               "parse error",
		"${x}":                             "unknown variable accessed: x",
		"${lower(a.b)}":                    "unknown function called: lower",
		"${1/0}":                           "divide by zero",
		"${__builtin_IntMath(1,2)}":        "invalid operand type",
		"${" + strings.Repeat("(", 8000):   "parse error",
		"${" + strings.Repeat("(", 10<<20): "exceed the limit",
	} {
		if got, err := newScope().Eval(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Eval(%.40q) = %q, %v; want the error %q", text, got, err, want)
		}
	}
}

// Each of these would never finish if the library needed exponential time for it.
func TestDeepNestingWithinTheLimit(t *testing.T) {
	t.Parallel()
	for _, c := range [][3]string{
		{"(", "1", ")"}, {"-", "1", ""}, {"!", "true", ""}, {"1+", "1", ""}, {`"${`, "a.b", `}"`},
		{"true?", "1", ":1.5"}, {"true?1:", `"2"`, ""}, {"a.b[", "1", "]"}, {"match(", "1", ")"},
	} {
		text := "${" + strings.Repeat(c[0], 800) + c[1] + strings.Repeat(c[2], 800) + "}"
		if _, err := newScope().Eval(text); err != nil && strings.Contains(err.Error(), "exceed the limit") {
			t.Errorf("%q nested 800 times: %v, want it within the limit", c, err)
		}
	}
}

func TestLimitsApplyToAllTextsOfAScope(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ valueBytes, want int }{{1, 2048}, {64 << 10, 4}} {
		s, got := interpolate.NewScope(map[string]string{"v": strings.Repeat("a", c.valueBytes)}), 0
		for range 3000 {
			if _, err := s.Eval("${v}"); err == nil {
				got++
			}
		}
		if got != c.want {
			t.Errorf("with a value of %d bytes, %d texts were evaluated; want %d", c.valueBytes, got, c.want)
		}
	}
}
