package configentry

import (
	"slices"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// peerExports returns the services that an exported-services entry, which can be nil, exports to a peer. The list can
// contain entry.Wildcard.
func peerExports(e entry.Entry) (names []string) {
	exports, _ := e.(*entry.ExportedServices)
	if exports == nil {
		return nil
	}
	for _, s := range exports.Services {
		if slices.ContainsFunc(s.Consumers, func(c entry.Consumer) bool { return c.Peer != "" }) {
			names = append(names, s.Name)
		}
	}
	return names
}

func isExportedToPeer(src discochain.Source, service string) bool {
	names := peerExports(src.Entry(entry.KindExportedServices, entry.ExportedServiceName))
	return slices.Contains(names, service) || slices.Contains(names, entry.Wildcard)
}

// checkExportedChain fails if a service is exported to a peer and leads to a resolver that sends traffic to another
// datacenter, or redirects it to a peer.
func checkExportedChain(src discochain.Source, service string) error {
	if !isExportedToPeer(src, service) {
		return nil
	}
	routed := append([]string{service}, discochain.References(src.Entry(entry.KindServiceRouter, service))...)
	split := followReferences(src, entry.KindServiceSplitter, routed)
	for _, name := range followReferences(src, entry.KindServiceResolver, split) {
		if r, _ := src.Entry(entry.KindServiceResolver, name).(*entry.ServiceResolver); r != nil {
			if setting := remoteSetting(r); setting != "" {
				return failure.Newf(failure.Invalid, "peer exported service %q contains %s", service, setting)
			}
		}
	}
	return nil
}

// followReferences returns names and all services that they lead to through entries of one kind.
func followReferences(src discochain.Source, kind string, names []string) []string {
	seen := map[string]bool{}
	for i := 0; i < len(names); i++ {
		if !seen[names[i]] {
			seen[names[i]] = true
			names = append(names, discochain.References(src.Entry(kind, names[i]))...)
		}
	}
	return names
}

// remoteSetting describes the setting of a resolver that an exported service cannot use, or returns "".
func remoteSetting(r *entry.ServiceResolver) string {
	switch {
	case r.Redirect != nil && r.Redirect.Datacenter != "":
		return "cross-datacenter resolver redirect"
	case r.Redirect != nil && r.Redirect.Peer != "":
		return "cross-peer resolver redirect"
	}
	for _, f := range r.Failover {
		if len(f.Datacenters) > 0 || slices.ContainsFunc(f.Targets, func(t entry.FailoverTarget) bool { return t.Datacenter != "" }) {
			return "cross-datacenter failover"
		}
	}
	return ""
}

// checkExportedTarget fails if the proposal redirects an exported TCP service to another service: the peer would not
// expect that service's certificate.
func (c *validator) checkExportedTarget(service string) error {
	if c.Kind != entry.KindServiceResolver || !isExportedToPeer(c.before, service) {
		return nil
	}
	request := discochain.Request{Service: service, Datacenter: c.Datacenter}
	before, err := discochain.Compile(c.before, request)
	if err != nil || discochain.IsHTTP(before.Protocol) {
		return nil //nolint:nilerr // a broken chain can be repaired in any way
	}
	after, err := discochain.Compile(proposedState{c}, request)
	if err != nil || discochain.IsHTTP(after.Protocol) {
		return err
	}
	target := func(c *discochain.Chain) *discochain.Target { return c.Targets[c.Nodes[c.StartNode].Resolver.Target] }
	if to := target(after); !equalLowercased(to.Service, target(before).Service) {
		return failure.Newf(failure.Invalid,
			"peer exported service %q uses protocol=%q and cannot introduce new discovery chain targets like %q",
			service, after.Protocol, to.ID)
	}
	return nil
}
