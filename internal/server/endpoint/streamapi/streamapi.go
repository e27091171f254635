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

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/connlimit"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Path is the stream route.
const Path = "/v1/ctl/stream"

// noBufferingHeader makes proxies, such as nginx, send each frame to the client immediately.
var noBufferingHeader = http.Header{
	"X-Accel-Buffering":      {"no"},
	"Cache-Control":          {"no-store, no-transform"},
	"X-Content-Type-Options": {"nosniff"},
}

// Limits for a single stream, and for all streams of an agent.
const (
	MaxTopics  = 64
	MaxStreams = 1024
	// maxTenantStreams applies to all callers without operator:write together, so that operators can always open a
	// stream. Of these, each token is limited to maxTokenStreams, and all callers without a valid token together to
	// maxAnonymousStreams.
	maxTenantStreams    = 768
	maxTokenStreams     = 256
	maxAnonymousStreams = 32
)

// heartbeatInterval is the maximum time without a frame.
const heartbeatInterval = 5 * time.Second

// API is the stream endpoint. All fields are required, except that a client agent has no Permissions, Hub, WaitForState
// or Raft.
type API struct {
	NodeName    string
	Authz       authz.Resolver
	Permissions httpapi.PermissionsVersionFunc
	// Local contains the topics of this agent.
	Local Local
	// StateTopics contains the topics of the replicated state, by resource.
	StateTopics []endpoint.Topics
	// Hub serves the state topics. It is used only after WaitForState has returned without an error, because until then
	// the state may lack data that other servers have. Raft is the source of the raft topic.
	Hub          *stream.Hub
	WaitForState func(ctx context.Context) error
	Raft         Raft
	// Upstream requests topics from a server (one in the requested datacenter, if this agent is itself a server) and
	// calls receive with whole lines, until ctx is canceled, receive fails or the connection is lost.
	Upstream func(ctx context.Context, req *Request, receive func(lines []byte) error) error
	// CheckReachable returns an error if no server of a datacenter responds.
	CheckReachable func(ctx context.Context, datacenter string) error

	streams connlimit.Quota
}

// Routes returns the endpoint's routes.
func (a *API) Routes() []httpapi.Route {
	return []httpapi.Route{{Method: http.MethodGet, Pattern: Path, Where: httpapi.Local, Handle: a.handleOpenStream}}
}

// handleOpenStream responds with a stream of the requested topics.
func (a *API) handleOpenStream(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	req := &Request{From: r.Query.Get("from"), Token: r.Options.Token}
	for _, list := range r.Query["topics"] {
		if n := len(req.Topics) + strings.Count(list, ",") + 1; n > MaxTopics {
			return nil, newTooManyTopicsError(n)
		}
		req.Topics = append(req.Topics, strings.Split(list, ",")...)
	}
	req.Have = r.Query["have"]
	req.Topics = append(append(req.Topics, r.Query["topic"]...), req.Have...)
	slices.Sort(req.Topics)
	req.Topics = slices.Compact(req.Topics)
	if len(req.Topics) == 0 {
		return nil, failure.New(failure.BadRequest, "no topics specified; use topic=services or topic=kv:app/ for one topic, "+
			"or topics=members,raft for several (see docs/reference/stream.md)")
	}
	if len(req.Topics) > MaxTopics {
		return nil, newTooManyTopicsError(len(req.Topics))
	}
	var limit time.Duration
	if text := r.Query.Get("for"); text != "" {
		var err error
		if limit, err = time.ParseDuration(text); err != nil || limit <= 0 {
			return nil, failure.Newf(failure.BadRequest, "invalid duration for=%s: use a value such as for=2s", text)
		}
	}
	if dc := r.Options.Datacenter; !a.isLocalDatacenter(dc) {
		req.Datacenter = strings.ToLower(dc)
		if err := a.CheckReachable(ctx, req.Datacenter); err != nil {
			return nil, err
		}
	}
	for _, name := range req.Topics {
		if !a.isAgentTopic(name) && name != raftTopic {
			if _, err := a.lookupStateTopic(name); err != nil {
				return nil, err
			}
		}
	}
	if err := a.validateTokenIfLocalDC(ctx, req); err != nil {
		return nil, err
	}
	quotas := a.quotasForToken(ctx, req.Token)
	release, err := a.acquireQuotas(quotas)
	if err != nil {
		return nil, err
	}
	release() // only for the status: Stream is not called for every response
	return &httpapi.Response{ContentType: "application/x-ndjson", Header: noBufferingHeader, Stream: func(ctx context.Context, w io.Writer) error {
		release, err := a.acquireQuotas(quotas)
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
		return a.writeStream(ctx, req, w)
	}}, nil
}

func newTooManyTopicsError(n int) error {
	return failure.Newf(failure.BadRequest, "%d topics exceed the limit of %d per stream; open another stream", n, MaxTopics)
}

// quota limits the streams of a group of callers.
type quota struct {
	callers string // for messages
	limit   int64
}

// quotasForToken returns the limits that apply to a token. A token known only to another datacenter counts as
// anonymous.
func (a *API) quotasForToken(ctx context.Context, token string) []quota {
	all := quota{"on this agent", MaxStreams}
	perCaller := quota{"without a token", maxAnonymousStreams}
	auth, err := a.Authz.Resolve(ctx, token)
	if err != nil {
		authz.Delegate(ctx) // to the other datacenter
	} else if _, permissive := auth.(authz.Lenient); permissive || auth.Allow(authz.Operator, "", authz.Write) {
		return []quota{all}
	} else if s, ok := auth.(authz.Subject); ok && s.Subject() != "" && s.Subject() != api.AnonymousAccessorID {
		perCaller = quota{"for token " + s.Subject(), maxTokenStreams}
	}
	return []quota{perCaller, {"for tokens without operator:write", maxTenantStreams}, all}
}

// acquireQuotas counts a stream against all quotas, or fails with RateLimited and counts it against none.
func (a *API) acquireQuotas(quotas []quota) (release func(), err error) {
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

// isLocalDatacenter reports whether dc is empty or the local agent's datacenter.
func (a *API) isLocalDatacenter(dc string) bool {
	return dc == "" || strings.EqualFold(dc, a.Local.Datacenter())
}

// validateTokenIfLocalDC fails if a request's token is invalid. A token for another datacenter may be valid only there,
// so a server there checks it.
func (a *API) validateTokenIfLocalDC(ctx context.Context, req *Request) error {
	if !a.isLocalDatacenter(req.Datacenter) {
		return nil
	}
	_, err := a.Authz.Resolve(ctx, req.Token)
	return err
}

// lookupStateTopic returns the state topic for a name such as "services" or "kv:app/".
func (a *API) lookupStateTopic(name string) (stream.Topic, error) {
	known := []string{"members", "members:wan", "raft"}
	for _, resource := range a.StateTopics {
		if resource.Parse == nil {
			continue
		}
		if t, ok, err := resource.Parse(name); ok {
			return t, err
		}
		known = append(known, resource.Names...)
	}
	return stream.Topic{}, failure.Newf(failure.BadRequest, "unknown topic %q: valid topics are %s and log:LEVEL", name, strings.Join(known, ", "))
}

// frameWriter serializes the lines that a stream's goroutines write.
type frameWriter struct {
	mu        sync.Mutex
	write     func([]byte) error
	lastWrite time.Time
}

// Write implements io.Writer for whole lines.
func (o *frameWriter) Write(lines []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lastWrite = time.Now()
	return len(lines), o.write(lines)
}

func (o *frameWriter) writeFrame(f stream.Frame) error {
	_, err := o.Write(f.Append(nil))
	return err
}

// isIdle reports whether nothing has been written for heartbeatInterval.
func (o *frameWriter) isIdle(now time.Time) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return now.Sub(o.lastWrite) >= heartbeatInterval-heartbeatInterval/10
}

// writeStream writes an HTTP client's stream until ctx is canceled or one of its goroutines fails.
func (a *API) writeStream(ctx context.Context, req *Request, w io.Writer) error {
	flush := func() {}
	if f, ok := w.(httpapi.Flusher); ok {
		flush = f.Flush
	}
	o := &frameWriter{write: func(lines []byte) error {
		_, err := w.Write(lines)
		flush()
		return err
	}}
	now := time.Now()
	if err := o.writeFrame(stream.Frame{Type: stream.FrameHello, Version: stream.Version, Node: a.NodeName, Time: &now}); err != nil {
		return err
	}
	state := *req
	state.Topics, state.Have = nil, nil
	group, ctx := errgroup.WithContext(ctx)
	for _, name := range req.Topics {
		switch {
		case a.isAgentTopic(name) && a.isLocalDatacenter(req.Datacenter):
			group.Go(func() error { return a.streamAgentTopic(ctx, req.Token, name, o) })
		default:
			state.Topics = append(state.Topics, name)
			if slices.Contains(req.Have, name) {
				state.Have = append(state.Have, name)
			}
		}
	}
	if len(state.Topics) > 0 {
		group.Go(func() error {
			if a.Hub != nil && a.isLocalDatacenter(req.Datacenter) {
				return a.Serve(ctx, &state, func(lines []byte) error { _, err := o.Write(lines); return err })
			}
			err := a.Upstream(ctx, &state, func(lines []byte) error { _, err := o.Write(lines); return err })
			if err == nil {
				err = failure.New(failure.Unavailable, "the server closed the stream")
			}
			return err
		})
	}
	group.Go(func() error { return a.heartbeatAndRecheckToken(ctx, req, o) })
	err := group.Wait()
	if err == nil || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return nil
	}
	_ = o.writeFrame(stream.Frame{Type: stream.FrameEnd, Reason: err.Error()}) // an error does not matter: the stream is closed anyway
	return nil
}

// heartbeatAndRecheckToken sends frames on an idle stream, and closes the stream when its token becomes invalid.
func (a *API) heartbeatAndRecheckToken(ctx context.Context, req *Request, o *frameWriter) error {
	tick := time.NewTicker(heartbeatInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case now := <-tick.C:
			if err := a.validateTokenIfLocalDC(ctx, req); err != nil {
				return err
			}
			if o.isIdle(now) {
				if err := o.writeFrame(stream.Frame{Type: stream.FrameBeat, Time: &now}); err != nil {
					return err
				}
			}
		}
	}
}

// Serve sends a request's topics, on a server, until ctx is canceled or send fails. An agent in this datacenter
// requests only state topics.
func (a *API) Serve(ctx context.Context, req *Request, send func(lines []byte) error) error {
	if a.Hub == nil {
		return failure.New(failure.Unsupported, "this agent is not a server")
	}
	if !a.isLocalDatacenter(req.Datacenter) {
		return a.Upstream(ctx, req, send)
	}
	auth, err := a.Authz.Resolve(ctx, req.Token)
	if err != nil {
		return err
	}
	o := &frameWriter{write: send}
	group, ctx := errgroup.WithContext(ctx)
	if req.Datacenter != "" {
		group.Go(func() error { return a.heartbeatAndRecheckToken(ctx, req, o) }) // so that the agent in the other datacenter gets frames
	}
	var want []stream.Subscription
	hidden := authz.CanReadNone(auth, authz.Key, authz.Node, authz.Service)
	for _, name := range req.Topics {
		if a.isAgentTopic(name) {
			group.Go(func() error { return a.streamAgentTopic(ctx, req.Token, name, o) })
			continue
		}
		if name == raftTopic {
			group.Go(func() error { return a.streamRaftStatus(ctx, req.Token, o) })
			continue
		}
		t, err := a.lookupStateTopic(name)
		if err != nil {
			return err
		}
		want = append(want, stream.Subscription{Topic: t, HasRows: slices.Contains(req.Have, name), Hidden: hidden})
	}
	if len(want) > 0 {
		group.Go(func() error {
			if err := a.WaitForState(ctx); err != nil {
				return err
			}
			return a.Hub.Read(ctx, req.From, want, &sink{o, auth})
		})
	}
	return group.Wait()
}

// sink is the hub's view of a stream.
type sink struct {
	*frameWriter
	auth authz.Authorizer
}

// CanSee implements stream.Sink.
func (s *sink) CanSee(g any) bool {
	guard, ok := g.(endpoint.Guard)
	return ok && guard.Visible(s.auth)
}

// PermissionsID implements stream.Sink.
func (s *sink) PermissionsID() uint64 {
	if set, ok := s.auth.(interface{ Revision() uint64 }); ok {
		return set.Revision()
	}
	return 0 // ACLs are disabled, or deny nothing yet
}

// Write implements stream.Sink.
func (s *sink) Write(lines []byte) error {
	_, err := s.frameWriter.Write(lines)
	return err
}

// Flush implements stream.Sink. It does nothing, because every write is flushed.
func (s *sink) Flush() error { return nil }
