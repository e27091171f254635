package peering

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// WANGateways returns the sorted addresses at which peers reach the non-critical mesh gateways.
func WANGateways(ws store.WatchSet, tx *store.Txn) ([]Gateway, error) {
	return nonCriticalGatewayAddresses(ws, tx, "wan")
}

// LANGateways is like WANGateways, but returns the addresses used within this datacenter.
func LANGateways(ws store.WatchSet, tx *store.Txn) ([]Gateway, error) {
	return nonCriticalGatewayAddresses(ws, tx, "lan")
}

// PeersThroughGateways reports whether this cluster's servers and its peers' servers reach each other through mesh
// gateways.
//
// Source: the public documentation of the mesh config entry.
func PeersThroughGateways(ws store.WatchSet, tx *store.Txn) bool {
	m, _ := configentry.Entries{Tx: tx, Watch: ws}.Entry(entry.KindMesh, entry.MeshName).(*entry.Mesh)
	return m != nil && m.PeersThroughGateways()
}

// nonCriticalGatewayAddresses returns the tagged addresses of the non-critical mesh gateways.
func nonCriticalGatewayAddresses(ws store.WatchSet, tx *store.Txn, addressTag string) ([]Gateway, error) {
	target := catalog.Target{Gateways: true}
	if _, _, err := catalog.Watch(ws, tx, target); err != nil {
		return nil, err
	}
	all, err := catalog.InstanceHealths(tx, target)
	var list []Gateway
	for i := range all {
		if WorstStatus(all[i].Checks) != api.Critical {
			list = append(list, taggedOrDefaultAddress(&all[i], addressTag))
		}
	}
	slices.SortFunc(list, func(a, b Gateway) int { return cmp.Or(strings.Compare(a.Host, b.Host), cmp.Compare(a.Port, b.Port)) })
	return slices.Compact(list), err
}

// taggedOrDefaultAddress returns a gateway's address for a tag, falling back to its default address.
func taggedOrDefaultAddress(h *catalog.Health, tag string) Gateway {
	if a := h.Service.TaggedAddresses[tag]; a.Address != "" {
		return Gateway{a.Address, cmp.Or(a.Port, h.Service.Port)}
	}
	return Gateway{cmp.Or(h.Service.Address, h.Node.TaggedAddresses[tag], h.Node.Address), h.Service.Port}
}

// WorstStatus returns the worst status of checks.
func WorstStatus(checks []*catalog.Check) string {
	status := api.Passing
	for _, c := range checks {
		switch c.Status {
		case api.Passing:
		case api.Warning:
			if status == api.Passing {
				status = api.Warning
			}
		default:
			return api.Critical
		}
	}
	return status
}

// BestProxyStatus returns the best status of the proxies that accept connections for a service, or "" if it has none.
func BestProxyStatus(tx *store.Txn, service string) (best string, err error) {
	_, listErr := catalog.FirstInstance(tx, catalog.Target{Service: service, Connect: true}, func(s *catalog.Service) bool {
		var h *catalog.Health
		if h, err = catalog.InstanceHealthByID(tx, s.Node, s.ID); h == nil {
			return err != nil
		}
		if status := WorstStatus(h.Checks); status == api.Passing || best != api.Warning {
			best = status
		}
		return best == api.Passing || err != nil
	})
	return best, cmp.Or(err, listErr)
}

// LookupMeshEndpoints returns the gateways through which proxies reach a peer's service, presented as proxies of that
// service. There are none if the service has no proxies, or the peer has no gateways.
func LookupMeshEndpoints(ws store.WatchSet, tx *store.Txn, peer, service string) ([]catalog.Health, query.Result, error) {
	found, res, err := GetImportedService(ws, tx, peer, service)
	if err != nil {
		return nil, res, err
	}
	p, peerRes, err := Get(ws, tx, peer)
	if res.Index = max(res.Index, peerRes.Index); err != nil || found == nil || found.Proxies == "" || p == nil {
		return nil, res, err
	}
	settings, err := json.Marshal(struct{ DestinationServiceName string }{found.Name})
	if err != nil {
		return nil, res, err
	}
	res.Found = true
	var rows []catalog.Health
	for _, g := range p.Remote.UsableGateways() {
		name := found.Name + "-sidecar-proxy"
		node := &catalog.Node{Node: g.Host, Address: g.Host, Datacenter: p.Remote.Datacenter, PeerName: p.Name, CreateIndex: found.CreateIndex, ModifyIndex: found.ModifyIndex}
		rows = append(rows, catalog.Health{
			Instance: catalog.Instance{Node: node, Service: &catalog.Service{
				Node: node.Node, ID: name, Service: name, Kind: api.KindConnectProxy, Destination: found.Name, Proxy: settings,
				Address: g.Host, Port: g.Port, Weights: catalog.Weights{Passing: 1, Warning: 1},
				CreateIndex: found.CreateIndex, ModifyIndex: found.ModifyIndex,
			}},
			Checks: []*catalog.Check{{
				Node: node.Node, CheckID: name + ":" + overallCheck, Name: overallCheck, Status: found.Proxies,
				ServiceID: name, ServiceName: name, CreateIndex: found.CreateIndex, ModifyIndex: found.ModifyIndex,
			}},
		})
	}
	return rows, res, nil
}

// Identity returns the datacenter and the trust domain of the cluster, as its certificates prove them, or "" if they
// are not known.
func (c *Cluster) Identity() (datacenter, trustDomain string) {
	const between = ".peering."
	name := strings.TrimPrefix(c.ServerName, "server.")
	i := strings.LastIndex(name, between)
	if i < 0 {
		return "", ""
	}
	return name[:i], name[i+len(between):]
}

// maxGateways limits the number of a peer's gateways, which are sent to every proxy.
const maxGateways = 256

// UsableGateways returns the addresses of the gateways that proxies can use: one invalid address would make Envoy
// reject all.
func (c *Cluster) UsableGateways() (valid []Gateway) {
	for _, g := range c.Gateways {
		if g.Host != "" && len(g.Host) <= 255 && g.Port > 0 && g.Port <= 65535 && len(valid) < maxGateways {
			valid = append(valid, g)
		}
	}
	return valid
}

// Trusted describes a peer cluster in the form that a service's proxies need.
type Trusted struct {
	// Name is the name of the peering.
	Name, Datacenter, TrustDomain string
	// Roots are certificates as PEM.
	Roots []string
	// Gateways are the addresses of its mesh gateways.
	Gateways []Gateway
	// Exported reports whether the service is exported to the peer.
	Exported bool
}

// TrustedPath is the path from which proxies read the peers that a service can exchange connections with. The service
// name is appended.
const TrustedPath = "/v1/ctl/peers/"

// TrustedPeers returns the trusted peers, the oldest peering first.
//
// A cluster reports its own trust domain and datacenter. If two clusters claim the same ones, only the first is
// trusted: otherwise the second could issue certificates for services of the first. Datacenters that share a CA share a
// root; during a rotation, their other roots can differ.
func TrustedPeers(ws store.WatchSet, tx *store.Txn, service string) ([]Trusted, query.Result, error) {
	all, res, err := List(ws, tx)
	if err != nil {
		return nil, res, err
	}
	consumers, index, err := ConsumersOf(ws, tx, service)
	res.Index = max(res.Index, index)
	slices.SortStableFunc(all, func(a, b *Peering) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	list := []Trusted{}
	for _, p := range all {
		datacenter, domain := p.Remote.Identity()
		if domain == "" || p.State == Deleting || p.State == Terminated {
			continue
		}
		if slices.ContainsFunc(list, func(t Trusted) bool { return t.conflictsWith(datacenter, domain, p.Remote.Roots) }) {
			continue
		}
		list = append(list, Trusted{
			Name:        p.Name,
			Datacenter:  datacenter,
			TrustDomain: domain,
			Roots:       p.Remote.Roots,
			Gateways:    p.Remote.UsableGateways(),
			Exported:    slices.ContainsFunc(consumers, func(peer string) bool { return strings.EqualFold(peer, p.Name) }),
		})
	}
	return list, res, err
}

// conflictsWith reports whether a later cluster must not be trusted because of this one.
func (t *Trusted) conflictsWith(datacenter, trustDomain string, roots []string) bool {
	return strings.EqualFold(t.TrustDomain, trustDomain) &&
		(strings.EqualFold(t.Datacenter, datacenter) || !slices.ContainsFunc(roots, func(r string) bool { return slices.Contains(t.Roots, r) }))
}
