package discochain

import (
	"cmp"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// place is a set of instances of a service.
type place struct{ service, subset, datacenter, peer string }

// id returns the key of the place in Chain.Targets. The subset is not part of it for another cluster.
func (p place) id() string {
	id := p.service + "." + defaultNamespace + "." + defaultPartition + "."
	switch {
	case p.peer != "":
		return id + "external." + p.peer
	case p.subset != "":
		return p.subset + "." + id + p.datacenter
	default:
		return id + p.datacenter
	}
}

// resolver returns the key of the node that resolves a place after all redirects.
func (c *compiler) resolver(p place) (string, error) {
	if err := c.checkProtocol(p.service); err != nil {
		return "", err
	}
	p, e, err := c.follow(p)
	if err != nil {
		return "", err
	}
	node := &Node{Type: TypeResolver, Name: p.id()}
	if c.chain.Nodes[node.key()] != nil {
		return node.key(), nil
	}
	c.chain.Nodes[node.key()] = node
	target := c.target(p, e)
	node.Resolver = &Resolver{ConnectTimeout: target.ConnectTimeout, Default: e == nil, Target: target.ID}
	if e == nil {
		return node.key(), nil
	}
	node.Resolver.RequestTimeout = entry.Nanoseconds(e.RequestTimeout)
	node.LoadBalancer = e.LoadBalancer
	node.Resolver.Failover, err = c.failover(p, e)
	return node.key(), err
}

// follow returns the place to which the resolver of a place redirects, with the default subset, and its resolver or nil.
// Another cluster has redirects and subsets of its own.
func (c *compiler) follow(p place) (place, *entry.ServiceResolver, error) {
	var path []string
	seen := map[place]bool{}
	for {
		e := find[entry.ServiceResolver](c.src, entry.KindServiceResolver, p.service)
		if e == nil || isEmpty(e) {
			if p.subset != "" && p.peer == "" {
				return p, nil, noSubset(p)
			}
			return p, nil, nil
		}
		c.entries = true
		next := p
		if r := e.Redirect; r != nil {
			next = p.with(c.name(r.Service, ""), r.ServiceSubset, r.Datacenter, r.Peer)
		}
		switch {
		case p.peer != "" && next != p:
			return p, nil, nil
		case p.peer != "":
			return p, e, nil
		case next != p:
			path, seen[p] = append(path, p.id()), true
			if seen[next] {
				return p, nil, failure.Newf(failure.Invalid, "detected circular resolver redirect: %s", circle(path, next.id()))
			}
			if next.peer == "" {
				if err := c.checkProtocol(next.service); err != nil {
					return p, nil, err
				}
			}
			p = next
			continue
		}
		p.subset = cmp.Or(p.subset, e.DefaultSubset)
		if _, ok := e.Subsets[p.subset]; !ok && p.subset != "" {
			return p, nil, noSubset(p)
		}
		return p, e, c.checkExternal(p.service, e)
	}
}

// isEmpty reports whether a resolver has no settings. It counts as missing then.
func isEmpty(e *entry.ServiceResolver) bool {
	return e.ConnectTimeout == 0 && e.RequestTimeout == 0 && e.DefaultSubset == "" && len(e.Subsets) == 0 && e.Redirect == nil &&
		len(e.Failover) == 0 && e.LoadBalancer == nil
}

// checkExternal fails if the resolver of a service outside the mesh selects instances, which are unknown.
func (c *compiler) checkExternal(service string, e *entry.ServiceResolver) error {
	d := find[entry.ServiceDefaults](c.src, entry.KindServiceDefaults, service)
	if d == nil || d.ExternalSNI == "" {
		return nil
	}
	var setting string
	switch {
	case e.Redirect != nil:
		setting = "redirects"
	case len(e.Subsets) > 0:
		setting = "subsets"
	case len(e.Failover) > 0:
		setting = "failover"
	default:
		return nil
	}
	return failure.Newf(failure.Invalid, "service %q has an external SNI set; cannot define %s for external services", service, setting)
}

func noSubset(p place) error {
	return failure.Newf(failure.Invalid, "service %q does not have a subset named %q", p.service, p.subset)
}

// with returns the place with the values that are not empty. Another service does not have the subset of this one.
func (p place) with(service, subset, datacenter, peer string) place {
	if service != "" && service != p.service {
		p.service, p.subset = service, ""
	}
	p.subset = cmp.Or(subset, p.subset)
	p.datacenter = cmp.Or(datacenter, p.datacenter)
	if peer != "" {
		p.peer, p.datacenter = peer, ""
	}
	return p
}

// failover returns the targets that replace p, whose resolver is e, or nil.
func (c *compiler) failover(p place, e *entry.ServiceResolver) (*Failover, error) {
	f, ok := e.Failover[p.subset]
	if !ok {
		f, ok = e.Failover[entry.Wildcard]
	}
	if !ok {
		return nil, nil
	}
	base := p
	if p.peer != "" {
		base.peer, base.datacenter = "", c.request.Datacenter
	}
	var places []place
	switch {
	case len(f.Targets) > 0:
		for _, t := range f.Targets {
			places = append(places, base.with(c.name(t.Service, ""), t.ServiceSubset, t.Datacenter, t.Peer))
		}
	case len(f.Datacenters) > 0:
		for _, dc := range f.Datacenters {
			places = append(places, base.with(c.name(f.Service, ""), f.ServiceSubset, dc, ""))
		}
	default:
		places = append(places, base.with(c.name(f.Service, ""), f.ServiceSubset, "", ""))
	}
	var targets []string
	for _, other := range places {
		if other == p {
			continue
		}
		if other.peer == "" {
			if err := c.checkProtocol(other.service); err != nil {
				return nil, err
			}
		}
		other, resolver, err := c.follow(other)
		if err != nil {
			return nil, err
		}
		targets = append(targets, c.target(other, resolver).ID)
	}
	if len(targets) == 0 {
		return nil, nil
	}
	return &Failover{Targets: targets}, nil
}

// target adds a place, whose resolver is e or nil, to the targets.
func (c *compiler) target(p place, e *entry.ServiceResolver) *Target {
	id := p.id()
	if t := c.chain.Targets[id]; t != nil {
		return t
	}
	t := &Target{
		ConnectTimeout: defaultConnectTimeout,
		ID:             id,
		Service:        p.service,
		ServiceSubset:  p.subset,
		Namespace:      defaultNamespace,
		Partition:      defaultPartition,
		Datacenter:     p.datacenter,
		Peer:           p.peer,
	}
	c.chain.Targets[id] = t
	if e != nil {
		t.Subset = e.Subsets[p.subset]
		if e.ConnectTimeout > 0 {
			t.ConnectTimeout = e.ConnectTimeout
		}
	}
	if d := c.request.Overrides.ConnectTimeout; d > 0 && entry.Duration(d) != t.ConnectTimeout {
		c.customized.ConnectTimeout = d
		t.ConnectTimeout = entry.Duration(d)
	}
	c.settings(t)
	if p.peer != "" {
		return t
	}
	name := p.service + "." + defaultNamespace + "." + p.datacenter + ".internal." + c.request.TrustDomain
	if p.subset != "" {
		name = p.subset + "." + name
	}
	t.Name = name
	t.SNI = cmp.Or(t.SNI, t.Name)
	return t
}

// settings adds the settings of a target's service. Gateways and transparent proxies do not apply to services outside the
// mesh.
func (c *compiler) settings(t *Target) {
	var d entry.ServiceDefaults
	if found := find[entry.ServiceDefaults](c.src, entry.KindServiceDefaults, t.Service); found != nil {
		d = *found
	}
	if d.ExternalSNI != "" && t.Peer == "" {
		t.External, t.SNI = true, d.ExternalSNI
		return
	}
	t.MeshGateway.Mode, t.TransparentProxy.DialedDirectly = d.MeshGateway.Mode, d.TransparentProxy.DialedDirectly
	if c.proxies != nil {
		t.MeshGateway.Mode = cmp.Or(t.MeshGateway.Mode, c.proxies.MeshGateway.Mode)
		t.TransparentProxy.DialedDirectly = t.TransparentProxy.DialedDirectly || c.proxies.TransparentProxy.DialedDirectly
	}
	if mode := c.request.Overrides.MeshGateway.Mode; mode != "" && mode != t.MeshGateway.Mode {
		c.customized.MeshGateway.Mode = mode
		t.MeshGateway.Mode = mode
	}
}
