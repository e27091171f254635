// Package apigateway binds routes to API gateways, and computes the status of both.
//
// It is a pure function of the config entries: Reconcile returns the entries that a change to others affects. Package
// configentry writes them to the log together with that change, so that the status is never out of date.
//
// Source: the public documentation of API gateways. Reasons and messages are those that clients expect.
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

// Reconcile returns the gateways and routes whose status is not the stored one, and the BoundAPIGateways that differ
// from the stored ones. It does not modify entries of the source. Conditions that did not change keep their time.
func Reconcile(src Source, datacenter string, now time.Time) []Change {
	u := &reconciler{Source: src, chains: discochain.NewChecker(src, datacenter), now: now, gateways: map[string]*gateway{}, protocols: map[string]string{}}
	for _, e := range src.List(entry.KindAPIGateway) {
		g := u.resolveGatewayRefs(e.(*entry.APIGateway))
		u.gateways[strings.ToLower(g.Name)] = g
	}
	for _, e := range src.List(entry.KindHTTPRoute) {
		r := e.(*entry.HTTPRoute)
		changed := *r
		changed.Status = u.bindRoute(&route{
			ref: entry.Reference{Kind: r.Kind, Name: r.Name}, protocol: "http", parents: r.Parents, services: httpRouteServiceNames(r),
			hostnames: r.Hostnames, missingProvider: u.firstMissingJWTProvider(routeJWTs(r)...),
		}, r.Status)
		u.queueWriteIfChanged(&changed, !reflect.DeepEqual(changed.Status, r.Status))
	}
	for _, e := range src.List(entry.KindTCPRoute) {
		r := e.(*entry.TCPRoute)
		changed := *r
		changed.Status = u.bindRoute(&route{
			ref: entry.Reference{Kind: r.Kind, Name: r.Name}, protocol: "tcp", parents: r.Parents, services: tcpRouteServiceNames(r),
		}, r.Status)
		u.queueWriteIfChanged(&changed, !reflect.DeepEqual(changed.Status, r.Status))
	}
	for _, e := range src.List(entry.KindAPIGateway) {
		g := u.gateways[strings.ToLower(e.(*entry.APIGateway).Name)]
		changed := *g.APIGateway
		changed.Status = u.buildStatus(g.statusConditions(), g.Status)
		u.queueWriteIfChanged(&changed, !reflect.DeepEqual(changed.Status, g.Status))
		old, _ := src.Entry(entry.KindBoundAPIGateway, g.Name).(*entry.BoundAPIGateway)
		u.queueWriteIfChanged(&g.bound, old == nil || !reflect.DeepEqual(&g.bound, old))
	}
	for _, e := range src.List(entry.KindBoundAPIGateway) {
		if kind, name := e.Key(); u.gateways[strings.ToLower(name)] == nil {
			u.changes = append(u.changes, Change{Kind: kind, Name: name})
		}
	}
	return u.changes
}

type reconciler struct {
	Source
	chains    *discochain.Checker
	now       time.Time
	gateways  map[string]*gateway // by name in lower case
	protocols map[string]string   // by service; "" for services without a valid chain
	changes   []Change
}

func (u *reconciler) queueWriteIfChanged(e entry.Entry, changed bool) {
	if changed {
		kind, name := e.Key()
		u.changes = append(u.changes, Change{kind, name, e})
	}
}

// buildStatus returns a status with the given conditions, sorted by type and resource. Unchanged conditions keep their
// transition time.
func (u *reconciler) buildStatus(conditions []entry.Condition, old entry.Status) entry.Status {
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

// newCondition returns a condition about a resource, which is empty for the entry itself.
func newCondition(kind string, isTrue bool, reason, message string, resource entry.Reference) entry.Condition {
	status := "False"
	if isTrue {
		status = "True"
	}
	return entry.Condition{Type: kind, Status: status, Reason: reason, Message: message, Resource: resource}
}

// gateway is a gateway with the routes that are bound to it.
type gateway struct {
	*entry.APIGateway
	bound entry.BoundAPIGateway
	// invalid contains each listener's unresolved references.
	invalid []missingRefs
}

// missingRefs contains the first missing certificate and the first missing JWT provider, or "".
type missingRefs struct{ certificate, provider string }

func (u *reconciler) resolveGatewayRefs(e *entry.APIGateway) *gateway {
	g := &gateway{APIGateway: e, invalid: make([]missingRefs, len(e.Listeners))}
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
		g.invalid[i].provider = u.firstMissingJWTProvider(policyJWT(l.Override), policyJWT(l.Default))
	}
	return g
}

// isAccepted reports whether all of the gateway's references resolve.
func (g *gateway) isAccepted() bool {
	return !slices.ContainsFunc(g.invalid, func(m missingRefs) bool { return m != missingRefs{} })
}

func (g *gateway) statusConditions() []entry.Condition {
	accepted := newCondition("Accepted", true, "Accepted", "gateway is valid", entry.Reference{})
	var all []entry.Condition
	for i, l := range g.Listeners {
		resource := entry.Reference{Kind: g.Kind, Name: g.Name, SectionName: l.Name}
		resolved := newCondition("ResolvedRefs", true, "ResolvedRefs", "resolved refs", resource)
		if m := g.invalid[i]; m.certificate != "" {
			resolved = newCondition("ResolvedRefs", false, "InvalidCertificateRef", fmt.Sprintf("certificate %q not found", m.certificate), resource)
			accepted = newCondition("Accepted", false, "InvalidCertificates", "gateway references invalid certificates", entry.Reference{})
		} else if m.provider != "" {
			resolved = newCondition("ResolvedRefs", false, "InvalidJWTProviderRef", fmt.Sprintf("JWT provider %q not found", m.provider), resource)
			if accepted.Status == "True" {
				accepted = newCondition("Accepted", false, "InvalidJWTProviders", "gateway references invalid JWT providers", entry.Reference{})
			}
		}
		conflict := newCondition("Conflicted", false, "NoConflict", "listener has no route conflicts", resource)
		if l.Protocol == "tcp" && len(g.bound.Listeners[i].Routes) > 1 {
			conflict = newCondition("Conflicted", true, "RouteConflict", "TCP-based listeners currently only support binding a single route", resource)
		}
		all = append(all, resolved, conflict)
	}
	return append(all, accepted)
}

// route is an HTTPRoute or a TCPRoute.
type route struct {
	ref             entry.Reference
	protocol        string
	parents         []entry.Reference
	services        []string
	hostnames       []string
	missingProvider string // a JWT provider that does not exist, or ""
}

// bindRoute binds a route to its gateways and returns its status.
func (u *reconciler) bindRoute(r *route, old entry.Status) entry.Status {
	accepted := u.acceptedCondition(r)
	conditions := []entry.Condition{accepted}
	for _, parent := range r.parents {
		reason := "FailedToBind"
		var err error
		switch g := u.gateways[strings.ToLower(parent.Name)]; {
		case g == nil:
			reason, err = "GatewayNotFound", errors.New("gateway was not found")
		case r.missingProvider != "":
			reason, err = "JWTProvidersNotFound", fmt.Errorf("JWT provider %q not found", r.missingProvider)
		default:
			err = g.bindToListeners(r, parent, accepted.Status == "True")
		}
		if err != nil {
			conditions = append(conditions, newCondition("Bound", false, reason, err.Error(), parent))
		} else {
			conditions = append(conditions, newCondition("Bound", true, "Bound", "successfully bound route", parent))
		}
	}
	return u.buildStatus(conditions, old)
}

// acceptedCondition returns the Accepted condition, which says whether a route is valid by itself.
func (u *reconciler) acceptedCondition(r *route) entry.Condition {
	if len(r.services) == 0 {
		return newCondition("Accepted", false, "NoUpstreamServicesTargeted", "route must target at least one upstream service", entry.Reference{})
	}
	for _, s := range r.services {
		if u.serviceProtocol(s) != r.protocol {
			return newCondition("Accepted", false, "InvalidDiscoveryChain", "route protocol does not match targeted service protocol", entry.Reference{})
		}
	}
	return newCondition("Accepted", true, "Accepted", "route is valid", entry.Reference{})
}

// serviceProtocol returns the protocol of a service, or "" if its chain is invalid.
func (u *reconciler) serviceProtocol(service string) string {
	p, known := u.protocols[service]
	if !known {
		p, _, _ = u.chains.Check(service)
		u.protocols[service] = p
	}
	return p
}

// bindToListeners binds a route to the listener that parent names, or to all that fit if it names none. It fails if
// there is none.
func (g *gateway) bindToListeners(r *route, parent entry.Reference, routeAccepted bool) error {
	failed := fmt.Errorf("failed to bind route %s to gateway %s with listener '%s'", r.ref.Name, g.Name, parent.SectionName)
	bound := false
	for i, l := range g.Listeners {
		if parent.SectionName != "" && parent.SectionName != l.Name {
			continue
		}
		switch {
		case !g.isAccepted():
			return fmt.Errorf("failed to bind route to gateway %s: gateway has not been accepted", g.Name)
		case !routeAccepted:
			return fmt.Errorf("failed to bind route to gateway %s: route has not been accepted", g.Name)
		case l.Protocol != r.protocol:
			if parent.SectionName != "" {
				return fmt.Errorf("failed to bind route %s to gateway %s: listener %s is not a %s listener", r.ref.Name, g.Name, l.Name, r.protocol)
			}
		case !hostnameMatches(l.Hostname, r.hostnames):
			failed = fmt.Errorf("failed to bind route to gateway %s: listener %s is does not have any hostnames that match the route", g.Name, l.Name)
		default:
			g.attachRoute(i, r)
			bound = true
		}
	}
	if bound {
		return nil
	}
	return failed
}

// attachRoute binds a route to a listener.
func (g *gateway) attachRoute(listenerIndex int, r *route) {
	l := &g.bound.Listeners[listenerIndex]
	if !slices.Contains(l.Routes, r.ref) {
		l.Routes = append(l.Routes, r.ref)
	}
	for _, s := range r.services {
		if !slices.Contains(g.bound.Services[s], r.ref) {
			g.bound.Services[s] = append(g.bound.Services[s], r.ref)
		}
	}
}

// hostnameMatches reports whether a listener's hostname matches one of names; it does if either is empty.
// "*.example.com" includes example.com.
func hostnameMatches(listenerHostname string, routeHostnames []string) bool {
	if listenerHostname == "" || len(routeHostnames) == 0 {
		return true
	}
	domain, wildcard := strings.CutPrefix(strings.ToLower(listenerHostname), "*.")
	return slices.ContainsFunc(routeHostnames, func(name string) bool {
		name = strings.ToLower(name)
		return name == domain || wildcard && strings.HasSuffix(name, "."+domain)
	})
}

// firstMissingJWTProvider returns the name of the first required provider that does not exist, or "".
func (u *reconciler) firstMissingJWTProvider(required ...*entry.IntentionJWT) string {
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

// policyJWT returns a policy's JWT requirement, or nil.
func policyJWT(p *entry.GatewayPolicy) *entry.IntentionJWT {
	if p == nil {
		return nil
	}
	return p.JWT
}

func httpRouteServiceNames(r *entry.HTTPRoute) []string {
	var names []string
	for _, rule := range r.Rules {
		for _, s := range rule.Services {
			names = append(names, s.Name)
		}
	}
	return names
}

func tcpRouteServiceNames(r *entry.TCPRoute) []string {
	var names []string
	for _, s := range r.Services {
		names = append(names, s.Name)
	}
	return names
}

// routeJWTs returns the JWT requirements in a route's filters.
func routeJWTs(r *entry.HTTPRoute) []*entry.IntentionJWT {
	var all []*entry.IntentionJWT
	for _, rule := range r.Rules {
		all = append(all, rule.Filters.JWT)
		for _, s := range rule.Services {
			all = append(all, s.Filters.JWT)
		}
	}
	return all
}
