package local

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local/syncstate"
)

// compared returns the services and checks that the catalog has of this node, and whether they are
// the same here. It leaves out those that the leader registers for this node.
func (r *registry) compared(catalog *Remote) map[syncstate.Key]bool {
	if !r.compares {
		r.compares = true
		for _, theirs := range catalog.Checks {
			if c := r.checks[theirs.CheckID]; c != nil && !r.aliases.isComputedAlias(c) {
				c.keepStatus(theirs)
			}
		}
		r.updateAliases()
	}
	same := make(map[syncstate.Key]bool, 1+len(catalog.Services)+len(catalog.Checks))
	if catalog.Node != nil {
		same[syncstate.Key{Kind: syncstate.Node}] = r.node.same(catalog.Node)
	}
	for _, theirs := range catalog.Services {
		switch i := r.services[theirs.ID]; {
		case i != nil:
			r.adopt(i, theirs)
			same[serviceKey(theirs.ID)] = i.row.same(theirs)
		case theirs.ID != consulService:
			same[serviceKey(theirs.ID)] = false
		}
	}
	for _, theirs := range catalog.Checks {
		switch c := r.checks[theirs.CheckID]; {
		case c != nil:
			same[checkKey(theirs.CheckID)] = r.sameCheck(c, theirs)
		case theirs.CheckID == serfHealth || theirs.ServiceID == consulService:
		default:
			// When a service is deregistered, the catalog removes its checks with it.
			_, known := same[serviceKey(theirs.ServiceID)]
			if !known || r.services[theirs.ServiceID] != nil {
				same[checkKey(theirs.CheckID)] = false
			}
		}
	}
	return same
}

// keepStatus gives a check that has had no result since this agent started the status that the catalog has. Without that, a restart
// of the agent would take healthy services out of responses until their checks have run. Checks whose definition sets a status
// begin with that one, and TTL checks with their last result if it is still valid.
func (c *check) keepStatus(theirs *Check) {
	if theirs.ServiceName != c.row.ServiceName {
		return // it was read with the agent's token, and is not for the owner of c
	}
	if !c.awaitsResult() {
		return
	}
	row := *c.row
	row.Status, row.Output = theirs.Status, theirs.Output
	c.row = &row
	c.note(time.Now())
}

// awaitsResult reports whether the status of c is only a placeholder until its first run.
func (c *check) awaitsResult() bool {
	return !c.reported && c.def != nil && c.def.Status == "" && c.def.Kind() != checks.TTL
}

// adopt applies the properties of a service that the catalog decides.
func (r *registry) adopt(i *instance, theirs *Service) {
	if theirs.Service != i.row.Service {
		return // it was read with the agent's token, and is not for the owner of i
	}
	row := *i.row
	changed := false
	if row.EnableTagOverride && !slices.Equal(row.Tags, theirs.Tags) {
		row.Tags, changed = append([]string{}, theirs.Tags...), true
	}
	for name, a := range theirs.TaggedAddresses {
		if strings.HasPrefix(name, "consul-") && row.TaggedAddresses[name] != a {
			row.TaggedAddresses = maps.Clone(row.TaggedAddresses)
			if row.TaggedAddresses == nil {
				row.TaggedAddresses = map[string]Address{}
			}
			row.TaggedAddresses[name], changed = a, true
		}
	}
	if changed {
		i.row = &row
		r.sync.Notify()
	}
}

func (n *Node) same(o *RemoteNode) bool {
	return strings.EqualFold(o.ID, n.ID) && o.Address == n.Address && maps.Equal(o.TaggedAddresses, n.TaggedAddresses) && maps.Equal(o.Meta, n.Meta)
}

func (s *Service) same(o *Service) bool {
	return s.Service == o.Service && slices.Equal(s.Tags, o.Tags) && maps.Equal(s.Meta, o.Meta) && s.Port == o.Port &&
		s.Address == o.Address && s.SocketPath == o.SocketPath && maps.Equal(s.TaggedAddresses, o.TaggedAddresses) &&
		s.Weights == o.Weights && s.EnableTagOverride == o.EnableTagOverride && s.Kind == o.Kind &&
		(s.Connect != nil) == (o.Connect != nil && o.Connect.Native) && (s.Proxy == nil || s.Proxy.same(o.Proxy)) &&
		(s.Locality == o.Locality || s.Locality != nil && o.Locality != nil && *s.Locality == *o.Locality)
}

// same compares the meaning of the JSON, not the order of its fields.
func (p *Proxy) same(o *Proxy) bool { return reflect.DeepEqual(p.plain(), o.plain()) }

func (p *Proxy) plain() (v any) {
	if b, err := json.Marshal(p); err == nil {
		_ = json.Unmarshal(b, &v) // cannot fail after Marshal
	}
	return v
}

// sameCheck compares a check with the catalog's. It ignores an output whose sync is deferred, and
// the tags of a service if the catalog decides them.
func (r *registry) sameCheck(c *check, o *Check) bool {
	a := c.row
	if c.deferred == nil && a.Output != o.Output {
		return false
	}
	if i := r.services[a.ServiceID]; (i == nil || !i.row.EnableTagOverride) && !slices.Equal(a.ServiceTags, o.ServiceTags) {
		return false
	}
	return a.Name == o.Name && a.Status == o.Status && a.Notes == o.Notes && a.ServiceID == o.ServiceID &&
		a.ServiceName == o.ServiceName && a.Type == o.Type && a.Interval == o.Interval && a.Timeout == o.Timeout &&
		a.ExposedPort == o.ExposedPort
}
