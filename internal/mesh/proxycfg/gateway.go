package proxycfg

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// addGateway adds the configuration of a gateway. Until everything that determines its ports has been read, it is that of
// old. The error is the first one of these reads.
func (w *Watcher) addGateway(ctx context.Context, s, old *Snapshot) error {
	b := &gatewayBuilder{w: w, s: s, g: &Gateway{}}
	switch s.Registration.Kind {
	case IngressGateway, TerminatingGateway, APIGateway:
		b.g.Entry = b.entry(ctx, s.Registration.Kind, s.Registration.Service)
	case MeshGateway:
		b.mesh(ctx)
	default:
		return nil
	}
	switch e := b.g.Entry.(type) {
	case *entry.IngressGateway:
		b.ingress(ctx, e)
	case *entry.TerminatingGateway:
		b.terminating(ctx, e)
	case *entry.APIGateway:
		b.api(ctx, e)
	}
	var last *Gateway
	if old != nil {
		last = old.Gateway
	}
	if s.Gateway = b.g; b.incomplete || last != nil && slices.Equal(last.parts, b.g.parts) {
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

// part returns an object that determines the gateway.
func part[T any](ctx context.Context, b *gatewayBuilder, k key) *T {
	value, err := get[T](ctx, b.w, k)
	b.err = cmp.Or(b.err, err)
	b.incomplete = b.incomplete || value == nil
	b.g.parts = append(b.g.parts, value)
	return value
}

// entry returns a configuration entry, or nil.
func (b *gatewayBuilder) entry(ctx context.Context, kind, name string) entry.Entry {
	c := part[configured](ctx, b, key{kind: entries, name: kind + "/" + name})
	if c == nil {
		return nil
	}
	return c.entry
}

// links returns the services behind a gateway, those for which wildcards stand included.
func (b *gatewayBuilder) links(ctx context.Context) []link {
	l := part[linked](ctx, b, key{kind: links, name: b.s.Registration.Service})
	if l == nil {
		return nil
	}
	return l.services
}

// upstream adds a service to a port. config contains its free settings, if it has any.
func (b *gatewayBuilder) upstream(ctx context.Context, l *GatewayListener, service string, hosts []string, config map[string]any) {
	if _, ok := l.Hosts[service]; ok {
		return
	}
	u := b.w.upstream(ctx, b.s, identity{name: service, address: l.Name, port: l.Port}, &UpstreamSettings{
		DestinationType: typeService,
		DestinationName: service,
		LocalBindPort:   l.Port,
		Config:          config,
	})
	l.Upstreams, l.Hosts[service] = append(l.Upstreams, u), hosts
	b.g.parts = append(b.g.parts, u)
}

func (b *gatewayBuilder) ingress(ctx context.Context, e *entry.IngressGateway) {
	services := b.links(ctx)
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
				b.upstream(ctx, l, s.Service.Name, s.Hosts, ingressConfig(e.Defaults, from.Services, s.Service.Name))
			}
		}
		b.g.Listeners = append(b.g.Listeners, l)
	}
}

// ingressConfig returns the limits of a service at a port of an ingress gateway, in the form of the settings of an upstream. Those of
// the service, or else of the wildcard, precede the defaults, which may be nil.
func ingressConfig(defaults *entry.IngressDefaults, services []entry.IngressService, name string) map[string]any {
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

func (b *gatewayBuilder) terminating(ctx context.Context, e *entry.TerminatingGateway) {
	rewrites := map[string]bool{} // by name in lower case
	for _, s := range e.Services {
		rewrites[strings.ToLower(s.Name)] = !s.DisableAutoHostRewrite
	}
	for _, l := range b.links(ctx) {
		name := l.Service.Name
		rewrite, named := rewrites[strings.ToLower(name)]
		if !named {
			rewrite = rewrites[entry.Wildcard]
		}
		s := &GatewayService{Link: entry.LinkedService{
			Name: name, CAFile: l.CAFile, CertFile: l.CertFile, KeyFile: l.KeyFile, SNI: l.SNI, DisableAutoHostRewrite: !rewrite,
		}}
		var errs [4]error
		s.Leaf, errs[0] = get[Leaf](ctx, b.w, key{kind: leaves, name: name})
		s.Rules, errs[1] = get[intention.Rules](ctx, b.w, key{kind: rules, name: name})
		s.Peers, _ = get[Peers](ctx, b.w, key{kind: peers, name: name}) // without them, only services of this cluster may call it
		s.Endpoints, _ = get[Endpoints](ctx, b.w, key{kind: instances, name: name, outside: true})
		var (
			chain    *discochain.Chain
			defaults *configured
		)
		chain, errs[2] = get[discochain.Chain](ctx, b.w, key{kind: chains, name: name})
		defaults, errs[3] = get[configured](ctx, b.w, key{kind: entries, name: entry.KindServiceDefaults + "/" + name})
		b.err = cmp.Or(b.err, errs[0], errs[1], errs[2], errs[3])
		b.g.parts = append(b.g.parts, s.Leaf, s.Rules, s.Peers, s.Endpoints, chain, defaults)
		if s.Leaf == nil || s.Rules == nil || chain == nil || defaults == nil {
			continue
		}
		s.Protocol = chain.Protocol
		if e, ok := defaults.entry.(*entry.ServiceDefaults); ok {
			s.Destination = e.Destination
			err := cmp.Or(checkExtensions(Sidecar, e.EnvoyExtensions), checkExtensions(TerminatingGateway, e.EnvoyExtensions))
			if err != nil {
				b.err, s.Rules = cmp.Or(b.err, fmt.Errorf("service %s: %w", name, err)), denyAll
			}
		}
		b.g.Services = append(b.g.Services, s)
	}
}

func (b *gatewayBuilder) api(ctx context.Context, e *entry.APIGateway) {
	bound, _ := b.entry(ctx, entry.KindBoundAPIGateway, e.Name).(*entry.BoundAPIGateway)
	if bound == nil {
		return
	}
	for i := range e.Listeners {
		from := &e.Listeners[i]
		l := &GatewayListener{
			Name:     from.Name,
			Port:     from.Port,
			Protocol: from.Protocol,
			TLS:      len(from.TLS.Certificates) > 0,
			Hosts:    map[string][]string{},
		}
		for j := range bound.Listeners {
			if bound.Listeners[j].Name == l.Name {
				b.bind(ctx, l, &bound.Listeners[j])
			}
		}
		b.g.Listeners = append(b.g.Listeners, l)
	}
}

// bind adds the routes and certificates of a port, and the services to which the routes lead.
func (b *gatewayBuilder) bind(ctx context.Context, l *GatewayListener, bound *entry.BoundListener) {
	for _, ref := range bound.Certificates {
		if e := b.entry(ctx, ref.Kind, ref.Name); e != nil {
			l.Certificates = append(l.Certificates, e)
		}
	}
	for _, ref := range bound.Routes {
		route := b.entry(ctx, ref.Kind, ref.Name)
		switch e := route.(type) {
		case *entry.TCPRoute:
			for _, s := range e.Services {
				b.upstream(ctx, l, s.Name, nil, nil)
			}
		case *entry.HTTPRoute:
			for _, rule := range e.Rules {
				for _, s := range rule.Services {
					b.upstream(ctx, l, s.Name, e.Hostnames, nil)
				}
			}
		default:
			continue
		}
		l.Routes = append(l.Routes, route)
	}
}

// Addresses returns addresses outside the mesh as healthy instances.
func Addresses(port int, all ...string) *Endpoints {
	e := &Endpoints{}
	for _, address := range all {
		e.Instances = append(e.Instances, Endpoint{Address: address, Port: port, Passing: true, Weight: 1})
	}
	return e
}

// DestinationName returns the name with which transparent proxies select an address of a service in the TLS handshake with a
// terminating gateway. service is the name for all its addresses.
func DestinationName(address, service string) string {
	return "destination." + strings.NewReplacer(".", "-", ":", "-").Replace(address) + "." + service
}
