package proxycfg

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// upstreamID identifies a proxy's upstream, even as its other settings change.
type upstreamID struct {
	kind, name, peer, datacenter string
	address, socket              string
	port                         int
}

// builtUpstream is an upstream from the last update. settings points into the registration that it was built from.
type builtUpstream struct {
	id       upstreamID
	settings *UpstreamSettings
	upstream *Upstream
	deps     []dependency
}

// upstreamInputs holds the snapshot fields that all upstreams depend on.
type upstreamInputs struct {
	datacenter string
	virtual    bool
}

// addUpstreams adds the registration's upstreams and, for a transparent proxy or a proxyless service, the requested
// ones. Unchanged upstreams are shared with the last update.
func (w *Watcher) addUpstreams(ctx context.Context, s *Snapshot) {
	if b := (upstreamInputs{s.Datacenter, s.Virtual != nil}); b != w.base {
		w.base, w.last = b, nil
	}
	w.order, w.dependents = nil, nil
	settings := s.Registration.Proxy.Upstreams
	add := func(id upstreamID, u *UpstreamSettings) {
		s.Upstreams = append(s.Upstreams, w.buildUpstream(ctx, s, id, u))
		w.order = append(w.order, w.upstreams[id])
	}
	others := &UpstreamSettings{} // settings for the services that the registration does not name
	named := map[string]bool{}
	for i := range settings {
		u := &settings[i]
		if u.DestinationName == entry.Wildcard {
			others = u
			continue
		}
		named[u.DestinationName] = named[u.DestinationName] || u.isLocalService(s.Datacenter)
		add(upstreamID{
			kind: cmp.Or(u.DestinationType, api.UpstreamTypeService), name: u.DestinationName, peer: u.DestinationPeer, datacenter: u.Datacenter,
			address: u.LocalBindAddress, socket: u.LocalBindSocketPath, port: u.LocalBindPort,
		}, u)
	}
	if s.Virtual == nil && s.Registration.Kind != "" {
		return
	}
	w.mu.Lock()
	requested := w.requested // existing elements never change
	w.mu.Unlock()
	for _, service := range requested {
		if named[service] {
			continue
		}
		u := *others
		u.DestinationType, u.DestinationName, u.CentrallyConfigured = api.UpstreamTypeService, service, true
		if _, ok := u.Config["protocol"]; ok { // it is the default, and the service can have another one
			u.Config = maps.Clone(u.Config)
			delete(u.Config, "protocol")
		}
		add(upstreamID{name: service}, &u)
	}
}

// isLocalService reports whether the upstream is a service in the local datacenter and cluster.
func (u *UpstreamSettings) isLocalService(localDC string) bool {
	return u.DestinationType != api.UpstreamTypePreparedQuery && u.DestinationPeer == "" && emptyIfLocalDC(u.Datacenter, localDC) == ""
}

// buildUpstream returns an upstream, which is shared with the last update if it has not changed.
func (w *Watcher) buildUpstream(ctx context.Context, s *Snapshot, id upstreamID, settings *UpstreamSettings) *Upstream {
	last := w.last[id]
	equal := last != nil && (last.settings == settings || reflect.DeepEqual(last.settings, settings))
	if equal && last.keepWatchesIfUnchanged(w) {
		last.settings, w.upstreams[id] = settings, last
		return last.upstream
	}
	w.building = &builtUpstream{id: id, settings: settings}
	datacenter := s.Datacenter
	u := &Upstream{UpstreamSettings: *settings, Endpoints: map[string]*Endpoints{}, Gateways: map[string]*Endpoints{}}
	u.DestinationType = cmp.Or(u.DestinationType, api.UpstreamTypeService)
	if u.DestinationPeer == "" {
		u.Datacenter = cmp.Or(u.Datacenter, w.c.UpstreamDatacenter)
	}
	var err error
	switch {
	case u.DestinationType == api.UpstreamTypePreparedQuery:
		var e *Endpoints
		if e, err = watchAndGetLatest[Endpoints](ctx, w, objectKey{kind: kindPreparedQuery, name: u.DestinationName, datacenter: emptyIfLocalDC(u.Datacenter, datacenter)}); e != nil {
			u.Endpoints[""] = e
		}
	case u.DestinationPeer == "":
		u.Chain, err = watchAndGetLatest[discochain.Chain](ctx, w, objectKey{
			kind: kindChain, name: u.DestinationName, datacenter: u.Datacenter, overrides: u.chainOverrides(w.c.L4Only),
		})
	case equal:
		u.Chain = last.upstream.Chain
	default:
		u.Chain = peerDiscoveryChain(settings, datacenter)
	}
	if u.Chain != nil {
		w.watchTargetEndpoints(ctx, u, datacenter)
		if s.Virtual != nil && u.isLocalService(datacenter) {
			u.VirtualAddresses = slices.Concat(u.Chain.AutoVirtualIPs, u.Chain.ManualVirtualIPs)
		}
	}
	switch known := u.Chain != nil || len(u.Endpoints) > 0; {
	case err != nil && (!known || isPermanentAPIError(err)):
		u.Err = err
	case !known:
		u.Err = errNotRead
	}
	if equal && u.equal(last.upstream) {
		u = last.upstream
	} else if isPermanentAPIError(u.Err) && (last == nil || !sameError(u.Err, last.upstream.Err)) {
		w.c.Logger.Warn("failed to update upstream configuration, will retry",
			"proxy", w.c.ID, logging.KeyService, u.DestinationName, logging.KeyError, u.Err, "usable", u.Chain != nil || len(u.Endpoints) > 0)
	}
	w.building.upstream = u
	w.upstreams[id], w.building = w.building, nil
	return u
}

var errNotRead = failure.New(failure.Unavailable, "the upstream configuration has not been loaded yet")

// isPermanentAPIError reports whether err is the response to a request that was processed. Unlike other errors, it can
// persist until the configuration changes.
func isPermanentAPIError(err error) bool {
	switch failure.KindOf(err) {
	case failure.Invalid, failure.BadRequest, failure.NotFound, failure.PermissionDenied:
		return true
	default:
		return false
	}
}

// watchTargetEndpoints adds the instances of the chain's targets.
func (w *Watcher) watchTargetEndpoints(ctx context.Context, u *Upstream, localDC string) {
	for id, t := range u.Chain.Targets {
		e, _ := watchAndGetLatest[Endpoints](ctx, w, objectKey{
			kind: kindInstances, name: t.Service, datacenter: emptyIfLocalDC(t.Datacenter, localDC), peer: t.Peer, filter: t.Subset.Filter,
			onlyPassing: t.Subset.OnlyPassing,
		})
		if e != nil {
			u.Endpoints[id] = e
		}
		if at, viaGateway := meshGatewayDatacenter(t, localDC); viaGateway {
			u.Gateways[id], _ = watchAndGetLatest[Endpoints](ctx, w, objectKey{kind: kindMeshGateways, datacenter: at})
		}
	}
}

// meshGatewayDatacenter reports whether connections to a target go through mesh gateways, and returns the gateways'
// datacenter, or "" for the local one. Source: the public documentation of mesh gateway modes.
func meshGatewayDatacenter(t *discochain.Target, localDC string) (datacenter string, viaGateway bool) {
	if t.Peer != "" { // its instances are gateways
		return "", t.MeshGateway.Mode == "local"
	}
	if emptyIfLocalDC(t.Datacenter, localDC) == "" || t.External {
		return "", false
	}
	switch t.MeshGateway.Mode {
	case "local":
		return "", true
	case "remote":
		return t.Datacenter, true
	default:
		return "", false
	}
}

// DialEndpoints returns what to dial for a chain target: its instances or, if it is reached through mesh gateways,
// those gateways as long as an instance is healthy. It returns nil while that is unknown.
func (u *Upstream) DialEndpoints(id string) *Endpoints {
	e := u.Endpoints[id]
	viaGateway, ok := u.Gateways[id]
	if !ok {
		return e
	}
	if e == nil || viaGateway == nil {
		return nil
	}
	healthy := slices.ContainsFunc(e.Instances, func(i Endpoint) bool { return i.Passing })
	usable := healthy || slices.ContainsFunc(e.Instances, func(i Endpoint) bool { return i.AgentDown })
	all := &Endpoints{Instances: slices.Clone(viaGateway.Instances)}
	for i := range all.Instances {
		one := &all.Instances[i]
		one.Service = u.Chain.Targets[id].Service
		up := one.Passing && healthy
		one.Passing, one.AgentDown = up, !up && usable && (one.Passing || one.AgentDown)
	}
	return all
}

// emptyIfLocalDC returns datacenter, or "" if it is the local one.
func emptyIfLocalDC(datacenter, localDC string) string {
	if strings.EqualFold(datacenter, localDC) {
		return ""
	}
	return datacenter
}

// equal reports whether two upstreams with the same settings are equal.
func (u *Upstream) equal(o *Upstream) bool {
	return u.Chain == o.Chain && sameError(u.Err, o.Err) && maps.Equal(u.Endpoints, o.Endpoints) && maps.Equal(u.Gateways, o.Gateways) && slices.Equal(u.VirtualAddresses, o.VirtualAddresses)
}

// protocol returns the protocol in an upstream's settings in lower case, or "".
func (u *UpstreamSettings) protocol() string {
	protocol, _ := u.Config["protocol"].(string)
	return strings.ToLower(protocol)
}

// chainOverrides returns the discovery chain overrides in an upstream's settings.
func (u *UpstreamSettings) chainOverrides(l4Only bool) discochain.Overrides {
	var o discochain.Overrides
	o.MeshGateway.Mode = u.MeshGateway.Mode
	if o.Protocol = u.protocol(); l4Only {
		o.Protocol = "tcp"
	}
	if ms, _ := u.Config["connect_timeout_ms"].(float64); ms > 0 {
		o.ConnectTimeout = time.Duration(ms) * time.Millisecond
	}
	return o
}

// MaxConnections returns the maximum number of open connections to an upstream. limited is false if there is none.
func (u *UpstreamSettings) MaxConnections() (n int, limited bool) {
	limits, _ := u.Config["limits"].(map[string]any)
	for name, value := range limits {
		// Registrations use max_connections, and config entries MaxConnections.
		if strings.EqualFold(strings.ReplaceAll(name, "_", ""), "maxconnections") {
			number, err := strconv.ParseFloat(fmt.Sprint(value), 64) // it may be a string, as for Envoy
			return max(int(number), 0), err == nil
		}
	}
	return 0, false
}

// peerDiscoveryChain returns a chain that resolves to a peer's service. The peer applies its own configuration.
func peerDiscoveryChain(u *UpstreamSettings, datacenter string) *discochain.Chain {
	const namespace = "default"
	id := strings.Join([]string{u.DestinationName, namespace, namespace, "external", u.DestinationPeer}, ".")
	timeout := entry.Duration(cmp.Or(u.chainOverrides(true).ConnectTimeout, 5*time.Second))
	protocol := u.protocol()
	start := discochain.TypeResolver + ":" + id
	return &discochain.Chain{
		ServiceName: u.DestinationName,
		Namespace:   namespace,
		Partition:   namespace,
		Datacenter:  datacenter,
		Default:     true,
		Protocol:    cmp.Or(protocol, "tcp"),
		StartNode:   start,
		Nodes: map[string]*discochain.Node{start: {
			Type:     discochain.TypeResolver,
			Name:     id,
			Resolver: &discochain.Resolver{ConnectTimeout: timeout, Default: true, Target: id},
		}},
		Targets: map[string]*discochain.Target{id: {
			ConnectTimeout: timeout,
			ID:             id,
			Service:        u.DestinationName,
			Namespace:      namespace,
			Partition:      namespace,
			Peer:           u.DestinationPeer,
			MeshGateway:    u.MeshGateway,
		}},
	}
}
