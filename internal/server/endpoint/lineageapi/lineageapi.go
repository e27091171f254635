// Package lineageapi keeps a cluster from replicating a datacenter that has become another cluster.
//
// Every request whose response is replicated or trusted passes through a [Guard]: ACL and configuration entry
// replication, the CA, token resolution, forwarded writes and KV mirrors. The Guard adds the pinned lineage to the
// request as a precondition. The server that evaluates the request checks it with [Precondition], and reports its own
// lineage, also with errors. Each request is checked on its own, so it does not matter when the source changes.
//
// Limits: cluster IDs are public, so this protects against accidents, not against attackers. A source that runs an
// older version reports no lineage and cannot be pinned. Consul has no such routes.
package lineageapi

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/lineage"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// formatHeader contains the log format of the responding cluster. Like api.LineageHeader, it is set in responses to
// requests with httpapi.LineageParam.
const formatHeader = "X-Ctl-Log-Format"

func splitLineage(text string) []string {
	return strings.FieldsFunc(text, func(r rune) bool { return r == ',' })
}

// Precondition returns the function for httpapi.Config.Lineage. It fails with Conflict if the lineage of the cluster in
// db does not match the pinned one. barrier must return once db contains all acknowledged writes.
func Precondition(db *store.DB, barrier func(context.Context) error) func(ctx context.Context, pinned string) (http.Header, error) {
	current := func() (clusterinfo.Info, error) {
		tx, _ := db.Read()
		return clusterinfo.Get(nil, tx)
	}
	return func(ctx context.Context, pinned string) (http.Header, error) {
		want := splitLineage(pinned)
		info, err := current()
		if err == nil && (info.ID == "" || !lineage.Matches(want, info.Lineage())) {
			// This server may not have applied the cluster's ID, or a restore, yet.
			if err = barrier(ctx); err == nil {
				info, err = current()
			}
		}
		if err != nil {
			return nil, err
		}
		header := http.Header{api.LineageHeader: {strings.Join(info.Lineage(), ",")}, formatHeader: {strconv.FormatUint(info.Format, 10)}}
		if !lineage.Matches(want, info.Lineage()) {
			return header, failure.Newf(failure.Conflict, "cluster %q is not a successor of cluster %.36q", info.ID, want[0])
		}
		return header, nil
	}
}

// Config contains the dependencies of the routes.
type Config struct {
	Guard *Guard
	// API is the HTTP API of the agent, without a Guard or a default token.
	API client.Transport
	// ResolvesInPrimary reports whether this server resolves a token in the primary datacenter, because it has no
	// replica of it.
	ResolvesInPrimary func(token string) bool
}

type lineageAPI struct {
	endpoint.Deps
	Config
	client *client.Client
}

// New returns the endpoint with the pin table and its routes.
func New(d endpoint.Deps, c Config) endpoint.Endpoint {
	a := &lineageAPI{d, c, client.New(c.API)}
	return endpoint.Endpoint{Routes: []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/ctl/replication/suspended", Where: httpapi.Leader, Handle: a.handleListSuspendedSources, Public: true},
		{Method: http.MethodPut, Pattern: "/v1/ctl/replication/accept/{name}", Where: httpapi.Leader, Handle: a.handleRepinSourceCluster},
	}}
}

// handleListSuspendedSources lists the sources that are foreign clusters. Like /v1/acl/replication, it needs no token:
// in this situation there may be no token that can be resolved.
func (a *lineageAPI) handleListSuspendedSources(context.Context, *httpapi.Request) (*httpapi.Response, error) {
	return &httpapi.Response{Body: a.Guard.ForeignClusters()}, nil
}

// acceptResponse is the response of handleRepinSourceCluster.
type acceptResponse struct {
	// Cluster is the ID of the cluster that is replicated from now on; empty if its version does not report it.
	Cluster string
}

// handleRepinSourceCluster pins the cluster that currently serves the datacenter in the path.
func (a *lineageAPI) handleRepinSourceCluster(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	datacenter := strings.ToLower(r.PathValue("name"))
	if err := a.authorizeRepin(ctx, r.Options.Token, datacenter); err != nil {
		return nil, err
	}
	if datacenter == "" || strings.EqualFold(datacenter, a.Datacenter) {
		return nil, failure.Newf(failure.BadRequest,
			"missing or invalid source datacenter; specify the datacenter that %s replicates from, and send the request to "+
				"the datacenter that holds the replicas", a.Datacenter)
	}
	o := client.Options{Datacenter: datacenter, Query: url.Values{httpapi.LineageParam: {""}}}
	resp, err := a.client.Get(ctx, "/v1/status/leader", o, nil)
	if err != nil {
		return nil, fmt.Errorf("read the cluster ID of datacenter %.64s: %w", datacenter, client.StripStatus(err))
	}
	pin := pinFromHeader(datacenter, resp.Header)
	if err := a.Guard.storePin(ctx, &lineage.Change{Pin: pin, Accept: true}); err != nil {
		return nil, err
	}
	a.Logger.Warn("operator accepted a cluster as the replication source", "source", datacenter, "cluster", pinnedClusterID(pin))
	a.Guard.clearForeignCluster(datacenter)
	return &httpapi.Response{Body: acceptResponse{pinnedClusterID(pin)}}, nil
}

// permission is an element of the request and the response of /v1/internal/acl/authorize.
type permission struct {
	Resource authz.Resource
	Access   authz.Access
	Allow    bool
}

// authorizeRepin requires acl:write and operator:write, because an accepted primary datacenter replaces all ACLs and
// the CA.
//
// A datacenter without token replication cannot resolve any token while its primary is foreign. Only the primary can
// resolve its tokens, so the cluster that is being accepted decides.
func (a *lineageAPI) authorizeRepin(ctx context.Context, token, datacenter string) error {
	denied := authz.Require(ctx, a.Authz, token, authz.ACL, "", authz.Write)
	if denied == nil {
		denied = authz.Require(ctx, a.Authz, token, authz.Operator, "", authz.Write)
	}
	if denied == nil || !strings.EqualFold(datacenter, a.Primary) || !a.ResolvesInPrimary(token) {
		return denied
	}
	needed := []permission{{Resource: authz.ACL, Access: authz.Write}, {Resource: authz.Operator, Access: authz.Write}}
	var granted []permission
	_, err := a.client.Post(ctx, "/v1/internal/acl/authorize", client.Options{Datacenter: a.Primary, Token: token}, needed, &granted)
	if err != nil || len(granted) != len(needed) || slices.ContainsFunc(granted, func(p permission) bool { return !p.Allow }) {
		return denied
	}
	authz.Delegate(ctx)
	return nil
}
