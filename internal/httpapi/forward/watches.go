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

// watches contains the blocking reads that wait in other datacenters. Equal ones share a single request, so that a
// thousand clients that watch a key cost the other datacenter one blocking read. A response can then be older than one
// of the requests, as docs/decisions/0012-answer-watches-from-memory.md allows. The zero value is ready to use.
type watches struct {
	mu      sync.Mutex
	waiting map[watchKey]*watch
}

// watchKey contains everything on which the response depends.
type watchKey struct {
	dc, path, query, header, token string

	room   int64
	pretty bool
}

// watch is a blocking read that waits in another datacenter.
type watch struct {
	users int // guarded by the mu of watches
	end   context.CancelFunc

	done chan struct{} // closed when resp and err are set
	resp *httpapi.WireResponse
	err  error
}

// shareable returns the key of a read that others may share. Reads with ?consistent need a response of their own, and
// those with ?near depend on the agent that asks.
func shareable(dc string, r *httpapi.WireRequest) (watchKey, bool) {
	if r.Method != http.MethodGet || len(r.Body) > 0 || !strings.Contains(r.RawQuery, "index=") {
		return watchKey{}, false
	}
	query, err := url.ParseQuery(r.RawQuery)
	index := query.Get("index")
	if err != nil || index == "" || index == "0" || query.Has("consistent") || query.Has("near") {
		return watchKey{}, false
	}
	return watchKey{dc, r.Path, r.RawQuery, r.Header, r.Token, r.Room, r.Pretty}, true
}

// read returns the response to a blocking read. The first of several equal reads calls send; its context ends when no
// read waits any more.
func (w *watches) read(ctx context.Context, k watchKey, send func(context.Context) (*httpapi.WireResponse, error)) (*httpapi.WireResponse, error) {
	w.mu.Lock()
	r := w.waiting[k]
	if r == nil {
		r = &watch{done: make(chan struct{})}
		var sending context.Context
		sending, r.end = context.WithCancel(context.WithoutCancel(ctx))
		if w.waiting == nil {
			w.waiting = map[watchKey]*watch{}
		}
		w.waiting[k] = r
		go func() {
			r.resp, r.err = send(sending)
			w.mu.Lock()
			w.remove(k, r)
			w.mu.Unlock()
			close(r.done)
		}()
	}
	r.users++
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if r.users--; r.users == 0 {
			w.remove(k, r)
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

// remove ends a read and removes it, so that the next equal one is sent. mu is held.
func (w *watches) remove(k watchKey, r *watch) {
	r.end()
	if w.waiting[k] == r {
		delete(w.waiting, k)
	}
}
