// Package search finds objects of a cluster by their names: services, nodes, checks, sessions and keys.
//
// The dashboard has read the names of all services and nodes, and all failing checks, and reads the
// sessions when the search is opened. Of keys and passing checks there may be millions, so Ask reads
// those that match from the servers, and keeps only the best.
//
//	typed text --> Ask, in the background --> Found --+
//	source.State -------------------------------------+--> Best --> Matches, the best first
package search

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// Kind is the kind of a match. Equally good matches are listed in the order of their kinds.
type Kind uint8

// The kinds.
const (
	Page Kind = iota
	Service
	Node
	Check
	Key
	Session
	Action
)

// String returns the name for display.
func (k Kind) String() string {
	return [...]string{"page", "service", "node", "check", "key", "session", "action"}[min(k, Action)]
}

// Match is an object whose name matches.
type Match struct {
	Rank   ui.Rank
	Kind   Kind
	Name   string
	Object any
}

func (m *Match) compare(to *Match) int {
	return cmp.Or(cmp.Compare(m.Rank, to.Rank), cmp.Compare(m.Kind, to.Kind), cmp.Compare(len(m.Name), len(to.Name)), strings.Compare(m.Name, to.Name))
}

// Best keeps the best matches for a text.
type Best struct {
	// Matches are the matches, the best first.
	Matches []Match
	// Total is the number of all matches, including those that were not kept.
	Total int

	query ui.Query
	most  int
}

// New returns a Best for a text that keeps at most most matches.
func New(text string, most int) *Best { return &Best{query: ui.ParseQuery(text), most: most} }

// Add adds an object if its name, or one of its other names, matches with at least the rank worst.
func (b *Best) Add(k Kind, object any, worst ui.Rank, name string, others ...string) {
	m := Match{b.query.Rank(name), k, name, object}
	for _, o := range others {
		m.Rank = min(m.Rank, b.query.Rank(o))
	}
	if m.Rank > worst {
		return
	}
	b.Total++
	full := len(b.Matches) == b.most
	if full && m.compare(&b.Matches[b.most-1]) >= 0 {
		return
	}
	if full {
		b.Matches = b.Matches[:b.most-1]
	}
	at, _ := slices.BinarySearchFunc(b.Matches, m, func(a, b Match) int { return a.compare(&b) })
	b.Matches = slices.Insert(b.Matches, at, m)
}

// AddState adds the objects of a state, and those that the servers have found.
func (b *Best) AddState(s *source.State, found *Found) {
	for _, r := range s.Services.Rows {
		b.Add(Service, r, ui.MatchFuzzy, r.Name)
	}
	for _, n := range s.Nodes.Rows {
		b.Add(Node, n, ui.MatchFuzzy, n.Name, n.Address)
	}
	if len(s.Nodes.Rows) == 0 { // not read yet
		for _, m := range s.Members.LAN {
			b.Add(Node, m, ui.MatchFuzzy, m.Name, m.Address)
		}
	}
	failing := make(map[[2]string]bool, len(s.Problems.Rows))
	for _, c := range s.Problems.Rows {
		failing[[2]string{c.Node, c.ID}] = true
		b.addCheck(c)
	}
	for _, c := range found.Checks {
		if !failing[[2]string{c.Node, c.ID}] {
			b.addCheck(c)
		}
	}
	for _, r := range s.Sessions.Rows {
		b.Add(Session, r, ui.MatchWordPrefix, r.Title(), r.ID)
	}
	for _, k := range found.Keys {
		b.Add(Key, k, ui.MatchFuzzy, k)
	}
}

func (b *Best) addCheck(c *source.Check) {
	b.Add(Check, c, ui.MatchSubstring, cmp.Or(c.Name, c.ID), c.ID, c.ServiceName)
}

// Found are the objects that the servers have found for a text.
type Found struct {
	Text   string
	Keys   []string
	Checks []*source.Check
	// Complete means that these are all matches, not only the best.
	Complete bool
}

// Contains reports whether the objects include all matches for another text, so that the servers
// need not be asked again.
func (f *Found) Contains(text string) bool {
	return text == f.Text || f.Complete && strings.HasPrefix(text, f.Text)
}

// maxFound is the maximum number of keys, and of checks, that are kept.
const maxFound = 1000

// Ask finds the keys and checks that match a text. If one of the reads fails, it returns the result
// of the other one, and the error.
func Ask(ctx context.Context, feed source.Feed, text string) (*Found, error) {
	f := &Found{Text: text, Complete: true}
	word := ""
	for w := range strings.FieldsSeq(text) {
		if len(w) > len(word) {
			word = w // the fewest checks contain the longest word
		}
	}
	if word == "" {
		return f, nil
	}
	var noChecks error
	var reads sync.WaitGroup
	reads.Go(func() {
		noChecks = feed.FindChecks(ctx, word, func(c *source.Check) bool {
			f.Checks = append(f.Checks, c)
			return len(f.Checks) < maxFound
		})
	})
	keys := New(text, maxFound)
	noKeys := feed.FindKeys(ctx, func(name string) bool {
		keys.Add(Key, nil, ui.MatchFuzzy, name)
		return true
	})
	reads.Wait()
	for _, m := range keys.Matches {
		f.Keys = append(f.Keys, m.Name)
	}
	f.Complete = noChecks == nil && noKeys == nil && keys.Total <= maxFound && len(f.Checks) < maxFound
	return f, errors.Join(noKeys, noChecks)
}
