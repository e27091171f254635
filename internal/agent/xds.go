package agent

import (
	"cmp"
	"context"
	"math"
	"net"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/agent/agentapi"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/mesh/xds/envoy"
	"github.com/ctl-sh/ctl/internal/server/peerlink"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// proxyPorts are the ports from which Envoy proxies get their configuration. Other clusters use the one with TLS, too.
type proxyPorts struct {
	plain  []net.Listener
	shared []*netutil.ALPNMux
	// peers accept connections from other clusters. Followers redirect them to the leader.
	peers []net.Listener
	// updates limits how many configurations are prepared per second.
	updates *rate.Limiter
}

// initProxyPorts multiplexes the listeners of ports.grpc_tls between proxies and other clusters.
func (a *Agent) initProxyPorts(rt *config.Runtime) error {
	p := &proxyPorts{plain: a.ports.grpc, updates: rate.NewLimiter(0, 0)}
	p.setXDSUpdateRate(rt)
	for _, ln := range a.ports.grpcTLS {
		port := netutil.NewALPNMux(ln, peerlink.Protocol)
		p.shared = append(p.shared, port)
		if rt.Server && rt.Peering.Enabled {
			p.peers = append(p.peers, port.Matched())
		} else {
			_ = port.Matched().Close() // refuses these connections
		}
	}
	a.proxies = p
	return nil
}

// setXDSUpdateRate applies xds.update_max_per_second. The burst is one second's worth of configurations, so that a
// change that affects many proxies reaches all of them without delay.
func (p *proxyPorts) setXDSUpdateRate(rt *config.Runtime) {
	perSecond := rt.XDS.UpdateMaxPerSecond
	p.updates.SetLimit(rate.Limit(perSecond))
	p.updates.SetBurst(int(min(math.Ceil(perSecond), math.MaxInt32)))
}

// listenerComponents returns the components that accept connections.
func (p *proxyPorts) listenerComponents() (all []lifecycle.Component) {
	for _, port := range p.shared {
		all = append(all, lifecycle.Component{Name: "ports.grpc_tls", Run: port.Run})
	}
	return all
}

// xdsComponents returns the xDS server component, or none if there is no port for it.
func (a *Agent) xdsComponents(rt *config.Runtime) []lifecycle.Component {
	p, log := a.proxies, a.componentLogger("agent.proxies")
	var secure []net.Listener
	for _, port := range p.shared {
		if rt.HasGRPCCertificate() {
			secure = append(secure, port.Unmatched())
		} else {
			_ = port.Unmatched().Close() // refuses these connections
		}
	}
	if len(p.plain)+len(secure) == 0 {
		return nil
	}
	server := xds.New(xds.Config{
		Source: &envoy.Source{
			API:           client.New(a.apiWithCallerToken()),
			Cache:         a.cache,
			Node:          rt.NodeName,
			GatewayToken:  a.terminatingGatewayToken,
			UpdateLimiter: p.updates,
			Logger:        log,
		},
		AuthorizeToken: a.acls.requireAnyServiceWrite,
		CountStreams:   func(change int64) { a.xdsStreams.Add(change) },
		PlainListeners: p.plain,
		TLSListeners:   secure,
		TLS:            a.tls.GRPCConfig(),
		Logger:         log,
	})
	return []lifecycle.Component{{Name: "xDS server", Run: server.Run}}
}

// terminatingGatewayToken returns the token that registered a terminating gateway with this ID and service name, or "".
func (a *Agent) terminatingGatewayToken(id, service string) string {
	p := a.services.state.Proxies().Get()[id]
	if p.Kind != api.KindTerminatingGateway || p.Service != service {
		return ""
	}
	return p.Token
}

// requireAnyServiceWrite fails unless a token has service:write on some service, which every proxy needs.
func (a *aclManager) requireAnyServiceWrite(ctx context.Context, token string) error {
	return a.RequireAny(ctx, cmp.Or(token, a.tokens.DefaultToken()), authz.PermissionsFor(authz.Write, authz.Service))
}

// describeXDSPorts describes the ports to clients, or returns nil.
func describeXDSPorts(rt *config.Runtime) *agentapi.XDS {
	x := &agentapi.XDS{
		SupportedProxies: map[string][]string{"envoy": envoy.SupportedVersions()},
		Ports:            agentapi.XDSPorts{Plaintext: -1, TLS: -1},
	}
	if len(rt.GRPCTLS) > 0 && rt.HasGRPCCertificate() {
		x.Port, x.Ports.TLS = rt.Ports.GRPCTLS, rt.Ports.GRPCTLS
	}
	if len(rt.GRPC) > 0 {
		x.Port, x.Ports.Plaintext = rt.Ports.GRPC, rt.Ports.GRPC
	}
	if x.Port == 0 {
		return nil
	}
	return x
}
