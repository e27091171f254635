package proxycfg

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// mesh adds the server names for which a mesh gateway passes connections on: those of the services of its datacenter to their
// proxies, and those of each other datacenter and cluster to the gateways there.
//
// Source: the public documentation of mesh gateways, and of the names of targets in discovery chains.
func (b *gatewayBuilder) mesh(ctx context.Context) {
	all, subsets := part[names](ctx, b, key{kind: services}), part[[]entry.ServiceResolver](ctx, b, key{kind: resolvers})
	others := part[names](ctx, b, key{kind: datacenters})
	if b.incomplete || b.s.Roots == nil {
		b.incomplete = true
		return
	}
	b.g.Names = map[string]*Endpoints{}
	b.g.parts = append(b.g.parts, b.s.Roots, b.s.Registration, b.s.AgentAddress)
	domain := ".internal." + b.s.Roots.TrustDomain
	if b.s.Peers != nil {
		b.g.parts = append(b.g.parts, b.s.Peers)
		for _, p := range b.s.Peers.ByName {
			b.g.Names[strings.ToLower("*."+p.Datacenter+".internal."+p.Roots.TrustDomain)] = b.others(p.Gateways)
		}
	}
	for _, dc := range *others {
		if elsewhere(dc, b.s.Datacenter) != "" {
			name := "*." + dc + domain
			b.pass(ctx, name, key{kind: gateways, datacenter: dc})
			b.g.Names[strings.ToLower(name)] = b.others(b.g.Names[strings.ToLower(name)])
		}
	}
	if b.s.Mesh != nil && b.s.Mesh.PeersThroughGateways() {
		b.servers(ctx)
	}
	needed := map[string]bool{}
	b.w.mu.Lock()
	for _, name := range b.w.needed {
		needed[name] = true
	}
	b.w.mu.Unlock()
	own := func(name string, k key) {
		name = strings.ToLower(name + ".default." + b.s.Datacenter + domain)
		if b.w.c.Connections && !needed[name] {
			b.g.Names[name] = nil
			return
		}
		b.pass(ctx, name, k)
	}
	for _, service := range *all {
		own(service, key{kind: instances, name: service})
	}
	for i := range *subsets {
		r := &(*subsets)[i]
		for _, name := range slices.Sorted(maps.Keys(r.Subsets)) {
			own(name+"."+r.Name, key{kind: instances, name: r.Name, filter: r.Subsets[name].Filter, onlyPassing: r.Subsets[name].OnlyPassing})
		}
	}
}

// servers adds the names for connections between the servers of clusters.
func (b *gatewayBuilder) servers(ctx context.Context) {
	all, err := get[serverAddresses](ctx, b.w, key{kind: servers})
	b.err, b.g.parts = cmp.Or(b.err, err), append(b.g.parts, all)
	if all == nil {
		return
	}
	own := strings.ToLower("server." + b.s.Datacenter + ".peering." + b.s.Roots.TrustDomain)
	for name, addresses := range *all {
		name = strings.ToLower(name)
		if !strings.HasPrefix(name, "server.") || !strings.Contains(name, ".peering.") {
			continue // another cluster has named itself like services of this one
		}
		e := &Endpoints{}
		for _, address := range addresses {
			host, number, err := net.SplitHostPort(address)
			port, invalid := strconv.Atoi(number)
			if err == nil && invalid == nil {
				e.Instances = append(e.Instances, Endpoint{Address: host, Port: port, Passing: true, Weight: 1})
			}
		}
		if name != own {
			name, e = "*."+strings.TrimPrefix(name, "server."), b.others(e) // other clusters choose their addresses, see Gateway.Names
		}
		b.g.Names[name] = e
	}
}

// pass passes connections with a server name to instances.
func (b *gatewayBuilder) pass(ctx context.Context, name string, k key) {
	e, _ := get[Endpoints](ctx, b.w, k)
	b.g.Names[strings.ToLower(name)] = e
	b.g.parts = append(b.g.parts, e)
}

// others returns gateways without this one. Others may name its address as their own, by mistake or on purpose: a connection for them would
// return here, and open the next one.
func (b *gatewayBuilder) others(e *Endpoints) *Endpoints {
	if e == nil {
		return nil
	}
	r := b.s.Registration
	own := map[TaggedAddress]bool{{cmp.Or(r.Address, b.s.AgentAddress), r.Port}: true}
	for _, a := range r.TaggedAddresses {
		own[TaggedAddress{a.Address, cmp.Or(a.Port, r.Port)}] = true
	}
	is := func(i Endpoint) bool { return own[TaggedAddress{i.Address, i.Port}] }
	if !slices.ContainsFunc(e.Instances, is) {
		return e
	}
	return &Endpoints{Instances: slices.DeleteFunc(slices.Clone(e.Instances), is)}
}

// Passes returns where a mesh gateway passes connections with a server name. known is false if it refuses them.
func (g *Gateway) Passes(name string) (to *Endpoints, known bool) {
	if to, known = g.Names[name]; known {
		return to, true
	}
	for rest, more := name, true; more && !known; {
		_, rest, more = strings.Cut(rest, ".")
		to, known = g.Names["*."+rest]
	}
	return to, known
}
