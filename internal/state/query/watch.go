package query

import (
	"context"
	"time"
)

// Watch is a blocking read whose caller evaluates the state itself, any number of times.
type Watch struct {
	// Wait is how long the read may last.
	Wait time.Duration
	// LeaderLost is closed when the read must stop because this server has no leader; see [Engine.WatchLeader].
	LeaderLost <-chan struct{}
	// End must be called once, when the read is over.
	End func()
}

// BeginWatch makes the state as fresh as o requires, and fails like [Engine.Read] if it cannot.
func (e *Engine) BeginWatch(ctx context.Context, o Options) (Watch, error) {
	e.reads.Add(1)
	if err := e.ensureFreshness(ctx, o); err != nil {
		return Watch{}, err
	}
	_, leaderLost := e.leaderLost.Watch()
	e.blocked.Add(1)
	return Watch{
		Wait:       e.jitteredWait(o.MaxWait),
		LeaderLost: leaderLost,
		End:        func() { e.blocked.Add(-1) },
	}, nil
}

// Contact is [Freshness.Contact].
func (e *Engine) Contact() (knownLeader bool, last time.Duration) { return e.cfg.Freshness.Contact() }
