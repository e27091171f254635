package catalogapi

import (
	"context"
	"maps"
	"slices"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// Mesh provides the response data that depends on config entries. It must be safe for concurrent use. Each returned
// index is that of the data behind the result; ws collects the channels to watch for changes.
type Mesh interface {
	// IngressGateways and TerminatingGateways return the names of the gateways that route to a service.
	IngressGateways(ws store.WatchSet, tx *store.Txn, service string) (names []string, index uint64, err error)
	TerminatingGateways(ws store.WatchSet, tx *store.Txn, service string) (names []string, index uint64, err error)
	// LinkedServices returns the services behind a gateway, each once for every listener that has it.
	LinkedServices(ws store.WatchSet, tx *store.Txn, gateway string) (names []string, index uint64, err error)
	// MergeProxyConfig returns a proxy's configuration merged with the config entries.
	MergeProxyConfig(ws store.WatchSet, tx *store.Txn, s *catalog.Service) (proxy []byte, index uint64, err error)
	// VirtualAddress returns the virtual address of a service, and assigns one if it has none. It returns "" if that is
	// not possible now. Only the leader calls it.
	VirtualAddress(ctx context.Context, service string) (string, error)
}

// SetVirtualAddress adds the virtual address of the service that s represents, if any, to its tagged addresses.
func SetVirtualAddress(ctx context.Context, mesh Mesh, s *catalog.Service) error {
	name := s.MeshServiceName()
	if name == "" {
		return nil
	}
	ip, err := mesh.VirtualAddress(ctx, name)
	if err != nil || ip == "" {
		return err
	}
	tagged := catalog.Addresses{}
	maps.Copy(tagged, s.TaggedAddresses)
	tagged[api.VirtualAddressTag] = catalog.Address{Address: ip, Port: s.Port}
	s.TaggedAddresses = tagged
	return nil
}

// shouldMergeCentralConfig reports whether the request wants proxy configurations merged with the config entries.
func shouldMergeCentralConfig(r *httpapi.Request, mesh Mesh) bool {
	return mesh != nil && r.Has("merge-central-config") && r.Query.Get("merge-central-config") != "false"
}

// instanceQuery selects the instances of a response.
type instanceQuery struct {
	catalog.Target
	// ingress selects the ingress gateways that expose the service instead.
	ingress bool
	// merge merges config entries into proxy configurations.
	merge bool
	// peer selects the instances imported from that peer.
	peer string
	// useWAN selects WAN addresses.
	useWAN bool
	// hidden omits the instances, because the caller cannot read any.
	hidden bool
}

// watchedTarget is a target with the result of [catalog.Watch].
type watchedTarget struct {
	catalog.Target
	head *catalog.Head
}

// watchTargets returns the targets whose instances make up the response, in its order, and the response's index.
func (l instanceQuery) watchTargets(ws store.WatchSet, tx *store.Txn, mesh Mesh) ([]watchedTarget, query.Result, error) {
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
	var targets []watchedTarget
	if !l.ingress {
		targets = append(targets, watchedTarget{Target: l.Target})
	}
	for _, name := range gateways {
		targets = append(targets, watchedTarget{Target: catalog.Target{Service: name}})
	}
	res := query.Result{Index: index}
	for i, t := range targets {
		head, targetRes, err := catalog.Watch(ws, tx, t.Target)
		if err != nil {
			return nil, res, err
		}
		targets[i].head = head
		res.Index, res.Found = max(res.Index, targetRes.Index), res.Found || targetRes.Found
	}
	return targets, res, nil
}

// findInstances returns the instances. Unless gateways or merged configurations are involved, the result comes straight
// from cached.
func (l instanceQuery) findInstances(ws store.WatchSet, tx *store.Txn, cached *healthCache, mesh Mesh) (*HealthResult, query.Result, error) {
	targets, res, err := l.watchTargets(ws, tx, mesh)
	if err != nil || l.hidden {
		return &HealthResult{}, res, err
	}
	var joined HealthResult
	for _, t := range targets {
		read := func() ([]catalog.Health, error) { return catalog.InstanceHealths(tx, t.Target) }
		part, err := cached.getOrLoad(healthCacheKey{Target: t.Target, useWAN: l.useWAN}, t.head, read)
		if err != nil {
			return nil, res, err
		}
		if len(targets) == 1 && !l.merge {
			return part, res, nil
		}
		joined.rows = append(joined.rows, part.rows...)
		joined.health.json = append(joined.health.json, part.health.json...)
	}
	found := &HealthResult{rows: slices.Clone(joined.rows), useWAN: l.useWAN}
	if l.merge {
		for i := range found.rows {
			h := &found.rows[i]
			services := []*catalog.Service{h.Service}
			if err := mergeProxyConfigs(ws, tx, mesh, services, &res); err != nil {
				return nil, res, err
			}
			h.Service = services[0]
		}
	}
	return found, res, found.encodeRows(&joined)
}

// mergeProxyConfigs replaces the proxies in services with copies that have the merged configuration, and raises
// res.Index.
func mergeProxyConfigs(ws store.WatchSet, tx *store.Txn, mesh Mesh, services []*catalog.Service, res *query.Result) error {
	for i, s := range services {
		if s.Kind == "" {
			continue
		}
		proxy, index, err := mesh.MergeProxyConfig(ws, tx, s)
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
