// Package apigateway binds routes to API gateways, and computes the status of both.
//
// It is a function of the configuration entries: Update returns the entries that a change of others affects. Package
// configentry writes them to the log together with that change, so that the status is never out of date.
//
// Source: the public documentation of API gateways. Reasons and messages are those that clients know.
package apigateway

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// Source contains the entries after a change.
type Source interface {
	discochain.Source
	// List returns all entries of a kind, by name.
	List(kind string) []entry.Entry
}

// Change is an entry that must be written, or deleted if Entry is nil.
type Change struct {
	Kind, Name string
	Entry      entry.Entry
}

// Update returns the gateways and routes whose status is not the stored one, and the BoundAPIGateways that differ from the
// stored ones. It does not modify entries of the source. Conditions that did not change keep their time.
func Update(src Source, datacenter string, now time.Time) []Change {
	u := &update{Source: src, chains: discochain.NewChecker(src, datacenter), now: now, gateways: map[string]*gateway{}, protocols: map[string]string{}}
	for _, e := range src.List(entry.KindAPIGateway) {
		g := u.gateway(e.(*entry.APIGateway))
		u.gateways[strings.ToLower(g.Name)] = g
	}
	for _, e := range src.List(entry.KindHTTPRoute) {
		r := e.(*entry.HTTPRoute)
		changed := *r
		changed.Status = u.route(&route{
			ref: entry.Reference{Kind: r.Kind, Name: r.Name}, protocol: "http", parents: r.Parents, services: httpServices(r),
			hostnames: r.Hostnames, missing: u.missingProviders(filters(r)...),
		}, r.Status)
		u.add(&changed, !reflect.DeepEqual(changed.Status, r.Status))
	}
	for _, e := range src.List(entry.KindTCPRoute) {
		r := e.(*entry.TCPRoute)
		changed := *r
		changed.Status = u.route(&route{
			ref: entry.Reference{Kind: r.Kind, Name: r.Name}, protocol: "tcp", parents: r.Parents, services: tcpServices(r),
		}, r.Status)
		u.add(&changed, !reflect.DeepEqual(changed.Status, r.Status))
	}
	for _, e := range src.List(entry.KindAPIGateway) {
		g := u.gateways[strings.ToLower(e.(*entry.APIGateway).Name)]
		changed := *g.APIGateway
		changed.Status = u.status(g.conditions(), g.Status)
		u.add(&changed, !reflect.DeepEqual(changed.Status, g.Status))
		old, _ := src.Entry(entry.KindBoundAPIGateway, g.Name).(*entry.BoundAPIGateway)
		u.add(&g.bound, old == nil || !reflect.DeepEqual(&g.bound, old))
	}
	for _, e := range src.List(entry.KindBoundAPIGateway) {
		if kind, name := e.Key(); u.gateways[strings.ToLower(name)] == nil {
			u.changes = append(u.changes, Change{Kind: kind, Name: name})
		}
	}
	return u.changes
}

type update struct {
	Source
	chains    *discochain.Checker
	now       time.Time
	gateways  map[string]*gateway // by name in lower case
	protocols map[string]string   // by service; "" for services without a valid chain
	changes   []Change
}

func (u *update) add(e entry.Entry, changed bool) {
	if changed {
		kind, name := e.Key()
		u.changes = append(u.changes, Change{kind, name, e})
	}
}

// status returns the status with the given conditions, by type and resource.
func (u *update) status(conditions []entry.Condition, old entry.Status) entry.Status {
	for i := range conditions {
		c := &conditions[i]
		c.LastTransitionTime = &u.now
		for _, o := range old.Conditions {
			since := o.LastTransitionTime
			o.LastTransitionTime = c.LastTransitionTime
			if since != nil && o == *c {
				c.LastTransitionTime = since
			}
		}
	}
	slices.SortStableFunc(conditions, func(a, b entry.Condition) int {
		return cmp.Or(cmp.Compare(a.Type, b.Type), cmp.Compare(a.Resource.Name, b.Resource.Name), cmp.Compare(a.Resource.SectionName, b.Resource.SectionName))
	})
	return entry.Status{Conditions: conditions}
}

// condition returns a condition about a resource, which is empty for the entry itself.
func condition(kind string, holds bool, reason, message string, about entry.Reference) entry.Condition {
	status := "False"
	if holds {
		status = "True"
	}
	return entry.Condition{Type: kind, Status: status, Reason: reason, Message: message, Resource: about}
}

// gateway is a gateway with the routes that are bound to it.
type gateway struct {
	*entry.APIGateway
	bound entry.BoundAPIGateway
	// invalid contains what the listeners refer to and does not exist, by listener.
	invalid []missing
}

// missing contains the first missing certificate and the first missing provider of tokens, or "".
type missing struct{ certificate, provider string }

func (u *update) gateway(e *entry.APIGateway) *gateway {
	g := &gateway{APIGateway: e, invalid: make([]missing, len(e.Listeners))}
	g.bound = entry.BoundAPIGateway{
		Head:      entry.Head{Kind: entry.KindBoundAPIGateway, Name: e.Name},
		Listeners: make([]entry.BoundListener, len(e.Listeners)),
		Services:  map[string][]entry.Reference{},
	}
	for i, l := range e.Listeners {
		b := &g.bound.Listeners[i]
		b.Name = l.Name
		for _, c := range l.TLS.Certificates {
			if u.Entry(c.Kind, c.Name) != nil {
				b.Certificates = append(b.Certificates, c)
			} else if g.invalid[i].certificate == "" {
				g.invalid[i].certificate = c.Name
			}
		}
		g.invalid[i].provider = u.missingProviders(tokens(l.Override), tokens(l.Default))
	}
	return g
}

// accepted reports whether everything exists that the gateway refers to.
func (g *gateway) accepted() bool {
	return !slices.ContainsFunc(g.invalid, func(m missing) bool { return m != missing{} })
}

func (g *gateway) conditions() []entry.Condition {
	accepted := condition("Accepted", true, "Accepted", "gateway is valid", entry.Reference{})
	var all []entry.Condition
	for i, l := range g.Listeners {
		about := entry.Reference{Kind: g.Kind, Name: g.Name, SectionName: l.Name}
		resolved := condition("ResolvedRefs", true, "ResolvedRefs", "resolved refs", about)
		if m := g.invalid[i]; m.certificate != "" {
			resolved = condition("ResolvedRefs", false, "InvalidCertificateRef", fmt.Sprintf("certificate %q not found", m.certificate), about)
			accepted = condition("Accepted", false, "InvalidCertificates", "gateway references invalid certificates", entry.Reference{})
		} else if m.provider != "" {
			resolved = condition("ResolvedRefs", false, "InvalidJWTProviderRef", fmt.Sprintf("JWT provider %q not found", m.provider), about)
			if accepted.Status == "True" {
				accepted = condition("Accepted", false, "InvalidJWTProviders", "gateway references invalid JWT providers", entry.Reference{})
			}
		}
		conflict := condition("Conflicted", false, "NoConflict", "listener has no route conflicts", about)
		if l.Protocol == "tcp" && len(g.bound.Listeners[i].Routes) > 1 {
			conflict = condition("Conflicted", true, "RouteConflict", "TCP-based listeners currently only support binding a single route", about)
		}
		all = append(all, resolved, conflict)
	}
	return append(all, accepted)
}

// route is an HTTPRoute or a TCPRoute.
type route struct {
	ref       entry.Reference
	protocol  string
	parents   []entry.Reference
	services  []string
	hostnames []string
	missing   string // a provider of tokens that does not exist, or ""
}

// route binds a route to its gateways and returns its status.
func (u *update) route(r *route, old entry.Status) entry.Status {
	accepted := u.accept(r)
	conditions := []entry.Condition{accepted}
	for _, parent := range r.parents {
		reason := "FailedToBind"
		var err error
		switch g := u.gateways[strings.ToLower(parent.Name)]; {
		case g == nil:
			reason, err = "GatewayNotFound", errors.New("gateway was not found")
		case r.missing != "":
			reason, err = "JWTProvidersNotFound", fmt.Errorf("JWT provider %q not found", r.missing)
		default:
			err = g.bind(r, parent, accepted.Status == "True")
		}
		if err != nil {
			conditions = append(conditions, condition("Bound", false, reason, err.Error(), parent))
		} else {
			conditions = append(conditions, condition("Bound", true, "Bound", "successfully bound route", parent))
		}
	}
	return u.status(conditions, old)
}

// accept decides whether a route is valid by itself.
func (u *update) accept(r *route) entry.Condition {
	if len(r.services) == 0 {
		return condition("Accepted", false, "NoUpstreamServicesTargeted", "route must target at least one upstream service", entry.Reference{})
	}
	for _, s := range r.services {
		if u.protocol(s) != r.protocol {
			return condition("Accepted", false, "InvalidDiscoveryChain", "route protocol does not match targeted service protocol", entry.Reference{})
		}
	}
	return condition("Accepted", true, "Accepted", "route is valid", entry.Reference{})
}

// protocol returns the protocol of a service, or "" if its chain is invalid.
func (u *update) protocol(service string) string {
	p, known := u.protocols[service]
	if !known {
		p, _, _ = u.chains.Check(service)
		u.protocols[service] = p
	}
	return p
}

// bind binds a route to the listener that parent names, or to all that fit if it names none. It fails if there is none.
func (g *gateway) bind(r *route, parent entry.Reference, accepted bool) error {
	failed := fmt.Errorf("failed to bind route %s to gateway %s with listener '%s'", r.ref.Name, g.Name, parent.SectionName)
	bound := false
	for i, l := range g.Listeners {
		if parent.SectionName != "" && parent.SectionName != l.Name {
			continue
		}
		switch {
		case !g.accepted():
			return fmt.Errorf("failed to bind route to gateway %s: gateway has not been accepted", g.Name)
		case !accepted:
			return fmt.Errorf("failed to bind route to gateway %s: route has not been accepted", g.Name)
		case l.Protocol != r.protocol:
			if parent.SectionName != "" {
				return fmt.Errorf("failed to bind route %s to gateway %s: listener %s is not a %s listener", r.ref.Name, g.Name, l.Name, r.protocol)
			}
		case !matches(l.Hostname, r.hostnames):
			failed = fmt.Errorf("failed to bind route to gateway %s: listener %s is does not have any hostnames that match the route", g.Name, l.Name)
		default:
			g.add(i, r)
			bound = true
		}
	}
	if bound {
		return nil
	}
	return failed
}

// add binds a route to a listener.
func (g *gateway) add(listener int, r *route) {
	l := &g.bound.Listeners[listener]
	if !slices.Contains(l.Routes, r.ref) {
		l.Routes = append(l.Routes, r.ref)
	}
	for _, s := range r.services {
		if !slices.Contains(g.bound.Services[s], r.ref) {
			g.bound.Services[s] = append(g.bound.Services[s], r.ref)
		}
	}
}

// matches reports whether a listener with a host name can receive requests for one of the names; without any, it can.
// "*.example.com" includes example.com.
func matches(listener string, names []string) bool {
	if listener == "" || len(names) == 0 {
		return true
	}
	domain, wildcard := strings.CutPrefix(strings.ToLower(listener), "*.")
	return slices.ContainsFunc(names, func(name string) bool {
		name = strings.ToLower(name)
		return name == domain || wildcard && strings.HasSuffix(name, "."+domain)
	})
}

// missingProviders returns the first provider of tokens that does not exist, or "".
func (u *update) missingProviders(required ...*entry.IntentionJWT) string {
	for _, j := range required {
		if j == nil {
			continue
		}
		for _, p := range j.Providers {
			if u.Entry(entry.KindJWTProvider, p.Name) == nil {
				return p.Name
			}
		}
	}
	return ""
}

// tokens returns the tokens that a policy requires, or nil.
func tokens(p *entry.GatewayPolicy) *entry.IntentionJWT {
	if p == nil {
		return nil
	}
	return p.JWT
}

func httpServices(r *entry.HTTPRoute) []string {
	var names []string
	for _, rule := range r.Rules {
		for _, s := range rule.Services {
			names = append(names, s.Name)
		}
	}
	return names
}

func tcpServices(r *entry.TCPRoute) []string {
	var names []string
	for _, s := range r.Services {
		names = append(names, s.Name)
	}
	return names
}

// filters returns the tokens that the rules of a route require.
func filters(r *entry.HTTPRoute) []*entry.IntentionJWT {
	var all []*entry.IntentionJWT
	for _, rule := range r.Rules {
		all = append(all, rule.Filters.JWT)
		for _, s := range rule.Services {
			all = append(all, s.Filters.JWT)
		}
	}
	return all
}
