package catalogapi

import (
	"context"
	"slices"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// visibility describes which parts of the catalog ACLs hide from a token. It names no hidden object.
type visibility struct {
	NodesHidden    bool
	ServicesHidden bool
	// Complete lists, sorted, the readable services that have no instance on a hidden node. It is set only with
	// NodesHidden, and only for the whole catalog.
	Complete []string `json:",omitempty"`
}

// handleGetACLVisibility reports whether the token lacks node:read or service:read for anything in the catalog, in one
// ?service or on one ?node. Clients need it to distinguish a filtered list from an empty one, and to name the missing
// permission.
func (a *catalogAPI) handleGetACLVisibility(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	// The permissive phase hides nothing, and would record each probe as a permission that the client needs.
	_, permissive := auth.(authz.Lenient)
	service, node := r.Query.Get("service"), r.Query.Get("node")
	var v visibility
	_, err = a.Reader.Read(ctx, r.Options, func(_ store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		switch {
		case permissive:
		case service != "":
			v, err = serviceVisibility(tx, auth, service)
		case node != "":
			v, err = nodeVisibility(tx, auth, node)
		default:
			v, err = catalogVisibility(tx, auth)
		}
		return query.Result{Found: true}, err
	})
	return &httpapi.Response{Body: v}, err
}

func serviceVisibility(tx *store.Txn, auth authz.Authorizer, name string) (visibility, error) {
	if !auth.Allow(authz.Service, name, authz.Read) { // the response must not depend on whether the service exists
		return visibility{ServicesHidden: true, NodesHidden: authz.CanReadNone(auth, authz.Node)}, nil
	}
	instances, err := catalog.Instances(tx, catalog.Target{Service: name})
	return visibility{NodesHidden: slices.ContainsFunc(instances, func(in catalog.Instance) bool {
		return !auth.Allow(authz.Node, in.Node.Node, authz.Read)
	})}, err
}

func nodeVisibility(tx *store.Txn, auth authz.Authorizer, name string) (visibility, error) {
	if !auth.Allow(authz.Node, name, authz.Read) { // the response must not depend on whether the node exists
		return visibility{NodesHidden: true, ServicesHidden: authz.CanReadNone(auth, authz.Service)}, nil
	}
	_, services, _, err := catalog.NodeServices(nil, tx, name)
	return visibility{ServicesHidden: slices.ContainsFunc(services, func(s *catalog.Service) bool {
		return !auth.Allow(authz.Service, s.Service, authz.Read)
	})}, err
}

func catalogVisibility(tx *store.Txn, auth authz.Authorizer) (visibility, error) {
	// Neither a token that reads everything nor one that reads nothing causes a scan.
	v := visibility{NodesHidden: authz.CanReadNone(auth, authz.Node), ServicesHidden: authz.CanReadNone(auth, authz.Service)}
	var readable, hidden []*catalog.Node
	if !auth.AllowPrefix(authz.Node, "", authz.Read) && !v.NodesHidden {
		nodes, _, err := catalog.Nodes(nil, tx)
		if err != nil {
			return v, err
		}
		for _, n := range nodes {
			if auth.Allow(authz.Node, n.Node, authz.Read) {
				readable = append(readable, n)
			} else {
				hidden = append(hidden, n)
			}
		}
		// Before the first election the catalog is empty, but gossip members may be hidden.
		v.NodesHidden = len(nodes) == 0 || len(hidden) > 0
	}
	if v.ServicesHidden || !v.NodesHidden && auth.AllowPrefix(authz.Service, "", authz.Read) {
		return v, nil
	}
	groups, _, err := catalog.ServiceGroups(nil, tx)
	if err != nil {
		return v, err
	}
	instances := map[string]int{} // by readable service
	for _, g := range groups {
		if auth.Allow(authz.Service, g.Name(), authz.Read) {
			instances[g.Name()] += g.Instances
		} else {
			v.ServicesHidden = true
		}
	}
	if v.NodesHidden {
		v.Complete, err = completeServices(tx, instances, readable, hidden)
	}
	return v, err
}

// completeServices returns, sorted, those services that have all their instances on readable nodes, given the number of
// instances of each. It reads the instances on the shorter of the two lists of nodes.
func completeServices(tx *store.Txn, instances map[string]int, readable, hidden []*catalog.Node) ([]string, error) {
	nodes, countHidden := readable, len(hidden) > 0 && len(hidden) < len(readable)
	if countHidden {
		nodes = hidden
	}
	found := map[string]int{}
	for _, n := range nodes {
		services, err := catalog.ServicesOnNode(tx, n.Node)
		if err != nil {
			return nil, err
		}
		for _, s := range services {
			found[s.Service]++
		}
	}
	var complete []string
	for name, total := range instances {
		if countHidden && found[name] == 0 || !countHidden && found[name] == total {
			complete = append(complete, name)
		}
	}
	slices.Sort(complete)
	return complete, nil
}
