package streamapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/connlimit"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Path is the path of the route.
const Path = "/v1/ctl/stream"

// unbuffered are headers with which proxies, such as nginx, send each frame to the client immediately.
var unbuffered = http.Header{
	"X-Accel-Buffering":      {"no"},
	"Cache-Control":          {"no-store, no-transform"},
	"X-Content-Type-Options": {"nosniff"},
}

// Limits for a single stream, and for all streams of an agent.
const (
	MaxTopics  = 64
	MaxStreams = 1024
	// maxTenantStreams applies to all callers without operator:write together, so that operators can always open a stream.
	// Of these, one token may have maxTokenStreams, and all callers without a valid one together maxAnonymousStreams.
	maxTenantStreams    = 768
	maxTokenStreams     = 256
	maxAnonymousStreams = 32
)

// beatPause is the maximum time without a frame.
const beatPause = 5 * time.Second

// API is the edge. All fields are required, except that a client agent has no Rights, Hub, Complete or Raft.
type API struct {
	NodeName string
	Authz    authz.Resolver
	Rights   httpapi.PermissionsVersionFunc
	// Local contains the topics of this agent.
	Local Local
	// State contains the topics of the replicated state, by noun.
	State []endpoint.Topics
	// Hub creates the topics of the state. It is used only after Complete has returned without an
	// error, because until then the state may lack data that other servers have. Raft creates the
	// topic of the servers.
	Hub      *stream.Hub
	Complete func(ctx context.Context) error
	Raft     Raft
	// Upstream requests topics from a server, which is one of the requested datacenter if this agent is a
	// server, and calls receive with whole lines, until ctx ends, receive fails or the connection to the
	// server is lost.
	Upstream func(ctx context.Context, req *Request, receive func(lines []byte) error) error
	// Reach returns the reason why no server of a datacenter answers, or nil.
	Reach func(ctx context.Context, datacenter string) error

	streams connlimit.Quota
}

// Routes returns the edge's routes.
func (a *API) Routes() []httpapi.Route {
	return []httpapi.Route{{Method: http.MethodGet, Pattern: Path, Where: httpapi.Local, Handle: a.open}}
}

// open responds with a stream of the requested topics.
func (a *API) open(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	req := &Request{From: r.Query.Get("from"), Token: r.Options.Token}
	for _, list := range r.Query["topics"] {
		if n := len(req.Topics) + strings.Count(list, ",") + 1; n > MaxTopics {
			return nil, tooManyTopics(n)
		}
		req.Topics = append(req.Topics, strings.Split(list, ",")...)
	}
	req.Have = r.Query["have"]
	req.Topics = append(append(req.Topics, r.Query["topic"]...), req.Have...)
	slices.Sort(req.Topics)
	req.Topics = slices.Compact(req.Topics)
	if len(req.Topics) == 0 {
		return nil, failure.New(failure.BadRequest, "no topics given: use topic=services, topic=kv:app/, or topics=members,raft for several; see docs/reference/stream.md")
	}
	if len(req.Topics) > MaxTopics {
		return nil, tooManyTopics(len(req.Topics))
	}
	var limit time.Duration
	if text := r.Query.Get("for"); text != "" {
		var err error
		if limit, err = time.ParseDuration(text); err != nil || limit <= 0 {
			return nil, failure.Newf(failure.BadRequest, "invalid duration for=%s: use for example for=2s", text)
		}
	}
	if dc := r.Options.Datacenter; !a.own(dc) {
		req.Datacenter = strings.ToLower(dc)
		if err := a.Reach(ctx, req.Datacenter); err != nil {
			return nil, err
		}
	}
	for _, name := range req.Topics {
		if !a.local(name) && name != raftTopic {
			if _, err := a.topicOf(name); err != nil {
				return nil, err
			}
		}
	}
	if err := a.valid(ctx, req); err != nil {
		return nil, err
	}
	quotas := a.quotasOf(ctx, req.Token)
	release, err := a.acquire(quotas)
	if err != nil {
		return nil, err
	}
	release() // only for the status: Stream is not called for every response
	return &httpapi.Response{ContentType: "application/x-ndjson", Header: unbuffered, Stream: func(ctx context.Context, w io.Writer) error {
		release, err := a.acquire(quotas)
		if err != nil {
			_, err = w.Write((&stream.Frame{Type: stream.FrameEnd, Reason: err.Error()}).Append(nil))
			return err
		}
		defer release()
		if limit > 0 {
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, limit)
			defer cancel()
		}
		return a.stream(ctx, req, w)
	}}, nil
}

func tooManyTopics(n int) error {
	return failure.Newf(failure.BadRequest, "%d topics exceed the limit of %d per stream; open another stream", n, MaxTopics)
}

// quota limits the streams of a group of callers.
type quota struct {
	callers string // for messages
	limit   int64
}

// quotasOf returns the limits that apply to a token. One that only another datacenter knows counts as anonymous.
func (a *API) quotasOf(ctx context.Context, token string) []quota {
	all := quota{"at this agent", MaxStreams}
	own := quota{"without a token", maxAnonymousStreams}
	auth, err := a.Authz.Resolve(ctx, token)
	if err != nil {
		authz.Delegate(ctx) // to the other datacenter
	} else if _, permissive := auth.(authz.Lenient); permissive || auth.Allow(authz.Operator, "", authz.Write) {
		return []quota{all}
	} else if s, ok := auth.(authz.Subject); ok && s.Subject() != "" && s.Subject() != acl.AnonymousToken {
		own = quota{"with the token " + s.Subject(), maxTokenStreams}
	}
	return []quota{own, {"of tokens without operator:write", maxTenantStreams}, all}
}

// acquire counts a stream in all quotas, or fails as RateLimited and counts it in none.
func (a *API) acquire(quotas []quota) (release func(), err error) {
	releaseFirst := func(n int) {
		for _, q := range quotas[:n] {
			a.streams.Release(q.callers, 1)
		}
	}
	for i, q := range quotas {
		if !a.streams.Acquire(q.callers, 1, q.limit) {
			releaseFirst(i)
			return nil, failure.Newf(failure.RateLimited, "too many change streams %s (limit %d)", q.callers, q.limit)
		}
	}
	return func() { releaseFirst(len(quotas)) }, nil
}

// own reports whether a datacenter, which may be empty, is that of this agent.
func (a *API) own(dc string) bool { return dc == "" || strings.EqualFold(dc, a.Local.Datacenter()) }

// valid fails if the token of a request is not valid. That of another datacenter may be valid only there, where a server
// checks it.
func (a *API) valid(ctx context.Context, req *Request) error {
	if !a.own(req.Datacenter) {
		return nil
	}
	_, err := a.Authz.Resolve(ctx, req.Token)
	return err
}

// topicOf returns the topic of the state for a name such as "services" or "kv:app/".
func (a *API) topicOf(name string) (stream.Topic, error) {
	known := []string{"members", "members:wan", "raft"}
	for _, noun := range a.State {
		if noun.Parse == nil {
			continue
		}
		if t, ok, err := noun.Parse(name); ok {
			return t, err
		}
		known = append(known, noun.Names...)
	}
	return stream.Topic{}, failure.Newf(failure.BadRequest, "unknown topic %q: topics are %s and log:LEVEL", name, strings.Join(known, ", "))
}

// out serialises the lines that the goroutines of a stream write.
type out struct {
	mu    sync.Mutex
	write func([]byte) error
	wrote time.Time
}

// Write implements io.Writer for whole lines.
func (o *out) Write(lines []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.wrote = time.Now()
	return len(lines), o.write(lines)
}

func (o *out) frame(f stream.Frame) error {
	_, err := o.Write(f.Append(nil))
	return err
}

// silent reports whether nothing has been written for beatPause.
func (o *out) silent(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return now.Sub(o.wrote) >= beatPause-beatPause/10
}

// stream writes the stream of an HTTP client until ctx or one of its goroutines ends.
func (a *API) stream(ctx context.Context, req *Request, w io.Writer) error {
	flush := func() {}
	if f, ok := w.(httpapi.Flusher); ok {
		flush = f.Flush
	}
	o := &out{write: func(lines []byte) error {
		_, err := w.Write(lines)
		flush()
		return err
	}}
	now := time.Now()
	if err := o.frame(stream.Frame{Type: stream.FrameHello, Version: stream.Version, Node: a.NodeName, Time: &now}); err != nil {
		return err
	}
	state := *req
	state.Topics, state.Have = nil, nil
	parts, ctx := errgroup.WithContext(ctx)
	for _, name := range req.Topics {
		switch {
		case a.local(name) && a.own(req.Datacenter):
			parts.Go(func() error { return a.follow(ctx, req.Token, name, o) })
		default:
			state.Topics = append(state.Topics, name)
			if slices.Contains(req.Have, name) {
				state.Have = append(state.Have, name)
			}
		}
	}
	if len(state.Topics) > 0 {
		parts.Go(func() error {
			if a.Hub != nil && a.own(req.Datacenter) {
				return a.Serve(ctx, &state, func(lines []byte) error { _, err := o.Write(lines); return err })
			}
			err := a.Upstream(ctx, &state, func(lines []byte) error { _, err := o.Write(lines); return err })
			if err == nil {
				err = failure.New(failure.Unavailable, "the server ended the stream")
			}
			return err
		})
	}
	parts.Go(func() error { return a.beat(ctx, req, o) })
	err := parts.Wait()
	if err == nil || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	_ = o.frame(stream.Frame{Type: stream.FrameEnd, Reason: err.Error()}) // an error does not matter: the stream ends in any case
	return nil
}

// beat sends frames on an idle stream, and ends the stream when its token becomes invalid.
func (a *API) beat(ctx context.Context, req *Request, o *out) error {
	tick := time.NewTicker(beatPause)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case now := <-tick.C:
			if err := a.valid(ctx, req); err != nil {
				return err
			}
			if o.silent(now) {
				if err := o.frame(stream.Frame{Type: stream.FrameBeat, Time: &now}); err != nil {
					return err
				}
			}
		}
	}
}

// Serve sends topics of a request, on a server, until ctx ends or send fails. An agent of this datacenter requests only
// topics of the state.
func (a *API) Serve(ctx context.Context, req *Request, send func(lines []byte) error) error {
	if a.Hub == nil {
		return failure.New(failure.Unsupported, "this agent is not a server")
	}
	if !a.own(req.Datacenter) {
		return a.Upstream(ctx, req, send)
	}
	auth, err := a.Authz.Resolve(ctx, req.Token)
	if err != nil {
		return err
	}
	o := &out{write: send}
	parts, ctx := errgroup.WithContext(ctx)
	if req.Datacenter != "" {
		parts.Go(func() error { return a.beat(ctx, req, o) }) // so that the agent in the other datacenter gets frames
	}
	var want []stream.Want
	hidden := authz.CanReadNone(auth, authz.Key, authz.Node, authz.Service)
	for _, name := range req.Topics {
		if a.local(name) {
			parts.Go(func() error { return a.follow(ctx, req.Token, name, o) })
			continue
		}
		if name == raftTopic {
			parts.Go(func() error { return a.followRaft(ctx, req.Token, o) })
			continue
		}
		t, err := a.topicOf(name)
		if err != nil {
			return err
		}
		want = append(want, stream.Want{Topic: t, Have: slices.Contains(req.Have, name), Hidden: hidden})
	}
	if len(want) > 0 {
		parts.Go(func() error {
			if err := a.Complete(ctx); err != nil {
				return err
			}
			return a.Hub.Read(ctx, req.From, want, &sink{o, auth})
		})
	}
	return parts.Wait()
}

// sink is the hub's view of a stream.
type sink struct {
	*out
	auth authz.Authorizer
}

// See implements stream.Sink.
func (s *sink) See(g any) bool {
	who, ok := g.(endpoint.Guard)
	return ok && who.Visible(s.auth)
}

// Rights implements stream.Sink.
func (s *sink) Rights() uint64 {
	if set, ok := s.auth.(interface{ Revision() uint64 }); ok {
		return set.Revision()
	}
	return 0 // access control is off, or refuses nothing yet
}

// Write implements stream.Sink.
func (s *sink) Write(lines []byte) error {
	_, err := s.out.Write(lines)
	return err
}

// Flush implements stream.Sink. It does nothing, because every write is flushed.
func (s *sink) Flush() error { return nil }
