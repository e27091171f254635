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

// cacheRequest describes which entry an HTTP request reads, and which part of it.
type cacheRequest struct {
	key
	// body returns the response body; nil means the whole entry.
	body func(*catalogapi.HealthResult) (*httpapi.SharedBody, error)
	// cached is set if the route supports ?cached.
	cached bool
	// indexed is set if the response has an index.
	indexed bool
}

const datacentersPath = "/v1/catalog/datacenters"

// serviceRoutes are the routes that read a service.
var serviceRoutes = []struct {
	path   string
	kind   kind
	choose func(context.Context, *httpapi.Request) (func(*catalogapi.HealthResult) (*httpapi.SharedBody, error), error)
}{
	{"/v1/health/service/", kindService, catalogapi.NewHealthSelector},
	{"/v1/health/connect/", kindConnect, catalogapi.NewHealthSelector},
	{"/v1/health/ingress/", kindIngress, catalogapi.NewHealthSelector},
	{"/v1/catalog/service/", kindService, catalogapi.NewInstanceSelector},
	{"/v1/catalog/connect/", kindConnect, catalogapi.NewInstanceSelector},
}

// Parameters that do not affect the content of the response, and those that select the instances of a service.
var (
	otherParams = map[string]bool{
		"index": true, "wait": true, "stale": true, "consistent": true, "leader": true, "max_stale": true, "cached": true,
		"pretty": true, "token": true, "dc": true, "datacenter": true, "ns": true, "partition": true, api.ClusterParam: true,
	}
	filterParams = map[string]bool{
		"passing": true, "tag": true, "node-meta": true, "filter": true, "peer": true, httpapi.TranslateOutsideParam: true,
	}
)

// parseRequest returns the cacheRequest for r. It returns false if the cache cannot serve r, or r is invalid.
func (s *Store) parseRequest(ctx context.Context, r *httpapi.Request) (cacheRequest, bool) {
	q := cacheRequest{key: key{dc: s.datacenterUnlessLocal(r.Options.Datacenter), token: r.Options.Token}, indexed: true}
	if strings.HasSuffix(q.dc, PeerSuffix) { // not a datacenter, although a key would take it for a peer
		return q, false
	}
	whole := r.Path == datacentersPath || r.Path == "/v1/catalog/services" || r.Path == intentionapi.Path+"/match"
	q.cached, q.indexed = whole, r.Path != datacentersPath
	for _, t := range serviceRoutes {
		name, ok := strings.CutPrefix(r.Path, t.path)
		if !ok {
			continue
		}
		q.cached = t.kind != kindIngress
		peer := r.Query.Get("peer")
		// An entry has the addresses that this agent's setting selects, but a filter applies to the untranslated ones.
		from := r.Query.Get(httpapi.TranslateOutsideParam)
		remoteVariant := q.dc != "" && (peer != "" || from != s.cfg.TranslateOutside || from != "" && r.Has("filter"))
		if name == "" || !hasOnlyKnownParams(r.Query) || remoteVariant {
			break
		}
		choose, err := t.choose(ctx, r)
		q.key, q.body = instancesKey(t.kind, q.dc, peer, name, q.token), choose
		return q, err == nil
	}
	rest := url.Values{}
	for param, values := range r.Query {
		if !otherParams[param] && (param != httpapi.TranslateOutsideParam || q.dc != "") {
			rest[param] = values
		}
	}
	q.kind = kindRaw
	q.name = (&url.URL{Path: r.Path}).EscapedPath() + "?" + rest.Encode()
	// The order by distance changes without a change of the index.
	return q, !rest.Has("near") || r.Options.Cached
}

func hasOnlyKnownParams(params url.Values) bool {
	for param := range params {
		if !otherParams[param] && !filterParams[param] {
			return false
		}
	}
	return true
}

// Get implements httpapi.Cache.
func (s *Store) Get(ctx context.Context, r *httpapi.Request, remote bool) (*httpapi.Response, error) {
	o := &r.Options
	if o.Mode == query.Consistent || o.MaxStale > 0 {
		return nil, nil
	}
	q, ok := s.parseRequest(ctx, r)
	if !ok || o.Cached && !q.cached {
		return nil, nil
	}
	blocks := o.MinIndex > 0 && q.indexed
	if !o.Cached && (!blocks || !remote) {
		return nil, nil
	}
	linearizable := blocks && !o.Cached && o.Mode != query.Stale
	e, cached := s.getOrStartEntry(q.key, true, linearizable)
	if e == nil || o.MustRevalidate && !blocks {
		return nil, nil
	}
	if linearizable {
		e.switchToLinearizable()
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
		return s.serveBlockingQuery(ctx, r, q, e)
	}
	v := e.current.Load()
	age := e.versionAge(v)
	if cached && o.MaxAge > 0 && age > o.MaxAge {
		return nil, nil
	}
	e.markUsed()
	header := httpapi.CacheMissHeader()
	if cached {
		header = cacheHitHeader(age)
	}
	return q.buildResponse(r, e, v, header, query.Stale)
}

func cacheHitHeader(age time.Duration) http.Header {
	return httpapi.CacheHitHeader(strconv.FormatInt(int64(age/time.Second), 10))
}

// blockingState is the state of a blocking query between two versions of an entry.
type blockingState struct {
	entry        *entry
	deadline     time.Time
	minIndex     uint64 // the query returns when the index exceeds it
	epoch        uint64
	foundNothing bool // in the last version
}

// serveBlockingQuery serves a blocking query from e. It returns nil if the entry cannot serve it.
func (s *Store) serveBlockingQuery(ctx context.Context, r *httpapi.Request, q cacheRequest, e *entry) (*httpapi.Response, error) {
	e.markUsed()
	o := &r.Options
	mode := o.Mode
	if o.Cached {
		mode = query.Stale
	}
	p := query.TakeParking(ctx)
	w, repeated := p.State.(blockingState)
	if !repeated || w.entry != e {
		w = blockingState{entry: e, deadline: time.Now().Add(s.jitteredWait(o.MaxWait)), minIndex: o.MinIndex}
		if mode != query.Stale {
			if ok, err := e.awaitLinearizableRead(ctx, s.cfg.LoadTimeout); !ok || err != nil {
				return nil, err
			}
		}
		if e.failingSince.Load() != 0 {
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
		header = cacheHitHeader(e.versionAge(v))
	}
	return q.buildResponse(r, e, v, header, mode)
}

// awaitLinearizableRead waits until a linearizable read has confirmed the entry. It returns false if this times out or
// fails.
func (e *entry) awaitLinearizableRead(ctx context.Context, timeout time.Duration) (bool, error) {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	for {
		v := e.current.Load()
		switch {
		case e.failingSince.Load() != 0, e.isClosed():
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

// awaitIndex waits until the entry's index is above w.minIndex, or until the timeout, like a blocking query on a server
// (package query). It also returns when updates start to fail: the client gets the error with its next request. It
// returns nil if the entry is closed. It may fail with *query.Parked if p allows it.
func (e *entry) awaitIndex(ctx context.Context, w blockingState, p query.Parking) (*version, error) {
	e.waiting.Add(1)
	parked := false
	defer func() {
		if !parked {
			e.waiting.Add(-1)
		}
	}()
	delay := time.Until(w.deadline)
	if p.Allowed {
		delay = min(delay, p.After)
	}
	timer := time.NewTimer(delay)
	defer timer.Stop()
	for {
		v := e.current.Load()
		if e.isClosed() {
			return nil, nil
		}
		if !v.exists && w.foundNothing {
			w.minIndex = max(w.minIndex, v.index)
		}
		if v.index > w.minIndex || v.epoch != w.epoch || e.failingSince.Load() != 0 {
			return v, nil
		}
		w.foundNothing = !v.exists
		select {
		case <-v.next:
		case <-timer.C:
			if !time.Now().Before(w.deadline) {
				return e.current.Load(), nil
			}
			parked = true
			return nil, &query.Parked{
				Changes: map[<-chan struct{}]struct{}{v.next: {}}, Until: w.deadline, State: w,
				End: func() { e.waiting.Add(-1) },
			}
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// buildResponse returns the response for a version.
func (q *cacheRequest) buildResponse(r *httpapi.Request, e *entry, v *version, header http.Header, mode query.Mode) (*httpapi.Response, error) {
	r.Visible(!v.filtered)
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
	q, ok := s.parseRequest(context.Background(), r)
	if !ok || !q.cached {
		return nil
	}
	s.mu.RLock()
	e := s.entries[q.key]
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
	age := e.versionAge(v)
	if age > r.Options.StaleIfError {
		return nil
	}
	e.markUsed()
	resp, err := q.buildResponse(r, e, v, cacheHitHeader(age), query.Stale)
	if err != nil {
		return nil
	}
	return resp
}
