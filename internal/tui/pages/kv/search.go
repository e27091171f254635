package kv

import (
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// maxOpened is the maximum number of branches that a search opens, because each open branch is watched.
const maxOpened = 20

// Search implements page.Searcher: it reads the names of all keys, opens the branches that contain
// matches, and selects the first match.
func (p *treePage) Search(*page.Env) page.Effect {
	text := p.tree.Filter()
	f := ui.ParseFilter(text)
	if f.IsEmpty() {
		return page.Effect{}
	}
	return page.Effect{Fetch: &page.Fetch{Label: "all key names", Ranges: []source.KeyRange{{Recurse: true, NamesOnly: true}},
		Then: func(read [][]source.Key, err error) page.Effect {
			switch {
			case err != nil:
				return page.Message(ui.Critical, "Could not search collapsed prefixes: "+err.Error())
			case p.tree.Filter() != text:
				return page.Effect{} // the filter has changed meanwhile
			}
			return p.revealMatches(matchingPaths(f, read[0]))
		}}}
}

// matchingPaths returns the keys and branches that match a filter, without those inside a matching branch.
func matchingPaths(f ui.Filter, all []source.Key) []string {
	var out []string
	title := func(int) string { return "key" }
	for _, k := range all {
		if n := len(out); n > 0 && strings.HasSuffix(out[n-1], "/") && strings.HasPrefix(k.Key, out[n-1]) {
			continue // the keys are sorted
		}
		for end := range len(k.Key) {
			if end < len(k.Key)-1 && k.Key[end] != '/' {
				continue
			}
			if at := k.Key[:end+1]; f.Match(1, title, func(int) string { return at }) {
				out = append(out, at)
				break
			}
		}
	}
	return out
}

// revealMatches selects the first match and opens the branches above all of them. A single match is opened,
// too.
func (p *treePage) revealMatches(found []string) page.Effect {
	if len(found) == 0 {
		return page.Message(ui.Info, "No matching keys.")
	}
	opened := map[string]bool{}
	shown := 0
	for _, at := range found {
		above := branchesAbove(at)
		for _, b := range above {
			opened[b] = true
		}
		if len(opened) > maxOpened && shown > 0 {
			break
		}
		p.tree.Select(at, above...)
		shown++
	}
	p.tree.Select(found[0], branchesAbove(found[0])...)
	if len(found) == 1 && strings.HasSuffix(found[0], "/") && !slices.Contains(p.tree.OpenBranches(), found[0]) {
		p.tree.Toggle(found[0])
	}
	if shown < len(found) {
		return page.Message(ui.Info, strconv.Itoa(len(found))+" matches; expanded the first "+strconv.Itoa(shown)+".")
	}
	return page.Effect{}
}

// branchesAbove returns the branches that contain a key or branch, the outermost first.
func branchesAbove(path string) []string {
	var out []string
	for i := range len(path) - 1 {
		if path[i] == '/' {
			out = append(out, path[:i+1])
		}
	}
	return out
}
