// Package eventapi serves the routes for events: small messages that clients send to all agents of a datacenter, or to
// those whose node and services match filters.
//
// Gossip delivers an event at most once, and the order differs between agents. An agent that is down misses it. Each
// agent keeps the last events that it received.
//
// Source: the public documentation of the event HTTP API.
package eventapi

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

const (
	// gossipEventPrefix precedes the name of an event in gossip.
	gossipEventPrefix = "consul:event:"
	// maxEvents is the number of events that an agent keeps.
	maxEvents = 256
)

// Service is an instance of a service on the agent's node, for the filters of events.
type Service struct {
	ID   string
	Tags []string
}

// API contains the dependencies of the routes.
type API struct {
	// Fire sends a gossip event to all agents of the datacenter, including this one.
	Fire func(name string, payload []byte) error
	// Services returns the services on the agent's node.
	Services   func() []Service
	NodeName   string
	Datacenter string
	Authz      authz.Resolver
	Logger     *slog.Logger
	// DefaultWait is the timeout of a blocking query that specifies none; MaxWait is the longest that it can specify.
	DefaultWait, MaxWait time.Duration

	received watchable.Value[[]*Event] // oldest first; replaced, never modified
}

// Event is an event in the format of the public API.
type Event struct {
	ID            string
	Name          string
	Payload       []byte
	NodeFilter    string
	ServiceFilter string
	TagFilter     string
	// Version is always 1.
	Version int
	// LTime is gossip's Lamport time; 0 in the response to the sender.
	LTime uint64
}

// blockingIndex returns the value of X-Consul-Index for a list that ends with this event. Clients calculate it,
// too, to find the events that are new to them.
func (e *Event) blockingIndex() uint64 {
	id, err := uuid.Parse(e.ID)
	if err != nil {
		return 1
	}
	return binary.BigEndian.Uint64(id[:8]) ^ binary.BigEndian.Uint64(id[8:])
}

// Routes returns the routes.
func (a *API) Routes() []httpapi.Route {
	return []httpapi.Route{
		{Method: http.MethodPut, Pattern: "/v1/event/fire/{name}", Where: httpapi.Local, WhereOf: a.firePlacement, Handle: a.handleFireEvent, RawBody: true},
		{Method: http.MethodGet, Pattern: "/v1/event/list", Where: httpapi.Local, Handle: a.handleListEvents},
	}
}

// firePlacement returns where an event is fired: on this agent, or on a server in another datacenter.
func (a *API) firePlacement(r *httpapi.Request) httpapi.Placement {
	if dc := r.Options.Datacenter; dc != "" && !strings.EqualFold(dc, a.Datacenter) {
		return httpapi.Server
	}
	return httpapi.Local
}

func (a *API) handleFireEvent(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	e := &Event{
		Name: r.PathValue("name"), NodeFilter: r.Query.Get("node"), ServiceFilter: r.Query.Get("service"), TagFilter: r.Query.Get("tag"), Version: 1,
	}
	if len(r.Body) > 0 {
		e.Payload = r.Body
	}
	if e.Name == "" {
		return nil, failure.New(failure.BadRequest, "Missing name")
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Event, e.Name, authz.Write); err != nil {
		return nil, err
	}
	if e.TagFilter != "" && e.ServiceFilter == "" {
		return nil, failure.New(failure.Invalid, "Cannot provide tag filter without service filter")
	}
	if _, err := compileFilters(e); err != nil {
		return nil, failure.Wrap(failure.Invalid, err)
	}
	id := uuid.New()
	e.ID = id.String()
	b, err := codec.Encode(&message{ID: id, Payload: e.Payload, Node: e.NodeFilter, Service: e.ServiceFilter, Tag: e.TagFilter})
	if err != nil {
		return nil, err
	}
	if err := a.Fire(gossipEventPrefix+e.Name, b); err != nil {
		return nil, failure.Newf(failure.Invalid, "error broadcasting event: %w", err)
	}
	return &httpapi.Response{Body: e}, nil
}

// Receive adds a gossip event to the list if it carries an event for this node. It does not block.
func (a *API) Receive(name string, payload []byte, ltime uint64) {
	name, ok := strings.CutPrefix(name, gossipEventPrefix)
	if !ok {
		return
	}
	var m message
	if err := codec.Decode(payload, &m); err != nil {
		a.Logger.Warn("ignoring user event that failed to decode", "event", name, logging.KeyError, err)
		return
	}
	e := &Event{
		ID: uuid.UUID(m.ID).String(), Name: name, Payload: m.Payload, NodeFilter: m.Node, ServiceFilter: m.Service, TagFilter: m.Tag, Version: 1, LTime: ltime,
	}
	f, err := compileFilters(e)
	if err != nil {
		a.Logger.Warn("ignoring user event with an invalid filter", "event", name, logging.KeyError, err)
		return
	}
	if !f.matchesNodeAndServices(a.NodeName, a.Services) {
		return
	}
	a.received.Update(func(all []*Event) []*Event {
		return append(slices.Clone(all[max(0, len(all)+1-maxEvents):]), e)
	})
}

// filters are the compiled filters of an event; nil matches everything.
type filters struct{ node, service, tag *regexp.Regexp }

func compileFilters(e *Event) (f filters, err error) {
	for _, x := range []struct {
		name, text string
		into       **regexp.Regexp
	}{{"node", e.NodeFilter, &f.node}, {"service", e.ServiceFilter, &f.service}, {"tag", e.TagFilter, &f.tag}} {
		if x.text == "" {
			continue
		}
		if *x.into, err = regexp.Compile(x.text); err != nil {
			return f, fmt.Errorf("Invalid %s filter: %w", x.name, err) //nolint:staticcheck // text of the public API
		}
	}
	return f, nil
}

// matchesNodeAndServices reports whether the node matches and, if there is a service filter, one of its services does
// too.
func (f *filters) matchesNodeAndServices(node string, services func() []Service) bool {
	if f.node != nil && !f.node.MatchString(node) {
		return false
	}
	return f.service == nil || slices.ContainsFunc(services(), func(s Service) bool {
		return f.service.MatchString(s.ID) && (f.tag == nil || slices.ContainsFunc(s.Tags, f.tag.MatchString))
	})
}

func (a *API) handleListEvents(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	wait := r.Options.MaxWait
	if wait <= 0 {
		wait = a.DefaultWait
	}
	wait = min(wait, a.MaxWait)
	timeout := time.NewTimer(wait + rand.N(wait/16+1))
	defer timeout.Stop()
	name, blocks := r.Query.Get("name"), r.Options.MinIndex != 0
	for {
		all, changed := a.received.Watch()
		events, index := []*Event{}, uint64(1) // an empty list is [], not null
		for _, e := range all {
			if (name == "" || e.Name == name) && r.Visible(auth.Allow(authz.Event, e.Name, authz.Read)) {
				events, index = append(events, e), e.blockingIndex()
			}
		}
		if !blocks || index != r.Options.MinIndex {
			return newListResponse(events, index), nil
		}
		select {
		case <-changed:
		case <-timeout.C:
			blocks = false
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// newListResponse returns a list of events with its index, which is not a Raft index and does not increase. Other
// headers about the cluster's state would be wrong.
func newListResponse(events []*Event, index uint64) *httpapi.Response {
	return &httpapi.Response{Body: events, Header: http.Header{api.IndexHeader: {strconv.FormatUint(index, 10)}}}
}
