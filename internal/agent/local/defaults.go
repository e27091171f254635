package local

import (
	"cmp"
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// isProxy reports whether configuration entries complete the settings of the instance: it is a proxy
// or a gateway.
func (i *instance) isProxy() bool { return i.row.Kind != "" }

// represents returns the service whose entry completes the settings of a proxy.
func (i *instance) represents() string {
	if i.registered == nil {
		return i.row.Service
	}
	return cmp.Or(i.registered.DestinationServiceName, i.row.Service)
}

// lookups returns the names of the services whose entries complete the instance, in lower case.
func (i *instance) lookups() []string {
	names := []string{strings.ToLower(i.represents())}
	if i.registered != nil {
		names = append(names, upstreamNames(i.registered, false)...)
	}
	return append(names, i.added...)
}

// upstreamNames returns the services of this cluster that a proxy calls, in lower case: those of the registration, or those that only
// entries name.
func upstreamNames(p *Proxy, added bool) (names []string) {
	for _, u := range p.Upstreams {
		if u.DestinationType == "service" && u.DestinationPeer == "" && u.DestinationName != entry.Wildcard && u.CentrallyConfigured == added {
			names = append(names, strings.ToLower(u.DestinationName))
		}
	}
	return names
}

// complete sets the proxy settings in the row of an instance from its registration and the known
// entries. While some are unknown, the instance is not sent to the catalog: proxies would receive
// incomplete settings for a short time after each restart of the agent.
func (r *registry) complete(i *instance) {
	if !r.cfg.ProxyDefaults || !i.isProxy() {
		return
	}
	known := r.defaults[i.token]
	unknown := func(name string) bool { _, ok := known.Services[name]; return !ok }
	if i.awaitsDefaults = known == nil || slices.ContainsFunc(i.lookups(), unknown); i.awaitsDefaults {
		return
	}
	proxy := i.merged(known)
	if proxy != nil {
		i.added = upstreamNames(proxy, true)
	}
	if i.awaitsDefaults = slices.ContainsFunc(i.added, unknown); i.awaitsDefaults {
		return
	}
	if !reflect.DeepEqual(proxy, i.row.Proxy) {
		row := *i.row
		row.Proxy = proxy
		i.row = &row
	}
}

// merged returns the settings of the registration completed by entries, or nil if there are none.
func (i *instance) merged(source proxydefaults.Source) *Proxy {
	merged := &Proxy{}
	registered, err := json.Marshal(i.registered)
	if err == nil {
		registered, err = proxydefaults.Merge(registered, i.represents(), source)
	}
	if err == nil {
		err = json.Unmarshal(registered, merged)
	}
	if err != nil || i.registered == nil && reflect.DeepEqual(merged, &Proxy{}) {
		return i.registered
	}
	return merged
}

// putProxy adds an instance to the proxies if it is one.
func (r *registry) putProxy(i *instance) {
	if !i.isProxy() {
		r.dropProxy(i.row.ID)
		return
	}
	old := r.proxies[i.row.ID]
	r.proxies[i.row.ID] = i
	if old != nil {
		r.defaults.forget(old.token, r.proxies)
	}
	r.publishProxies()
}

// dropProxy removes an instance from the proxies if it is one.
func (r *registry) dropProxy(id string) {
	if old := r.proxies[id]; old != nil {
		delete(r.proxies, id)
		r.defaults.forget(old.token, r.proxies)
		r.publishProxies()
	}
}

// publishProxies updates the value that Proxies returns.
func (r *registry) publishProxies() {
	all := make(map[string]RegisteredProxy, len(r.proxies))
	for id, i := range r.proxies {
		all[id] = RegisteredProxy{Kind: i.row.Kind, Token: i.token}
	}
	r.registered.Set(all)
}

// RegisteredProxy is a proxy or gateway of this agent.
type RegisteredProxy struct {
	Kind string
	// Token is that of the registration.
	Token string
}

// Proxies holds the proxies and gateways by id. It changes whenever one is registered or deregistered, or DefaultsNeeded changes.
func (s *State) Proxies() *watchable.Value[map[string]RegisteredProxy] { return &s.registry.registered }

// DefaultsNeeded returns, by token, the names of the services whose configuration entries complete
// the proxies of this agent, in lower case and sorted. If missing is true, it only returns those for
// proxies that wait for them.
func (s *State) DefaultsNeeded(missing bool) map[string][]string {
	r := s.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.cfg.ProxyDefaults {
		return nil
	}
	return lookups(r.proxies, func(i *instance) bool { return i.awaitsDefaults || !missing })
}

// lookups returns, by token, the names of the services whose entries complete the selected proxies, sorted.
func lookups(proxies map[string]*instance, selected func(*instance) bool) map[string][]string {
	all := map[string][]string{}
	for _, i := range proxies {
		if selected(i) {
			all[i.token] = append(all[i.token], i.lookups()...)
		}
	}
	for token, names := range all {
		slices.Sort(names)
		all[token] = slices.Compact(names)
	}
	return all
}

// defaults contains the configuration entries for proxies by token, which determines which ones they may read. A service
// without an entry has nil.
type defaults map[string]*proxydefaults.Entries

// forget deletes the entries that none of the proxies with the token needs any more. Their changes are not followed, and a proxy
// that is registered later must not receive an old one.
func (d defaults) forget(token string, proxies map[string]*instance) {
	known := d[token]
	if known == nil {
		return
	}
	needed := lookups(proxies, func(i *instance) bool { return i.token == token })[token]
	if len(needed) == 0 {
		delete(d, token)
		return
	}
	maps.DeleteFunc(known.Services, func(name string, _ *entry.ServiceDefaults) bool {
		_, found := slices.BinarySearch(needed, name)
		return !found
	})
}

// SetDefaults sets the configuration entries that complete the proxies with a token. entries has those that exist for the
// services, which are names returned by DefaultsNeeded; entries for other services remain known. If entries is nil, because
// a server refuses to return them, services without a known entry have none.
//
// Only proxies for which an entry has changed are completed again: an agent can have many proxies with thousands of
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
		if i.token != token || !all && !slices.ContainsFunc(i.lookups(), func(name string) bool { return changed[name] }) {
			continue
		}
		old, waited, exposed, added := i.row, i.awaitsDefaults, i.exposes(), i.added
		r.complete(i)
		r.updateExposed(exposed, i.exposes())
		if i.row != old || waited && !i.awaitsDefaults && r.sync.State(serviceKey(id)).Pending() {
			r.sync.Change(serviceKey(id))
		}
		needsOthers = needsOthers || !slices.Equal(added, i.added)
	}
	r.defaults.forget(token, r.proxies) // services can be obsolete by now
	if needsOthers {
		r.publishProxies()
	}
}
