// Package search finds cluster objects by name: services, nodes, checks, sessions and KV keys.
//
// The dashboard has loaded the names of all services and nodes and all failing checks, and loads the sessions when the
// search is opened. There may be millions of KV keys and passing checks, so QueryServers reads the matching ones from
// the servers and keeps only the best.
//
//	typed text --> QueryServers, in the background --> ServerResults --+
//	source.State ------------------------------------------------------+--> Ranker --> Matches, best first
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

func (m *Match) compare(other *Match) int {
	return cmp.Or(cmp.Compare(m.Rank, other.Rank), cmp.Compare(m.Kind, other.Kind), cmp.Compare(len(m.Name), len(other.Name)), strings.Compare(m.Name, other.Name))
}

// Ranker keeps the best matches for a query.
type Ranker struct {
	// Matches are the matches, best first.
	Matches []Match
	// Total is the number of all matches, including those that were not kept.
	Total int

	query ui.Query
	limit int
}

// NewRanker returns a Ranker for the query text that keeps at most limit matches.
func NewRanker(text string, limit int) *Ranker {
	return &Ranker{query: ui.ParseQuery(text), limit: limit}
}

// Add adds an object if its name or one of its aliases matches with worstRank or better.
func (b *Ranker) Add(k Kind, object any, worstRank ui.Rank, name string, aliases ...string) {
	m := Match{b.query.Rank(name), k, name, object}
	for _, o := range aliases {
		m.Rank = min(m.Rank, b.query.Rank(o))
	}
	if m.Rank > worstRank {
		return
	}
	b.Total++
	full := len(b.Matches) == b.limit
	if full && m.compare(&b.Matches[b.limit-1]) >= 0 {
		return
	}
	if full {
		b.Matches = b.Matches[:b.limit-1]
	}
	at, _ := slices.BinarySearchFunc(b.Matches, m, func(a, b Match) int { return a.compare(&b) })
	b.Matches = slices.Insert(b.Matches, at, m)
}

// AddState adds the objects of a state, and those that the servers have found.
func (b *Ranker) AddState(s *source.State, found *ServerResults) {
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

func (b *Ranker) addCheck(c *source.Check) {
	b.Add(Check, c, ui.MatchSubstring, cmp.Or(c.Name, c.ID), c.ID, c.ServiceName)
}

// ServerResults are the objects that the servers have found for a query.
type ServerResults struct {
	Text   string
	Keys   []string
	Checks []*source.Check
	// Complete means that these are all matches, not only the best.
	Complete bool
}

// Covers reports whether the results include all matches for text, so that the servers need not be queried again.
func (f *ServerResults) Covers(text string) bool {
	return text == f.Text || f.Complete && strings.HasPrefix(text, f.Text)
}

// maxServerResults is the maximum number of keys, and of checks, that are kept.
const maxServerResults = 1000

// QueryServers finds the KV keys and checks that match text. If one of the two reads fails, it returns the other's
// result and the error.
func QueryServers(ctx context.Context, feed source.Feed, text string) (*ServerResults, error) {
	f := &ServerResults{Text: text, Complete: true}
	word := ""
	for w := range strings.FieldsSeq(text) {
		if len(w) > len(word) {
			word = w // the fewest checks contain the longest word
		}
	}
	if word == "" {
		return f, nil
	}
	var checksErr error
	var reads sync.WaitGroup
	reads.Go(func() {
		checksErr = feed.FindChecks(ctx, word, func(c *source.Check) bool {
			f.Checks = append(f.Checks, c)
			return len(f.Checks) < maxServerResults
		})
	})
	keys := NewRanker(text, maxServerResults)
	keysErr := feed.FindKeys(ctx, func(name string) bool {
		keys.Add(Key, nil, ui.MatchFuzzy, name)
		return true
	})
	reads.Wait()
	for _, m := range keys.Matches {
		f.Keys = append(f.Keys, m.Name)
	}
	f.Complete = checksErr == nil && keysErr == nil && keys.Total <= maxServerResults && len(f.Checks) < maxServerResults
	return f, errors.Join(keysErr, checksErr)
}
