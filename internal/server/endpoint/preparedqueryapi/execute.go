package preparedqueryapi

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"math/rand/v2"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/state/preparedquery"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// executeResponse is the response to an executed query.
type executeResponse struct {
	Service    string
	Nodes      json.RawMessage
	DNS        preparedquery.DNS
	Datacenter string
	PeerName   string
	Failovers  int
	httpapi.Metadata
}

// instanceResponse is an instance in a response.
type instanceResponse struct {
	Node    *catalog.Node
	Service any
	Checks  []any
}

// queryExecution is a query for one datacenter, with its template variables replaced.
type queryExecution struct {
	Service preparedquery.Service
	Limit   int
	// Near is the name of a node, or empty.
	Near string
	// From is the datacenter of the requesting agent if that translates addresses; see
	// httpapi.Request.NeedsWANAddresses.
	From string
}

// lookupAndRenderQuery returns the definition for a requested name with its variables replaced.
func (a *preparedQueryAPI) lookupAndRenderQuery(ctx context.Context, r *httpapi.Request) (d *preparedquery.Definition, meta query.Meta, err error) {
	name := r.PathValue("id")
	var q *preparedquery.Query
	o := r.Options
	o.MinIndex = 0 // there is no index to wait on
	meta, err = a.Reader.Read(ctx, o, func(_ store.WatchSet, tx *store.Txn) (_ query.Result, err error) {
		q, err = preparedquery.Resolve(tx, name)
		return query.Result{Index: 1}, err
	})
	if err != nil {
		return nil, meta, err
	}
	if q == nil {
		return nil, meta, errNotFound
	}
	if d, err = q.ParseDefinition(); err != nil {
		return nil, meta, err
	}
	d, err = renderTemplate(d, name)
	return d, meta, err
}

func newResponseMetadata(meta query.Meta, filtered bool) httpapi.Metadata {
	return httpapi.Metadata{Index: 1, LastContact: meta.LastContact, KnownLeader: meta.KnownLeader, ConsistencyLevel: meta.Mode.String(), ResultsFilteredByACLs: filtered}
}

// parseLimit returns the limit parameter, or 0.
func parseLimit(r *httpapi.Request) (int, error) {
	limit, err := strconv.Atoi(cmp.Or(r.Query.Get("limit"), "0"))
	if err != nil {
		return 0, failure.Newf(failure.Invalid, "Bad limit: %w", err)
	}
	return limit, nil
}

func (a *preparedQueryAPI) handleExplainQuery(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if _, err := parseLimit(r); err != nil {
		return nil, err
	}
	d, meta, err := a.lookupAndRenderQuery(ctx, r)
	if err != nil {
		return nil, err
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	if !auth.Allow(authz.ACL, "", authz.Write) {
		if d.Name == "" && d.Template.Type == "" || !auth.Allow(authz.Query, d.Name, authz.Read) {
			return nil, authz.DeniedError(auth, authz.Query, r.PathValue("id"), authz.Read)
		}
		d.RedactToken()
	}
	meta.Index = 1
	return &httpapi.Response{Meta: &meta, Body: struct {
		Query *preparedquery.Definition
		httpapi.Metadata
	}{d, newResponseMetadata(meta, false)}}, nil
}

func (a *preparedQueryAPI) handleExecuteQuery(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	limit, err := parseLimit(r)
	if err != nil {
		return nil, err
	}
	connect, err := strconv.ParseBool(cmp.Or(r.Query.Get("connect"), "false"))
	if err != nil {
		return nil, failure.Newf(failure.Invalid, "Error parsing 'connect' value: %w", err)
	}
	d, meta, err := a.lookupAndRenderQuery(ctx, r)
	if err != nil {
		return nil, err
	}
	j := queryExecution{Service: d.Service, Limit: limit, From: r.Query.Get(httpapi.TranslateOutsideParam)}
	j.Service.Connect = j.Service.Connect || connect
	if j.Near, err = a.resolveNearNode(r, cmp.Or(r.Query.Get("near"), d.Service.Near)); err != nil {
		return nil, err
	}
	token := cmp.Or(d.Token, r.Options.Token)
	nodes, found, filtered, err := a.executeInLocalDC(ctx, &j, token)
	if err != nil {
		return nil, err
	}
	out := executeResponse{Service: d.Service.Service, Nodes: nodes, DNS: d.DNS, Datacenter: a.Datacenter, Metadata: newResponseMetadata(meta, filtered)}
	if out.PeerName = d.Service.Peer; out.PeerName != "" {
		out.Datacenter = ""
	}
	if !found {
		a.executeFailover(ctx, &j, token, &out)
	}
	r.Visible(!out.ResultsFilteredByACLs)
	meta.Index = 1
	resp := &httpapi.Response{Meta: &meta, Body: &out}
	if out.ResultsFilteredByACLs && r.Options.Token == "" && d.Token != "" { // Visible sets the header only if the request has a token
		resp.Header = http.Header{}
		resp.Header.Set(api.FilteredHeader, "true")
	}
	return resp, nil
}

// handleExecuteForRemoteDC executes a query on behalf of a server in another datacenter.
func (a *preparedQueryAPI) handleExecuteForRemoteDC(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var j queryExecution
	if err := r.DecodeBody(&j, true); err != nil {
		return nil, err
	}
	nodes, _, filtered, err := a.executeInLocalDC(ctx, &j, r.Options.Token)
	r.Visible(!filtered)
	return &httpapi.Response{Raw: nodes}, err
}

// resolveNearNode returns the node that a value of "near" describes: the receiving agent, the node with the
// client's address, or the one with this name.
func (a *preparedQueryAPI) resolveNearNode(r *httpapi.Request, value string) (node string, err error) {
	switch value {
	case "_agent":
		return r.Agent, nil
	case "_ip":
	default:
		return value, nil
	}
	ip := r.Query.Get("source") // from the agent's DNS server
	if ip == "" {
		ip, _, _ = strings.Cut(r.Header.Get("X-Forwarded-For"), ",")
	}
	if ip = strings.TrimSpace(ip); ip == "" {
		ip, _, _ = net.SplitHostPort(r.RemoteAddr)
	}
	tx, _ := a.DB.Read()
	nodes, err := catalog.NodesWithAddress(tx, ip)
	if len(nodes) == 0 {
		return "", err
	}
	return nodes[0].Node, nil
}

// executeInLocalDC returns the matching instances of this datacenter as JSON, and whether there are any.
func (a *preparedQueryAPI) executeInLocalDC(ctx context.Context, j *queryExecution, token string) (nodes json.RawMessage, found, filteredByACL bool, err error) {
	auth, err := a.Authz.Resolve(ctx, token)
	if err != nil {
		return nil, false, false, err
	}
	if token == "" && authz.CanReadNone(auth, authz.Service) {
		return json.RawMessage("[]"), false, false, nil
	}
	var matching []catalog.Health
	_, err = a.Reader.Read(ctx, query.Options{Mode: query.Stale}, func(_ store.WatchSet, tx *store.Txn) (query.Result, error) {
		all, err := a.listInstanceHealth(tx, &j.Service)
		if err != nil {
			return query.Result{}, err
		}
		imported := j.Service.Peer != "" && catalogapi.CanReadImported(auth)
		for i := range all {
			switch h := &all[i]; {
			case !isHealthyAndMatches(&j.Service, h):
			case imported, j.Service.Peer == "" && auth.Allow(authz.Service, h.Service.Service, authz.Read) && auth.Allow(authz.Node, h.Node.Node, authz.Read):
				matching = append(matching, *h)
			default:
				filteredByACL = true
			}
		}
		rand.Shuffle(len(matching), func(i, k int) { matching[i], matching[k] = matching[k], matching[i] })
		origin, err := coordinate.NewOrigin(tx, j.Near)
		if err != nil {
			return query.Result{}, err
		}
		return query.Result{}, coordinate.SortByDistance(&origin, matching, func(h catalog.Health) string { return h.Node.Node })
	})
	if err != nil {
		return nil, false, false, err
	}
	if j.Limit > 0 && len(matching) > j.Limit {
		matching = matching[:j.Limit]
	}
	rows := make([]instanceResponse, len(matching))
	outside := j.From != "" && j.From != a.Datacenter
	for i, h := range matching {
		if outside {
			h.Instance = catalogapi.WithWANAddresses(h.Instance)
		}
		rows[i] = instanceResponse{h.Node, catalogapi.ServiceResponse(h.Service), nil}
		for _, c := range h.Checks {
			rows[i].Checks = append(rows[i].Checks, catalogapi.CheckResponse(c))
		}
	}
	nodes, err = json.Marshal(rows)
	return nodes, len(rows) > 0, filteredByACL, err
}

// listInstanceHealth returns the instances of a query's service, from this cluster or imported from a peer.
func (a *preparedQueryAPI) listInstanceHealth(tx *store.Txn, s *preparedquery.Service) ([]catalog.Health, error) {
	if s.Peer == "" {
		return catalog.InstanceHealths(tx, catalog.Target{Service: s.Service, Connect: s.Connect})
	}
	if s.Connect || a.Imported == nil {
		return nil, nil
	}
	head, read, _, err := a.Imported(nil, tx, s.Peer, s.Service)
	if head == nil || err != nil {
		return nil, err
	}
	return read(), nil
}

// isHealthyAndMatches reports whether an instance is healthy and has the tags and metadata of a query.
func isHealthyAndMatches(s *preparedquery.Service, h *catalog.Health) bool {
	for _, c := range h.Checks {
		ignored := slices.Contains(s.IgnoreCheckIDs, c.CheckID)
		if !ignored && (c.Status == api.Critical || s.OnlyPassing && c.Status != api.Passing) {
			return false
		}
	}
	for _, want := range s.Tags {
		tag, negated := strings.CutPrefix(want, "!")
		has := slices.ContainsFunc(h.Service.Tags, func(t string) bool { return strings.EqualFold(t, tag) })
		if has == negated {
			return false
		}
	}
	return containsLabels(h.Node.Meta, s.NodeMeta) && containsLabels(h.Service.Meta, s.ServiceMeta)
}

func containsLabels(labels catalog.Labels, wanted map[string]string) bool {
	for key, value := range wanted {
		if v, ok := labels[key]; !ok || v != value {
			return false
		}
	}
	return true
}

// executeFailover queries other datacenters and peers in order, until one has matching instances. out names the
// last one that responded.
func (a *preparedQueryAPI) executeFailover(ctx context.Context, j *queryExecution, token string, out *executeResponse) {
	remoteJob := *j
	remoteJob.Near, remoteJob.Service.Peer = "", "" // each target determines its peer
	body, err := json.Marshal(&remoteJob)
	if err != nil {
		return
	}
	for _, t := range a.failoverTargets(&j.Service.Failover) {
		out.Failovers++
		if t.Peer != "" {
			remoteJob.Service.Peer = t.Peer
			nodes, found, filtered, err := a.executeInLocalDC(ctx, &remoteJob, token)
			if err == nil {
				out.Nodes, out.Datacenter, out.PeerName, out.ResultsFilteredByACLs = nodes, "", t.Peer, filtered
			}
			if found {
				return
			}
			continue
		}
		nodes, filtered, err := a.ExecuteRemote(ctx, t.Datacenter, token, body)
		if err != nil {
			a.Logger.Warn("failed to execute prepared query in remote datacenter", "datacenter", t.Datacenter, "service", j.Service.Service, logging.KeyError, err)
			continue
		}
		out.Datacenter, out.PeerName = t.Datacenter, ""
		if len(nodes) > 0 && !bytes.Equal(nodes, []byte("[]")) {
			out.Nodes, out.ResultsFilteredByACLs = nodes, filtered
			return
		}
	}
}

// failoverTargets returns the datacenters and peers to query, in order. Each datacenter appears once; unknown ones and
// the local one are omitted.
func (a *preparedQueryAPI) failoverTargets(f *preparedquery.Failover) (list []preparedquery.Target) {
	known := a.Datacenters()
	add := func(t preparedquery.Target) {
		isRemote := t.Datacenter != a.Datacenter && slices.Contains(known, t.Datacenter)
		if (isRemote || t.Peer != "" && t.Datacenter == "") && !slices.Contains(list, t) {
			list = append(list, t)
		}
	}
	if len(f.Targets) > 0 {
		for _, t := range f.Targets {
			add(t)
		}
		return list
	}
	for _, dc := range known {
		if len(list) == f.NearestN {
			break
		}
		add(preparedquery.Target{Datacenter: dc})
	}
	for _, dc := range f.Datacenters {
		add(preparedquery.Target{Datacenter: dc})
	}
	return list
}
