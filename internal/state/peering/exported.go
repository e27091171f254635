package peering

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// Exports maps each exported service to the sorted names of the peers that are allowed to use it.
type Exports map[string][]string

// ExportedServices returns the services that are exported to peers.
func ExportedServices(ws store.WatchSet, tx *store.Txn) (Exports, query.Result, error) {
	var res query.Result
	entries := configentry.Entries{Tx: tx, Watch: ws, Index: &res.Index}
	e, _ := entries.Entry(entry.KindExportedServices, entry.ExportedServiceName).(*entry.ExportedServices)
	res.Found = e != nil
	peers := Exports{}
	if e == nil {
		return peers, res, nil
	}
	for _, s := range e.Services {
		names := []string{s.Name}
		if s.Name == entry.Wildcard {
			all, found, err := catalog.ServiceNames(ws, tx, exportableServiceName)
			if err != nil {
				return nil, res, err
			}
			names, res.Index = all, max(res.Index, found.Index)
		}
		for _, name := range names {
			for _, c := range s.Consumers {
				if c.Peer != "" {
					peers[name] = append(peers[name], c.Peer)
				}
			}
		}
	}
	for name, consumers := range peers {
		slices.Sort(consumers)
		peers[name] = slices.Compact(consumers)
	}
	return peers, res, nil
}

// ConsumersOf returns the peers to which a service is exported, ignoring the case of its name, and the same index as
// [ExportedServices]. Peers can repeat. It neither reads nor watches other services.
func ConsumersOf(ws store.WatchSet, tx *store.Txn, service string) (peers []string, index store.Index, err error) {
	entries := configentry.Entries{Tx: tx, Watch: ws, Index: &index}
	e, _ := entries.Entry(entry.KindExportedServices, entry.ExportedServiceName).(*entry.ExportedServices)
	if e == nil {
		return nil, index, nil
	}
	for _, s := range e.Services {
		exported := strings.EqualFold(s.Name, service)
		if s.Name == entry.Wildcard {
			target := catalog.Target{Service: service}
			if _, _, err := catalog.Watch(ws, tx, target); err != nil {
				return nil, index, err
			}
			first, err := catalog.FirstInstance(tx, target, func(s *catalog.Service) bool { return exportableServiceName(s.Group()) != "" })
			if err != nil {
				return nil, index, err
			}
			exported, index = first != nil, max(index, store.MaxIndex(tx, catalog.TableServices))
		}
		for _, c := range s.Consumers {
			if exported && c.Peer != "" {
				peers = append(peers, c.Peer)
			}
		}
	}
	return peers, index, nil
}

// ServicesForPeer returns the sorted names of the services that are exported to a peer.
func (e Exports) ServicesForPeer(peer string) []string {
	var names []string
	for name, peers := range e {
		if slices.ContainsFunc(peers, func(p string) bool { return strings.EqualFold(p, peer) }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// exportableServiceName returns the name of a service that a wildcard export includes, or "". It includes all but the
// servers and proxies.
func exportableServiceName(g catalog.ServiceGroup) string {
	if g.Name() == api.ConsulService || g.Kind() != "" {
		return ""
	}
	return g.Name()
}
