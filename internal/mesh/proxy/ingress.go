package proxy

import (
	"cmp"
	"crypto/tls"
	"errors"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// ingress returns the ports of an ingress gateway, each of which leads clients outside the mesh to a service. It logs once why
// another port is closed.
func (p *Proxy) ingress(in settings, s *proxycfg.Snapshot) map[address]server {
	wanted, closed := map[address]server{}, map[int]string{}
	for _, l := range s.Gateway.Listeners {
		clients, err := clientTLS(s, l)
		if l.Protocol != "tcp" {
			err = errors.New("its protocol is " + l.Protocol + ", for which the gateway needs Envoy: use ctl connect envoy -proxy-id " + s.Registration.ID)
		}
		if err != nil {
			if closed[l.Port] = err.Error(); p.closedPorts[l.Port] != closed[l.Port] {
				p.c.Logger.Warn("a port of the gateway is closed", "port", l.Port, logging.KeyReason, err)
			}
			continue
		}
		if len(l.Upstreams) == 0 {
			continue // its service does not exist yet
		}
		a := tcp(in.host, l.Port)
		o := keep(p.outbounds, a, func() *outbound { return &outbound{p: p} })
		o.set(l.Upstreams[0], in.handshakeTimeout)
		o.accept(clients)
		wanted[a] = o
	}
	forget(p.outbounds, wanted)
	p.closedPorts = closed
	return wanted
}

// clientTLS returns the TLS settings of a port for clients outside the mesh, or nil without TLS.
func clientTLS(s *proxycfg.Snapshot, l *proxycfg.GatewayListener) (*tls.Config, error) {
	e, _ := s.Gateway.Entry.(*entry.IngressGateway)
	if !l.TLS || e == nil {
		return nil, nil
	}
	own := e.TLS
	for i := range e.Listeners {
		if t := e.Listeners[i].TLS; t != nil && e.Listeners[i].Port == l.Port {
			own.TLSMinVersion, own.TLSMaxVersion = cmp.Or(t.TLSMinVersion, own.TLSMinVersion), cmp.Or(t.TLSMaxVersion, own.TLSMaxVersion)
			if len(t.CipherSuites) > 0 {
				own.CipherSuites = t.CipherSuites
			}
		}
	}
	if e.UsesSDS(l.Port) {
		return nil, errors.New("certificates of other services (SDS) are not supported yet")
	}
	c := &tls.Config{
		Certificates:                []tls.Certificate{s.Leaf.Certificate},
		DynamicRecordSizingDisabled: true,
		MinVersion:                  tls.VersionTLS12,
	}
	limit(c, &entry.MeshTLSDirection{TLSMinVersion: own.TLSMinVersion, TLSMaxVersion: own.TLSMaxVersion, CipherSuites: own.CipherSuites})
	return c, nil
}
