// Package coordinateapi serves /v1/coordinate and runs the leader task that writes network coordinate updates to the
// log.
//
// The leader acknowledges an update immediately and batches it with others. However many agents send updates, the log
// gets few entries, and none for no-op updates or for nodes that are not in the catalog. Pending updates are lost when
// the leader loses leadership; agents check whether their coordinate was stored, and resend it.
//
// The WAN coordinates of servers are not stored: each server gets them from the WAN pool.
//
// Source: the public documentation of the coordinate HTTP API.
package coordinateapi

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Config holds what the endpoint needs from its agent.
type Config struct {
	// Datacenters returns the server coordinates of each known datacenter, in response order. It must not block.
	Datacenters func() []Datacenter
	// Disabled makes every route respond with 401, on the agent that receives the request.
	Disabled bool
}

type coordinateAPI struct {
	endpoint.Deps
	Config

	mu sync.Mutex
	// pending holds the latest unwritten update for each node and segment; arrived signals the first one. Both are nil
	// on a server that is not the leader.
	pending map[coordinateKey]*coordinate.Entry
	arrived chan struct{}
}

// New returns the coordinate endpoint.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	d.Logger = d.Logger.With(logging.KeyComponent, "agent.coordinates")
	a := &coordinateAPI{Deps: d, Config: c}
	return endpoint.Endpoint{Routes: a.routes(), Tasks: []leader.Task{{Name: "coordinates", Run: a.runBatchWriter}}}
}

// coordinateKey identifies a coordinate: node and segment.
type coordinateKey struct{ node, segment string }

// Datacenter contains the coordinates of a datacenter's servers. The fields are those of the public
// API.
type Datacenter struct {
	Datacenter string
	// AreaID is always "wan".
	AreaID      string
	Coordinates []Entry
}

// Entry is the coordinate of a node in the format of the public API.
type Entry struct {
	Node    string
	Segment string
	Coord   *coordinate.Coordinate
}

func (a *coordinateAPI) routes() []httpapi.Route {
	routes := []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/coordinate/datacenters", Where: httpapi.Server, Handle: a.handleListWANCoordinates, Public: true, Unscoped: true},
		{Method: http.MethodGet, Pattern: "/v1/coordinate/nodes", Where: httpapi.Server, Handle: a.handleListCoordinates, Unscoped: true},
		{Method: http.MethodGet, Pattern: "/v1/coordinate/node/{node}", Where: httpapi.Server, Handle: a.handleGetNodeCoordinates, Unscoped: true},
		{Method: http.MethodPut, Pattern: "/v1/coordinate/update", Where: httpapi.Leader, DatacenterOf: endpoint.DatacenterFromBody, Handle: a.handleEnqueueCoordinate},
	}
	if a.Disabled {
		for i := range routes {
			routes[i].Where, routes[i].DatacenterOf, routes[i].Handle = httpapi.Local, nil, handleDisabled
		}
	}
	return routes
}

func handleDisabled(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	return nil, &httpapi.StatusError{Status: http.StatusUnauthorized, Text: failure.TextCoordinatesDisabled}
}

func (a *coordinateAPI) handleListWANCoordinates(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	list := a.Datacenters()
	if list == nil {
		list = []Datacenter{}
	}
	return &httpapi.Response{Body: list}, nil
}

func (a *coordinateAPI) handleListCoordinates(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.serveCoordinates(ctx, r, coordinate.Entries)
}

func (a *coordinateAPI) handleGetNodeCoordinates(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name := r.PathValue("node")
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Node, name, authz.Read); err != nil {
		return nil, err
	}
	resp, err := a.serveCoordinates(ctx, r, func(ws store.WatchSet, tx *store.Txn) ([]*coordinate.Entry, query.Result, error) {
		return coordinate.NodeEntries(ws, tx, name)
	})
	if err == nil && len(resp.Body.([]Entry)) == 0 {
		resp.Status, resp.Body = http.StatusNotFound, nil
	}
	return resp, err
}

// serveCoordinates responds with the coordinates that read returns, filtered by the requested segment and by
// permissions.
func (a *coordinateAPI) serveCoordinates(ctx context.Context, r *httpapi.Request, read func(store.WatchSet, *store.Txn) ([]*coordinate.Entry, query.Result, error)) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var found []*coordinate.Entry
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		found, res, err = read(ws, tx)
		return res, err
	})
	resp := &httpapi.Response{Meta: &meta}
	if err != nil {
		return resp, err
	}
	segment, hasSegment := r.Query.Get("segment"), r.Has("segment")
	rows := make([]Entry, 0, len(found))
	for _, e := range found {
		if r.Visible(auth.Allow(authz.Node, e.Node, authz.Read)) && (!hasSegment || e.Segment == segment) {
			rows = append(rows, Entry{Node: e.Node, Segment: e.Segment, Coord: &e.Coord})
		}
	}
	resp.Body = rows
	return resp, nil
}

// updateBody is the body of an update. Coord is a pointer, to distinguish a missing one from one
// without fields.
type updateBody struct {
	Datacenter string // the request has been forwarded there
	Node       string
	Segment    string
	Partition  string
	Coord      json.RawMessage
}

func (a *coordinateAPI) handleEnqueueCoordinate(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	e, err := parseUpdate(r)
	if err != nil {
		return nil, err
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Node, e.Node, authz.Write); err != nil {
		return nil, err
	}
	return nil, a.enqueueUpdate(e)
}

// maxKeyBytes limits the combined length of the node and segment names. The store rejects very long keys, which would
// also fail all other updates in the same log entry.
const maxKeyBytes = 4096

func parseUpdate(r *httpapi.Request) (*coordinate.Entry, error) {
	var body updateBody
	if err := r.DecodeBody(&body, false); err != nil {
		return nil, err
	}
	switch {
	case len(body.Node)+len(body.Segment) > maxKeyBytes:
		return nil, failure.Newf(failure.BadRequest, "Combined length of Node and Segment exceeds %d bytes", maxKeyBytes)
	case len(body.Coord) == 0 || string(body.Coord) == "null":
		return nil, failure.Newf(failure.BadRequest, "Missing coordinate for node %s: specify Coord with Vec, Error, Adjustment and Height", body.Node)
	}
	e := &coordinate.Entry{Node: body.Node, Segment: body.Segment}
	inner := httpapi.Request{Body: body.Coord}
	if err := inner.DecodeBody(&e.Coord, false); err != nil {
		return nil, err
	}
	if err := e.Coord.Validate(); err != nil {
		return nil, failure.Newf(failure.Invalid, "node %s: %w", e.Node, err)
	}
	return e, nil
}
