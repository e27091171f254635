package forward

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// watchGroup holds the blocking queries that are waiting in other datacenters. Identical queries share one request, so
// a thousand clients watching a key cost the other datacenter one blocking query. A response can then predate one of
// the requests, as docs/decisions/0012-answer-watches-from-memory.md allows. The zero value is ready to use.
type watchGroup struct {
	mu      sync.Mutex
	waiting map[watchKey]*sharedWatch
}

// watchKey contains everything on which the response depends.
type watchKey struct {
	dc, path, query, header, token string

	maxResponseBytes int64
	pretty           bool
}

// sharedWatch is a blocking read that waits in another datacenter.
type sharedWatch struct {
	refs   int // guarded by watchGroup.mu
	cancel context.CancelFunc

	done chan struct{} // closed when resp and err are set
	resp *httpapi.WireResponse
	err  error
}

// sharedWatchKey returns the key of a read, and whether other reads may share it. Reads with ?consistent need their own
// response, and those with ?near depend on the requesting agent.
func sharedWatchKey(dc string, r *httpapi.WireRequest) (watchKey, bool) {
	if r.Method != http.MethodGet || len(r.Body) > 0 || !strings.Contains(r.RawQuery, "index=") {
		return watchKey{}, false
	}
	query, err := url.ParseQuery(r.RawQuery)
	index := query.Get("index")
	if err != nil || index == "" || index == "0" || query.Has("consistent") || query.Has("near") {
		return watchKey{}, false
	}
	return watchKey{dc, r.Path, r.RawQuery, r.Header, r.Token, r.MaxResponseBytes, r.Pretty}, true
}

// sendCoalesced returns the response to a blocking query. The first of several identical queries calls send, whose
// context is canceled when no query is waiting any more.
func (w *watchGroup) sendCoalesced(ctx context.Context, k watchKey, send func(context.Context) (*httpapi.WireResponse, error)) (*httpapi.WireResponse, error) {
	w.mu.Lock()
	r := w.waiting[k]
	if r == nil {
		r = &sharedWatch{done: make(chan struct{})}
		var sending context.Context
		sending, r.cancel = context.WithCancel(context.WithoutCancel(ctx))
		if w.waiting == nil {
			w.waiting = map[watchKey]*sharedWatch{}
		}
		w.waiting[k] = r
		go func() {
			r.resp, r.err = send(sending)
			w.mu.Lock()
			w.cancelAndRemove(k, r)
			w.mu.Unlock()
			close(r.done)
		}()
	}
	r.refs++
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if r.refs--; r.refs == 0 {
			w.cancelAndRemove(k, r)
		}
	}()
	select {
	case <-r.done:
	case <-ctx.Done():
		return nil, failure.Wrap(failure.Timeout, context.Cause(ctx))
	}
	if r.err != nil {
		return nil, r.err
	}
	resp := *r.resp
	resp.Body = slices.Clip(resp.Body) // append must not write into the shared array
	return &resp, nil
}

// cancelAndRemove cancels a query and removes it, so that the next identical one is sent. mu must be held.
func (w *watchGroup) cancelAndRemove(k watchKey, r *sharedWatch) {
	r.cancel()
	if w.waiting[k] == r {
		delete(w.waiting, k)
	}
}
