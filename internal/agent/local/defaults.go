package local

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// isProxy reports whether the instance is a proxy or a gateway, to which config entries apply defaults.
func (i *instance) isProxy() bool { return IsProxyKind(i.row.Kind) }

// destinationService returns the service that a proxy represents, whose config entry provides its defaults.
func (i *instance) destinationService() string {
	if i.registeredProxy == nil {
		return i.row.Service
	}
	return cmp.Or(i.registeredProxy.DestinationServiceName, i.row.Service)
}

// defaultsServiceNames returns the lower-case names of the services whose config entries apply to the instance.
func (i *instance) defaultsServiceNames() []string {
	names := []string{strings.ToLower(i.destinationService())}
	if i.registeredProxy != nil {
		names = append(names, upstreamNames(i.registeredProxy, false)...)
	}
	return append(names, i.centralUpstreams...)
}

// upstreamNames returns the lower-case names of a proxy's upstream services in this cluster: either those in the
// registration, or those that only config entries name.
func upstreamNames(p *Proxy, centrallyConfigured bool) (names []string) {
	for _, u := range p.Upstreams {
		if u.DestinationType == api.UpstreamTypeService && u.DestinationPeer == "" && u.DestinationName != entry.Wildcard && u.CentrallyConfigured == centrallyConfigured {
			names = append(names, strings.ToLower(u.DestinationName))
		}
	}
	return names
}

// applyProxyDefaults sets the proxy settings in an instance's row from its registration and the known config entries.
// While some are unknown, the instance is not synced to the catalog: proxies would briefly receive incomplete settings
// after each agent restart.
func (r *registry) applyProxyDefaults(i *instance) {
	if !r.cfg.ProxyDefaults || !i.isProxy() {
		return
	}
	known := r.defaults[i.token]
	unknown := func(name string) bool { _, ok := known.Services[name]; return !ok }
	if i.awaitsDefaults = known == nil || slices.ContainsFunc(i.defaultsServiceNames(), unknown); i.awaitsDefaults {
		return
	}
	proxy := i.proxyMergedWithDefaults(known)
	if proxy != nil {
		i.centralUpstreams = upstreamNames(proxy, true)
	}
	if i.awaitsDefaults = slices.ContainsFunc(i.centralUpstreams, unknown); i.awaitsDefaults {
		return
	}
	if !reflect.DeepEqual(proxy, i.row.Proxy) {
		row := *i.row
		row.Proxy = proxy
		i.row = &row
	}
}

// proxyMergedWithDefaults returns the registered proxy settings merged with config entries, or nil if there are none.
func (i *instance) proxyMergedWithDefaults(source proxydefaults.Source) *Proxy {
	merged := &Proxy{}
	registered, err := json.Marshal(i.registeredProxy)
	if err == nil {
		registered, err = proxydefaults.Merge(registered, i.destinationService(), source)
	}
	if err == nil {
		err = json.Unmarshal(registered, merged)
	}
	if err != nil || i.registeredProxy == nil && reflect.DeepEqual(merged, &Proxy{}) {
		return i.registeredProxy
	}
	return merged
}

// updateProxyIndex adds an instance to the proxies if it is one.
func (r *registry) updateProxyIndex(i *instance) {
	if !i.isProxy() {
		r.removeFromProxyIndex(i.row.ID)
		return
	}
	old := r.proxies[i.row.ID]
	r.proxies[i.row.ID] = i
	if old != nil {
		r.defaults.pruneUnneeded(old.token, r.proxies)
	}
	r.publishProxies()
}

// removeFromProxyIndex removes an instance from the proxies if it is one.
func (r *registry) removeFromProxyIndex(id string) {
	if old := r.proxies[id]; old != nil {
		delete(r.proxies, id)
		r.defaults.pruneUnneeded(old.token, r.proxies)
		r.publishProxies()
	}
}

// publishProxies updates the value that Proxies returns.
func (r *registry) publishProxies() {
	all := make(map[string]RegisteredProxy, len(r.proxies))
	for id, i := range r.proxies {
		all[id] = RegisteredProxy{Kind: i.row.Kind, Service: i.row.Service, Token: i.token}
	}
	r.proxyList.Set(all)
}

// RegisteredProxy is a proxy or gateway of this agent.
type RegisteredProxy struct {
	Kind, Service string
	// Token is the registration's token.
	Token string
}

// Proxies returns the watchable map of proxies and gateways by ID. It changes whenever one is registered or
// deregistered, or DefaultsNeeded changes.
func (s *State) Proxies() *watchable.Value[map[string]RegisteredProxy] { return &s.registry.proxyList }

// DefaultsNeeded returns, by token, the sorted lower-case names of the services whose config entries apply to this
// agent's proxies. If onlyMissing is true, it considers only proxies that are still waiting for entries.
func (s *State) DefaultsNeeded(onlyMissing bool) map[string][]string {
	r := s.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.cfg.ProxyDefaults {
		return nil
	}
	return defaultsNeededByToken(r.proxies, func(i *instance) bool { return i.awaitsDefaults || !onlyMissing })
}

// defaultsNeededByToken returns, by token, the sorted names of the services whose config entries apply to the selected
// proxies.
func defaultsNeededByToken(proxies map[string]*instance, selected func(*instance) bool) map[string][]string {
	all := map[string][]string{}
	for _, i := range proxies {
		if selected(i) {
			all[i.token] = append(all[i.token], i.defaultsServiceNames()...)
		}
	}
	for token, names := range all {
		slices.Sort(names)
		all[token] = slices.Compact(names)
	}
	return all
}

// defaultsByToken holds the config entries for proxies by token, which determines the entries that they can read. A
// service without an entry maps to nil.
type defaultsByToken map[string]*proxydefaults.Entries

// pruneUnneeded deletes the entries that no proxy with the token needs any more. They are no longer watched, and a
// proxy that is registered later must not receive a stale one.
func (d defaultsByToken) pruneUnneeded(token string, proxies map[string]*instance) {
	known := d[token]
	if known == nil {
		return
	}
	needed := defaultsNeededByToken(proxies, func(i *instance) bool { return i.token == token })[token]
	if len(needed) == 0 {
		delete(d, token)
		return
	}
	maps.DeleteFunc(known.Services, func(name string, _ *entry.ServiceDefaults) bool {
		_, found := slices.BinarySearch(needed, name)
		return !found
	})
}

// SetDefaults sets the config entries for the proxies with a token. entries holds those that exist for services, which
// are names returned by DefaultsNeeded; entries for other services remain known. If entries is nil, because a server
// denied access, services without a known entry have none.
//
// Only proxies for which an entry has changed are merged again: an agent can have many proxies with thousands of
// upstreams, and each registration leads to a call.
func (s *State) SetDefaults(token string, services []string, entries *proxydefaults.Entries) {
	r := s.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	known := r.defaults[token]
	if known == nil {
		known = &proxydefaults.Entries{Services: map[string]*entry.ServiceDefaults{}}
		r.defaults[token] = known
	}
	if entries == nil {
		entries = known
	}
	all := !reflect.DeepEqual(known.Proxy, entries.Proxy)
	known.Proxy = entries.Proxy
	changed := map[string]bool{}
	for _, name := range services {
		old, ok := known.Services[name]
		if next := entries.Services[name]; !ok || !reflect.DeepEqual(old, next) {
			known.Services[name], changed[name] = next, true
		}
	}
	needsOthers := false
	for id, i := range r.proxies {
		if i.token != token || !all && !slices.ContainsFunc(i.defaultsServiceNames(), func(name string) bool { return changed[name] }) {
			continue
		}
		old, waited, exposed, added := i.row, i.awaitsDefaults, i.serviceWithExposedChecks(), i.centralUpstreams
		r.applyProxyDefaults(i)
		r.updateExposedCheckPorts(exposed, i.serviceWithExposedChecks())
		if i.row != old || waited && !i.awaitsDefaults && r.sync.State(serviceKey(id)).Pending() {
			r.sync.Change(serviceKey(id))
		}
		needsOthers = needsOthers || !slices.Equal(added, i.centralUpstreams)
	}
	r.defaults.pruneUnneeded(token, r.proxies) // services can be obsolete by now
	if needsOthers {
		r.publishProxies()
	}
}
