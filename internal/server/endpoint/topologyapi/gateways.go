package topologyapi

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/gateway"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// leads checks that a gateway for clients outside the mesh has a port, or a route, for the other service. kind is that of the
// gateway.
func (r *reader) leads(c *Call, kind string) (Step, error) {
	s := Step{Check: CheckUpstream}
	name := cmp.Or(c.Upstream, c.To)
	if kind == entry.KindAPIGateway {
		bound, _ := configentry.Entries{Tx: r.tx, Watch: r.ws, Index: &r.index}.Entry(entry.KindBoundAPIGateway, c.From).(*entry.BoundAPIGateway)
		if bound != nil {
			for service, routes := range bound.Services {
				if strings.EqualFold(service, name) && len(routes) > 0 {
					s.OK, s.Text = true, "the route "+routes[0].Name+" leads from "+c.From+" to "+name
					return s, nil
				}
			}
		}
		s.Text = "no route leads from " + c.From + " to " + name + ": write one of the kind http-route or tcp-route, whose parent is " + c.From
		return s, nil
	}
	links, res, err := gateway.LinkedServices(r.ws, r.tx, c.From)
	r.index = max(r.index, res.Index)
	for _, l := range links {
		if l.Kind == kind && strings.EqualFold(l.Service, name) {
			s.OK, s.Text = true, fmt.Sprintf("clients reach %s at port %d of %s", name, l.Port, c.From)
			return s, err
		}
	}
	s.Text = "no port of " + c.From + " leads to " + name + ": add it to the listeners of its configuration entry, of the kind " + kind
	return s, err
}

// grpc reports whether gRPC programs without a proxy can make a call.
func (r *reader) grpc(c *Call) (bool, error) {
	to, err := r.side(c.To)
	if err != nil || to.native {
		return to.native, err
	}
	plan, err := r.chain(cmp.Or(c.Upstream, c.To), c.Datacenter)
	return err == nil && plan.Protocol == "grpc", err
}

// between checks the mesh gateways of this datacenter if calls to another one need them.
func (r *reader) between(c *Call) ([]Step, error) {
	plan, err := r.chain(cmp.Or(c.Upstream, c.To), c.Datacenter)
	if err != nil || plan.healthy(c.To) > 0 {
		return nil, err
	}
	for _, t := range plan.targets(c.To) {
		if t.Datacenter != "" && cmp.Or(c.mode, t.mode) == modeLocal {
			return r.ownGateways()
		}
	}
	return nil, nil
}

// modeLocal is the mode of mesh gateways in which calls to other places begin at a gateway of this datacenter.
const modeLocal = "local"

// ownGateways checks the mesh gateways of this datacenter.
func (r *reader) ownGateways() ([]Step, error) {
	all, err := r.instances(catalog.Target{Gateways: true})
	s := Step{Check: CheckGateway}
	if len(all) == 0 {
		s.Text, s.Command = "the calls need a mesh gateway in datacenter "+r.datacenter+", which has none", shellquote.Command("connect proxy -gateway=mesh -register")
		return []Step{s}, err
	}
	return []Step{gatewayStep(all, "mesh gateway", "datacenter "+r.datacenter)}, err
}

// gatewayStep checks that one of several gateways is healthy.
func gatewayStep(all []catalog.Health, noun, of string) Step {
	up := 0
	for i := range all {
		if healthy(&all[i]) {
			up++
		}
	}
	s := Step{Check: CheckGateway, OK: up > 0, Text: count(up, len(all), noun, of)}
	if !s.OK {
		s.Command = shellquote.Command("why", all[0].Service.Service)
	}
	return s
}

// exported checks what is known here about a service of another cluster.
func (r *reader) exported(c *Call) ([]Step, error) {
	var steps []Step
	if c.mode == modeLocal {
		var err error
		if steps, err = r.ownGateways(); err != nil {
			return nil, err
		}
	}
	p, res, err := peering.Get(r.ws, r.tx, c.Peer)
	if err != nil {
		return nil, err
	}
	r.index = max(r.index, res.Index)
	found, res, err := peering.Find(r.ws, r.tx, c.Peer, c.To)
	if err != nil {
		return nil, err
	}
	r.index = max(r.index, res.Index)
	there := "the cluster " + c.Peer
	s := Step{Check: CheckDestination}
	switch {
	case p == nil:
		s.Text, s.Command = "there is no peering with the name "+c.Peer, shellquote.Command("peering list")
	case found == nil:
		s.Text, s.Command = there+" does not export "+c.To+", or has not connected yet", shellquote.Command("peering read -name="+shellquote.Quote(c.Peer))
	case len(p.Remote.Gateways) == 0:
		s.Text = there + " has no healthy mesh gateway, through which it would accept the calls"
	case found.Proxies == "":
		s.Text = c.To + " has no proxy in " + there
	case found.Proxies == catalog.Critical:
		s.Text = "no proxy of " + c.To + " in " + there + " is healthy"
	default:
		s.OK, s.Text = true, c.To+" is healthy in "+there+", whose intentions decide about the calls"
	}
	return append(steps, s), nil
}

// exports checks that another cluster may use a service, and can reach it.
func (r *reader) exports(c *Call) ([]Step, error) {
	all, res, err := peering.Exported(r.ws, r.tx)
	if err != nil {
		return nil, err
	}
	r.index = max(r.index, res.Index)
	s := Step{Check: CheckExport, Text: c.To + " is exported to the cluster " + c.Peer}
	for _, name := range all.To(c.Peer) {
		s.OK = s.OK || strings.EqualFold(name, c.To)
	}
	if !s.OK {
		s.Text = c.To + " is not exported to the cluster " + c.Peer
		s.Command = shellquote.Command("services export -name=" + shellquote.Quote(c.To) + " -consumer-peers=" + shellquote.Quote(c.Peer))
	}
	steps, err := r.ownGateways()
	return append([]Step{s}, steps...), err
}

// outside checks the terminating gateways of a service outside the mesh, and its instances.
func (r *reader) outside(c *Call, to *side) ([]Step, error) {
	if len(to.endpoints) == 0 {
		return []Step{{
			Check:   CheckGateway,
			Text:    "the terminating gateway " + to.through[0] + ", which leads to " + c.To + ", is not registered",
			Command: shellquote.Command("connect proxy -gateway=terminating -register -service=" + shellquote.Quote(to.through[0])),
		}}, nil
	}
	s := Step{Check: CheckDestination}
	up := 0
	for i := range to.plain {
		if healthy(&to.plain[i]) {
			up++
		}
	}
	defaults, _ := configentry.Entries{Tx: r.tx, Watch: r.ws, Index: &r.index}.Entry(entry.KindServiceDefaults, c.To).(*entry.ServiceDefaults)
	switch {
	case defaults != nil && defaults.Destination != nil:
		s.OK, s.Text = true, "the addresses of "+c.To+" are outside the mesh, and are not checked"
	case len(to.plain) == 0:
		s.Text = c.To + " has neither instances nor addresses: register it, or write its destination to service-defaults"
	default:
		if s.OK, s.Text = up > 0, count(up, len(to.plain), "instance", c.To); !s.OK {
			s.Command = shellquote.Command("why", c.To)
		}
	}
	return []Step{gatewayStep(to.endpoints, "terminating gateway", c.To), s}, nil
}
