package model

import (
	"cmp"
	"context"
	"net/url"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// meshLoader loads intentions and config entries. Agents without a service mesh reject requests for intentions but
// still have config entries, so it provides whichever list it can read. All methods except Readers are called under the
// poll.Agent's lock.
type meshLoader struct {
	status        poll.StatusReporter
	lists         [len(meshListPaths)]meshList
	defaultAction string        // action for traffic that matches no intention, or ""
	defaultRead   bool          // the request for defaultAction has completed or failed
	changed       chan struct{} // the intentions have changed
	topology      source.Topology
}

// meshList is the result of reading one list.
type meshList struct {
	rows   []*source.MeshObject // nil until read
	failed *source.Problem      // the last read failed
}

// Indexes into meshLoader.lists. The config entry list contains entries of all kinds.
const (
	intentionList = iota
	configEntryList
)

var meshListPaths = [...]string{"/v1/connect/intentions", "/v1/config/"}

// newMeshLoader returns an empty loader.
func newMeshLoader() *meshLoader { return &meshLoader{changed: make(chan struct{}, 1)} }

// SetReporter sets where read results are reported.
func (s *meshLoader) SetReporter(st poll.StatusReporter) { s.status = st }

// SetInterest selects the service whose topology is visible. The lists are always read in full.
func (s *meshLoader) SetInterest(in source.Interest) {
	if s.topology.Of != in.Topology {
		s.topology = source.Topology{Of: in.Topology, Status: source.Status{Phase: source.Loading}}
		s.status.Changed()
	}
}

// Readers returns the read loops by name. Each runs until its context is canceled.
func (s *meshLoader) Readers(a *poll.Agent, in source.Interest) map[string]func(context.Context) {
	all := map[string]func(context.Context){"default of intentions": func(ctx context.Context) { s.pollDefaultIntention(ctx, a) }}
	if in.Topology != "" {
		all["topology of "+in.Topology] = func(ctx context.Context) { s.watchTopology(ctx, a, in.Topology) }
	}
	for i, path := range meshListPaths {
		all[path] = func(ctx context.Context) {
			poll.Watch(ctx, a, path, nil, poll.MinWatchInterval, func(p *source.Problem) { s.handleListError(i, p) }, func(objects []meshObjectJSON, stale bool) {
				s.lists[i] = meshList{rows: toMeshRows(objects)}
				s.reportIfComplete(stale)
				select {
				case s.changed <- struct{}{}:
				default: // a read of the default action is already pending
				}
			})
		}
	}
	return all
}

// pollDefaultIntention reads the action for traffic that matches no intention. It does so when intentions change,
// because a wildcard intention overrides the default, and periodically, because agents do not report configuration
// changes.
func (s *meshLoader) pollDefaultIntention(ctx context.Context, a *poll.Agent) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	wildcardQuery := url.Values{"source": {source.AllServices}, "destination": {source.AllServices}}
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.changed:
		case <-timer.C:
		}
		var resp struct{ Allowed bool }
		_, err := a.Get(ctx, "/v1/connect/intentions/check", wildcardQuery, &resp)
		result := api.IntentionDeny
		if resp.Allowed {
			result = api.IntentionAllow
		}
		if err != nil {
			a.HandleError(ctx, err, func(*source.Problem) { s.setDefaultIntention("") })
		} else if ctx.Err() == nil {
			a.Update(func() { s.setDefaultIntention(result) })
		}
		timer.Reset(poll.SlowInterval)
	}
}

func (s *meshLoader) setDefaultIntention(action string) {
	switch {
	case !s.defaultRead:
		s.defaultAction, s.defaultRead = action, true
		s.reportIfComplete(false)
	case s.defaultAction != action:
		s.defaultAction = action
		s.status.Changed()
	}
}

// handleListError records a failed list request. It is called again for every retry that fails.
func (s *meshLoader) handleListError(listIndex int, p *source.Problem) {
	if p.IsUnknownPath() {
		s.status.Fail(p)
		return
	}
	l := &s.lists[listIndex]
	repeated := l.failed != nil && l.failed.Text == p.Text
	l.failed = p
	if !repeated || s.partialLoadError() == nil {
		s.reportIfComplete(false)
	}
}

// partialLoadError returns the error of a list that has never been read, provided the other list was read.
func (s *meshLoader) partialLoadError() *source.Problem {
	for i, l := range s.lists {
		if other := s.lists[1-i]; l.rows == nil && l.failed != nil && other.rows != nil && other.failed == nil {
			return l.failed
		}
	}
	return nil
}

// reportIfComplete updates the status once every request has completed.
func (s *meshLoader) reportIfComplete(stale bool) {
	first, second := s.lists[0], s.lists[1]
	switch failed := cmp.Or(first.failed, second.failed); {
	case !s.defaultRead, first.rows == nil && first.failed == nil, second.rows == nil && second.failed == nil:
	case failed == nil || s.partialLoadError() != nil:
		s.status.Ready(stale)
	default:
		s.status.Fail(failed)
	}
}

// State returns the objects for display.
func (s *meshLoader) State(st source.Status) source.Mesh {
	out := source.Mesh{Status: st, Intentions: s.lists[intentionList].rows, Default: s.defaultAction, Missing: s.partialLoadError(), Topology: s.topology}
	out.Rows = slices.Concat(out.Intentions, s.lists[configEntryList].rows)
	slices.SortStableFunc(out.Rows, func(a, b *source.MeshObject) int { return cmp.Compare(meshDisplayRank(a), meshDisplayRank(b)) })
	return out
}

// meshDisplayRank returns an object's sort key in the table.
func meshDisplayRank(o *source.MeshObject) int {
	switch i := o.Intention; {
	case i == nil:
		return 3
	case i.Action == api.IntentionDeny:
		return 0
	case i.Action == "":
		return 1
	}
	return 2
}
