package catalogapi

import (
	"context"
	"maps"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// Mesh has the parts of responses that depend on configuration entries. Its methods may be called concurrently. Indexes are
// those of the data that determine a result; ws receives the channels to wait for a change.
type Mesh interface {
	// IngressGateways and TerminatingGateways return the names of the gateways that lead to a service.
	IngressGateways(ws store.WatchSet, tx *store.Txn, service string) (names []string, index uint64, err error)
	TerminatingGateways(ws store.WatchSet, tx *store.Txn, service string) (names []string, index uint64, err error)
	// Complete returns the settings of a proxy, completed by configuration entries.
	Complete(ws store.WatchSet, tx *store.Txn, s *catalog.Service) (proxy []byte, index uint64, err error)
	// VirtualAddress returns the virtual address of a service, and assigns one if it has none. It returns "" if that is
	// not possible now. Only the leader calls it.
	VirtualAddress(ctx context.Context, service string) (string, error)
}

// virtualAddress is the name of the virtual address among the tagged addresses.
const virtualAddress = "consul-virtual"

// SetVirtualAddress adds the virtual address of the service that s represents, if any, to its tagged addresses.
func SetVirtualAddress(ctx context.Context, mesh Mesh, s *catalog.Service) error {
	name := s.Represents()
	if name == "" {
		return nil
	}
	ip, err := mesh.VirtualAddress(ctx, name)
	if err != nil || ip == "" {
		return err
	}
	tagged := catalog.Addresses{}
	maps.Copy(tagged, s.TaggedAddresses)
	tagged[virtualAddress] = catalog.Address{Address: ip, Port: s.Port}
	s.TaggedAddresses = tagged
	return nil
}

// merges reports whether a request wants the settings of proxies to be completed.
func merges(r *httpapi.Request, mesh Mesh) bool {
	return mesh != nil && r.Has("merge-central-config") && r.Query.Get("merge-central-config") != "false"
}

// lookup selects the instances of a response.
type lookup struct {
	catalog.Target
	// ingress selects the ingress gateways that lead to the service instead.
	ingress bool
	// merge completes the settings of proxies.
	merge bool
	// peer selects the instances imported from another cluster.
	peer string
	// outside selects the addresses for other datacenters.
	outside bool
	// hidden leaves out the instances, because the caller may read none.
	hidden bool
}

// find returns the instances. Without gateways and completed settings they come from cached.
func (l lookup) find(ws store.WatchSet, tx *store.Txn, cached *bodies, mesh Mesh) (*Found, query.Result, error) {
	var (
		gateways []string
		index    uint64
		err      error
	)
	switch {
	case mesh == nil:
	case l.ingress:
		gateways, index, err = mesh.IngressGateways(ws, tx, l.Service)
	case l.Connect:
		gateways, index, err = mesh.TerminatingGateways(ws, tx, l.Service)
	}
	if err != nil {
		return nil, query.Result{}, err
	}
	var targets []catalog.Target
	if !l.ingress {
		targets = append(targets, l.Target)
	}
	for _, name := range gateways {
		targets = append(targets, catalog.Target{Service: name})
	}
	res := query.Result{Index: index}
	found := &Found{outside: l.outside}
	for _, t := range targets {
		head, of, err := catalog.Watch(ws, tx, t)
		if err != nil {
			return nil, res, err
		}
		res.Index, res.Found = max(res.Index, of.Index), res.Found || of.Found
		if l.hidden {
			continue
		}
		part, err := cached.get(origin{Target: t, outside: l.outside}, head, func() ([]catalog.Health, error) { return catalog.Healths(tx, t) })
		if err != nil {
			return nil, res, err
		}
		if len(targets) == 1 && !l.merge {
			return part, res, nil
		}
		found.rows = append(found.rows, part.rows...)
	}
	if l.merge {
		for i := range found.rows {
			h := &found.rows[i]
			services := []*catalog.Service{h.Service}
			if err := mergeAll(ws, tx, mesh, services, &res); err != nil {
				return nil, res, err
			}
			h.Service = services[0]
		}
	}
	return found, res, found.encode(nil)
}

// mergeAll replaces proxies in services by copies with completed settings, and raises the index of res.
func mergeAll(ws store.WatchSet, tx *store.Txn, mesh Mesh, services []*catalog.Service, res *query.Result) error {
	for i, s := range services {
		if s.Kind == "" {
			continue
		}
		proxy, index, err := mesh.Complete(ws, tx, s)
		if err != nil {
			return err
		}
		res.Index = max(res.Index, index)
		merged := *s
		merged.Proxy = proxy
		services[i] = &merged
	}
	return nil
}
