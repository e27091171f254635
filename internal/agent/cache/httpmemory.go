package cache

import (
	"context"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/intentionapi"
	"github.com/ctl-sh/ctl/internal/state/query"
)

// selection is the part of a view that a request reads.
type selection struct {
	key
	// body returns the response's body; nil means the whole view.
	body func(*catalogapi.HealthResult) (*httpapi.SharedBody, error)
	// cached is set if the route supports ?cached.
	cached bool
	// indexed is set if the response has an index.
	indexed bool
}

const datacentersPath = "/v1/catalog/datacenters"

// targets are the routes that read a service.
var targets = []struct {
	path   string
	kind   kind
	choose func(context.Context, *httpapi.Request) (func(*catalogapi.HealthResult) (*httpapi.SharedBody, error), error)
}{
	{"/v1/health/service/", services, catalogapi.NewHealthSelector},
	{"/v1/health/connect/", connects, catalogapi.NewHealthSelector},
	{"/v1/catalog/service/", services, catalogapi.NewInstanceSelector},
	{"/v1/catalog/connect/", connects, catalogapi.NewInstanceSelector},
}

// Parameters that do not affect the content of the response, and those that filter the instances of
// a service.
var (
	otherParams = map[string]bool{
		"index": true, "wait": true, "stale": true, "consistent": true, "leader": true, "max_stale": true, "cached": true,
		"pretty": true, "token": true, "dc": true, "datacenter": true, "ns": true, "partition": true, api.ClusterParam: true,
	}
	filterParams = map[string]bool{"passing": true, "tag": true, "node-meta": true, "filter": true, httpapi.TranslateOutsideParam: true}
)

// parse returns the selection of r. It returns false if no view can answer r, or r is invalid.
func (s *Store) parse(ctx context.Context, r *httpapi.Request) (selection, bool) {
	q := selection{key: key{dc: s.other(r.Options.Datacenter), token: r.Options.Token}, indexed: true}
	whole := r.Path == datacentersPath || r.Path == "/v1/catalog/services" || r.Path == intentionapi.Path+"/match"
	q.cached, q.indexed = whole, r.Path != datacentersPath
	for _, t := range targets {
		name, ok := strings.CutPrefix(r.Path, t.path)
		if !ok {
			continue
		}
		q.cached = true
		if name == "" || !onlyFilters(r.Query) || q.dc != "" && r.Has(httpapi.TranslateOutsideParam) {
			break
		}
		choose, err := t.choose(ctx, r)
		q.kind, q.name, q.body = t.kind, strings.ToLower(name), choose
		return q, err == nil
	}
	rest := url.Values{}
	for param, values := range r.Query {
		if !otherParams[param] && (param != httpapi.TranslateOutsideParam || q.dc != "") {
			rest[param] = values
		}
	}
	q.kind = answers
	q.name = (&url.URL{Path: r.Path}).EscapedPath() + "?" + rest.Encode()
	// The order by distance changes without a change of the index.
	return q, !rest.Has("near") || r.Options.Cached
}

// onlyFilters reports whether all parameters are known here.
func onlyFilters(params url.Values) bool {
	for param := range params {
		if !otherParams[param] && !filterParams[param] {
			return false
		}
	}
	return true
}

// Get implements httpapi.Cache.
func (s *Store) Get(ctx context.Context, r *httpapi.Request, elsewhere bool) (*httpapi.Response, error) {
	o := &r.Options
	if o.Mode == query.Consistent || o.MaxStale > 0 {
		return nil, nil
	}
	q, ok := s.parse(ctx, r)
	if !ok || o.Cached && !q.cached {
		return nil, nil
	}
	blocks := o.MinIndex > 0 && q.indexed
	if !o.Cached && (!blocks || !elsewhere) {
		return nil, nil
	}
	confirm := blocks && !o.Cached && o.Mode != query.Stale
	e, here := s.begin(q.key, true, confirm)
	if e == nil || o.MustRevalidate && !blocks {
		return nil, nil
	}
	if confirm {
		e.confirm()
	}
	select {
	case <-e.loaded:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if e.err != nil || e.current.Load() == nil {
		return nil, nil
	}
	if blocks {
		return s.await(ctx, r, q, e)
	}
	v := e.current.Load()
	age := e.age(v)
	if here && o.MaxAge > 0 && age > o.MaxAge {
		return nil, nil
	}
	e.use()
	header := httpapi.CacheMissHeader()
	if here {
		header = hit(age)
	}
	return q.respond(e, v, header, query.Stale)
}

func hit(age time.Duration) http.Header {
	return httpapi.CacheHitHeader(strconv.FormatInt(int64(age/time.Second), 10))
}

// waiting is the state of a blocking read between two versions of a view.
type waiting struct {
	view         *entry
	until        time.Time
	least        uint64 // the read ends when the index is above
	epoch        uint64
	foundNothing bool // in the last version
}

// await answers a blocking read. It returns nil if the view cannot answer.
func (s *Store) await(ctx context.Context, r *httpapi.Request, q selection, e *entry) (*httpapi.Response, error) {
	e.use()
	o := &r.Options
	mode := o.Mode
	if o.Cached {
		mode = query.Stale
	}
	p := query.TakeParking(ctx)
	w, repeated := p.State.(waiting)
	if !repeated || w.view != e {
		w = waiting{view: e, until: time.Now().Add(s.wait(o.MaxWait)), least: o.MinIndex}
		if mode != query.Stale {
			if ok, err := e.awaitConfirmed(ctx, s.cfg.LoadTimeout); !ok || err != nil {
				return nil, err
			}
		}
		if e.failing.Load() != 0 {
			return nil, nil
		}
		w.epoch = e.current.Load().epoch
	}
	v, err := e.awaitIndex(ctx, w, p)
	if v == nil || err != nil {
		return nil, err
	}
	var header http.Header
	if o.Cached {
		header = hit(e.age(v))
	}
	return q.respond(e, v, header, mode)
}

// awaitConfirmed waits until the view is confirmed. It returns false if this takes longer than
// limit or fails.
func (e *entry) awaitConfirmed(ctx context.Context, limit time.Duration) (bool, error) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for {
		v := e.current.Load()
		switch {
		case e.failing.Load() != 0, e.hasEnded():
			return false, nil
		case v.confirmed:
			return true, nil
		}
		select {
		case <-v.next:
		case <-timer.C:
			return false, nil
		case <-ctx.Done():
			return false, ctx.Err()
		}
	}
}

// awaitIndex waits until the view's index is above w.least, or until the timeout, by the rules of a blocking read on a server
// (package query). It also ends when updates start to fail: the client gets the error with its next request. It returns nil if
// the view has ended. It may fail with *query.Parked if p allows it.
func (e *entry) awaitIndex(ctx context.Context, w waiting, p query.Parking) (*version, error) {
	e.waiting.Add(1)
	parked := false
	defer func() {
		if !parked {
			e.waiting.Add(-1)
		}
	}()
	pause := time.Until(w.until)
	if p.Allowed {
		pause = min(pause, p.After)
	}
	timer := time.NewTimer(pause)
	defer timer.Stop()
	for {
		v := e.current.Load()
		if e.hasEnded() {
			return nil, nil
		}
		if !v.exists && w.foundNothing {
			w.least = max(w.least, v.index)
		}
		if v.index > w.least || v.epoch != w.epoch || e.failing.Load() != 0 {
			return v, nil
		}
		w.foundNothing = !v.exists
		select {
		case <-v.next:
		case <-timer.C:
			if !time.Now().Before(w.until) {
				return e.current.Load(), nil
			}
			parked = true
			return nil, &query.Parked{
				Changes: map[<-chan struct{}]struct{}{v.next: {}}, Until: w.until, State: w,
				End: func() { e.waiting.Add(-1) },
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// respond returns the response for a version.
func (q *selection) respond(e *entry, v *version, header http.Header, mode query.Mode) (*httpapi.Response, error) {
	resp := &httpapi.Response{Header: header, Shared: v.body}
	if q.indexed {
		failing := e.failingFor()
		resp.Meta = &query.Meta{Index: v.index, KnownLeader: v.knownLeader && failing == 0, LastContact: max(v.lastContact, failing), Mode: mode}
	}
	if q.body == nil {
		return resp, nil
	}
	var err error
	resp.Shared, err = q.body(v.found)
	return resp, err
}

// GetStale implements httpapi.Cache.
func (s *Store) GetStale(r *httpapi.Request) *httpapi.Response {
	q, ok := s.parse(context.Background(), r)
	if !ok || !q.cached {
		return nil
	}
	s.mu.RLock()
	e := s.views[q.key]
	s.mu.RUnlock()
	if e == nil {
		return nil
	}
	if !e.isLoaded() {
		return nil
	}
	v := e.current.Load()
	if v == nil {
		return nil
	}
	age := e.age(v)
	if age > r.Options.StaleIfError {
		return nil
	}
	e.use()
	resp, err := q.respond(e, v, hit(age), query.Stale)
	if err != nil {
		return nil
	}
	return resp
}
