package peering

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// Gateways returns the addresses at which other clusters reach the mesh gateways that are not critical, sorted.
func Gateways(ws store.WatchSet, tx *store.Txn) ([]Gateway, error) { return gateways(ws, tx, "wan") }

// OwnGateways is Gateways with the addresses for this datacenter.
func OwnGateways(ws store.WatchSet, tx *store.Txn) ([]Gateway, error) { return gateways(ws, tx, "lan") }

// ThroughGateways reports whether the servers of this cluster reach those of others through mesh gateways, and the reverse.
//
// Source: the public documentation of the configuration entry mesh.
func ThroughGateways(ws store.WatchSet, tx *store.Txn) bool {
	m, _ := configentry.Entries{Tx: tx, Watch: ws}.Entry(entry.KindMesh, entry.MeshName).(*entry.Mesh)
	return m != nil && m.PeersThroughGateways()
}

// gateways returns the addresses with a tag.
func gateways(ws store.WatchSet, tx *store.Txn, tag string) ([]Gateway, error) {
	target := catalog.Target{Gateways: true}
	if _, _, err := catalog.Watch(ws, tx, target); err != nil {
		return nil, err
	}
	all, err := catalog.InstanceHealths(tx, target)
	var list []Gateway
	for i := range all {
		if Worst(all[i].Checks) != catalog.Critical {
			list = append(list, taggedAddress(&all[i], tag))
		}
	}
	slices.SortFunc(list, func(a, b Gateway) int { return cmp.Or(strings.Compare(a.Host, b.Host), cmp.Compare(a.Port, b.Port)) })
	return slices.Compact(list), err
}

// taggedAddress returns the address of a gateway with a tag, or that for all.
func taggedAddress(h *catalog.Health, tag string) Gateway {
	if a := h.Service.TaggedAddresses[tag]; a.Address != "" {
		return Gateway{a.Address, cmp.Or(a.Port, h.Service.Port)}
	}
	return Gateway{cmp.Or(h.Service.Address, h.Node.TaggedAddresses[tag], h.Node.Address), h.Service.Port}
}

// Worst returns the worst status of checks.
func Worst(checks []*catalog.Check) string {
	status := catalog.Passing
	for _, c := range checks {
		switch c.Status {
		case catalog.Passing:
		case catalog.Warning:
			if status == catalog.Passing {
				status = catalog.Warning
			}
		default:
			return catalog.Critical
		}
	}
	return status
}

// ProxiesOf returns the best status of the proxies that accept connections for a service, or "" if it has none.
func ProxiesOf(tx *store.Txn, service string) (best string, err error) {
	all, err := catalog.InstanceHealths(tx, catalog.Target{Service: service, Connect: true})
	for i := range all {
		switch status := Worst(all[i].Checks); {
		case status == catalog.Passing:
			return status, err
		case best != catalog.Warning:
			best = status
		}
	}
	return best, err
}

// LookupMesh returns the gateways through which proxies reach a service of another cluster, in the form of proxies of the
// service. There are none if the service has no proxies, or the cluster no gateways.
func LookupMesh(ws store.WatchSet, tx *store.Txn, peer, service string) ([]catalog.Health, query.Result, error) {
	found, res, err := Find(ws, tx, peer, service)
	if err != nil {
		return nil, res, err
	}
	p, of, err := Get(ws, tx, peer)
	if res.Index = max(res.Index, of.Index); err != nil || found == nil || found.Proxies == "" || p == nil {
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
				Node: node.Node, ID: name, Service: name, Kind: catalog.KindConnectProxy, Destination: found.Name, Proxy: settings,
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

// Identity returns the datacenter and the trust domain of the cluster, as its certificates prove them, or "" if they are not known.
func (c *Cluster) Identity() (datacenter, trustDomain string) {
	const between = ".peering."
	name := strings.TrimPrefix(c.ServerName, "server.")
	i := strings.LastIndex(name, between)
	if i < 0 {
		return "", ""
	}
	return name[:i], name[i+len(between):]
}

// maxGateways limits the gateways of another cluster, which every proxy knows.
const maxGateways = 256

// UsableGateways returns the addresses of the gateways that proxies can use: one invalid address would make Envoy refuse all.
func (c *Cluster) UsableGateways() (valid []Gateway) {
	for _, g := range c.Gateways {
		if g.Host != "" && len(g.Host) <= 255 && g.Port > 0 && g.Port <= 65535 && len(valid) < maxGateways {
			valid = append(valid, g)
		}
	}
	return valid
}

// Trusted is another cluster in the form that the proxies of a service need.
type Trusted struct {
	// Name is the name of the peering.
	Name, Datacenter, TrustDomain string
	// Roots are certificates as PEM.
	Roots []string
	// Gateways are the addresses of its mesh gateways.
	Gateways []Gateway
	// Exported reports whether the cluster may use the service.
	Exported bool
}

// TrustedPath is the path at which proxies read the clusters with which a service may exchange connections. The name of the
// service follows.
const TrustedPath = "/v1/ctl/peers/"

// TrustedBy returns the other clusters, the oldest peering first.
//
// A cluster names its trust domain and its datacenter itself. If two clusters name the same ones, only the first is trusted:
// otherwise the second could issue certificates for services of the first. Datacenters with a common authority have a common
// root; while that is replaced, the others can differ.
func TrustedBy(ws store.WatchSet, tx *store.Txn, service string) ([]Trusted, query.Result, error) {
	all, res, err := List(ws, tx)
	if err != nil {
		return nil, res, err
	}
	exports, of, err := Exported(ws, tx)
	res.Index = max(res.Index, of.Index)
	slices.SortStableFunc(all, func(a, b *Peering) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	list := []Trusted{}
	for _, p := range all {
		datacenter, domain := p.Remote.Identity()
		if domain == "" || p.State == Deleting || p.State == Terminated {
			continue
		}
		if slices.ContainsFunc(list, func(t Trusted) bool { return t.excludes(datacenter, domain, p.Remote.Roots) }) {
			continue
		}
		list = append(list, Trusted{
			Name:        p.Name,
			Datacenter:  datacenter,
			TrustDomain: domain,
			Roots:       p.Remote.Roots,
			Gateways:    p.Remote.UsableGateways(),
			Exported:    slices.ContainsFunc(exports.To(p.Name), func(name string) bool { return strings.EqualFold(name, service) }),
		})
	}
	return list, res, err
}

// excludes reports whether a later cluster must not be trusted because of this one.
func (t *Trusted) excludes(datacenter, trustDomain string, roots []string) bool {
	return strings.EqualFold(t.TrustDomain, trustDomain) &&
		(strings.EqualFold(t.Datacenter, datacenter) || !slices.ContainsFunc(roots, func(r string) bool { return slices.Contains(t.Roots, r) }))
}
