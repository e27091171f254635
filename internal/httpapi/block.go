package httpapi

import (
	"context"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
	"github.com/ctl-sh/ctl/internal/state/query"
)

const (
	// parkAfter is how long a blocking query waits before it is parked. Most queries that return sooner come from
	// clients that watch frequently changing data, for which parking would cost more than it saves. Above
	// parkImmediatelyThreshold waiting queries, memory matters more, and queries are parked immediately.
	parkAfter                = 200 * time.Millisecond
	parkImmediatelyThreshold = 1000
)

// blockingState is the state of a request that can be or has been parked. It is nil for other requests.
type blockingState struct {
	mux         *Mux
	conn        *httpserver.ParkableConn // nil for a request from the local agent
	cannotPark  bool                     // parking the connection failed
	parked      bool                     // the request has no net/http goroutine, so it must not block
	checkpoint  *checkpoint              // set if the request is being resumed
	permissions any                      // the token's permissions when the request began; see handleAndRecheckACL
}

// checkpoint is the state that is saved while a request is parked.
type checkpoint struct {
	start       time.Time
	permissions any
	state       any // the query's state
}

// cacheWaitState is the state of a query that waits in the [Cache].
type cacheWaitState struct{ state any }

// newBlockingState returns nil if r cannot be parked.
func newBlockingState(m *Mux, r *http.Request) *blockingState {
	if r.Method != http.MethodGet || r.Body != http.NoBody {
		return nil
	}
	l := httpserver.ParkableConnOf(r)
	if l == nil {
		return nil
	}
	prev, _ := l.TakeResumeState().(*checkpoint)
	return &blockingState{mux: m, conn: l, checkpoint: prev}
}

// resumedFrom returns the checkpoint of a resumed request, or nil.
func (s *blockingState) resumedFrom() *checkpoint {
	if s == nil {
		return nil
	}
	return s.checkpoint
}

// pinPermissions returns the permissions that the token had when the request began, given its current ones.
func (s *blockingState) pinPermissions(current any) any {
	switch {
	case s == nil:
		return current
	case s.checkpoint != nil:
		s.permissions = s.checkpoint.permissions
	default:
		s.permissions = current
	}
	return s.permissions
}

// resetCacheWait restarts a request that was waiting in the [Cache], which can no longer serve it. It returns false if
// the request cannot be restarted on this goroutine.
func (s *blockingState) resetCacheWait() bool {
	if prev := s.resumedFrom(); prev != nil {
		if _, ok := prev.state.(cacheWaitState); ok {
			s.checkpoint = nil
			return !s.parked
		}
	}
	return true
}

// withParking returns a context that tells a blocking query whether and when to park.
func (s *blockingState) withParking(ctx context.Context) context.Context {
	var p query.Parking
	if s != nil && !s.cannotPark {
		p.Allowed = true
		if s.checkpoint == nil && s.mux.blocking.Load() < parkImmediatelyThreshold {
			p.After = parkAfter
		}
	}
	if prev := s.resumedFrom(); prev != nil {
		p.State = prev.state
		if s, ok := p.State.(cacheWaitState); ok {
			p.State = s.state
		}
	}
	return query.WithParking(ctx, p)
}

// waitForChange blocks until a query from the local agent must be rerun.
func (s *blockingState) waitForChange(ctx context.Context, p *query.Parked) {
	s.mux.blocking.Add(1)
	timer := time.NewTimer(time.Until(p.Until))
	awaitChange(ctx, timer.C, p)
	timer.Stop()
	p.End()
	s.mux.endBlockingQuery()
}

// awaitChange blocks until there is a change, ctx is done or timeout fires. It uses little stack if there are few
// channels.
func awaitChange(ctx context.Context, timeout <-chan time.Time, p *query.Parked) {
	var c [8]<-chan struct{}
	if len(p.Changes) > len(c) {
		awaitManyChannels(ctx, p)
		return
	}
	i := 0
	for change := range p.Changes {
		c[i] = change
		i++
	}
	select {
	case <-c[0]:
	case <-c[1]:
	case <-c[2]:
	case <-c[3]:
	case <-c[4]:
	case <-c[5]:
	case <-c[6]:
	case <-c[7]:
	case <-timeout:
	case <-ctx.Done():
	}
}

func awaitManyChannels(ctx context.Context, p *query.Parked) {
	ctx, cancel := context.WithDeadline(ctx, p.Until)
	defer cancel()
	_ = p.Changes.WatchCtx(ctx) // the next read reports ctx's error
}
