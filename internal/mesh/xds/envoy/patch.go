package envoy

import (
	"reflect"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
)

// tryReplaceChangedUpstreams replaces the resources of changed upstreams and shares all others with the last snapshot,
// because a proxy can have thousands of upstreams, of which only one has changed. It does nothing and returns false if
// anything else has changed, or if resources are added or removed.
func (x *Translator) tryReplaceChangedUpstreams(s *proxycfg.Snapshot) bool {
	last := x.snapshot
	if last == nil || s.Gateway != nil || len(s.Upstreams) != len(last.Upstreams) || !s.EqualExceptUpstreams(last) {
		return false
	}
	type change struct {
		from, to *proxycfg.Upstream
		result   *translationResult
	}
	var changes []change
	resources := x.resources
	for i, u := range s.Upstreams {
		from := last.Upstreams[i]
		if u == from {
			continue
		}
		t, old := x.translateUpstream(s, i), x.upstreams[from]
		if !sameNamesAndRouting(t, old) || s.Registration.Proxy.Mode == api.ProxyModeTransparent && !slices.Equal(u.VirtualAddresses, from.VirtualAddresses) {
			return false
		}
		changes = append(changes, change{from, u, t})
		for typ, all := range t.resources {
			replaced := map[string]*xds.Resource{}
			for name, r := range all {
				before := old.resources[typ][name]
				if r.Version == before.Version {
					all[name] = before
				} else if resources.Find(typ, name) == before { // otherwise it belongs to another upstream
					replaced[name] = r
				}
			}
			if len(replaced) > 0 {
				resources = resources.Replace(typ, replaced)
			}
		}
	}
	for _, c := range changes {
		delete(x.upstreams, c.from)
		x.upstreams[c.to] = c.result
	}
	x.snapshot, x.resources = s, resources
	return true
}

// translateUpstream translates the upstream at a snapshot index. If only its instances differ from the last snapshot,
// it translates only those.
func (x *Translator) translateUpstream(s *proxycfg.Snapshot, upstreamPosition int) *translationResult {
	u := s.Upstreams[upstreamPosition]
	if x.upstreams != nil && upstreamPosition < len(x.snapshot.Upstreams) {
		from := x.snapshot.Upstreams[upstreamPosition]
		if old := x.upstreams[from]; onlyEndpointsDiffer(u, from) {
			t := x.newTranslation(s)
			if retranslateEndpoints(t, old, u); sameNamesAndRouting(t.translationResult, old) {
				return t.translationResult
			}
		}
	}
	t := x.newTranslation(s)
	t.addUpstreamResources(u)
	return t.translationResult
}

// onlyEndpointsDiffer reports whether two versions of an upstream differ only in instances that are sent over EDS.
func onlyEndpointsDiffer(u, old *proxycfg.Upstream) bool {
	if u.Chain == nil || u.Chain != old.Chain || !reflect.DeepEqual(&u.UpstreamSettings, &old.UpstreamSettings) {
		return false
	}
	for id := range u.Chain.Targets {
		if hasHostNames(u.DialEndpoints(id)) || hasHostNames(old.DialEndpoints(id)) {
			return false
		}
	}
	return true
}

// retranslateEndpoints translates only an upstream's instances and reuses everything else from old.
func retranslateEndpoints(t *translation, old *translationResult, u *proxycfg.Upstream) {
	t.kept, t.route = old.resources, old.route
	t.addUpstreamClusters(u)
	for _, typ := range []xds.Type{xds.Listeners, xds.Routes} {
		if all := old.resources[typ]; all != nil {
			t.resources[typ] = all
		}
	}
}

// sameNamesAndRouting reports whether t has the same resource names and routing as an older translation of the
// upstream.
func sameNamesAndRouting(t, old *translationResult) bool {
	if len(t.problems)+len(old.problems) > 0 || len(t.resources) != len(old.resources) || (t.route == nil) != (old.route == nil) {
		return false
	}
	for typ, all := range t.resources {
		if len(all) != len(old.resources[typ]) {
			return false
		}
		for name := range all {
			if old.resources[typ][name] == nil {
				return false
			}
		}
	}
	return t.route == old.route || slices.Equal(t.route.routes, old.route.routes) && proto.Equal(t.route.filter, old.route.filter)
}
