// Package tuitest provides test fixtures for the dashboard: a feed whose state the test sets, and states that cover
// many cases.
//
// A Feed records the requests that it receives and returns the configured responses.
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

// Feed is a source.Feed whose state is set by the test. It is safe for concurrent use.
type Feed struct {
	mu         sync.Mutex
	state      *source.State
	changed    chan struct{}
	interests  []source.Interest
	actions    []source.Action
	dismissals int

	// History holds the historical states, oldest first; AsOf is when each began. It must be set before the feed is
	// used.
	History []*source.State
	// OnDo executes an action; nil reports success.
	OnDo func(source.Action) (source.ActionResult, error)
	// OnQueryDNS answers a DNS query; nil returns no records.
	OnQueryDNS func(source.DNSQuestion) (source.DNSResponse, error)
	// OnReadKeys reads keys; nil returns the keys in the state.
	OnReadKeys func(source.KeyRange) ([]source.Key, error)
	// OnCheckPermission reports whether a permission is granted; nil grants all.
	OnCheckPermission func(source.Permission) bool
}

var _ source.Feed = (*Feed)(nil)

// NewFeed returns a feed with a state.
func NewFeed(s *source.State) *Feed {
	f := &Feed{state: fillDerivedFields(s), changed: make(chan struct{}, 1)}
	f.changed <- struct{}{}
	return f
}

// fillDerivedFields fills in the derived fields of s and returns it.
func fillDerivedFields(s *source.State) *source.State {
	s.Services.Down = nil
	for _, r := range s.Services.Rows {
		if r.IsDown() {
			s.Services.Down = append(s.Services.Down, r.Name)
		}
	}
	s.EvaluateServiceHealth()
	return s
}

// Set changes the state and signals it.
func (f *Feed) Set(s *source.State) {
	f.mu.Lock()
	f.state = fillDerivedFields(s)
	f.mu.Unlock()
	select {
	case f.changed <- struct{}{}:
	default:
	}
}

// Current implements source.Feed.
func (f *Feed) Current() *source.State {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.state
}

// StateAt implements source.Feed with the states in History.
func (f *Feed) StateAt(at time.Time) *source.State {
	if len(f.History) == 0 {
		s := *f.Current()
		s.AsOf = at
		return &s
	}
	s := *fillDerivedFields(f.History[max(0, f.countStatesUntil(at)-1)])
	if at.After(s.AsOf) {
		s.AsOf = at
	}
	s.Connection = f.Current().Connection
	return &s
}

// countStatesUntil returns the number of states in History that began no later than at.
func (f *Feed) countStatesUntil(at time.Time) int {
	return sort.Search(len(f.History), func(i int) bool { return f.History[i].AsOf.After(at) })
}

// StepHistory implements source.Feed: every state in History is a step.
func (f *Feed) StepHistory(from time.Time, back bool) (time.Time, bool) {
	n := len(f.History)
	if !from.IsZero() {
		n = f.countStatesUntil(from)
		if back {
			n--
		}
	}
	if back {
		n--
	}
	if n < 0 || n >= len(f.History) {
		return time.Time{}, false
	}
	return f.History[n].AsOf, true
}

// Changed implements source.Feed.
func (f *Feed) Changed() <-chan struct{} { return f.changed }

// SetInterest implements source.Feed.
func (f *Feed) SetInterest(i source.Interest) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.interests = append(f.interests, i)
}

// CurrentInterest returns the current interest.
func (f *Feed) CurrentInterest() source.Interest {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.interests) == 0 {
		return source.Interest{}
	}
	return f.interests[len(f.interests)-1]
}

// Retry implements source.Feed. It does nothing.
func (*Feed) Retry() {}

// DismissOutageSummary implements source.Feed.
func (f *Feed) DismissOutageSummary() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.dismissals++
}

// SetReadOnly implements source.Feed.
func (f *Feed) SetReadOnly(reason string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	s := *f.state
	s.Connection.ReadOnly, s.Connection.ReadOnlyReason = reason != "", reason
	s.Connection.Version++
	f.state = &s
}

// Do implements source.Feed.
func (f *Feed) Do(_ context.Context, a source.Action) (source.ActionResult, error) {
	f.mu.Lock()
	f.actions = append(f.actions, a)
	on := f.OnDo
	f.mu.Unlock()
	if on != nil {
		return on(a)
	}
	return source.ActionResult{Action: a, Text: "done: " + a.Describe()}, nil
}

// ExecutedActions returns the executed actions.
func (f *Feed) ExecutedActions() []source.Action {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]source.Action(nil), f.actions...)
}

// QueryDNS implements source.Feed.
func (f *Feed) QueryDNS(_ context.Context, q source.DNSQuestion) (source.DNSResponse, error) {
	f.mu.Lock()
	on := f.OnQueryDNS
	f.mu.Unlock()
	if on != nil {
		return on(q)
	}
	return source.DNSResponse{Question: q, Server: "127.0.0.1:8600", Code: "NOERROR"}, nil
}

// ReadKeys implements source.Feed: it returns the keys in the state's tree, and the visible key's value.
func (f *Feed) ReadKeys(_ context.Context, r source.KeyRange) ([]source.Key, error) {
	f.mu.Lock()
	s, on := f.state, f.OnReadKeys
	f.mu.Unlock()
	if on != nil {
		return on(r)
	}
	var out []source.Key
	for _, l := range s.KV.Levels {
		for _, c := range l.Children {
			if c.Dir || c.Key != r.Key && !(r.Recurse && strings.HasPrefix(c.Key, r.Key)) {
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

// CheckPermissions implements source.Feed.
func (f *Feed) CheckPermissions(_ context.Context, perms []source.Permission) ([]bool, error) {
	out := make([]bool, len(perms))
	for i, r := range perms {
		out[i] = f.OnCheckPermission == nil || f.OnCheckPermission(r)
	}
	return out, nil
}

// FindKeys implements source.Feed with ReadKeys.
func (f *Feed) FindKeys(ctx context.Context, found func(name string) bool) error {
	all, err := f.ReadKeys(ctx, source.KeyRange{Recurse: true, NamesOnly: true})
	for _, k := range all {
		if !found(k.Key) {
			break
		}
	}
	return err
}

// FindChecks implements source.Feed with the checks of the visible service and node.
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
