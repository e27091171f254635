package query_test

import (
	"errors"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

func TestBlockingReadWithoutLeader(t *testing.T) {
	const (
		holdTime = 7 * time.Second
		wait     = time.Minute
		never    = time.Hour
	)
	type changes = map[time.Duration]bool // whether a leader is known, by the time since the start of the read
	type request struct {
		mode      query.Mode
		forwarded bool
	}
	forwarded := request{query.Stale, true}
	lost := changes{10 * time.Second: false}
	for _, c := range []struct {
		name         string
		request      request
		lostFor      time.Duration // before the read starts
		changes      changes
		returnsAfter time.Duration
		err          error
	}{
		{"a default read fails", request{}, 0, lost, 10*time.Second + holdTime, query.ErrLeaderLost},
		{"a consistent read fails", request{mode: query.Consistent}, 0, lost, 10*time.Second + holdTime, query.ErrLeaderLost},
		{"a stale read keeps waiting", request{mode: query.Stale}, 0, lost, never, nil},
		{"a forwarded stale read returns", forwarded, 0, lost, 10*time.Second + holdTime, nil},
		{"a forwarded stale read that starts later returns", forwarded, 2*holdTime + time.Second, nil, holdTime - time.Second, nil},
		{
			"elections end no read", request{}, 0,
			changes{time.Second: false, 7 * time.Second: true, 9 * time.Second: false, 15 * time.Second: true}, never, nil,
		},
		{
			"a new term without a leader does not restart the timer", request{}, 0,
			changes{time.Second: false, 5 * time.Second: false}, time.Second + holdTime, query.ErrLeaderLost,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			runParkedAndUnparked(t, func(t *testing.T, start startFunc) {
				db := storetest.Open(t, kv.Module())
				setKey(t, db, 5, "a")
				e := query.New(query.Config{DB: db, Freshness: &fakeFreshness{}})
				var known watchable.Value[bool]
				known.Set(c.lostFor == 0)
				go e.WatchLeader(t.Context(), holdTime, known.Watch)
				time.Sleep(c.lostFor)
				for after, value := range c.changes {
					time.AfterFunc(after, func() { known.Set(value) })
				}
				ctx := t.Context()
				if c.request.forwarded {
					ctx = query.WithForwarded(ctx)
				}
				b := start(ctx, e, query.Options{Mode: c.request.mode, MinIndex: 5, MaxWait: wait}, readKey("a"))
				<-b.done
				if b.took >= wait {
					b.took = never
				}
				if b.took != c.returnsAfter || !errors.Is(b.err, c.err) || b.err == nil && b.meta.Index != 5 {
					t.Errorf("ended after %v with %+v, %v; want %v and %v", b.took, b.meta, b.err, c.returnsAfter, c.err)
				}
				if e.NumBlocked() != 0 {
					t.Errorf("%d reads still count as blocked", e.NumBlocked())
				}
			})
		})
	}
}
