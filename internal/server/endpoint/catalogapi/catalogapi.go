// Package catalogapi serves /v1/catalog, /v1/health and /v1/internal/ui: the routes that register and list nodes,
// services and checks.
//
// It decodes requests, checks permissions, filters rows and converts them to the public API format; the tables and
// commands are in package catalog. Rows that a token cannot read are silently omitted, and a hidden or missing node is
// returned as null with status 200, because clients rely on both. Lists of rows are empty rather than null.
//
// The service "consul" is reserved: the leader registers it for each server. Registering or deregistering it over HTTP
// is rejected with status 400.
//
// With ?near=, lists of objects on nodes are sorted by node distance. Distances are computed when the response is
// built: a coordinate change neither wakes blocking queries nor advances an index.
//
// With ?peer=, requests for a service or node return what that peer exports; lists are empty. Package agent/cache
// caches responses on agents and implements ?cached; it filters rows with this package ([HealthResult]), so that its
// responses match a server's.
//
// Source: the public documentation of the catalog and health HTTP APIs.
package catalogapi

import (
	"context"
	"net/http"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/bodycache"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/filter"
)

// Config holds what the endpoint needs from its agent.
type Config struct {
	// Datacenters returns the known datacenters, nearest first, including the local one. It must not block.
	Datacenters func() []string
	// Member, if set, returns the node ID and address of the named gossip member, and whether it is alive; the address
	// is empty if there is no such member. It must not block.
	Member func(node string) (id, address string, alive bool)
	// NotifyRemoval, if set, tells a node's agent to check for removed services soon. It must not block. It is best
	// effort, because agents also check periodically.
	NotifyRemoval func(node string)
	// Imported, if set, returns the head of a service imported from a peer, and a function that reads its instances;
	// nil if there is no such service.
	Imported func(ws store.WatchSet, tx *store.Txn, peer, service string) (*catalog.Head, func() []catalog.Health, query.Result, error)
	// ImportedMesh returns the gateways through which the mesh reaches a peer's service.
	ImportedMesh func(ws store.WatchSet, tx *store.Txn, peer, service string) ([]catalog.Health, query.Result, error)
	// ImportedNode, if set, returns a peer's node with the services imported from it, or nil.
	ImportedNode func(ws store.WatchSet, tx *store.Txn, peer, node string) (*catalog.Node, []*catalog.Service, query.Result, error)
	// AllImported, if set, returns the instances imported from a peer, or from all peers if peer is "", and their index.
	AllImported func(ws store.WatchSet, tx *store.Txn, peer string) ([]catalog.Health, uint64, error)
	// Mesh, if set, provides the response data that depends on config entries.
	Mesh Mesh
}

type catalogAPI struct {
	endpoint.Deps
	Config
	healthCache healthCache
	listCache   bodycache.Cache[string, catalog.TableVersion] // complete lists by name
	rowCache    rowCache
}

// New returns the catalog endpoint. Nodes are registered in d.Datacenter.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &catalogAPI{Deps: d, Config: c}
	topics := streamTopics()
	topics.OpenList = a.openHealthList
	return endpoint.Endpoint{
		Routes: a.routes(),
		Tasks:  []leader.Task{{Name: "deregistration record cleanup", Run: a.reapRemovalRecords}},
		Topics: topics,
	}
}

func (a *catalogAPI) routes() []httpapi.Route {
	routes := []httpapi.Route{
		{Pattern: "/v1/catalog/nodes", Handle: a.handleListNodes, Unscoped: true, Addresses: true},
		{Pattern: "/v1/catalog/node/{node}", Handle: a.handleGetNodeWithServices, Addresses: true},
		{Pattern: "/v1/catalog/node-services/{node}", Handle: a.handleListNodeServices, Addresses: true},
		{Pattern: "/v1/catalog/services", Handle: a.handleListServiceTags},
		{Pattern: "/v1/catalog/service/{service}", Handle: a.handleListInstances, Addresses: true},
		{Pattern: "/v1/catalog/connect/{service}", Handle: a.handleListConnectInstances, Addresses: true},
		{Pattern: "/v1/health/node/{node}", Handle: a.handleListNodeChecks},
		{Pattern: "/v1/health/checks/{service}", Handle: a.handleListServiceChecks},
		{Pattern: "/v1/health/service/{service}", Handle: a.handleGetServiceHealth, Addresses: true},
		{Pattern: "/v1/health/connect/{service}", Handle: a.handleGetConnectHealth, Addresses: true},
		{Pattern: "/v1/health/ingress/{service}", Handle: a.handleGetIngressHealth, Addresses: true},
		{Pattern: "/v1/health/state/{state}", Handle: a.handleListChecksByStatus},
	}
	for i := range routes {
		routes[i].Consistency, routes[i].Discovery = true, true
	}
	routes = append(routes, httpapi.Route{Pattern: "/v1/catalog/datacenters", Handle: a.handleListDatacenters, Public: true, Unscoped: true})
	for i := range routes {
		routes[i].Method, routes[i].Where, routes[i].Cacheable = http.MethodGet, httpapi.Server, true
	}
	writes := authz.PermissionsFor(authz.Write, authz.Service, authz.Node)
	return append(routes,
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/internal/ui/nodes", Where: httpapi.Server, Handle: a.handleListUINodes},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/internal/ui/node/{node}", Where: httpapi.Server, Handle: a.handleGetUINode},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/internal/ui/services", Where: httpapi.Server, Handle: a.handleListUIServices},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/removed/{node}", Where: httpapi.Server, Handle: a.handleListNodeRemovalRecords},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/member/{node}", Where: httpapi.Leader, Handle: a.handleGetGossipMember},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/mesh-gateways", Where: httpapi.Server, Consistency: true, Discovery: true, Handle: a.handleGetMeshGatewayHealth},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/services", Where: httpapi.Server, Consistency: true, Discovery: true, Handle: a.handleListServiceSummaries},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/health", Where: httpapi.Server, Consistency: true, Discovery: true, Handle: a.handleGetCatalogHealth},
		httpapi.Route{Method: http.MethodGet, Pattern: api.HealthExportPath, Where: httpapi.Server, Internal: true, ClientAgents: true, Handle: a.handleExportHealth},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/address", Where: httpapi.Server, Handle: a.handleGetAddressOwner},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/visibility", Where: httpapi.Server, Handle: a.handleGetACLVisibility},
		httpapi.Route{Method: http.MethodGet, Pattern: "/v1/ctl/critical", Where: httpapi.Server, Handle: a.handleListCriticalChecks},
		httpapi.Route{Method: http.MethodPut, Pattern: "/v1/ctl/catalog", Where: httpapi.Leader, Permissions: writes, Handle: a.handleApplyBatch},
		httpapi.Route{Method: http.MethodPut, Pattern: "/v1/ctl/catalog/degrade", Where: httpapi.Leader, Permissions: writes, Handle: a.handleWorsenCheckStatus},
		httpapi.Route{Method: http.MethodPut, Pattern: "/v1/catalog/register", Where: httpapi.Leader, DatacenterOf: endpoint.DatacenterFromBody, Permissions: writes, Handle: a.handleRegister},
		httpapi.Route{Method: http.MethodPut, Pattern: "/v1/catalog/deregister", Where: httpapi.Leader, DatacenterOf: endpoint.DatacenterFromBody, Permissions: writes, Handle: a.handleDeregister},
	)
}

var (
	errMissingNode    = failure.New(failure.BadRequest, failure.TextMissingNode)
	errMissingService = failure.New(failure.BadRequest, failure.TextMissingService)
	errMissingState   = failure.New(failure.BadRequest, "Missing check state")
	errPeerAndGroup   = failure.New(failure.BadRequest, "Cannot specify both ?peer and a sameness group")
)

func (a *catalogAPI) handleListDatacenters(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	return &httpapi.Response{Body: emptyIfNil(a.Datacenters())}, nil
}

// requestFilter holds a request's filter expression and its token's permissions.
type requestFilter[Row any] struct {
	filter *filter.Filter[Row]
	auth   authz.Authorizer
	req    *httpapi.Request
	peer   bool // the request is for a peer
	// imported is true if the rows come from the peer. Otherwise a request for a peer returns nothing.
	imported bool
	// canReadImported is true if the token is allowed to read imported rows.
	canReadImported bool
}

// newRequestFilter compiles the request's filter and resolves its token. Row is the public type that filters apply to.
func newRequestFilter[Row any](ctx context.Context, a *catalogAPI, r *httpapi.Request) (requestFilter[Row], error) {
	peer := r.Query.Get("peer") != ""
	if peer && (r.Query.Get("sameness-group") != "" || r.Query.Get("sg") != "") {
		return requestFilter[Row]{}, errPeerAndGroup
	}
	f, err := filter.Compile[Row](r.Query.Get("filter"))
	if err != nil {
		return requestFilter[Row]{}, failure.Wrap(failure.Invalid, err)
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return requestFilter[Row]{}, err
	}
	return requestFilter[Row]{filter: f, auth: auth, req: r, peer: peer, canReadImported: peer && CanReadImported(auth)}, nil
}

func (s *requestFilter[Row]) canReadNode(node string) bool {
	return s.canReadResource(authz.Node, node)
}

func (s *requestFilter[Row]) canReadService(service string) bool {
	return s.canReadResource(authz.Service, service)
}

func (s *requestFilter[Row]) canReadResource(resource authz.Resource, name string) bool {
	if s.peer {
		return s.imported && s.req.Visible(s.canReadImported)
	}
	return s.req.Visible(s.auth.Allow(resource, name, authz.Read))
}

func (s *requestFilter[Row]) canReadInstance(in catalog.Instance) bool {
	return s.canReadNode(in.Node.Node) && s.canReadService(in.Service.Service)
}

// CanReadImported reports whether a token is allowed to read imported services, which have no ACL rules of their own.
// It needs write access to some service, which may have upstreams, or read access to all services and nodes. This scans
// all of the token's rules.
func CanReadImported(auth authz.Authorizer) bool {
	if auth.AllowPrefix(authz.Service, "", authz.Read) && auth.AllowPrefix(authz.Node, "", authz.Read) {
		return true
	}
	below, ok := auth.(authz.PrefixSearcher)
	return ok && below.AllowBelow(authz.Service, "", authz.Write)
}

func (a *catalogAPI) handleListNodes(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	sel, err := newRequestFilter[catalog.Node](ctx, a, r)
	if err != nil {
		return nil, err
	}
	tables := []string{catalog.TableNodes}
	return serveList(ctx, a, &sel, listSpec{"nodes", tables}, []any{}, watchTables(tables), func(tx *store.Txn) (any, error) {
		metaFilter, key := parseNodeMetaFilter(r), newRowCacheKey("nodes", r)
		key.useWAN = r.NeedsWANAddresses(a.Datacenter)
		l := rowList[*catalog.Node]{key: key, compare: catalog.CompareNodes}
		var err error
		if sel.canReadAll(authz.Node) {
			l.rows, err = metaFilter.matchingNodes(tx)
		} else { // the response reports hidden nodes even if they do not match
			l.key.list, l.visible = "all nodes", func(n *catalog.Node) bool { return sel.canReadNode(n.Node) }
			l.rows, _, err = catalog.Nodes(nil, tx)
		}
		if err != nil {
			return nil, err
		}
		var encoder rowEncoder
		l.text = func(n *catalog.Node) (string, error) {
			switch {
			case !metaFilter.matchesNode(n) || !sel.filter.Match(n):
				return noMatch, nil
			case key.useWAN:
				return encoder.encode(nodeWithWANAddress(n))
			}
			return encoder.encode(n)
		}
		return encodeList(a, tx, r, &l, func(n *catalog.Node) string { return n.Node })
	})
}

// readNodeServices returns a node and its services that match the request and are readable by the token; nil if the
// node is hidden or does not exist.
func (a *catalogAPI) readNodeServices(ctx context.Context, r *httpapi.Request) (*catalog.Node, []*nodeService, *query.Meta, error) {
	name := r.PathValue("node")
	if name == "" {
		return nil, nil, nil, errMissingNode
	}
	sel, err := newRequestFilter[nodeService](ctx, a, r)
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
		if node, services, res, err = catalog.NodeServicesByNameOrID(ws, tx, name); err == nil && shouldMergeCentralConfig(r, a.Mesh) {
			err = mergeProxyConfigs(ws, tx, a.Mesh, services, &res)
		}
		return res, err
	})
	if err != nil || node == nil || !sel.canReadNode(node.Node) {
		return nil, nil, &meta, err
	}
	useWAN := r.NeedsWANAddresses(a.Datacenter)
	var rows []*nodeService
	if len(services) > 0 || sel.filter != nil { // otherwise Consul returns null
		rows = make([]*nodeService, 0, len(services))
	}
	for _, s := range services {
		row := newNodeService(s)
		row.PeerName = node.PeerName
		if sel.canReadService(s.Service) && sel.filter.Match(row) {
			if useWAN {
				translated := serviceWithWANAddress(s)
				row.Address, row.Port = translated.Address, translated.Port
			}
			rows = append(rows, row)
		}
	}
	if useWAN {
		node = nodeWithWANAddress(node)
	}
	return node, rows, &meta, nil
}

func (a *catalogAPI) handleGetNodeWithServices(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	node, rows, meta, err := a.readNodeServices(ctx, r)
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

func (a *catalogAPI) handleListNodeServices(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	node, rows, meta, err := a.readNodeServices(ctx, r)
	return &httpapi.Response{Meta: meta, Body: &nodeServiceList{Node: node, Services: rows}}, err
}

func (a *catalogAPI) handleListInstances(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.serveInstances(ctx, r, catalog.Target{Service: r.PathValue("service")})
}

func (a *catalogAPI) handleListConnectInstances(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	return a.serveInstances(ctx, r, catalog.Target{Service: r.PathValue("service"), Connect: true})
}

func (a *catalogAPI) handleListNodeChecks(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name := r.PathValue("node")
	if name == "" {
		return nil, errMissingNode
	}
	var checks []*catalog.Check
	watch := func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		checks, res, err = catalog.NodeChecks(ws, tx, name)
		return res, err
	}
	return a.serveChecks(ctx, r, listSpec{name: "node " + name}, watch, func(*store.Txn) ([]*catalog.Check, error) {
		return checks, nil
	})
}

func (a *catalogAPI) handleListServiceChecks(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name := r.PathValue("service")
	if name == "" {
		return nil, errMissingService
	}
	watch := func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		_, res, err := catalog.Watch(ws, tx, catalog.Target{Service: name}) // it covers changes to the service's nodes
		return res, err
	}
	return a.serveChecks(ctx, r, listSpec{name: "service " + name}, watch, func(tx *store.Txn) ([]*catalog.Check, error) {
		checks, _, err := catalog.ServiceChecks(nil, tx, name)
		if err != nil {
			return nil, err
		}
		return parseNodeMetaFilter(r).filterChecks(tx, checks)
	})
}

func (a *catalogAPI) handleListChecksByStatus(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	state, metaFilter := r.PathValue("state"), parseNodeMetaFilter(r)
	if state == "" {
		return nil, errMissingState
	}
	l := listSpec{"checks " + state, []string{catalog.TableChecks}}
	watch := watchTables(l.tables)
	if len(metaFilter) > 0 {
		watch = watchTables([]string{catalog.TableChecks, catalog.TableNodes})
	}
	return a.serveChecks(ctx, r, l, watch, func(tx *store.Txn) ([]*catalog.Check, error) {
		return metaFilter.checksInState(tx, state)
	})
}

// serveChecks responds with the checks that read returns, filtered. watch and l are as for serveList.
func (a *catalogAPI) serveChecks(ctx context.Context, r *httpapi.Request, l listSpec, watch query.ReadFunc, read func(*store.Txn) ([]*catalog.Check, error)) (*httpapi.Response, error) {
	sel, err := newRequestFilter[healthCheck](ctx, a, r)
	if err != nil {
		return nil, err
	}
	return serveList(ctx, a, &sel, l, []any{}, watch, func(tx *store.Txn) (any, error) {
		checks, err := read(tx)
		if err != nil {
			return nil, err
		}
		list := rowList[*catalog.Check]{
			key:     newRowCacheKey(l.name, r),
			rows:    checks,
			compare: catalog.CompareChecks,
		}
		if allNodes, allServices := sel.canReadAll(authz.Node), sel.canReadAll(authz.Service); !allNodes || !allServices {
			list.visible = func(c *catalog.Check) bool {
				return (allNodes || sel.canReadNode(c.Node)) && (allServices || c.ServiceName == "" || sel.canReadService(c.ServiceName))
			}
		}
		var encoder rowEncoder
		var row healthCheck // one for all checks, which halves the memory that the first request allocates
		list.text = func(c *catalog.Check) (string, error) {
			if row = toHealthCheck(c); sel.filter.Match(&row) {
				return encoder.encode(&row)
			}
			return noMatch, nil
		}
		return encodeList(a, tx, r, &list, func(c *catalog.Check) string { return c.Node })
	})
}
