package catalogapi

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// This file serves the routes under /v1/internal/ui, which return many objects with their health in one response.

// uiNode is a node with its services and checks.
type uiNode struct {
	ID              string
	Node            string
	Partition       string `json:",omitempty"`
	PeerName        string `json:",omitempty"`
	Address         string
	TaggedAddresses catalog.Labels
	Meta            catalog.Labels
	Services        []*nodeService
	Checks          []*healthCheck
}

// uiService is the summary of a service. The checks include those of its nodes and its sidecar proxies.
type uiService struct {
	Kind            string `json:",omitempty"`
	Name            string
	Datacenter      string
	Tags            []string
	Nodes           []string
	ExternalSources []string
	InstanceCount   int
	ChecksPassing   int
	ChecksWarning   int
	ChecksCritical  int
	GatewayConfig   struct {
		AssociatedServiceCount int `json:",omitempty"`
	}
	// TransparentProxy is true if the service has sidecar proxies and all of them are in transparent mode.
	TransparentProxy     bool
	ConnectNative        bool
	PeerName             string `json:",omitempty"`
	ConnectedWithProxy   bool
	ConnectedWithGateway bool
}

// nodeContents is a node with the rows on it.
type nodeContents struct {
	node     *catalog.Node
	services []*catalog.Service
	checks   []*catalog.Check
}

// uiReader decides which rows of a response the token is allowed to read. Unlike in other responses, local and imported
// rows are mixed.
type uiReader struct {
	req      *httpapi.Request
	auth     authz.Authorizer
	imported bool
}

func newUIReader(r *httpapi.Request, auth authz.Authorizer) uiReader {
	return uiReader{req: r, auth: auth, imported: CanReadImported(auth)}
}

// isAllowed reports whether the token is allowed to read node n, or a service on it.
func (u uiReader) isAllowed(n *catalog.Node, resource authz.Resource, name string) bool {
	if n.PeerName != "" {
		return u.imported
	}
	return u.auth.Allow(resource, name, authz.Read)
}

// canRead is like isAllowed, and marks the response as filtered if the result is false.
func (u uiReader) canRead(n *catalog.Node, resource authz.Resource, name string) bool {
	return u.req.Visible(u.isAllowed(n, resource, name))
}

// readableNode returns the part of c that the token is allowed to read, or nil.
func (u uiReader) readableNode(c *nodeContents) *uiNode {
	n := c.node
	if !u.canRead(n, authz.Node, n.Node) {
		return nil
	}
	row := &uiNode{
		ID:              n.ID,
		Node:            n.Node,
		PeerName:        n.PeerName,
		Address:         n.Address,
		TaggedAddresses: n.TaggedAddresses,
		Meta:            n.Meta,
		Services:        []*nodeService{},
		Checks:          []*healthCheck{},
	}
	for _, s := range c.services {
		if u.canRead(n, authz.Service, s.Service) {
			service := newNodeService(s)
			service.Tags, service.PeerName = s.Tags, n.PeerName
			row.Services = append(row.Services, service)
		}
	}
	for _, k := range c.checks {
		if k.ServiceName == "" || u.canRead(n, authz.Service, k.ServiceName) {
			check := newHealthCheck(k)
			check.ServiceTags, check.PeerName = k.ServiceTags, n.PeerName
			row.Checks = append(row.Checks, check)
		}
	}
	return row
}

// readImported returns the instances imported from a peer, or from all peers if peer is "". It raises res.Index.
func (a *catalogAPI) readImported(ws store.WatchSet, tx *store.Txn, peer string, res *query.Result) ([]catalog.Health, error) {
	if a.AllImported == nil {
		return nil, nil
	}
	instances, index, err := a.AllImported(ws, tx, peer)
	res.Index = max(res.Index, index)
	return instances, err
}

// groupByNode returns the nodes of imported instances, sorted by peer and name.
func groupByNode(instances []catalog.Health) []*nodeContents {
	byKey := map[string]*nodeContents{}
	for _, h := range instances {
		key := h.Node.PeerName + "\x00" + strings.ToLower(h.Node.Node)
		if byKey[key] == nil {
			byKey[key] = &nodeContents{node: h.Node}
		}
		c := byKey[key]
		c.services, c.checks = append(c.services, h.Service), append(c.checks, h.Checks...)
	}
	var nodes []*nodeContents
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		nodes = append(nodes, byKey[key])
	}
	return nodes
}

// watchCatalog watches all nodes, services and checks.
func watchCatalog(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
	tables := []string{catalog.TableNodes, catalog.TableServices, catalog.TableChecks}
	for _, table := range tables {
		if _, err := catalog.WatchTableVersion(ws, tx, table); err != nil {
			return query.Result{}, err
		}
	}
	return query.Result{Index: store.MaxIndex(tx, tables...), Found: true}, nil
}

// handleListUINodes returns the local nodes, followed by those of all peers.
func (a *catalogAPI) handleListUINodes(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	sel, err := newRequestFilter[uiNode](ctx, a, r)
	if err != nil {
		return nil, err
	}
	var all []*nodeContents
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		res, err := watchCatalog(ws, tx)
		if err != nil || isAnonymousWithoutReadAccess(r, sel.auth) {
			return res, err
		}
		nodes, _, err := catalog.Nodes(nil, tx)
		if err != nil {
			return res, err
		}
		all = make([]*nodeContents, len(nodes))
		for i, n := range nodes {
			all[i] = &nodeContents{node: n}
			if all[i].services, all[i].checks, err = catalog.NodeServicesAndChecks(tx, n.Node); err != nil {
				return res, err
			}
		}
		imported, err := a.readImported(ws, tx, "", &res)
		all = append(all, groupByNode(imported)...)
		return res, err
	})
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	reader, rows := newUIReader(r, sel.auth), []*uiNode{}
	for _, c := range all {
		if row := reader.readableNode(c); row != nil && sel.filter.Match(row) {
			rows = append(rows, row)
		}
	}
	return &httpapi.Response{Meta: &meta, Body: rows}, nil
}

// handleGetUINode returns one node. The status is 404 if it is hidden or does not exist.
func (a *catalogAPI) handleGetUINode(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name, peer := r.PathValue("node"), r.Query.Get("peer")
	if name == "" {
		return nil, errMissingNode
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var found *nodeContents
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		found = &nodeContents{}
		if peer != "" {
			imported, err := a.readImported(ws, tx, peer, &res)
			for _, c := range groupByNode(imported) {
				if strings.EqualFold(c.node.Node, name) {
					found, res.Found = c, true
				}
			}
			return res, err
		}
		if found.node, found.services, res, err = catalog.NodeServices(ws, tx, name); err != nil {
			return res, err
		}
		checks, checksRes, err := catalog.NodeChecks(ws, tx, name)
		found.checks, res.Index = checks, max(res.Index, checksRes.Index)
		return res, err
	})
	if err != nil {
		return nil, err
	}
	reader := newUIReader(r, auth)
	if found.node == nil || !reader.isAllowed(found.node, authz.Node, found.node.Node) { // no header tells them apart
		return &httpapi.Response{Status: http.StatusNotFound}, nil
	}
	return &httpapi.Response{Meta: &meta, Body: reader.readableNode(found)}, nil
}

// handleListUIServices summarizes the local services and those of all peers, or those of one ?peer. The filter selects
// the instances to count.
func (a *catalogAPI) handleListUIServices(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	sel, err := newRequestFilter[instanceHealth](ctx, a, r)
	if err != nil {
		return nil, err
	}
	var instances []catalog.Health
	var links map[string][]string
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		instances = nil
		res, err := watchCatalog(ws, tx)
		if err != nil || isAnonymousWithoutReadAccess(r, sel.auth) {
			return res, err
		}
		if !sel.peer {
			if instances, err = catalog.AllInstanceHealths(tx); err != nil {
				return res, err
			}
		}
		if links, err = a.readGatewayLinks(ws, tx, instances, &res); err != nil {
			return res, err
		}
		imported, err := a.readImported(ws, tx, r.Query.Get("peer"), &res)
		instances = append(instances, imported...)
		return res, err
	})
	if err != nil {
		return &httpapi.Response{Meta: &meta}, err
	}
	reader := newUIReader(r, sel.auth)
	instances = slices.DeleteFunc(instances, func(h catalog.Health) bool {
		return !reader.canRead(h.Node, authz.Node, h.Node.Node) || !reader.canRead(h.Node, authz.Service, h.Service.Service) ||
			sel.filter != nil && !sel.filter.Match(newInstanceHealth(&h))
	})
	for gateway, services := range links {
		links[gateway] = slices.DeleteFunc(services, func(name string) bool {
			return !r.Visible(sel.auth.Allow(authz.Service, name, authz.Read))
		})
	}
	return &httpapi.Response{Meta: &meta, Body: summarizeServices(instances, links, a.Datacenter)}, nil
}

// readGatewayLinks returns the services behind each ingress and terminating gateway among instances. It raises
// res.Index.
func (a *catalogAPI) readGatewayLinks(ws store.WatchSet, tx *store.Txn, instances []catalog.Health, res *query.Result) (map[string][]string, error) {
	links := map[string][]string{}
	for _, h := range instances {
		name := h.Service.Service
		if _, done := links[name]; done || a.Mesh == nil || !hasLinkedServices(h.Service) {
			continue
		}
		services, index, err := a.Mesh.LinkedServices(ws, tx, name)
		if err != nil {
			return nil, err
		}
		links[name], res.Index = services, max(res.Index, index)
	}
	return links, nil
}

func hasLinkedServices(s *catalog.Service) bool {
	return s.Kind == api.KindIngressGateway || s.Kind == api.KindTerminatingGateway
}

// serviceSummaries collects summaries by service name and peer.
type serviceSummaries struct {
	byName  map[[2]string]*uiService
	counted map[countedCheck]bool
}

// countedCheck identifies a check in a summary. A node's check counts once, however many instances the node has.
type countedCheck struct {
	summary *uiService
	check   *catalog.Check
}

// summarizeServices returns the summaries of the instances' services and of their proxies' destinations, sorted by name.
func summarizeServices(instances []catalog.Health, links map[string][]string, datacenter string) []*uiService {
	all := serviceSummaries{byName: map[[2]string]*uiService{}, counted: map[countedCheck]bool{}}
	behindGateway := map[string]bool{}
	for _, h := range instances {
		in, s := h.Service, all.countChecks(h.Service.Service, h)
		s.Kind, s.Datacenter = in.Kind, cmp.Or(h.Node.Datacenter, datacenter)
		s.Tags, s.Nodes = append(s.Tags, in.Tags...), append(s.Nodes, h.Node.Node)
		s.ConnectNative = s.ConnectNative || in.ConnectNative
		s.InstanceCount++
		if source := in.Meta["external-source"]; source != "" && !slices.Contains(s.ExternalSources, source) {
			s.ExternalSources = append(s.ExternalSources, source)
		}
		switch {
		case in.Kind == api.KindConnectProxy:
			destination := all.countChecks(in.Destination, h)
			destination.TransparentProxy = (destination.TransparentProxy || !destination.ConnectedWithProxy) &&
				decodeStoredProxy(in.Proxy).Mode == api.ProxyModeTransparent
			destination.ConnectedWithProxy = true
		case hasLinkedServices(in) && s.PeerName == "":
			s.GatewayConfig.AssociatedServiceCount = len(links[in.Service])
			for _, name := range links[in.Service] {
				behindGateway[name] = true
			}
		}
	}
	rows := slices.AppendSeq([]*uiService{}, maps.Values(all.byName))
	for _, s := range rows {
		slices.Sort(s.Tags)
		slices.Sort(s.Nodes)
		s.Tags, s.Nodes = slices.Compact(s.Tags), slices.Compact(s.Nodes)
		s.ConnectedWithGateway = behindGateway[s.Name] && s.InstanceCount > 0 && s.PeerName == ""
	}
	slices.SortFunc(rows, func(a, b *uiService) int {
		return cmp.Or(strings.Compare(a.Name, b.Name), strings.Compare(a.PeerName, b.PeerName))
	})
	return rows
}

// countChecks adds the checks of h to the summary of the named service, which it returns and creates if needed.
func (all serviceSummaries) countChecks(name string, h catalog.Health) *uiService {
	key := [2]string{name, h.Node.PeerName}
	s := all.byName[key]
	if s == nil {
		s = &uiService{Name: name, PeerName: h.Node.PeerName}
		all.byName[key] = s
	}
	for _, c := range h.Checks {
		if all.counted[countedCheck{s, c}] {
			continue
		}
		all.counted[countedCheck{s, c}] = true
		switch c.Status {
		case api.Passing:
			s.ChecksPassing++
		case api.Warning:
			s.ChecksWarning++
		case api.Critical:
			s.ChecksCritical++
		}
	}
	return s
}
