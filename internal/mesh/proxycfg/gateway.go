package proxycfg

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// addGateway adds a gateway's configuration, keeping that of old until everything that determines its listeners has
// been read. It returns the first read error.
func (w *Watcher) addGateway(ctx context.Context, s, old *Snapshot) error {
	b := &gatewayBuilder{w: w, s: s, g: &Gateway{}}
	switch s.Registration.Kind {
	case api.KindIngressGateway, api.KindTerminatingGateway, api.KindAPIGateway:
		b.g.Entry = b.watchConfigEntry(ctx, s.Registration.Kind, s.Registration.Service)
	case api.KindMeshGateway:
		b.addMeshGatewayRoutes(ctx)
	default:
		return nil
	}
	switch e := b.g.Entry.(type) {
	case *entry.IngressGateway:
		b.addIngressListeners(ctx, e)
	case *entry.TerminatingGateway:
		b.addTerminatingServices(ctx, e)
	case *entry.APIGateway:
		b.addAPIListeners(ctx, e)
	}
	var last *Gateway
	if old != nil {
		last = old.Gateway
	}
	if s.Gateway = b.g; b.incomplete || last != nil && slices.Equal(last.inputs, b.g.inputs) {
		s.Gateway = last
	}
	return b.err
}

// gatewayBuilder creates a Gateway.
type gatewayBuilder struct {
	w *Watcher
	s *Snapshot
	g *Gateway
	// incomplete reports whether something has not been read yet, and err is the first error.
	incomplete bool
	err        error
}

// watchGatewayInput returns an object and records it as an input of the gateway.
func watchGatewayInput[T any](ctx context.Context, b *gatewayBuilder, k objectKey) *T {
	value, err := watchAndGetLatest[T](ctx, b.w, k)
	b.err = cmp.Or(b.err, err)
	b.incomplete = b.incomplete || value == nil
	b.g.inputs = append(b.g.inputs, value)
	return value
}

// watchConfigEntry returns a config entry, or nil.
func (b *gatewayBuilder) watchConfigEntry(ctx context.Context, kind, name string) entry.Entry {
	c := watchGatewayInput[optionalEntry](ctx, b, objectKey{kind: kindConfigEntry, name: kind + "/" + name})
	if c == nil {
		return nil
	}
	return c.entry
}

// watchLinkedServices returns the services behind a gateway, with wildcards expanded.
func (b *gatewayBuilder) watchLinkedServices(ctx context.Context) []linkedService {
	l := watchGatewayInput[gatewayServices](ctx, b, objectKey{kind: kindGatewayServices, name: b.s.Registration.Service})
	if l == nil {
		return nil
	}
	return l.services
}

// addUpstream adds a service to a listener. config holds its opaque settings, if any.
func (b *gatewayBuilder) addUpstream(ctx context.Context, l *GatewayListener, service string, hosts []string, config map[string]any) {
	if _, ok := l.Hosts[service]; ok {
		return
	}
	u := b.w.buildUpstream(ctx, b.s, upstreamID{name: service, address: l.Name, port: l.Port}, &UpstreamSettings{
		DestinationType: api.UpstreamTypeService,
		DestinationName: service,
		LocalBindPort:   l.Port,
		Config:          config,
	})
	l.Upstreams, l.Hosts[service] = append(l.Upstreams, u), hosts
	b.g.inputs = append(b.g.inputs, u)
}

func (b *gatewayBuilder) addIngressListeners(ctx context.Context, e *entry.IngressGateway) {
	services := b.watchLinkedServices(ctx)
	for i := range e.Listeners {
		from := &e.Listeners[i]
		l := &GatewayListener{
			Port:     from.Port,
			Protocol: cmp.Or(from.Protocol, "tcp"),
			TLS:      e.TLS.Enabled || from.TLS != nil && from.TLS.Enabled || e.UsesSDS(from.Port),
			Hosts:    map[string][]string{},
		}
		for _, s := range services {
			if s.Port == l.Port {
				b.addUpstream(ctx, l, s.Service.Name, s.Hosts, ingressUpstreamConfig(e.Defaults, from.Services, s.Service.Name))
			}
		}
		b.g.Listeners = append(b.g.Listeners, l)
	}
}

// ingressUpstreamConfig returns a service's limits on an ingress listener, as upstream config. The service's limits, or
// else the wildcard's, override the defaults, which may be nil.
func ingressUpstreamConfig(defaults *entry.IngressDefaults, services []entry.IngressService, name string) map[string]any {
	limits, check := map[string]any{}, (*entry.PassiveHealthCheck)(nil)
	apply := func(connections, pending, concurrent uint32, passive *entry.PassiveHealthCheck) {
		for name, n := range map[string]uint32{"max_connections": connections, "max_pending_requests": pending, "max_concurrent_requests": concurrent} {
			if n > 0 {
				limits[name] = float64(n)
			}
		}
		check = cmp.Or(passive, check)
	}
	if d := defaults; d != nil {
		apply(d.MaxConnections, d.MaxPendingRequests, d.MaxConcurrentRequests, d.PassiveHealthCheck)
	}
	i := slices.IndexFunc(services, func(s entry.IngressService) bool { return strings.EqualFold(s.Name, name) })
	if i < 0 {
		i = slices.IndexFunc(services, func(s entry.IngressService) bool { return s.Name == entry.Wildcard })
	}
	if i >= 0 {
		s := &services[i]
		apply(s.MaxConnections, s.MaxPendingRequests, s.MaxConcurrentRequests, s.PassiveHealthCheck)
	}
	return limitsAsUpstreamConfig(limits, check)
}

// routeUpstreamConfig returns a service's limits on an API gateway, as upstream config. Its own limits override the
// defaults. Both may be nil.
func routeUpstreamConfig(defaults, own *entry.RouteLimits) map[string]any {
	limits, check := map[string]any{}, (*entry.PassiveHealthCheck)(nil)
	for _, l := range []*entry.RouteLimits{defaults, own} {
		if l == nil {
			continue
		}
		for name, n := range map[string]*uint32{
			"max_connections":         l.MaxConnections,
			"max_pending_requests":    l.MaxPendingRequests,
			"max_concurrent_requests": l.MaxConcurrentRequests,
		} {
			if n != nil {
				limits[name] = float64(*n)
			}
		}
		check = cmp.Or(l.PassiveHealthCheck, check)
	}
	return limitsAsUpstreamConfig(limits, check)
}

// limitsAsUpstreamConfig returns the upstream config with the given limits and check, which may be nil.
func limitsAsUpstreamConfig(limits map[string]any, check *entry.PassiveHealthCheck) map[string]any {
	config := map[string]any{}
	if len(limits) > 0 {
		config["limits"] = limits
	}
	if check != nil {
		var free map[string]any
		text, err := json.Marshal(check)
		if err == nil && json.Unmarshal(text, &free) == nil {
			config["passive_health_check"] = free
		}
	}
	return config
}

func (b *gatewayBuilder) addTerminatingServices(ctx context.Context, e *entry.TerminatingGateway) {
	rewrites := map[string]bool{} // by name in lower case
	for _, s := range e.Services {
		rewrites[strings.ToLower(s.Name)] = !s.DisableAutoHostRewrite
	}
	for _, l := range b.watchLinkedServices(ctx) {
		name := l.Service.Name
		rewrite, named := rewrites[strings.ToLower(name)]
		if !named {
			rewrite = rewrites[entry.Wildcard]
		}
		s := &GatewayService{Link: entry.LinkedService{
			Name: name, CAFile: l.CAFile, CertFile: l.CertFile, KeyFile: l.KeyFile, SNI: l.SNI, DisableAutoHostRewrite: !rewrite,
		}}
		var errs [4]error
		s.Leaf, errs[0] = watchAsRegistrant[Leaf](ctx, b, kindLeaf, name)
		s.Rules, errs[1] = watchAsRegistrant[intention.Rules](ctx, b, kindIntentions, name)
		// Without the peers, only local services are allowed to connect.
		s.Peers, _ = watchAsRegistrant[Peers](ctx, b, kindPeers, name)
		s.Endpoints, _ = watchAndGetLatest[Endpoints](ctx, b.w, objectKey{kind: kindInstances, name: name, nonMesh: true})
		var (
			chain    *discochain.Chain
			defaults *optionalEntry
		)
		chain, errs[2] = watchAndGetLatest[discochain.Chain](ctx, b.w, objectKey{kind: kindChain, name: name})
		defaults, errs[3] = watchAndGetLatest[optionalEntry](ctx, b.w, objectKey{kind: kindConfigEntry, name: entry.KindServiceDefaults + "/" + name})
		b.err = cmp.Or(b.err, errs[0], errs[1], errs[2], errs[3])
		b.g.inputs = append(b.g.inputs, s.Leaf, s.Rules, s.Peers, s.Endpoints, chain, defaults)
		if s.Leaf == nil || s.Rules == nil || chain == nil || defaults == nil {
			continue
		}
		s.Protocol = chain.Protocol
		if e, ok := defaults.entry.(*entry.ServiceDefaults); ok {
			s.Destination = e.Destination
			err := cmp.Or(rejectRequiredExtensions(api.KindConnectProxy, e.EnvoyExtensions), rejectRequiredExtensions(api.KindTerminatingGateway, e.EnvoyExtensions))
			if err != nil {
				b.err, s.Rules = cmp.Or(b.err, fmt.Errorf("service %s: %w", name, err)), denyAll
			}
		}
		b.g.Services = append(b.g.Services, s)
	}
}

// watchAsRegistrant returns an object that belongs to a linked service, as described at Config.GatewayToken.
func watchAsRegistrant[T any](ctx context.Context, b *gatewayBuilder, kind objectKind, service string) (*T, error) {
	k := objectKey{kind: kind, name: service}
	if b.w.c.GatewayToken != nil {
		k.token = b.w.c.GatewayToken(b.w.c.ID, b.s.Registration.Service)
	}
	value, err := watchAndGetLatest[T](ctx, b.w, k)
	if !failure.Is(err, failure.PermissionDenied) {
		return value, err
	}
	k.token = ""
	return watchAndGetLatest[T](ctx, b.w, k)
}

func (b *gatewayBuilder) addAPIListeners(ctx context.Context, e *entry.APIGateway) {
	bound, _ := b.watchConfigEntry(ctx, entry.KindBoundAPIGateway, e.Name).(*entry.BoundAPIGateway)
	if bound == nil {
		return
	}
	for i := range e.Listeners {
		from := &e.Listeners[i]
		l := &GatewayListener{
			Name:     from.Name,
			Port:     from.Port,
			Protocol: from.Protocol,
			TLS:      e.UsesTLS(from),
			Hosts:    map[string][]string{},
		}
		for j := range bound.Listeners {
			if bound.Listeners[j].Name == l.Name {
				b.bindRoutesAndCerts(ctx, l, &bound.Listeners[j], e.Defaults)
			}
		}
		b.g.Listeners = append(b.g.Listeners, l)
	}
}

// bindRoutesAndCerts adds a listener's routes and certificates, and the routes' target services. If several routes
// have the same service, the limits of the first one apply.
func (b *gatewayBuilder) bindRoutesAndCerts(
	ctx context.Context, l *GatewayListener, bound *entry.BoundListener, defaults *entry.RouteLimits,
) {
	for _, ref := range bound.Certificates {
		if e := b.watchConfigEntry(ctx, ref.Kind, ref.Name); e != nil {
			l.Certificates = append(l.Certificates, e)
		}
	}
	for _, ref := range bound.Routes {
		route := b.watchConfigEntry(ctx, ref.Kind, ref.Name)
		switch e := route.(type) {
		case *entry.TCPRoute:
			for _, s := range e.Services {
				b.addUpstream(ctx, l, s.Name, nil, routeUpstreamConfig(defaults, s.Limits))
			}
		case *entry.HTTPRoute:
			for _, rule := range e.Rules {
				for _, s := range rule.Services {
					b.addUpstream(ctx, l, s.Name, e.Hostnames, routeUpstreamConfig(defaults, s.Limits))
				}
			}
		default:
			continue
		}
		l.Routes = append(l.Routes, route)
	}
}

// StaticEndpoints returns addresses outside the mesh as healthy instances.
func StaticEndpoints(port int, all ...string) *Endpoints {
	e := &Endpoints{}
	for _, address := range all {
		e.Instances = append(e.Instances, Endpoint{Address: address, Port: port, Passing: true, Weight: 1})
	}
	return e
}

// DestinationServerName returns the SNI with which transparent proxies select one of a service's addresses at a
// terminating gateway. service is the SNI for all of its addresses.
func DestinationServerName(address, service string) string {
	return "destination." + strings.NewReplacer(".", "-", ":", "-").Replace(address) + "." + service
}
