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

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Types of upstreams.
const (
	typeService       = "service"
	typePreparedQuery = "prepared_query"
)

// identity distinguishes the upstreams of a proxy, also while their other settings change.
type identity struct {
	kind, name, peer, datacenter string
	address, socket              string
	port                         int
}

// built is an upstream of the last update. settings points to the part of the registration from which it was created.
type built struct {
	id       identity
	settings *UpstreamSettings
	upstream *Upstream
	uses     []use
}

// base contains the parts of a snapshot that determine all upstreams.
type base struct {
	datacenter string
	virtual    bool
}

// addUpstreams adds the upstreams of the registration, and for a transparent proxy or without a proxy the needed ones. Those
// that have not changed are shared with the last update.
func (w *Watcher) addUpstreams(ctx context.Context, s *Snapshot) {
	if b := (base{s.Datacenter, s.Virtual != nil}); b != w.base {
		w.base, w.last = b, nil
	}
	w.order, w.users = nil, nil
	settings := s.Registration.Proxy.Upstreams
	add := func(id identity, u *UpstreamSettings) {
		s.Upstreams = append(s.Upstreams, w.upstream(ctx, s, id, u))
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
		named[u.DestinationName] = named[u.DestinationName] || u.here(s.Datacenter)
		add(identity{
			kind: cmp.Or(u.DestinationType, typeService), name: u.DestinationName, peer: u.DestinationPeer, datacenter: u.Datacenter,
			address: u.LocalBindAddress, socket: u.LocalBindSocketPath, port: u.LocalBindPort,
		}, u)
	}
	if s.Virtual == nil && s.Registration.Kind != "" {
		return
	}
	w.mu.Lock()
	needed := w.needed // existing elements never change
	w.mu.Unlock()
	for _, service := range needed {
		if named[service] {
			continue
		}
		u := *others
		u.DestinationType, u.DestinationName, u.CentrallyConfigured = typeService, service, true
		if _, ok := u.Config["protocol"]; ok { // it is the default, and the service can have another one
			u.Config = maps.Clone(u.Config)
			delete(u.Config, "protocol")
		}
		add(identity{name: service}, &u)
	}
}

// here reports whether an upstream leads to a service of this datacenter and cluster.
func (u *UpstreamSettings) here(datacenter string) bool {
	return u.DestinationType != typePreparedQuery && u.DestinationPeer == "" && elsewhere(u.Datacenter, datacenter) == ""
}

// upstream returns an upstream, which is shared with the last update if it has not changed.
func (w *Watcher) upstream(ctx context.Context, s *Snapshot, id identity, settings *UpstreamSettings) *Upstream {
	last := w.last[id]
	equal := last != nil && (last.settings == settings || reflect.DeepEqual(last.settings, settings))
	if equal && last.current(w) {
		last.settings, w.upstreams[id] = settings, last
		return last.upstream
	}
	w.building = &built{id: id, settings: settings}
	datacenter := s.Datacenter
	u := &Upstream{UpstreamSettings: *settings, Endpoints: map[string]*Endpoints{}, Gateways: map[string]*Endpoints{}}
	u.DestinationType = cmp.Or(u.DestinationType, typeService)
	var err error
	switch {
	case u.DestinationType == typePreparedQuery:
		var e *Endpoints
		if e, err = get[Endpoints](ctx, w, key{kind: queries, name: u.DestinationName, datacenter: elsewhere(u.Datacenter, datacenter)}); e != nil {
			u.Endpoints[""] = e
		}
	case u.DestinationPeer == "":
		u.Chain, err = get[discochain.Chain](ctx, w, key{
			kind: chains, name: u.DestinationName, datacenter: u.Datacenter, overrides: u.overrides(w.c.Connections),
		})
	case equal:
		u.Chain = last.upstream.Chain
	default:
		u.Chain = peerChain(settings, datacenter)
	}
	if u.Chain != nil {
		w.addEndpoints(ctx, u, datacenter)
		if s.Virtual != nil && u.here(datacenter) {
			u.VirtualAddresses = slices.Concat(u.Chain.AutoVirtualIPs, u.Chain.ManualVirtualIPs)
		}
	}
	switch known := u.Chain != nil || len(u.Endpoints) > 0; {
	case err != nil && (!known || refused(err)):
		u.Err = err
	case !known:
		u.Err = errNotRead
	}
	if equal && u.equal(last.upstream) {
		u = last.upstream
	} else if refused(u.Err) && (last == nil || !sameError(u.Err, last.upstream.Err)) {
		w.c.Logger.Warn("the configuration of an upstream cannot be updated; will retry",
			"proxy", w.c.ID, logging.KeyService, u.DestinationName, logging.KeyError, u.Err, "usable", u.Chain != nil || len(u.Endpoints) > 0)
	}
	w.building.upstream = u
	w.upstreams[id], w.building = w.building, nil
	return u
}

var errNotRead = failure.New(failure.Unavailable, "the upstream has not been read yet")

// refused reports whether err is the response to a request that was processed. In contrast to other errors, it can remain
// until the configuration changes.
func refused(err error) bool {
	switch failure.KindOf(err) {
	case failure.Invalid, failure.BadRequest, failure.NotFound, failure.PermissionDenied:
		return true
	default:
		return false
	}
}

// addEndpoints adds the instances of the chain's targets.
func (w *Watcher) addEndpoints(ctx context.Context, u *Upstream, datacenter string) {
	for id, t := range u.Chain.Targets {
		e, _ := get[Endpoints](ctx, w, key{
			kind: instances, name: t.Service, datacenter: elsewhere(t.Datacenter, datacenter), peer: t.Peer, filter: t.Subset.Filter,
			onlyPassing: t.Subset.OnlyPassing,
		})
		if e != nil {
			u.Endpoints[id] = e
		}
		if at, through := gatewaysTo(t, datacenter); through {
			u.Gateways[id], _ = get[Endpoints](ctx, w, key{kind: gateways, datacenter: at})
		}
	}
}

// gatewaysTo reports whether connections to a target go through mesh gateways, and returns the datacenter of these gateways,
// or "" for that of the agent. Source: the public documentation of the modes of mesh gateways.
func gatewaysTo(t *discochain.Target, own string) (datacenter string, through bool) {
	if t.Peer != "" { // its instances are gateways
		return "", t.MeshGateway.Mode == "local"
	}
	if elsewhere(t.Datacenter, own) == "" || t.External {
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

// Reach returns where connections to a target of the chain go: to its instances or, if it is reached through mesh gateways,
// to these as long as an instance is healthy. It returns nil while that is not known.
func (u *Upstream) Reach(id string) *Endpoints {
	e := u.Endpoints[id]
	through, ok := u.Gateways[id]
	if !ok {
		return e
	}
	if e == nil || through == nil {
		return nil
	}
	healthy := slices.ContainsFunc(e.Instances, func(i Endpoint) bool { return i.Passing })
	usable := healthy || slices.ContainsFunc(e.Instances, func(i Endpoint) bool { return i.Lost })
	all := &Endpoints{Instances: slices.Clone(through.Instances)}
	for i := range all.Instances {
		one := &all.Instances[i]
		one.Service = u.Chain.Targets[id].Service
		up := one.Passing && healthy
		one.Passing, one.Lost = up, !up && usable && (one.Passing || one.Lost)
	}
	return all
}

// elsewhere returns the datacenter for a request, or "" for that of the agent.
func elsewhere(datacenter, own string) string {
	if strings.EqualFold(datacenter, own) {
		return ""
	}
	return datacenter
}

// equal reports whether two upstreams with the same settings are equal.
func (u *Upstream) equal(o *Upstream) bool {
	return u.Chain == o.Chain && sameError(u.Err, o.Err) && maps.Equal(u.Endpoints, o.Endpoints) && maps.Equal(u.Gateways, o.Gateways) && slices.Equal(u.VirtualAddresses, o.VirtualAddresses)
}

// overrides returns what the settings of an upstream change in its chain.
func (u *UpstreamSettings) overrides(connections bool) discochain.Overrides {
	var o discochain.Overrides
	o.MeshGateway.Mode = u.MeshGateway.Mode
	if o.Protocol, _ = u.Config["protocol"].(string); connections {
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
		// Registrations contain max_connections, and configuration entries MaxConnections.
		if strings.EqualFold(strings.ReplaceAll(name, "_", ""), "maxconnections") {
			number, err := strconv.ParseFloat(fmt.Sprint(value), 64) // it may be a text, as for Envoy
			return max(int(number), 0), err == nil
		}
	}
	return 0, false
}

// peerChain returns a chain that leads to a service of another cluster. That cluster applies its own configuration.
func peerChain(u *UpstreamSettings, datacenter string) *discochain.Chain {
	const namespace = "default"
	id := strings.Join([]string{u.DestinationName, namespace, namespace, "external", u.DestinationPeer}, ".")
	timeout := entry.Duration(cmp.Or(u.overrides(true).ConnectTimeout, 5*time.Second))
	protocol, _ := u.Config["protocol"].(string)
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
