package topologyapi

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// chainID identifies a discovery chain: the name that the downstream uses, and the datacenter in its upstream, if any.
type chainID struct{ name, datacenter string }

// resolvedChain is a Chain with the services in it.
type resolvedChain struct {
	Chain
	// services are the services in this cluster that traffic can be routed to, in rule order.
	services []string
	// peers are the services in other clusters that traffic can be routed to.
	peers []*Target
	// reached contains the instances in this datacenter by service, with whether they are healthy.
	reached map[string]map[*catalog.Health]bool
}

// compileChainWithCounts compiles a service's discovery chain and counts the instances of its targets.
func (r *topologyReader) compileChainWithCounts(name, datacenter string) (*resolvedChain, error) {
	if datacenter == "" {
		datacenter = r.datacenter
	}
	id := chainID{strings.ToLower(name), datacenter}
	if c := r.chains[id]; c != nil {
		return c, nil
	}
	c := &resolvedChain{Chain: Chain{Rules: []RouteRule{}}, reached: map[string]map[*catalog.Health]bool{}}
	r.chains[id] = c
	found, err := discochain.Compile(configentry.Entries{Tx: r.tx}, discochain.Request{Service: name, Datacenter: datacenter})
	if err != nil {
		c.Problem, c.services = err.Error(), []string{name}
		return c, nil // the error is part of the result
	}
	c.Protocol = found.Protocol
	for _, rule := range found.Rules() {
		group := RouteRule{Requests: rule.Requests, Shares: []Split{}}
		for _, s := range rule.Shares {
			share := Split{Percent: s.Percent}
			for _, key := range s.Targets {
				t, err := r.addTargetInstances(c, found.Targets[key])
				if err != nil {
					return nil, err
				}
				share.Targets = append(share.Targets, t)
				if t.Peer != "" {
					c.peers = append(c.peers, &t)
				} else if !slices.Contains(c.services, t.Service) {
					c.services = append(c.services, t.Service)
				}
			}
			group.Shares = append(group.Shares, share)
		}
		c.Rules = append(c.Rules, group)
	}
	return c, nil
}

// addTargetInstances counts the instances of a target, and adds them to c.
func (r *topologyReader) addTargetInstances(c *resolvedChain, target *discochain.Target) (Target, error) {
	t := Target{Service: target.Service, Subset: target.ServiceSubset, Peer: target.Peer, mode: target.MeshGateway.Mode}
	if target.Peer == "" && target.Datacenter != r.datacenter {
		t.Datacenter = target.Datacenter
	}
	if t.isRemote() {
		return t, nil
	}
	if !r.canRead(authz.Service, target.Service) {
		t.Problem = "the token lacks permission to read this service"
		return t, nil
	}
	s, err := r.loadServiceInstances(target.Service)
	if err != nil {
		return t, err
	}
	selects, err := catalogapi.CompileHealthFilter(target.Subset.Filter)
	if err != nil {
		t.Problem = "invalid subset filter: " + err.Error()
		return t, nil
	}
	if c.reached[t.Service] == nil {
		c.reached[t.Service] = map[*catalog.Health]bool{}
	}
	for i := range s.endpoints {
		h := &s.endpoints[i]
		if !selects(h) {
			continue
		}
		t.Instances++
		usable := h.Passing() || !target.Subset.OnlyPassing && isPassingOrWarning(h)
		if usable {
			t.Healthy++
		}
		c.reached[t.Service][h] = usable || c.reached[t.Service][h]
	}
	if t.Instances == 0 && len(s.endpoints) > 0 {
		t.Problem = "the subset filter matches no instances"
	}
	return t, nil
}

// countHealthy returns the number of a service's healthy instances in this datacenter that the chain routes to.
func (c *resolvedChain) countHealthy(service string) (n int) {
	for _, usable := range c.reached[service] {
		if usable {
			n++
		}
	}
	return n
}

// targetsForService returns the targets that belong to a service of this cluster.
func (c *resolvedChain) targetsForService(service string) (all []*Target) {
	for _, rule := range c.Rules {
		for _, share := range rule.Shares {
			for i := range share.Targets {
				if t := &share.Targets[i]; t.Service == service && t.Peer == "" {
					all = append(all, t)
				}
			}
		}
	}
	return all
}
