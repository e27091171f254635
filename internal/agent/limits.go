package agent

import (
	"context"
	"log/slog"
	"math"
	"net/http"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/limitapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// watchCallerLimits keeps the limits on single tokens and nodes current until ctx is canceled.
func (a *Agent) watchCallerLimits(ctx context.Context, ready func()) error {
	ready()
	if a.server != nil {
		return a.callerLimits.WatchState(ctx, a.server.DB())
	}
	a.callerLimits.WatchServers(httpapi.WithBackgroundRetry(ctx), a.roster, client.New(a.apiWithCallerToken()))
	return nil
}

// limitAPIConfig returns the dependencies of the routes for limits on single tokens and nodes.
func (a *Agent) limitAPIConfig(rt *config.Runtime) limitapi.Config {
	c := limitapi.Config{ACLsEnabled: a.acls.Enabled, Member: a.lookupNodeNameHolder}
	if tokensInPrimary(rt) {
		c.PrimaryAPI = client.New(a.guard.CheckingTransport(a.apiWithCallerToken()))
	}
	return c
}

// requestLimits rate-limits the requests that this agent serves as a server, across all clients. Create it with
// newRequestLimits.
type requestLimits struct {
	metrics *metrics.Metrics
	log     *slog.Logger
	logged  rate.Sometimes
	limits  atomic.Pointer[[2]requestLimit] // for reads and for writes; nil if disabled
}

type requestLimit struct {
	rate      *rate.Limiter
	exceeded  *metrics.Counter
	rejectErr error // nil if requests are only counted
}

// Errors for requests above a limit, with Consul's messages.
var (
	errReadRate = failure.New(failure.RateLimited,
		"rate limit exceeded, try again later or against a different server")
	errWriteRate = &httpapi.StatusError{
		Status: http.StatusServiceUnavailable,
		Text:   "rate limit exceeded for operation that can only be performed by the leader, try again later",
	}
)

func newRequestLimits(c config.RequestLimits, metrics *metrics.Metrics, log *slog.Logger) *requestLimits {
	l := &requestLimits{
		metrics: metrics,
		log:     log,
		logged:  rate.Sometimes{Interval: 10 * time.Second},
	}
	l.configure(c)
	return l
}

// configure changes the limits.
func (l *requestLimits) configure(c config.RequestLimits) {
	if c.Mode != "permissive" && c.Mode != "enforcing" {
		l.limits.Store(nil)
		return
	}
	limit := func(kind string, perSecond float64, rejectErr error) requestLimit {
		if c.Mode == "permissive" {
			rejectErr = nil
		}
		r := requestLimit{
			rate:      rate.NewLimiter(rate.Inf, 0),
			rejectErr: rejectErr,
			exceeded: l.metrics.Counter("rpc.rate_limit.exceeded",
				metrics.Label{Name: "limit_type", Value: "global/" + kind}, metrics.Label{Name: "mode", Value: c.Mode}),
		}
		if perSecond > 0 {
			r.rate = rate.NewLimiter(rate.Limit(perSecond), int(math.Ceil(perSecond)))
		}
		return r
	}
	l.limits.Store(&[2]requestLimit{limit("read", c.ReadRate, errReadRate), limit("write", c.WriteRate, errWriteRate)})
}

// admitRequest counts a request and fails if it must be rejected.
func (l *requestLimits) admitRequest(write bool) error {
	limits := l.limits.Load()
	if limits == nil {
		return nil
	}
	limit := &limits[0]
	if write {
		limit = &limits[1]
	}
	if limit.rate.Allow() {
		return nil
	}
	limit.exceeded.Inc()
	l.logged.Do(func() {
		l.log.Warn("request rate exceeds limits.request_limits", "write", write, "rejected", limit.rejectErr != nil)
	})
	return limit.rejectErr
}
