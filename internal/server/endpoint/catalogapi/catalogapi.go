// Package catalogapi is the edge of the catalog: the HTTP routes that register and return nodes,
// services and checks.
//
// It decodes requests, checks permissions, filters, and converts rows to the format of the public
// API; the rules of the catalog are in package catalog. Rows that a token may not read are omitted
// silently, and a node that is hidden or does not exist is returned as null with status 200,
// because clients rely on both. Lists are never null.
//
// The service "consul" is reserved for the servers: the leader registers it for each of them.
// Registering or deregistering it over HTTP is refused with status 400.
//
// Lists of objects on nodes are sorted by the distance of the nodes if the request has the
// parameter "near". Distances are those at the time of the response: a change of a distance does
// not wake blocking queries and moves no index.
//
// Requests for a service or a node with the parameter "peer" return what another cluster exports; lists with "peer" are empty.
// Package view caches responses on agents and
// implements the parameter cached; it selects rows with the functions of this package ([Found]), so
// that its responses equal those of a server.
//
// Source: the public documentation of the catalog's and health's HTTP API.
package catalogapi

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/bodycache"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/filter"
)

// Config contains what the edge needs to know about its agent.
type Config struct {
	// Datacenters returns the known datacenters, nearest first, including the agent's own. It must
	// not block.
	Datacenters func() []string
	// Member, if set, returns the node id and address of the gossip member with a node name, and
	// whether it is alive; the address is empty if there is no such member. It must not block.
	Member func(node string) (id, address string, alive bool)
	// Hint, if set, is called with the name of a node whose agent should check for removed services
	// soon. It must not block, and may fail, because agents also check periodically.
	Hint func(node string)
	// Imported, if set, returns the head of a service that another cluster exports to this one, and a function that reads its
	// instances; nil if there is none.
	Imported func(ws store.WatchSet, tx *store.Txn, peer, service string) (*catalog.Head, func() []catalog.Health, query.Result, error)
	// ImportedMesh returns the gateways through which the mesh reaches a service of another cluster.
	ImportedMesh func(ws store.WatchSet, tx *store.Txn, peer, service string) ([]catalog.Health, query.Result, error)
	// ImportedNode, if set, returns a node of another cluster with the services on it that are exported to this one, or nil.
	ImportedNode func(ws store.WatchSet, tx *store.Txn, peer, node string) (*catalog.Node, []*catalog.Service, query.Result, error)
	// Mesh, if set, has the parts of responses that depend on configuration entries.
	Mesh Mesh
}

type api struct {
	endpoint.Deps
	Config
	bodies bodies
	lists  bodycache.Cache[string, catalog.Content] // complete lists by name
}

// New returns the edge. Nodes are registered in the datacenter of d.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &api{Deps: d, Config: c}
	return endpoint.Endpoint{Module: catalog.Module(), Routes: a.routes(), Tasks: []leader.Task{{Name: "removed services", Run: a.forget}}, Topics: topics()}
}

func (a *api) routes() []httpapi.Route {
	routes := []httpapi.Route{
		{Pattern: "/v1/catalog/nodes", Handle: a.nodes, Unscoped: true, Addresses: true},
		{Pattern: "/v1/catalog/node/{node}", Handle: a.node, Addresses: true},
		{Pattern: "/v1/catalog/node-services/{node}", Handle: a.nodeServiceList, Addresses: true},
		{Pattern: "/v1/catalog/services", Handle: a.services},
		{Pattern: "/v1/catalog/service/{service}", Handle: a.service, Addresses: true},
		{Pattern: "/v1/catalog/connect/{service}", Handle: a.connect, Addresses: true},
		{Pattern: "/v1/health/node/{node}", Handle: a.nodeChecks},
		{Pattern: "/v1/health/checks/{service}", Handle: a.serviceChecks},
		{Pattern: "/v1/health/service/{service}", Handle: a.serviceHealth, Addresses: true},
		{Pattern: "/v1/health/connect/{service}", Handle: a.connectHealth, Addresses: true},
		{Pattern: "/v1/health/ingress/{service}", Handle: a.ingressHealth, Addresses: true},
		{Pattern: "/v1/health/state/{state}", Handle: a.checksInState},
	}
	for i := range routes {
		routes[i].Consistency, routes[i].Discovery = true, true
	}
	routes = append(routes, httpapi.Route{Pattern: "/v1/catalog/datacenters", Handle: a.datacenters, Public: true, Unscoped: true})
	for i := range routes {
		routes[i].Method, routes[i].Where, routes[i].Cacheable = http.MethodGet, httpapi.Server, true
	}
	writes := authz.Permissions(authz.Write, authz.Service, authz.Node)
	return append(routes,
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/removed/{node}", Where: httpapi.Server, Handle: a.removedOf},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/member/{node}", Where: httpapi.Leader, Handle: a.member},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/mesh-gateways", Where: httpapi.Server, Consistency: true, Discovery: true, Handle: a.gatewayHealth},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/services", Where: httpapi.Server, Consistency: true, Discovery: true, Handle: a.summaries},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/visibility", Where: httpapi.Server, Handle: a.visibility},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/critical", Where: httpapi.Server, Handle: a.criticalChecks},
		httpapi.Route{Method: http.MethodPut, Pattern: "/v1/ctl/catalog", Where: httpapi.Leader, Permissions: writes, Handle: a.several},
		httpapi.Route{Method: http.MethodPut, Pattern: "/v1/ctl/catalog/degrade", Where: httpapi.Leader, Permissions: writes, Handle: a.degrade},
		httpapi.Route{Method: http.MethodPut, Pattern: "/v1/catalog/register", Where: httpapi.Leader, DatacenterOf: namedDatacenter, Permissions: writes, Handle: a.register},
		httpapi.Route{Method: http.MethodPut, Pattern: "/v1/catalog/deregister", Where: httpapi.Leader, DatacenterOf: namedDatacenter, Permissions: writes, Handle: a.deregister},
	)
}

var (
	errMissingNode    = failure.New(failure.BadRequest, failure.TextMissingNode)
	errMissingService = failure.New(failure.BadRequest, failure.TextMissingService)
	errMissingState   = failure.New(failure.BadRequest, "Missing check state")
	errPeerAndGroup   = failure.New(failure.BadRequest, "Cannot specify both ?peer and a sameness group: ask for one of them")
)

func (a *api) datacenters(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	return &httpapi.Response{Body: listed(a.Datacenters())}, nil
}

// selection contains the filters of a request and the permissions of its token.
type selection[Row any] struct {
	filter *filter.Filter[Row]
	auth   authz.Authorizer
	req    *httpapi.Request
	peer   bool // the request is for another cluster
	// imported is true if the rows are those of the other cluster. Otherwise a request for one returns nothing.
	imported bool
	// readsImported is true if the token may read such rows.
	readsImported bool
}

// selecting parses the selection of a request. Row is the public type that filters apply to.
func selecting[Row any](ctx context.Context, a *api, r *httpapi.Request) (selection[Row], error) {
	peer := r.Query.Get("peer") != ""
	if peer && (r.Query.Get("sameness-group") != "" || r.Query.Get("sg") != "") {
		return selection[Row]{}, errPeerAndGroup
	}
	f, err := filter.Compile[Row](r.Query.Get("filter"))
	if err != nil {
		return selection[Row]{}, failure.Wrap(failure.Invalid, err)
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return selection[Row]{}, err
	}
	return selection[Row]{filter: f, auth: auth, req: r, peer: peer, readsImported: peer && MayReadImported(auth)}, nil
}

func (s *selection[Row]) mayReadNode(node string) bool { return s.mayRead(authz.Node, node) }

func (s *selection[Row]) mayReadService(service string) bool {
	return s.mayRead(authz.Service, service)
}

func (s *selection[Row]) mayRead(of authz.Resource, name string) bool {
	if s.peer {
		return s.imported && s.req.Visible(s.readsImported)
	}
	return s.req.Visible(s.auth.Allow(of, name, authz.Read))
}

func (s *selection[Row]) mayReadInstance(in catalog.Instance) bool {
	return s.mayReadNode(in.Node.Node) && s.mayReadService(in.Service.Service)
}

// MayReadImported reports whether a token may read the services of other clusters, for which there are no rules: it must be
// able to write a service, so that it may have a use for others, or to read all services and nodes. It examines all rules of
// the token.
func MayReadImported(auth authz.Authorizer) bool {
	if auth.AllowPrefix(authz.Service, "", authz.Read) && auth.AllowPrefix(authz.Node, "", authz.Read) {
		return true
	}
	below, ok := auth.(authz.Below)
	return ok && below.AllowBelow(authz.Service, "", authz.Write)
}

func (a *api) nodes(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	sel, err := selecting[nodeFields](ctx, a, r)
	if err != nil {
		return nil, err
	}
	var nodes []*catalog.Node
	var here coordinate.Origin
	return respond(ctx, a, &sel, listing{"nodes", []string{catalog.TableNodes}}, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		if nodes, res, err = catalog.Nodes(ws, tx); err != nil {
			return res, err
		}
		here, err = near(tx, r)
		return res, err
	}, func() (any, error) {
		wanted := nodeMeta(r)
		rows := kept(nodes, func(n *catalog.Node) bool {
			return sel.mayReadNode(n.Node) && wanted.match(n) && sel.filter.Match((*nodeFields)(n))
		})
		if r.NeedsWANAddresses(a.Datacenter) {
			for i := range rows {
				rows[i] = outsideNode(rows[i])
			}
		}
		return rows, coordinate.Sort(&here, rows, func(n *catalog.Node) string { return n.Node })
	})
}

// onNode reads a node and those of its services that the request selects and the token may read;
// nil if the node is hidden or does not exist.
func (a *api) onNode(ctx context.Context, r *httpapi.Request) (*catalog.Node, []*nodeService, *query.Meta, error) {
	name := r.PathValue("node")
	if name == "" {
		return nil, nil, nil, errMissingNode
	}
	sel, err := selecting[nodeService](ctx, a, r)
	if err != nil {
		return nil, nil, nil, err
	}
	sel.imported = sel.peer && a.ImportedNode != nil
	var node *catalog.Node
	var services []*catalog.Service
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		if sel.imported {
			node, services, res, err = a.ImportedNode(ws, tx, r.Query.Get("peer"), name)
			return res, err
		}
		if node, services, res, err = catalog.NodeServices(ws, tx, name); err == nil && merges(r, a.Mesh) {
			err = mergeAll(ws, tx, a.Mesh, services, &res)
		}
		return res, err
	})
	if err != nil || node == nil || !sel.mayReadNode(node.Node) {
		return nil, nil, &meta, err
	}
	outside := r.NeedsWANAddresses(a.Datacenter)
	rows := make([]*nodeService, 0, len(services))
	for _, s := range services {
		row := newNodeService(s)
		row.PeerName = node.PeerName
		if sel.mayReadService(s.Service) && sel.filter.Match(row) {
			if outside {
				moved := outsideService(s)
				row.Address, row.Port = moved.Address, moved.Port
			}
			rows = append(rows, row)
		}
	}
	if outside {
		node = outsideNode(node)
	}
	return node, rows, &meta, nil
}

func (a *api) node(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	node, rows, meta, err := a.onNode(ctx, r)
	resp := &httpapi.Response{Meta: meta}
	if err != nil {
		return resp, err
	}
	if node == nil {
		resp.Body = (*nodeServices)(nil)
		return resp, nil
	}
	body := &nodeServices{Node: node, Services: make(map[string]*nodeService, len(rows))}
	for _, row := range rows {
		body.Services[row.ID] = row
	}
	resp.Body = body
	return resp, nil
}

func (a *api) nodeServiceList(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	node, rows, meta, err := a.onNode(ctx, r)
	return &httpapi.Response{Meta: meta, Body: &nodeServiceList{Node: node, Services: rows}}, err
}

// services returns the names of the services with their tags. Nodes are read only if the request
// filters by them.
func (a *api) services(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	sel, err := selecting[serviceNode](ctx, a, r)
	if err != nil {
		return nil, err
	}
	wanted := nodeMeta(r)
	if sel.filter == nil && len(wanted) == 0 {
		return a.allServices(ctx, sel)
	}
	var instances []catalog.Instance
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		instances, res, err = catalog.AllInstances(ws, tx)
		return res, err
	})
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	tags := tagsByService{}
	for _, in := range instances {
		if sel.mayReadService(in.Service.Service) && wanted.match(in.Node) && sel.filter.Match(newServiceNode(in)) {
			tags.add(in.Service)
		}
	}
	return &httpapi.Response{Meta: &meta, Body: tags.lists()}, nil
}

func (a *api) allServices(ctx context.Context, sel selection[serviceNode]) (*httpapi.Response, error) {
	var services []*catalog.Service
	return respond(ctx, a, &sel, listing{"services", []string{catalog.TableServices}}, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		services, res, err = catalog.Services(ws, tx)
		return res, err
	}, func() (any, error) {
		tags := tagsByService{}
		for _, s := range services {
			if sel.mayReadService(s.Service) {
				tags.add(s)
			}
		}
		return tags.lists(), nil
	})
}

func (a *api) service(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.instances(ctx, r, catalog.Target{Service: r.PathValue("service")})
}

func (a *api) connect(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.instances(ctx, r, catalog.Target{Service: r.PathValue("service"), Connect: true})
}

func (a *api) nodeChecks(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name := r.PathValue("node")
	if name == "" {
		return nil, errMissingNode
	}
	return a.checks(ctx, r, listing{}, func(ws store.WatchSet, tx *store.Txn) ([]*catalog.Check, query.Result, error) {
		return catalog.NodeChecks(ws, tx, name)
	})
}

func (a *api) serviceChecks(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name, wanted := r.PathValue("service"), nodeMeta(r)
	if name == "" {
		return nil, errMissingService
	}
	return a.checks(ctx, r, listing{}, func(ws store.WatchSet, tx *store.Txn) ([]*catalog.Check, query.Result, error) {
		checks, res, err := catalog.ServiceChecks(ws, tx, name)
		if err != nil || len(wanted) == 0 {
			return checks, res, err
		}
		// The service's index includes changes of its nodes.
		nodes, _, err := catalog.Nodes(nil, tx)
		return wanted.checks(checks, nodes), res, err
	})
}

func (a *api) checksInState(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	state, wanted := r.PathValue("state"), nodeMeta(r)
	if state == "" {
		return nil, errMissingState
	}
	return a.checks(ctx, r, listing{"checks " + state, []string{catalog.TableChecks}}, func(ws store.WatchSet, tx *store.Txn) ([]*catalog.Check, query.Result, error) {
		checks, res, err := catalog.ChecksInState(ws, tx, state)
		if err != nil || len(wanted) == 0 {
			return checks, res, err
		}
		nodes, of, err := catalog.Nodes(ws, tx)
		res.Index = max(res.Index, of.Index)
		return wanted.checks(checks, nodes), res, err
	})
}

// checks returns the checks that read returns, filtered.
func (a *api) checks(ctx context.Context, r *httpapi.Request, l listing, read func(store.WatchSet, *store.Txn) ([]*catalog.Check, query.Result, error)) (*httpapi.Response, error) {
	sel, err := selecting[healthCheck](ctx, a, r)
	if err != nil {
		return nil, err
	}
	var checks []*catalog.Check
	var here coordinate.Origin
	return respond(ctx, a, &sel, l, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		if checks, res, err = read(ws, tx); err != nil {
			return res, err
		}
		here, err = near(tx, r)
		return res, err
	}, func() (any, error) {
		rows := make([]*healthCheck, 0, len(checks))
		for _, c := range checks {
			if !sel.mayReadNode(c.Node) || c.ServiceName != "" && !sel.mayReadService(c.ServiceName) {
				continue
			}
			if row := newHealthCheck(c); sel.filter.Match(row) {
				rows = append(rows, row)
			}
		}
		return rows, coordinate.Sort(&here, rows, func(row *healthCheck) string { return row.Node })
	})
}
