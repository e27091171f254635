package httpapi

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Memory answers reads from data of earlier reads, which this agent keeps up to date. It is only
// used by the agent that receives the request from the client, for Kept routes.
type Memory interface {
	// Recall answers r, or returns nil if r must be answered in the usual way. elsewhere is true if
	// this agent would have to forward r. It may block until the data has been loaded, and for the
	// duration of a blocking read. It fails only with the error of ctx.
	Recall(ctx context.Context, r *Request, elsewhere bool) (*Response, error)
	// Rescue answers the failed request r with old data if r allows it with stale-if-error, or
	// returns nil. It does not block.
	Rescue(r *Request) *Response
}

// The values of X-Cache.
const (
	cacheHit  = "HIT"
	cacheMiss = "MISS"
)

// Hit and Miss return the headers of a response from memory to a request with ?cached. Hit is for
// data that was in memory and has the given age in seconds, Miss for data that had to be loaded.
func Hit(age string) http.Header { return http.Header{"X-Cache": {cacheHit}, "Age": {age}} }

// Miss is the counterpart of Hit.
func Miss() http.Header { return http.Header{"X-Cache": {cacheMiss}} }

// asked answers c on the agent that received it from a client: from memory or in the usual way.
func (m *Mux) asked(ctx context.Context, c call) *answer {
	if m.cfg.Memory == nil || !c.route.Kept {
		return m.dispatch(ctx, c)
	}
	o := &c.req.Options
	elsewhere := !m.cfg.Dispatcher.Here(c.route.Where, o.Datacenter)
	if !o.Cached && (o.MinIndex == 0 || !elsewhere) {
		return m.dispatch(ctx, c)
	}
	if m.known(ctx, c) && m.readsAnything(ctx, c.req) { // a view outlives its request
		if a := m.recall(ctx, c, elsewhere); a != nil {
			return a
		}
	}
	if !c.stay.forget() {
		return &answer{again: true}
	}
	a := m.dispatch(ctx, c)
	if o.Cached {
		if a.failed && unanswered(a.kind) && o.StaleIfError > 0 {
			if resp := m.cfg.Memory.Rescue(c.req); resp != nil {
				return m.answered(ctx, c.req, c.route, resp, nil)
			}
		}
		a.cache = cacheMiss
	}
	return a
}

// unanswered reports whether a failure means that no agent could answer, in contrast to an invalid
// request.
func unanswered(k failure.Kind) bool {
	switch k {
	case failure.NoLeader, failure.NoServer, failure.Unavailable, failure.Timeout, failure.RateLimited, failure.OutcomeUnknown, failure.Internal:
		return true
	default:
		return false
	}
}

// recall answers c from memory, counting it if it is a blocking read, or returns nil.
func (m *Mux) recall(ctx context.Context, c call, elsewhere bool) *answer {
	if c.req.Options.MinIndex > 0 {
		blocking, end, refused := m.beginBlocking(ctx, c)
		if refused != nil {
			return refused
		}
		defer end()
		ctx = blocking
	}
	resp, err := m.cfg.Memory.Recall(ctx, c.req, elsewhere)
	if resp == nil && err == nil {
		return nil
	}
	a := m.result(ctx, c, resp, err)
	if a.parked != nil {
		a.parked.State = recalled{a.parked.State}
	}
	return a
}
