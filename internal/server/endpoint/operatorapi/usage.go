package operatorapi

import (
	"context"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// usage counts the registered objects in a datacenter.
type usage struct {
	Services         int
	ServiceInstances int
	// ConnectServiceInstances counts mesh instances by kind, including kinds without instances.
	ConnectServiceInstances map[string]int
	// BillableServiceInstances is the number of instances without proxies, gateways and the servers
	// themselves.
	BillableServiceInstances int
	Nodes                    int
}

// usageResponse is the response body. Unlike most responses, it repeats the content of the headers,
// as in the public API.
type usageResponse struct {
	Usage                 map[string]*usage // by datacenter
	Index                 uint64
	LastContact           time.Duration // in nanoseconds
	KnownLeader           bool
	ConsistencyLevel      string
	NotModified           bool // always false
	Backend               int  // always 0
	ResultsFilteredByACLs bool // always false: clients with access may count all objects
}

// connectNative is the kind that the public API reports for instances that implement the mesh protocol themselves.
const connectNative = "connect-native"

func countCatalogUsage(nodes int, groups []catalog.ServiceGroup) *usage {
	u := &usage{
		Nodes: nodes,
		ConnectServiceInstances: map[string]int{
			connectNative: 0, api.KindConnectProxy: 0, api.KindAPIGateway: 0, api.KindIngressGateway: 0, api.KindMeshGateway: 0, api.KindTerminatingGateway: 0,
		},
	}
	names := make(map[string]bool)
	for _, g := range groups {
		name := strings.ToLower(g.Name())
		names[name] = true
		u.ServiceInstances += g.Instances
		if g.Kind() != "" {
			u.ConnectServiceInstances[g.Kind()] += g.Instances
			continue
		}
		if g.ConnectNative() {
			u.ConnectServiceInstances[connectNative] += g.Instances
		}
		if name != api.ConsulService {
			u.BillableServiceInstances += g.Instances
		}
	}
	u.Services = len(names)
	return u
}

func (a *operatorAPI) handleGetCatalogCounts(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireOperatorAccess(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	var nodes int
	var groups []catalog.ServiceGroup
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		res := query.Result{Index: store.MaxIndex(tx, catalog.TableNodes, catalog.TableServices), Found: true}
		_, err := catalog.WatchTableVersion(ws, tx, catalog.TableNodes, catalog.TableServices)
		if err != nil {
			return res, err
		}
		if nodes, err = tx.Len(catalog.TableNodes); err != nil {
			return res, err
		}
		groups, _, err = catalog.ServiceGroups(nil, tx)
		return res, err
	})
	resp := &httpapi.Response{Meta: &meta}
	if err != nil {
		return resp, err
	}
	resp.Body = usageResponse{
		Usage:            map[string]*usage{a.Datacenter: countCatalogUsage(nodes, groups)},
		Index:            meta.Index,
		LastContact:      meta.LastContact,
		KnownLeader:      meta.KnownLeader,
		ConsistencyLevel: meta.Mode.String(),
	}
	return resp, nil
}
