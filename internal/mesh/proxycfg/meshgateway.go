package proxycfg

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
)

// addMeshGatewayRoutes adds a mesh gateway's SNI routes: services in its datacenter go to their proxies, and each other
// datacenter and peer to its gateways.
//
// Source: the public documentation of mesh gateways, and of target names in discovery chains.
func (b *gatewayBuilder) addMeshGatewayRoutes(ctx context.Context) {
	all, subsets := watchGatewayInput[sortedNames](ctx, b, objectKey{kind: kindServices}), watchGatewayInput[[]entry.ServiceResolver](ctx, b, objectKey{kind: kindResolvers})
	others := watchGatewayInput[sortedNames](ctx, b, objectKey{kind: kindDatacenters})
	if b.incomplete || b.s.Roots == nil {
		b.incomplete = true
		return
	}
	b.g.EndpointsBySNI = map[string]*Endpoints{}
	b.g.inputs = append(b.g.inputs, b.s.Roots, b.s.Registration, b.s.AgentAddress)
	domain := ".internal." + b.s.Roots.TrustDomain
	if b.s.Peers != nil {
		b.g.inputs = append(b.g.inputs, b.s.Peers)
		for _, p := range b.s.Peers.ByName {
			b.g.EndpointsBySNI[strings.ToLower("*."+p.Datacenter+".internal."+p.Roots.TrustDomain)] = b.withoutOwnEndpoints(p.Gateways)
		}
	}
	for _, dc := range *others {
		if emptyIfLocalDC(dc, b.s.Datacenter) != "" {
			name := "*." + dc + domain
			b.addSNIRoute(ctx, name, objectKey{kind: kindMeshGateways, datacenter: dc})
			b.g.EndpointsBySNI[strings.ToLower(name)] = b.withoutOwnEndpoints(b.g.EndpointsBySNI[strings.ToLower(name)])
		}
	}
	if b.s.Mesh != nil && b.s.Mesh.PeersThroughGateways() {
		b.addPeeringServerRoutes(ctx)
	}
	requested := map[string]bool{}
	b.w.mu.Lock()
	for _, name := range b.w.requested {
		requested[name] = true
	}
	b.w.mu.Unlock()
	addLocal := func(name string, k objectKey) {
		name = strings.ToLower(name + ".default." + b.s.Datacenter + domain)
		if b.w.c.L4Only && !requested[name] {
			b.g.EndpointsBySNI[name] = nil
			return
		}
		b.addSNIRoute(ctx, name, k)
	}
	for _, service := range *all {
		addLocal(service, objectKey{kind: kindInstances, name: service})
	}
	for i := range *subsets {
		r := &(*subsets)[i]
		for _, name := range slices.Sorted(maps.Keys(r.Subsets)) {
			addLocal(name+"."+r.Name, objectKey{kind: kindInstances, name: r.Name, filter: r.Subsets[name].Filter, onlyPassing: r.Subsets[name].OnlyPassing})
		}
	}
}

// addPeeringServerRoutes adds the SNI routes for connections between the servers of peered clusters.
func (b *gatewayBuilder) addPeeringServerRoutes(ctx context.Context) {
	all, err := watchAndGetLatest[serverAddresses](ctx, b.w, objectKey{kind: kindPeeringServers})
	b.err, b.g.inputs = cmp.Or(b.err, err), append(b.g.inputs, all)
	if all == nil {
		return
	}
	localName := strings.ToLower("server." + b.s.Datacenter + ".peering." + b.s.Roots.TrustDomain)
	for name, addresses := range *all {
		name = strings.ToLower(name)
		if !strings.HasPrefix(name, "server.") || !strings.Contains(name, ".peering.") {
			continue // a peer has named itself like a local service
		}
		e := &Endpoints{}
		for _, address := range addresses {
			host, number, err := net.SplitHostPort(address)
			port, invalid := strconv.Atoi(number)
			if err == nil && invalid == nil {
				e.Instances = append(e.Instances, Endpoint{Address: host, Port: port, Passing: true, Weight: 1})
			}
		}
		if name != localName {
			name, e = "*."+strings.TrimPrefix(name, "server."), b.withoutOwnEndpoints(e) // peers choose their addresses; see Gateway.EndpointsBySNI
		}
		b.g.EndpointsBySNI[name] = e
	}
}

// addSNIRoute routes connections for a server name to the instances that k selects.
func (b *gatewayBuilder) addSNIRoute(ctx context.Context, serverName string, k objectKey) {
	e, _ := watchAndGetLatest[Endpoints](ctx, b.w, k)
	b.g.EndpointsBySNI[strings.ToLower(serverName)] = e
	b.g.inputs = append(b.g.inputs, e)
}

// withoutOwnEndpoints removes this gateway from e. Other gateways may advertise its address, by mistake or on purpose,
// which would make connections loop.
func (b *gatewayBuilder) withoutOwnEndpoints(e *Endpoints) *Endpoints {
	if e == nil {
		return nil
	}
	r := b.s.Registration
	self := map[api.Address]bool{{Address: cmp.Or(r.Address, b.s.AgentAddress), Port: r.Port}: true}
	for _, a := range r.TaggedAddresses {
		self[api.Address{Address: a.Address, Port: cmp.Or(a.Port, r.Port)}] = true
	}
	isSelf := func(i Endpoint) bool { return self[api.Address{Address: i.Address, Port: i.Port}] }
	if !slices.ContainsFunc(e.Instances, isSelf) {
		return e
	}
	return &Endpoints{Instances: slices.DeleteFunc(slices.Clone(e.Instances), isSelf)}
}

// EndpointsForSNI returns where a mesh gateway forwards connections for a server name. known is false if it rejects
// them.
func (g *Gateway) EndpointsForSNI(name string) (endpoints *Endpoints, known bool) {
	if endpoints, known = g.EndpointsBySNI[name]; known {
		return endpoints, true
	}
	for rest, more := name, true; more && !known; {
		_, rest, more = strings.Cut(rest, ".")
		endpoints, known = g.EndpointsBySNI["*."+rest]
	}
	return endpoints, known
}
