// Package gateway determines which services the gateways of the mesh lead to.
//
// The configuration entries ingress-gateway and terminating-gateway name services, or "*" for all that the catalog has. The
// result is computed on each read, so it needs no table.
//
// Source: the public documentation of both kinds of entries.
package gateway

import (
	"cmp"
	"slices"
	"strings"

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
	// Kind is that of the gateway's entry.
	Kind string
	// Port, Protocol and Hosts are those of an ingress gateway.
	Port     int
	Protocol string
	Hosts    []string
	// The other settings are those of a terminating gateway.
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

func (r *reader) entries() configentry.Entries { return configentry.Entries{Tx: r.tx, Watch: r.ws} }

// Links returns the services that a gateway leads to, sorted by name, or nothing if it has no entry.
func Links(ws store.WatchSet, tx *store.Txn, gateway string) ([]Link, query.Result, error) {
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
		of, err := r.links(row)
		if err != nil {
			return nil, query.Result{}, err
		}
		links = append(links, of...)
	}
	slices.SortStableFunc(links, func(a, b Link) int { return cmp.Or(strings.Compare(a.Service, b.Service), cmp.Compare(a.Port, b.Port)) })
	return links, query.Result{Index: r.index, Found: len(links) > 0}, nil
}

// To returns the names of the gateways of a kind that lead to a service, and the index of the data that determines them.
func To(ws store.WatchSet, tx *store.Txn, kind, service string) ([]string, uint64, error) {
	r := &reader{ws: ws, tx: tx, index: configentry.KindIndex(tx, kind)}
	rows, _, err := configentry.List(ws, tx, kind)
	if err != nil {
		return nil, 0, err
	}
	var names []string
	for _, row := range rows {
		leads, err := r.leadsTo(row, service)
		if err != nil {
			return nil, 0, err
		}
		if leads {
			names = append(names, row.Name)
		}
	}
	return names, r.index, nil
}

// leadsTo reports whether the entry of a gateway names a service or has a wildcard for it. It reads no other services.
func (r *reader) leadsTo(row *configentry.Row, service string) (bool, error) {
	named, wildcards := parse(row)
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
		return res.Found && slices.ContainsFunc(wildcards, func(l Link) bool { return l.Protocol == r.protocol(service) }), nil
	}
	instances, err := catalog.Instances(r.tx, target)
	return slices.ContainsFunc(instances, func(in catalog.Instance) bool { return outside(in.Service) != "" }), err
}

// parse returns the services that the entry of a gateway names, and its wildcards.
func parse(row *configentry.Row) (named, wildcards []Link) {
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

// links returns the services that the entry of a gateway leads to, the named ones first.
func (r *reader) links(row *configentry.Row) ([]Link, error) {
	named, wildcards := parse(row)
	if len(wildcards) == 0 {
		return named, nil
	}
	more, err := r.expand(wildcards, named)
	return append(named, more...), err
}

// expand returns a link for each service that a wildcard stands for and that is not named.
func (r *reader) expand(wildcards, named []Link) ([]Link, error) {
	services, res, err := catalog.Services(r.ws, r.tx)
	if err != nil {
		return nil, err
	}
	r.index = max(r.index, res.Index)
	seen := map[string]bool{}
	for _, l := range named {
		seen[strings.ToLower(l.Service)] = true
	}
	var links []Link
	for _, s := range services {
		name := s.Represents() // an ingress gateway leads into the mesh
		if wildcards[0].Kind == entry.KindTerminatingGateway {
			name = outside(s)
		}
		if name == "" || seen[strings.ToLower(name)] {
			continue
		}
		seen[strings.ToLower(name)] = true
		for _, l := range wildcards {
			if l.Protocol != "" && l.Protocol != r.protocol(name) {
				continue
			}
			l.Service, l.FromWildcard = name, true
			links = append(links, l)
		}
	}
	return links, nil
}

// outside returns the name of a service that does not support the mesh's protocol itself, or "".
func outside(s *catalog.Service) string {
	if s.Kind != "" || s.ConnectNative || s.Service == "consul" {
		return ""
	}
	return s.Service
}

// protocol returns the protocol of a service.
func (r *reader) protocol(service string) string {
	r.index = max(r.index, configentry.KindIndex(r.tx, entry.KindServiceDefaults), configentry.KindIndex(r.tx, entry.KindProxyDefaults))
	defaults, _ := r.entries().Entry(entry.KindServiceDefaults, service).(*entry.ServiceDefaults)
	proxies, _ := r.entries().Entry(entry.KindProxyDefaults, entry.GlobalName).(*entry.ProxyDefaults)
	return discochain.Protocol(defaults, proxies)
}
