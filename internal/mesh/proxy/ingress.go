package proxy

import (
	"cmp"
	"crypto/tls"
	"errors"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// buildIngressHandlers returns an ingress gateway's handlers, each of which forwards external clients to one service.
// It logs once why any other port stays closed.
func (p *Proxy) buildIngressHandlers(cfg settings, s *proxycfg.Snapshot) map[address]connHandler {
	wanted, closed := map[address]connHandler{}, map[int]string{}
	for _, l := range s.Gateway.Listeners {
		clients, err := ingressTLSConfig(s, l)
		if l.Protocol != "tcp" {
			err = errors.New("protocol " + l.Protocol + " requires Envoy; run ctl connect envoy -proxy-id " + s.Registration.ID)
		}
		if err != nil {
			if closed[l.Port] = err.Error(); p.closedPorts[l.Port] != closed[l.Port] {
				p.c.Logger.Warn("gateway is not listening on port", "port", l.Port, logging.KeyReason, err)
			}
			continue
		}
		if len(l.Upstreams) == 0 {
			continue // its service does not exist yet
		}
		a := tcpAddress(cfg.host, l.Port)
		o := getOrCreate(p.outbounds, a, func() *outbound { return &outbound{p: p} })
		o.setUpstream(l.Upstreams[0], cfg.handshakeTimeout)
		o.setDownstreamTLS(clients)
		wanted[a] = o
	}
	deleteUnwanted(p.outbounds, wanted)
	p.closedPorts = closed
	return wanted
}

// ingressTLSConfig returns a listener's TLS config for clients outside the mesh, or nil if it is plaintext.
func ingressTLSConfig(s *proxycfg.Snapshot, l *proxycfg.GatewayListener) (*tls.Config, error) {
	e, _ := s.Gateway.Entry.(*entry.IngressGateway)
	if !l.TLS || e == nil {
		return nil, nil
	}
	tlsSettings := e.TLS
	for i := range e.Listeners {
		if t := e.Listeners[i].TLS; t != nil && e.Listeners[i].Port == l.Port {
			tlsSettings.TLSMinVersion, tlsSettings.TLSMaxVersion = cmp.Or(t.TLSMinVersion, tlsSettings.TLSMinVersion), cmp.Or(t.TLSMaxVersion, tlsSettings.TLSMaxVersion)
			if len(t.CipherSuites) > 0 {
				tlsSettings.CipherSuites = t.CipherSuites
			}
		}
	}
	if e.UsesSDS(l.Port) {
		return nil, errors.New("loading certificates through SDS is not supported yet")
	}
	c := &tls.Config{
		Certificates:                []tls.Certificate{s.Leaf.Certificate},
		DynamicRecordSizingDisabled: true,
		MinVersion:                  tls.VersionTLS12,
	}
	applyMeshTLSSettings(c, &entry.MeshTLSDirection{TLSMinVersion: tlsSettings.TLSMinVersion, TLSMaxVersion: tlsSettings.TLSMaxVersion, CipherSuites: tlsSettings.CipherSuites})
	return c, nil
}
