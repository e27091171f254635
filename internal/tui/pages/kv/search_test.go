package kv

import (
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

func TestSearchOpensMatches(t *testing.T) {
	all := []source.Key{{Key: "app/live/a"}, {Key: "app/live/b"}, {Key: "app/test/a"}, {Key: "db/x/live"}, {Key: "other"}}
	for _, c := range []struct{ name, filter, selected, opened string }{
		{"a branch and a key", "live", "app/live/", "app/ db/ db/x/"},
		{"a single branch is opened", "test", "app/test/", "app/ app/test/"},
		{"a single branch at the top", "db", "db/", "db/"},
		{"a key at the top", "other", "other", ""},
		{"nothing", "missing", "", ""},
		{"no filter", "", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			p := NewTree("").(*treePage)
			children := map[string][]source.Child{"": {{Key: "app/", Dir: true}, {Key: "db/", Dir: true}, {Key: "other"}},
				"app/": {{Key: "app/live/", Dir: true}, {Key: "app/test/", Dir: true}}}
			s := &source.State{KV: source.KV{Levels: map[string]*source.Level{}}}
			for prefix, level := range children {
				s.KV.Levels[prefix] = &source.Level{Prefix: prefix, Children: level, Status: source.Status{Phase: source.Ready}}
			}
			env := &page.Env{State: s}
			p.Update(env)
			p.tree.SetFilter(c.filter)
			if e := p.Search(env); e.Fetch != nil {
				e.Fetch.Then([][]source.Key{all}, nil)
			}
			opened := p.tree.OpenBranches()
			slices.Sort(opened)
			if n, _ := p.tree.Selected(); strings.Join(opened, " ") != c.opened || c.selected != "" && n.ID != c.selected {
				t.Errorf("opened %q, selected %q", opened, n.ID)
			}
		})
	}
}
