package httpapi

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/state/query"
)

// Blocking queries from non-TLS clients are parked: they wait without a goroutine and without net/http's buffers. On a
// change the whole request is rerun, so that permissions, limits and encoding need no second implementation.
//
// The local agent's queries wait on their own goroutine, but also release everything that a request needs only while it
// runs.

const (
	// parkAfter is how long a blocking query waits before it is parked. Most queries that return sooner come from
	// clients that watch frequently changing data, for which parking would cost more than it saves. Above
	// parkImmediatelyThreshold waiting queries, memory matters more, and queries are parked immediately.
	parkAfter                = 200 * time.Millisecond
	parkImmediatelyThreshold = 1000
)

// checkpoint is what is kept of an exchange while its request is parked.
type checkpoint struct {
	start       time.Time
	permissions any
	state       any  // the query's state
	inCache     bool // the query waits in the [Cache], not in a handler
}

// suspendedOutcome returns the outcome of a blocking query that has no result yet. Waiting is left to the entry point.
func (x *exchange) suspendedOutcome(res result, inCache bool) outcome {
	if res.restart {
		return outcome{restart: true}
	}
	return outcome{parked: res.parked, resume: &checkpoint{
		start:       x.start,
		permissions: x.permissions,
		state:       res.parked.State,
		inCache:     inCache,
	}}
}

// withParking returns a context that tells one blocking query whether and when to park, and where it left off.
func (m *Mux) withParking(ctx context.Context, x *exchange) context.Context {
	p := query.Parking{Allowed: x.canPark}
	if x.resumed != nil {
		p.State = x.resumed.state
	} else if x.canPark && m.blocking.Load() < parkImmediatelyThreshold {
		p.After = parkAfter
	}
	return query.WithParking(ctx, p)
}

// waitForParkedQuery blocks until a query from the local agent must be rerun.
func (m *Mux) waitForParkedQuery(ctx context.Context, p *query.Parked) {
	m.blocking.Add(1)
	timer := time.NewTimer(time.Until(p.Until))
	awaitChange(ctx, timer.C, p)
	timer.Stop()
	p.End()
	m.decrementBlockingCount()
}

// awaitChange blocks until there is a change, ctx is done or timeout fires. It uses little stack if there are few
// channels.
func awaitChange(ctx context.Context, timeout <-chan time.Time, p *query.Parked) {
	var c [8]<-chan struct{}
	if len(p.Changes) > len(c) {
		awaitChangeOnManyChannels(ctx, p)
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

func awaitChangeOnManyChannels(ctx context.Context, p *query.Parked) {
	ctx, cancel := context.WithDeadline(ctx, p.Until)
	defer cancel()
	_ = p.Changes.WatchCtx(ctx) // the next read reports ctx's error
}
