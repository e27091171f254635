package discochain

import (
	"cmp"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// targetRef identifies a set of instances of a service. namespace and partition affect only the target's names.
type targetRef struct{ service, subset, namespace, partition, datacenter, peer string }

// localRef returns the reference to a service in the downstream's datacenter.
func (c *compiler) localRef(service, subset string) targetRef {
	return targetRef{
		service:    service,
		subset:     subset,
		namespace:  defaultNamespace,
		partition:  defaultPartition,
		datacenter: c.request.Datacenter,
	}
}

// targetID returns p's key in Chain.Targets. For a peer, it does not include the subset.
func (p targetRef) targetID() string {
	id := p.service + "." + p.namespace + "." + p.partition + "."
	switch {
	case p.peer != "":
		return id + "external." + p.peer
	case p.subset != "":
		return p.subset + "." + id + p.datacenter
	default:
		return id + p.datacenter
	}
}

// compileResolverNode returns the key of the node that resolves p after all redirects.
func (c *compiler) compileResolverNode(p targetRef) (string, error) {
	if err := c.setOrCheckProtocol(p.service); err != nil {
		return "", err
	}
	p, e, err := c.resolveRedirects(p)
	if err != nil {
		return "", err
	}
	node := &Node{Type: TypeResolver, Name: p.targetID()}
	if c.chain.Nodes[node.key()] != nil {
		return node.key(), nil
	}
	c.chain.Nodes[node.key()] = node
	target := c.addTarget(p, e)
	node.Resolver = &Resolver{ConnectTimeout: target.ConnectTimeout, Default: e == nil, Target: target.ID}
	if e == nil {
		return node.key(), nil
	}
	node.Resolver.RequestTimeout = entry.Nanoseconds(e.RequestTimeout)
	node.LoadBalancer = e.LoadBalancer
	node.Resolver.Failover, err = c.compileFailover(p, e)
	return node.key(), err
}

// resolveRedirects applies redirects and the default subset to p, and returns the final target with its resolver or
// nil. A peer has redirects and subsets of its own.
func (c *compiler) resolveRedirects(p targetRef) (targetRef, *entry.ServiceResolver, error) {
	var path []string
	seen := map[targetRef]bool{}
	for {
		e := findEntry[entry.ServiceResolver](c.src, entry.KindServiceResolver, p.service)
		if e == nil || isEmptyResolver(e) {
			if p.subset != "" && p.peer == "" {
				return p, nil, missingSubsetError(p)
			}
			return p, nil, nil
		}
		c.usedEntries = true
		next := p
		if r := e.Redirect; r != nil {
			next = p.withOverrides(c.internServiceName(r.Service, ""), r.ServiceSubset, r.Datacenter, r.Peer)
		}
		switch {
		case p.peer != "" && next != p:
			return p, nil, nil
		case p.peer != "":
			return p, e, nil
		case next != p:
			path, seen[p] = append(path, p.targetID()), true
			if seen[next] {
				return p, nil, failure.Newf(failure.Invalid, "detected circular resolver redirect: %s", formatCycle(path, next.targetID()))
			}
			if next.peer == "" {
				if err := c.setOrCheckProtocol(next.service); err != nil {
					return p, nil, err
				}
			}
			p = next
			continue
		}
		p.subset = cmp.Or(p.subset, e.DefaultSubset)
		if _, ok := e.Subsets[p.subset]; !ok && p.subset != "" {
			return p, nil, missingSubsetError(p)
		}
		return p, e, c.checkExternalServiceResolver(p.service, e)
	}
}

// isEmptyResolver reports whether a resolver has no settings. It counts as missing then.
func isEmptyResolver(e *entry.ServiceResolver) bool {
	return e.ConnectTimeout == 0 && e.RequestTimeout == 0 && e.DefaultSubset == "" && len(e.Subsets) == 0 && e.Redirect == nil &&
		len(e.Failover) == 0 && e.LoadBalancer == nil && e.PrioritizeByLocality == nil
}

// checkExternalServiceResolver fails if the resolver of a service outside the mesh selects instances, which are
// unknown.
func (c *compiler) checkExternalServiceResolver(service string, e *entry.ServiceResolver) error {
	d := findEntry[entry.ServiceDefaults](c.src, entry.KindServiceDefaults, service)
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

func missingSubsetError(p targetRef) error {
	return failure.Newf(failure.Invalid, "service %q does not have a subset named %q", p.service, p.subset)
}

// withOverrides returns p with the non-empty arguments applied. Changing the service clears the subset.
func (p targetRef) withOverrides(service, subset, datacenter, peer string) targetRef {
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

// compileFailover returns the failover targets for p, whose resolver is e, or nil.
func (c *compiler) compileFailover(p targetRef, e *entry.ServiceResolver) (*Failover, error) {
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
	var refs []targetRef
	switch {
	case len(f.Targets) > 0:
		for _, t := range f.Targets {
			refs = append(refs, base.withOverrides(c.internServiceName(t.Service, ""), t.ServiceSubset, t.Datacenter, t.Peer))
		}
	case len(f.Datacenters) > 0:
		for _, dc := range f.Datacenters {
			refs = append(refs, base.withOverrides(c.internServiceName(f.Service, ""), f.ServiceSubset, dc, ""))
		}
	default:
		refs = append(refs, base.withOverrides(c.internServiceName(f.Service, ""), f.ServiceSubset, "", ""))
	}
	var targets []string
	for _, other := range refs {
		if other == p {
			continue
		}
		if other.peer == "" {
			if err := c.setOrCheckProtocol(other.service); err != nil {
				return nil, err
			}
		}
		other, resolver, err := c.resolveRedirects(other)
		if err != nil {
			return nil, err
		}
		targets = append(targets, c.addTarget(other, resolver).ID)
	}
	if len(targets) == 0 {
		return nil, nil
	}
	return &Failover{Targets: targets, Policy: cmp.Or(f.Policy, c.proxyDefaults.FailoverPolicy)}, nil
}

// addTarget adds p, whose resolver is e or nil, to the chain's targets.
func (c *compiler) addTarget(p targetRef, e *entry.ServiceResolver) *Target {
	id := p.targetID()
	if t := c.chain.Targets[id]; t != nil {
		return t
	}
	t := &Target{
		ConnectTimeout: defaultConnectTimeout,
		ID:             id,
		Service:        p.service,
		ServiceSubset:  p.subset,
		Namespace:      p.namespace,
		Partition:      p.partition,
		Datacenter:     p.datacenter,
		Peer:           p.peer,
	}
	c.chain.Targets[id] = t
	locality := c.proxyDefaults.PrioritizeByLocality
	if e != nil {
		t.Subset, locality = e.Subsets[p.subset], cmp.Or(e.PrioritizeByLocality, locality)
		if e.ConnectTimeout > 0 {
			t.ConnectTimeout = e.ConnectTimeout
		}
	}
	if d := c.request.Overrides.ConnectTimeout; d > 0 && entry.Duration(d) != t.ConnectTimeout {
		c.customized.ConnectTimeout = d
		t.ConnectTimeout = entry.Duration(d)
	}
	c.applyServiceDefaults(t)
	if p.peer != "" {
		return t
	}
	location := p.datacenter + ".internal."
	if p.partition != defaultPartition {
		location = p.partition + "." + p.datacenter + ".internal-v1."
	}
	name := p.service + "." + p.namespace + "." + location + c.request.TrustDomain
	if p.subset != "" {
		name = p.subset + "." + name
	}
	t.Name, t.PrioritizeByLocality = name, locality
	t.SNI = cmp.Or(t.SNI, t.Name)
	return t
}

// applyServiceDefaults applies the defaults of t's service to t. Gateways and transparent proxies do not apply to
// services outside the mesh.
func (c *compiler) applyServiceDefaults(t *Target) {
	var d entry.ServiceDefaults
	if found := findEntry[entry.ServiceDefaults](c.src, entry.KindServiceDefaults, t.Service); found != nil {
		d = *found
	}
	if d.ExternalSNI != "" && t.Peer == "" {
		t.External, t.SNI = true, d.ExternalSNI
		return
	}
	t.MeshGateway.Mode = cmp.Or(d.MeshGateway.Mode, c.proxyDefaults.MeshGateway.Mode)
	t.TransparentProxy.DialedDirectly = d.TransparentProxy.DialedDirectly || c.proxyDefaults.TransparentProxy.DialedDirectly
	if mode := c.request.Overrides.MeshGateway.Mode; mode != "" && mode != t.MeshGateway.Mode {
		c.customized.MeshGateway.Mode = mode
		t.MeshGateway.Mode = mode
	}
}
