package envoy

import (
	"reflect"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
)

// patch replaces the resources of upstreams that have changed, and shares all others with the last snapshot. A proxy can have
// thousands of upstreams, of which one has a changed instance. It returns false, without an effect, if anything else has
// changed, or if resources are added or removed.
func (x *Translator) patch(s *proxycfg.Snapshot) bool {
	last := x.snapshot
	if last == nil || s.Gateway != nil || len(s.Upstreams) != len(last.Upstreams) || !s.EqualExceptUpstreams(last) {
		return false
	}
	type change struct {
		from, to *proxycfg.Upstream
		made     *translated
	}
	var changes []change
	resources := x.resources
	for i, u := range s.Upstreams {
		from := last.Upstreams[i]
		if u == from {
			continue
		}
		t, old := x.upstream(s, i), x.upstreams[from]
		if !replaces(t, old) || s.Registration.Proxy.Mode == transparent && !slices.Equal(u.VirtualAddresses, from.VirtualAddresses) {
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
		x.upstreams[c.to] = c.made
	}
	x.snapshot, x.resources = s, resources
	return true
}

// upstream translates the upstream at a place of the snapshot. If only instances differ from the last snapshot, it translates only
// these.
func (x *Translator) upstream(s *proxycfg.Snapshot, place int) *translated {
	u := s.Upstreams[place]
	if x.upstreams != nil && place < len(x.snapshot.Upstreams) {
		from := x.snapshot.Upstreams[place]
		if old := x.upstreams[from]; onlyInstances(u, from) {
			t := x.begin(s)
			if keep(t, old, u); replaces(t.translated, old) {
				return t.translated
			}
		}
	}
	t := x.begin(s)
	t.upstream(u)
	return t.translated
}

// onlyInstances reports whether two versions of an upstream differ only in instances that are sent separately.
func onlyInstances(u, old *proxycfg.Upstream) bool {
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

// keep translates only the instances of an upstream. Everything else is that of an older translation.
func keep(t *translation, old *translated, u *proxycfg.Upstream) {
	t.kept, t.to = old.resources, old.to
	t.clusters(u)
	for _, typ := range []xds.Type{xds.Listeners, xds.Routes} {
		if all := old.resources[typ]; all != nil {
			t.resources[typ] = all
		}
	}
}

// replaces reports whether the resources of t have the same names as those of an older translation of the upstream, and connections
// are processed in the same way.
func replaces(t, old *translated) bool {
	if len(t.problems)+len(old.problems) > 0 || len(t.resources) != len(old.resources) || (t.to == nil) != (old.to == nil) {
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
	return t.to == old.to || slices.Equal(t.to.routes, old.to.routes) && proto.Equal(t.to.filter, old.to.filter)
}
