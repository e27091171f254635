package shellquote

import "testing"

func TestFormatCommand(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		names []string
		want  string
	}{
		{[]string{"web", "db"}, "ctl why web db"},
		{[]string{"it's", "*"}, `ctl why 'it'\''s' '*'`},
		{[]string{"-http-addr=evil"}, "ctl why -- -http-addr=evil"},
		{[]string{"a\x1b[2J"}, `ctl why $'a\x1b[2J'`},
		{[]string{""}, "ctl why ''"},
	} {
		if got := FormatCommand("why", c.names...); got != c.want {
			t.Errorf("Command(%q) = %s, want %s", c.names, got, c.want)
		}
	}
}
