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

// chainID selects a discovery chain: the name that the caller uses, and the datacenter in its upstream, if any.
type chainID struct{ name, datacenter string }

// chain is a Chain with the services in it.
type chain struct {
	Chain
	// services are those of this cluster to which calls may go, in the order of the rules.
	services []string
	// peers are the services of other clusters to which calls may go.
	peers []*Target
	// reached contains the instances in this datacenter by service, with whether they are healthy.
	reached map[string]map[*catalog.Health]bool
}

// chain returns where the calls to a service go, with the number of instances.
func (r *reader) chain(name, datacenter string) (*chain, error) {
	if datacenter == "" {
		datacenter = r.datacenter
	}
	id := chainID{strings.ToLower(name), datacenter}
	if c := r.chains[id]; c != nil {
		return c, nil
	}
	c := &chain{Chain: Chain{Rules: []Requests{}}, reached: map[string]map[*catalog.Health]bool{}}
	r.chains[id] = c
	found, err := discochain.Compile(configentry.Entries{Tx: r.tx}, discochain.Request{Service: name, Datacenter: datacenter})
	if err != nil {
		c.Problem, c.services = err.Error(), []string{name}
		return c, nil //nolint:nilerr // it is a part of the result
	}
	c.Protocol = found.Protocol
	for _, rule := range found.Rules() {
		group := Requests{Requests: rule.Requests, Shares: []Share{}}
		for _, s := range rule.Shares {
			share := Share{Percent: s.Percent}
			for _, key := range s.Targets {
				t, err := r.target(c, found.Targets[key])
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

// target counts the instances of a target, and adds them to c.
func (r *reader) target(c *chain, of *discochain.Target) (Target, error) {
	t := Target{Service: of.Service, Subset: of.ServiceSubset, Peer: of.Peer, mode: of.MeshGateway.Mode}
	if of.Peer == "" && of.Datacenter != r.datacenter {
		t.Datacenter = of.Datacenter
	}
	if t.elsewhere() {
		return t, nil
	}
	if !r.mayRead(authz.Service, of.Service) {
		t.Problem = "the token may not read this service"
		return t, nil
	}
	s, err := r.side(of.Service)
	if err != nil {
		return t, err
	}
	selects, err := catalogapi.CompileHealthFilter(of.Subset.Filter)
	if err != nil {
		t.Problem = "the filter of the subset is invalid: " + err.Error()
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
		usable := h.Passing() || !of.Subset.OnlyPassing && healthy(h)
		if usable {
			t.Healthy++
		}
		c.reached[t.Service][h] = usable || c.reached[t.Service][h]
	}
	if t.Instances == 0 && len(s.endpoints) > 0 {
		t.Problem = "the filter of the subset selects no instance"
	}
	return t, nil
}

// healthy returns the number of healthy instances of a service in this datacenter that calls reach.
func (c *chain) healthy(service string) (n int) {
	for _, usable := range c.reached[service] {
		if usable {
			n++
		}
	}
	return n
}

// targets returns the targets that belong to a service of this cluster.
func (c *chain) targets(service string) (all []*Target) {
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
