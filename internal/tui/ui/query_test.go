package ui

import "testing"

func TestQueryRank(t *testing.T) {
	for _, c := range []struct {
		text, name string
		want       Rank
	}{
		{"web", "web", MatchExact},
		{"WEB", "Web-Front", MatchPrefix},
		{"port", "app/web/port", MatchWordPrefix},
		{"port", "support/port", MatchWordPrefix},
		{"eb", "web", MatchSubstring},
		{"ordapi", "orders-api", MatchFuzzy},
		{"rdapi", "orders-api", NoMatch}, // the letters do not begin at a word
		{"web port", "app/web/port", MatchWordPrefix},
		{"web host", "app/web/port", NoMatch},
		{"é", "café", MatchSubstring},
		{"ÉT", "été", MatchPrefix},
		{"", "anything", MatchExact},
	} {
		if got := ParseQuery(c.text).Rank(c.name); got != c.want {
			t.Errorf("rank of %q for %q = %d, want %d", c.name, c.text, got, c.want)
		}
	}
}

// TestQueryNarrows checks that a name that matches a query also matches all its prefixes, so that results can be
// narrowed as the operator types.
func TestQueryNarrows(t *testing.T) {
	const text = "ap we 80"
	for _, name := range []string{"app/web/8080", "api-west-80", "a-p-w-e-8-0"} {
		for i := range len(text) + 1 {
			if ParseQuery(text[:i]).Rank(name) == NoMatch {
				t.Errorf("%q matches %q but not %q", name, text, text[:i])
			}
		}
	}
}

func TestPicker(t *testing.T) {
	all := []*Item{{ID: "1", Name: "one"}, {ID: "2", Name: "two"}, {ID: "at", Name: "at TIME", Insert: "at ", Incomplete: true}}
	find := func(text string) (out []*Item) {
		for _, i := range all {
			if ParseQuery(text).Rank(i.Name) <= MatchSubstring {
				out = append(out, i)
			}
		}
		return out
	}
	for _, c := range []struct {
		name string
		free bool
		keys []string
		want DialogResult
		done bool
	}{
		{"enter selects the first item", false, []string{"enter"}, DialogResult{OK: true, ID: "1"}, true},
		{"arrows move the selection", false, []string{"down", "down", "up", "enter"}, DialogResult{OK: true, ID: "2"}, true},
		{"typing selects the best item again", false, []string{"down", "o", "enter"}, DialogResult{OK: true, Text: "o", ID: "1"}, true},
		{"an incomplete item is only inserted", false, []string{"t", "i", "m", "enter"}, DialogResult{}, false},
		{"a text without an item needs Free", false, []string{"x", "enter"}, DialogResult{}, false},
		{"a text without an item", true, []string{"x", "enter"}, DialogResult{OK: true, Text: "x"}, true},
		{"esc", true, []string{"o", "esc"}, DialogResult{}, true},
		{"further key that closes", true, []string{"?"}, DialogResult{}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := NewPicker(Picker{Find: find, AllowFreeText: c.free, CloseKeys: []string{"?"}}, "")
			var got DialogResult
			var done bool
			for _, k := range c.keys {
				text := ""
				if len(k) == 1 {
					text = k
				}
				got, done = p.HandleKey(k, text)
			}
			if got != c.want || done != c.done {
				t.Errorf("after %q the answer is %+v, %v, want %+v, %v", c.keys, got, done, c.want, c.done)
			}
		})
	}
	p := NewPicker(Picker{Find: find}, "")
	p.HandleKey("down", "")
	all = append([]*Item{{ID: "0", Name: "zero"}}, all...)
	p.Refresh()
	if a, _ := p.HandleKey("enter", ""); a.ID != "2" {
		t.Errorf("new data moved the selection of the operator to %q, want 2", a.ID)
	}
}
