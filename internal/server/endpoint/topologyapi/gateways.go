package topologyapi

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/gateway"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// diagnoseGatewayRoute checks that an ingress or API gateway has a listener or a route for the destination. kind is the
// gateway's kind.
func (r *topologyReader) diagnoseGatewayRoute(c *Connection, kind string) (Step, error) {
	s := Step{Check: CheckUpstream}
	name := cmp.Or(c.Upstream, c.To)
	if kind == entry.KindAPIGateway {
		bound, _ := configentry.Entries{Tx: r.tx, Watch: r.ws, Index: &r.index}.Entry(entry.KindBoundAPIGateway, c.From).(*entry.BoundAPIGateway)
		if bound != nil {
			for service, routes := range bound.Services {
				if strings.EqualFold(service, name) && len(routes) > 0 {
					s.OK, s.Text = true, "route "+routes[0].Name+" sends traffic from "+c.From+" to "+name
					return s, nil
				}
			}
		}
		s.Text = "no route from " + c.From + " to " + name + ": create an http-route or tcp-route config entry whose parent is " + c.From
		return s, nil
	}
	links, res, err := gateway.LinkedServices(r.ws, r.tx, c.From)
	r.index = max(r.index, res.Index)
	for _, l := range links {
		if l.Kind == kind && strings.EqualFold(l.Service, name) {
			s.OK, s.Text = true, fmt.Sprintf("clients reach %s on port %d of %s", name, l.Port, c.From)
			return s, err
		}
	}
	s.Text = "no listener on " + c.From + " routes to " + name + ": add the service to a listener in the gateway's " + kind + " config entry"
	return s, err
}

// supportsProxylessGRPC reports whether gRPC applications can make the connection without a proxy.
func (r *topologyReader) supportsProxylessGRPC(c *Connection) (bool, error) {
	to, err := r.loadServiceInstances(c.To)
	if err != nil || to.native {
		return err == nil, err
	}
	chain, err := r.compileChainWithCounts(cmp.Or(c.Upstream, c.To), c.Datacenter)
	return err == nil && chain.Protocol == "grpc", err
}

// diagnoseCrossDCGateways checks the local mesh gateways if traffic to another datacenter needs them.
func (r *topologyReader) diagnoseCrossDCGateways(c *Connection) ([]Step, error) {
	chain, err := r.compileChainWithCounts(cmp.Or(c.Upstream, c.To), c.Datacenter)
	if err != nil || chain.countHealthy(c.To) > 0 {
		return nil, err
	}
	for _, t := range chain.targetsForService(c.To) {
		if t.Datacenter != "" && cmp.Or(c.mode, t.mode) == modeLocal {
			return r.diagnoseLocalMeshGateways()
		}
	}
	return nil, nil
}

// modeLocal is the mesh gateway mode in which traffic to other datacenters and peers goes through a local gateway
// first.
const modeLocal = "local"

func (r *topologyReader) diagnoseLocalMeshGateways() ([]Step, error) {
	all, err := r.readInstances(catalog.Target{Gateways: true})
	s := Step{Check: CheckGateway}
	if len(all) == 0 {
		s.Text, s.Command = "this traffic requires a mesh gateway, but datacenter "+r.datacenter+" has none", shellquote.FormatCommand("connect proxy -gateway=mesh -register")
		return []Step{s}, err
	}
	return []Step{diagnoseGatewayHealth(all, "mesh gateway", "datacenter "+r.datacenter)}, err
}

// diagnoseGatewayHealth checks that one of several gateways is healthy.
func diagnoseGatewayHealth(all []catalog.Health, label, owner string) Step {
	up := 0
	for i := range all {
		if isPassingOrWarning(&all[i]) {
			up++
		}
	}
	s := Step{Check: CheckGateway, OK: up > 0, Text: formatHealthSummary(up, len(all), label, owner)}
	if !s.OK {
		s.Command = shellquote.FormatCommand("why", all[0].Service.Service)
	}
	return s
}

// diagnoseImportedService checks what is known locally about a peer's service.
func (r *topologyReader) diagnoseImportedService(c *Connection) ([]Step, error) {
	var steps []Step
	if c.mode == modeLocal {
		var err error
		if steps, err = r.diagnoseLocalMeshGateways(); err != nil {
			return nil, err
		}
	}
	p, res, err := peering.Get(r.ws, r.tx, c.Peer)
	if err != nil {
		return nil, err
	}
	r.index = max(r.index, res.Index)
	found, res, err := peering.GetImportedService(r.ws, r.tx, c.Peer, c.To)
	if err != nil {
		return nil, err
	}
	r.index = max(r.index, res.Index)
	peerName := "peer " + c.Peer
	s := Step{Check: CheckDestination}
	switch {
	case p == nil:
		s.Text, s.Command = "no peering named "+c.Peer, shellquote.FormatCommand("peering list")
	case found == nil:
		s.Text, s.Command = peerName+" does not export "+c.To+", or has not connected yet", shellquote.FormatCommand("peering read -name="+shellquote.Quote(c.Peer))
	case len(p.Remote.Gateways) == 0:
		s.Text = peerName + " has no healthy mesh gateway to accept the traffic"
	case found.Proxies == "":
		s.Text = c.To + " has no sidecar proxy in " + peerName
	case found.Proxies == api.Critical:
		s.Text = c.To + " has no healthy sidecar proxy in " + peerName
	default:
		s.OK, s.Text = true, c.To+" is healthy in "+peerName+"; that cluster's intentions apply to this traffic"
	}
	return append(steps, s), nil
}

// diagnoseExportedService checks that a service is exported to a peer, and that the peer can reach it.
func (r *topologyReader) diagnoseExportedService(c *Connection) ([]Step, error) {
	consumers, index, err := peering.ConsumersOf(r.ws, r.tx, c.To)
	if err != nil {
		return nil, err
	}
	r.index = max(r.index, index)
	s := Step{Check: CheckExport, Text: c.To + " is exported to peer " + c.Peer}
	for _, peer := range consumers {
		s.OK = s.OK || strings.EqualFold(peer, c.Peer)
	}
	if !s.OK {
		s.Text = c.To + " is not exported to peer " + c.Peer
		s.Command = shellquote.FormatCommand("services export -name=" + shellquote.Quote(c.To) + " -consumer-peers=" + shellquote.Quote(c.Peer))
	}
	steps, err := r.diagnoseLocalMeshGateways()
	return append([]Step{s}, steps...), err
}

// diagnoseExternalService checks the terminating gateways of a service outside the mesh, and its instances.
func (r *topologyReader) diagnoseExternalService(c *Connection, to *serviceInstances) ([]Step, error) {
	if len(to.endpoints) == 0 {
		return []Step{{
			Check:   CheckGateway,
			Text:    "terminating gateway " + to.terminatingGateways[0] + " for " + c.To + " is not registered",
			Command: shellquote.FormatCommand("connect proxy -gateway=terminating -register -service=" + shellquote.Quote(to.terminatingGateways[0])),
		}}, nil
	}
	s := Step{Check: CheckDestination}
	up := 0
	for i := range to.nonMesh {
		if isPassingOrWarning(&to.nonMesh[i]) {
			up++
		}
	}
	defaults, _ := configentry.Entries{Tx: r.tx, Watch: r.ws, Index: &r.index}.Entry(entry.KindServiceDefaults, c.To).(*entry.ServiceDefaults)
	switch {
	case defaults != nil && defaults.Destination != nil:
		s.OK, s.Text = true, "the addresses of "+c.To+" are outside the mesh and are not checked"
	case len(to.nonMesh) == 0:
		s.Text = c.To + " has no instances or addresses: register it, or set a destination in its service-defaults"
	default:
		if s.OK, s.Text = up > 0, formatHealthSummary(up, len(to.nonMesh), "instance", c.To); !s.OK {
			s.Command = shellquote.FormatCommand("why", c.To)
		}
	}
	return []Step{diagnoseGatewayHealth(to.endpoints, "terminating gateway", c.To), s}, nil
}
