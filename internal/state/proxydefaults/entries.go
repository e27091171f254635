package proxydefaults

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// Entries contains the config entries with the defaults for some proxies. It is the form in which a server sends them
// to an agent, and a Source.
type Entries struct {
	// Proxy is the proxy-defaults entry, or nil.
	Proxy *entry.ProxyDefaults
	// Services has the existing service-defaults entries, by lower-case name.
	Services map[string]*entry.ServiceDefaults
}

// CollectEntries returns the entries for services.
func CollectEntries(source Source, services []string) *Entries {
	found := &Entries{Services: map[string]*entry.ServiceDefaults{}}
	found.Proxy, _ = source.Entry(entry.KindProxyDefaults, entry.GlobalName).(*entry.ProxyDefaults)
	for _, name := range services {
		if e, ok := source.Entry(entry.KindServiceDefaults, name).(*entry.ServiceDefaults); ok {
			found.Services[strings.ToLower(name)] = e
		}
	}
	return found
}

// Entry implements Source.
func (e *Entries) Entry(kind, name string) entry.Entry {
	switch kind {
	case entry.KindProxyDefaults:
		if e.Proxy != nil {
			return e.Proxy
		}
	case entry.KindServiceDefaults:
		if one := e.Services[strings.ToLower(name)]; one != nil {
			return one
		}
	}
	return nil
}
