package peering

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// Exports contains the names of the peers that may use each service, sorted, by the name of the service.
type Exports map[string][]string

// Exported returns the services that other clusters may use.
func Exported(ws store.WatchSet, tx *store.Txn) (Exports, query.Result, error) {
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
			instances, found, err := catalog.Services(ws, tx)
			if err != nil {
				return nil, res, err
			}
			res.Index = max(res.Index, found.Index)
			names = exportable(instances)
		}
		for _, name := range names {
			for _, c := range s.Consumers {
				if c.Peer != "" {
					peers[name] = append(peers[name], c.Peer)
				}
			}
		}
	}
	for name, of := range peers {
		slices.Sort(of)
		peers[name] = slices.Compact(of)
	}
	return peers, res, nil
}

// To returns the names of the services that a peer may use, sorted.
func (e Exports) To(peer string) []string {
	var names []string
	for name, peers := range e {
		if slices.ContainsFunc(peers, func(p string) bool { return strings.EqualFold(p, peer) }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// serversName is the name of the service of the servers, which the leader registers.
const serversName = "consul"

// exportable returns the names of the services that the entry for all services includes: not the servers, and no
// proxies.
func exportable(instances []*catalog.Service) []string {
	var names []string
	for _, s := range instances {
		if s.Service != serversName && s.Kind == "" {
			names = append(names, s.Service)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
