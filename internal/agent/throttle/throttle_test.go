package throttle

import (
	"context"
	"log/slog"
	"math"
	"net/http"
	"net/url"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/server/endpoint/limitapi"
	"github.com/ctl-sh/ctl/internal/state/ratelimit"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

func newLimiter(rules ...limitapi.Rule) *Limiter {
	l := New(slog.New(slog.DiscardHandler))
	l.setRules(rules)
	return l
}

func TestAcceptedRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, rate := range []float64{0, 0.01, 0.5, 1, 7.5} {
			rule := limitapi.Rule{Digest: ratelimit.Digest(""), Rate: rate, TTL: time.Hour}
			l, accepted := newLimiter(rule), 0.0
			for range 200 * 64 {
				if l.Charge("anonymous", "n") == nil {
					accepted++
				}
				l.setRules([]limitapi.Rule{rule}) // grants no new burst
				time.Sleep(time.Second / 64)
			}
			if want := 200 * rate; accepted < 0.99*want || accepted > want+math.Ceil(rate) {
				t.Errorf("rate %g: accepted %g requests in 200 s, want %g plus the burst", rate, accepted, want)
			}
		}
	})
}

func TestChargeAndExpiry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(
			limitapi.Rule{Digest: ratelimit.Digest("bad"), TTL: 10 * time.Second},
			limitapi.Rule{Node: "Web", Rate: 0.25, TTL: time.Minute},
		)
		for i, c := range []struct {
			sleep       time.Duration
			token, node string
			retryAfter  time.Duration
		}{
			{0, "bad", "web", 10 * time.Second},
			{0, "good", "WEB", 0}, // the rejected request has left the node's burst alone
			{time.Second, "good", "web", 3 * time.Second},
			{0, "good", "", 0},
			{9 * time.Second, "bad", "db", 0},
			{time.Minute, "good", "web", 0},
			{0, "good", "web", 0},
		} {
			time.Sleep(c.sleep)
			var got time.Duration
			if excess := l.Charge(c.token, c.node); excess != nil {
				got = excess.RetryAfter
			}
			if got != c.retryAfter {
				t.Errorf("step %d, %+v: retry after %v", i, c, got)
			}
		}
		if l.buckets.Load() != nil {
			t.Error("the buckets are still checked after all limits have expired")
		}
	})
}

// fakeServers is a roster and a transport. It announces one index and serves another.
type fakeServers struct {
	announced watchable.Value[uint64]
	served    atomic.Uint64
	down      atomic.Bool
	requests  atomic.Int64
}

func (s *fakeServers) Changes() *watchable.Value[uint64] { return &s.announced }

func (s *fakeServers) RespondingServers() []gossip.Server {
	if s.down.Load() {
		return nil
	}
	return []gossip.Server{{}, {Limits: s.announced.Get()}}
}

func (s *fakeServers) Do(context.Context, string, string, url.Values, []byte) (int, http.Header, []byte, error) {
	s.requests.Add(1)
	index := s.served.Load()
	if index == 0 {
		return http.StatusNotFound, nil, nil, nil
	}
	text := strconv.FormatUint(index, 10)
	return http.StatusOK, http.Header{api.IndexHeader: {text}}, []byte(`[{"Node":"n` + text + `","TTL":1000000000000000}]`), nil
}

func TestWatchServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, s := newLimiter(), &fakeServers{}
		go l.WatchServers(t.Context(), s, client.New(s))
		for _, c := range []struct {
			name                     string
			announced, served        uint64
			down, limited            bool
			node                     string
			minRequests, maxRequests int64
		}{
			{"older servers", 0, 0, false, false, "n0", 0, 0},
			{"first limit", 5, 5, false, true, "n5", 1, 1},
			{"no change", 5, 5, false, true, "n5", 0, 0},
			{"lagging server", 7, 6, false, true, "n5", 2, 100},
			{"caught up", 7, 7, false, true, "n7", 1, 1},
			{"outage", 0, 0, true, true, "n7", 0, 0},
			{"rebuilt with older servers", 0, 0, false, false, "n7", 1, 1},
		} {
			s.down.Store(c.down)
			s.served.Store(c.served)
			s.announced.Set(c.announced)
			time.Sleep(5 * time.Minute)
			synctest.Wait()
			if limited, n := l.Charge("", c.node) != nil, s.requests.Swap(0); limited != c.limited || n < c.minRequests || n > c.maxRequests {
				t.Errorf("%+v: limited %t after %d requests", c, limited, n)
			}
		}
	})
}
