// Package gateway determines which services the ingress and terminating gateways expose.
//
// The ingress-gateway and terminating-gateway config entries name services, or "*" for all services in the catalog. For
// a terminating gateway, "*" also matches the service-defaults entries with a Destination. The result is computed on
// each read, so it needs no table.
//
// Source: the public documentation of both kinds of entries.
package gateway

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// Link is a service that clients reach through a gateway.
type Link struct {
	Gateway string
	Service string
	// Kind is the kind of the gateway's config entry.
	Kind string
	// Port, Protocol and Hosts are set for an ingress gateway.
	Port     int
	Protocol string
	Hosts    []string
	// The other settings are set for a terminating gateway.
	CAFile       string
	CertFile     string
	KeyFile      string
	SNI          string
	FromWildcard bool // the entry does not name the service
	CreateIndex  uint64
	ModifyIndex  uint64
}

const defaultProtocol = "tcp"

// reader reads the entries and the catalog in one transaction, and records what it has read.
type reader struct {
	ws    store.WatchSet
	tx    *store.Txn
	index uint64
}

func (r *reader) configEntries() configentry.Entries {
	return configentry.Entries{Tx: r.tx, Watch: r.ws}
}

// LinkedServices returns the services that a gateway exposes, sorted by name, or nothing if it has no entry.
func LinkedServices(ws store.WatchSet, tx *store.Txn, gateway string) ([]Link, query.Result, error) {
	r := &reader{ws: ws, tx: tx}
	var links []Link
	for _, kind := range []string{entry.KindIngressGateway, entry.KindTerminatingGateway} {
		r.index = max(r.index, configentry.KindIndex(tx, kind))
		row, _, err := configentry.Get(ws, tx, kind, gateway)
		if err != nil {
			return nil, query.Result{}, err
		}
		if row == nil {
			continue
		}
		entryLinks, err := r.linksForEntry(row)
		if err != nil {
			return nil, query.Result{}, err
		}
		links = append(links, entryLinks...)
	}
	slices.SortStableFunc(links, func(a, b Link) int {
		return cmp.Or(strings.Compare(strings.ToLower(a.Service), strings.ToLower(b.Service)), cmp.Compare(a.Port, b.Port))
	})
	return links, query.Result{Index: r.index, Found: len(links) > 0}, nil
}

// GatewaysForService returns the names of the gateways of a kind that expose a service, and the index of the data that
// determines them.
func GatewaysForService(ws store.WatchSet, tx *store.Txn, kind, service string) ([]string, uint64, error) {
	r := &reader{ws: ws, tx: tx, index: configentry.KindIndex(tx, kind)}
	rows, _, err := configentry.List(ws, tx, kind)
	if err != nil {
		return nil, 0, err
	}
	var names []string
	for _, row := range rows {
		exposes, err := r.exposesService(row, service)
		if err != nil {
			return nil, 0, err
		}
		if exposes {
			names = append(names, row.Name)
		}
	}
	return names, r.index, nil
}

// exposesService reports whether the entry of a gateway names a service or has a wildcard for it. It reads no other
// services.
func (r *reader) exposesService(row *configentry.Row, service string) (bool, error) {
	named, wildcards := parseLinks(row)
	if slices.ContainsFunc(named, func(l Link) bool { return strings.EqualFold(l.Service, service) }) {
		return true, nil
	}
	if len(wildcards) == 0 {
		return false, nil
	}
	target := catalog.Target{Service: service, Connect: row.Kind == entry.KindIngressGateway}
	_, res, err := catalog.Watch(r.ws, r.tx, target)
	if err != nil {
		return false, err
	}
	r.index = max(r.index, res.Index)
	if target.Connect {
		return res.Found && slices.ContainsFunc(wildcards, func(l Link) bool { return l.Protocol == r.serviceProtocol(service) }), nil
	}
	if r.isDestination(service) {
		return true, nil
	}
	s, err := catalog.FirstInstance(r.tx, target, func(s *catalog.Service) bool { return nonMeshServiceName(s.Group()) != "" })
	return s != nil, err
}

// parseLinks returns the services that the entry of a gateway names, and its wildcards.
func parseLinks(row *configentry.Row) (named, wildcards []Link) {
	e, err := row.Entry()
	if err != nil {
		return nil, nil // a newer version has written the entry
	}
	add := func(l Link) {
		l.Gateway, l.Kind, l.CreateIndex, l.ModifyIndex = row.Name, row.Kind, row.CreateIndex, row.ModifyIndex
		if l.Service == entry.Wildcard {
			wildcards = append(wildcards, l)
		} else {
			named = append(named, l)
		}
	}
	switch e := e.(type) {
	case *entry.IngressGateway:
		for _, l := range e.Listeners {
			for _, s := range l.Services {
				add(Link{Service: s.Name, Port: l.Port, Protocol: cmp.Or(l.Protocol, defaultProtocol), Hosts: s.Hosts})
			}
		}
	case *entry.TerminatingGateway:
		for _, s := range e.Services {
			add(Link{Service: s.Name, CAFile: s.CAFile, CertFile: s.CertFile, KeyFile: s.KeyFile, SNI: s.SNI})
		}
	}
	return named, wildcards
}

// linksForEntry returns the services that a gateway's entry exposes, the explicitly named ones first.
func (r *reader) linksForEntry(row *configentry.Row) ([]Link, error) {
	named, wildcards := parseLinks(row)
	if len(wildcards) == 0 {
		return named, nil
	}
	more, err := r.expandWildcards(wildcards, named)
	return append(named, more...), err
}

// expandWildcards returns a link for each service that a wildcard matches and that is not named explicitly.
func (r *reader) expandWildcards(wildcards, named []Link) ([]Link, error) {
	names, err := r.wildcardCandidates(wildcards[0].Kind)
	if err != nil {
		return nil, err
	}
	seen := map[string]bool{}
	for _, l := range named {
		seen[strings.ToLower(l.Service)] = true
	}
	var links []Link
	for _, name := range names {
		if seen[strings.ToLower(name)] {
			continue
		}
		seen[strings.ToLower(name)] = true
		for _, l := range wildcards {
			if l.Protocol != "" && l.Protocol != r.serviceProtocol(name) {
				continue
			}
			l.Service, l.FromWildcard = name, true
			links = append(links, l)
		}
	}
	return links, nil
}

// wildcardCandidates returns the services that a wildcard in an entry of this kind can match. Names can repeat.
func (r *reader) wildcardCandidates(kind string) ([]string, error) {
	// An ingress gateway leads into the mesh.
	nameOf, connect := catalog.ServiceGroup.MeshServiceName, true
	if kind == entry.KindTerminatingGateway {
		nameOf, connect = nonMeshServiceName, false
	}
	names, res, err := catalog.ServiceNames(r.ws, r.tx, nameOf)
	if err != nil {
		return nil, err
	}
	r.index = max(r.index, res.Index)
	// Of names that differ only in case, that of the first instance counts.
	positions := make(map[string]int, len(names))
	for i, name := range names {
		at, seen := positions[strings.ToLower(name)]
		if !seen {
			positions[strings.ToLower(name)] = i
			continue
		}
		target := catalog.Target{Service: name, Connect: connect}
		if _, _, err := catalog.Watch(r.ws, r.tx, target); err != nil {
			return nil, err
		}
		first, err := catalog.FirstInstance(r.tx, target, func(s *catalog.Service) bool { return nameOf(s.Group()) != "" })
		if err != nil {
			return nil, err
		}
		names[at] = nameOf(first.Group())
	}
	if kind != entry.KindTerminatingGateway {
		return names, nil
	}
	r.index = max(r.index, configentry.KindIndex(r.tx, entry.KindServiceDefaults))
	rows, _, err := configentry.List(r.ws, r.tx, entry.KindServiceDefaults)
	for _, row := range rows {
		if e, _ := row.Entry(); hasDestination(e) { // a newer version may have written it
			names = append(names, row.Name)
		}
	}
	return names, err
}

// isDestination reports whether a service's service-defaults entry has a Destination.
func (r *reader) isDestination(service string) bool {
	r.index = max(r.index, configentry.KindIndex(r.tx, entry.KindServiceDefaults))
	return hasDestination(r.configEntries().Entry(entry.KindServiceDefaults, service))
}

// hasDestination reports whether e is a service-defaults entry with a Destination that a wildcard matches.
func hasDestination(e entry.Entry) bool {
	d, ok := e.(*entry.ServiceDefaults)
	return ok && d.Destination != nil && d.Name != api.ConsulService && d.Name != entry.Wildcard
}

// nonMeshServiceName returns the name of a service that does not support the mesh's protocol itself, or "".
func nonMeshServiceName(g catalog.ServiceGroup) string {
	if g.Kind() != "" || g.ConnectNative() || g.Name() == api.ConsulService {
		return ""
	}
	return g.Name()
}

func (r *reader) serviceProtocol(service string) string {
	r.index = max(r.index, configentry.KindIndex(r.tx, entry.KindServiceDefaults), configentry.KindIndex(r.tx, entry.KindProxyDefaults))
	defaults, _ := r.configEntries().Entry(entry.KindServiceDefaults, service).(*entry.ServiceDefaults)
	proxies, _ := r.configEntries().Entry(entry.KindProxyDefaults, entry.GlobalName).(*entry.ProxyDefaults)
	return discochain.EffectiveProtocol(defaults, proxies)
}
