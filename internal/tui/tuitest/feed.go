// Package tuitest provides data for tests of the dashboard: a feed whose state a test sets, and
// states that cover many cases.
//
// A Feed records the requests that it receives and returns the configured answers.
package tuitest

import (
	"context"
	"slices"
	"sort"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// Feed is a hclfile.Feed whose state is set by the test. It is safe for concurrent use.
type Feed struct {
	mu        sync.Mutex
	state     *source.State
	changed   chan struct{}
	interests []source.Interest
	acts      []source.Action
	seen      int

	// Earlier are the earlier states, the oldest first; AsOf is the time at which each began. It is
	// set before the feed is used.
	Earlier []*source.State
	// OnDo executes an action; nil reports success.
	OnDo func(source.Action) (source.Outcome, error)
	// OnProbe answers a DNS query; nil returns no records.
	OnProbe func(source.Question) (source.Answer, error)
	// OnKeys reads keys; nil returns those of the state.
	OnKeys func(source.Range) ([]source.Key, error)
	// OnAllowed decides about a right; nil allows all.
	OnAllowed func(source.Right) bool
}

var _ source.Feed = (*Feed)(nil)

// NewFeed returns a feed with a state.
func NewFeed(s *source.State) *Feed {
	f := &Feed{state: judged(s), changed: make(chan struct{}, 1)}
	f.changed <- struct{}{}
	return f
}

// judged sets the values of a state that are derived from others.
func judged(s *source.State) *source.State {
	s.Services.Down = nil
	for _, r := range s.Services.Rows {
		if r.Down() {
			s.Services.Down = append(s.Services.Down, r.Name)
		}
	}
	s.JudgeServices()
	return s
}

// Set changes the state and signals it.
func (f *Feed) Set(s *source.State) {
	f.mu.Lock()
	f.state = judged(s)
	f.mu.Unlock()
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

// Current implements hclfile.Feed.
func (f *Feed) Current() *source.State {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state
}

// At implements hclfile.Feed with the states of Earlier.
func (f *Feed) At(at time.Time) *source.State {
	if len(f.Earlier) == 0 {
		s := *f.Current()
		s.AsOf = at
		return &s
	}
	s := *judged(f.Earlier[max(0, f.earlier(at)-1)])
	if at.After(s.AsOf) {
		s.AsOf = at
	}
	s.Connection = f.Current().Connection
	return &s
}

// earlier returns the number of states in Earlier that began until then.
func (f *Feed) earlier(at time.Time) int {
	return sort.Search(len(f.Earlier), func(i int) bool { return f.Earlier[i].AsOf.After(at) })
}

// Step implements hclfile.Feed: every state of Earlier is a step.
func (f *Feed) Step(from time.Time, back bool) (time.Time, bool) {
	n := len(f.Earlier)
	if !from.IsZero() {
		n = f.earlier(from)
		if back {
			n--
		}
	}
	if back {
		n--
	}
	if n < 0 || n >= len(f.Earlier) {
		return time.Time{}, false
	}
	return f.Earlier[n].AsOf, true
}

// Changed implements hclfile.Feed.
func (f *Feed) Changed() <-chan struct{} { return f.changed }

// Interest implements hclfile.Feed.
func (f *Feed) Interest(i source.Interest) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.interests = append(f.interests, i)
}

// Wanted returns the current interest.
func (f *Feed) Wanted() source.Interest {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.interests) == 0 {
		return source.Interest{}
	}
	return f.interests[len(f.interests)-1]
}

// Retry implements hclfile.Feed. It does nothing.
func (*Feed) Retry() {}

// Seen implements hclfile.Feed.
func (f *Feed) Seen() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.seen++
}

// SetReadOnly implements hclfile.Feed.
func (f *Feed) SetReadOnly(reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := *f.state
	s.Connection.ReadOnly, s.Connection.ReadOnlyReason = reason != "", reason
	s.Connection.Version++
	f.state = &s
}

// Do implements hclfile.Feed.
func (f *Feed) Do(_ context.Context, a source.Action) (source.Outcome, error) {
	f.mu.Lock()
	f.acts = append(f.acts, a)
	on := f.OnDo
	f.mu.Unlock()
	if on != nil {
		return on(a)
	}
	return source.Outcome{Action: a, Text: "done: " + a.Describe()}, nil
}

// Acts returns the executed actions.
func (f *Feed) Acts() []source.Action {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]source.Action(nil), f.acts...)
}

// Probe implements hclfile.Feed.
func (f *Feed) Probe(_ context.Context, q source.Question) (source.Answer, error) {
	f.mu.Lock()
	on := f.OnProbe
	f.mu.Unlock()
	if on != nil {
		return on(q)
	}
	return source.Answer{Question: q, Server: "127.0.0.1:8600", Code: "NOERROR"}, nil
}

// Keys implements hclfile.Feed: it returns the keys of the state's tree, and the value of the
// visible one.
func (f *Feed) Keys(_ context.Context, r source.Range) ([]source.Key, error) {
	f.mu.Lock()
	s, on := f.state, f.OnKeys
	f.mu.Unlock()
	if on != nil {
		return on(r)
	}
	var out []source.Key
	for _, l := range s.KV.Levels {
		for _, c := range l.Children {
			if c.Dir || c.Key != r.Key && !(r.Below && strings.HasPrefix(c.Key, r.Key)) {
				continue
			}
			k := source.Key{Key: c.Key, Found: true, Value: []byte("value"), ModifyIndex: 70, CreateIndex: 17}
			if s.Key.Key == c.Key {
				k = s.Key
			}
			out = append(out, k)
		}
	}
	slices.SortFunc(out, func(a, b source.Key) int { return strings.Compare(a.Key, b.Key) })
	return out, nil
}

// Allowed implements hclfile.Feed.
func (f *Feed) Allowed(_ context.Context, rights []source.Right) ([]bool, error) {
	out := make([]bool, len(rights))
	for i, r := range rights {
		out[i] = f.OnAllowed == nil || f.OnAllowed(r)
	}
	return out, nil
}

// FindKeys implements hclfile.Feed with Keys.
func (f *Feed) FindKeys(ctx context.Context, found func(name string) bool) error {
	all, err := f.Keys(ctx, source.Range{Below: true, Names: true})
	for _, k := range all {
		if !found(k.Key) {
			break
		}
	}
	return err
}

// FindChecks implements hclfile.Feed with the checks of the visible service and node.
func (f *Feed) FindChecks(_ context.Context, word string, found func(*source.Check) bool) error {
	s := f.Current()
	all := slices.Clone(s.Node.Checks)
	for _, i := range s.Service.Rows {
		all = append(all, i.Checks...)
	}
	for _, c := range all {
		if strings.Contains(strings.ToLower(c.Name+" "+c.ID+" "+c.ServiceName), strings.ToLower(word)) && !found(c) {
			break
		}
	}
	return nil
}
