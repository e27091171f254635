package proxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// terminatingGateway serves a terminating gateway's port. Clients select a service outside the mesh by SNI, and the
// gateway acts as that service's proxy, with its certificate and intentions.
type terminatingGateway struct {
	p *Proxy

	mu             sync.Mutex
	name           string
	settings       settings
	problemsLogged loggedProblems
	// services is keyed by lowercase server name.
	services map[string]externalService
}

// externalService is a service behind a terminating gateway.
type externalService struct {
	identity *tlsIdentity
	in       *inbound
}

// String returns the name of the gateway.
func (g *terminatingGateway) String() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.name
}

// applySnapshot updates the services. It closes connections to removed services and those that new intentions deny.
func (g *terminatingGateway) applySnapshot(cfg settings, s *proxycfg.Snapshot) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.name, g.settings, g.problemsLogged = s.Registration.Service, cfg, loggedProblems{}
	services := map[string]externalService{}
	add := func(name string, from *proxycfg.GatewayService, instances *proxycfg.Endpoints) {
		name = strings.ToLower(name)
		o, exists := g.services[name]
		if !exists {
			o.in = &inbound{p: g.p, external: &outbound{p: g.p}}
		}
		as := sidecarSnapshotFor(s, from.Link.Name, from)
		o.in.applySnapshot(cfg, as)
		if i := o.identity.rebuiltIfChanged(as, o.in.authorizeClient); i != o.identity {
			i.server.SessionTicketsDisabled = true // crypto/tls has no ticket keys here that outlive the connection
			o.identity = i
		}
		o.in.external.setExternalService(from.Link, instances, cfg.handshakeTimeout)
		services[name] = o
	}
	for _, from := range s.Gateway.Services {
		name := strings.Join([]string{from.Link.Name, "default", s.Datacenter, "internal", s.Roots.TrustDomain}, ".")
		instances := from.Endpoints
		if d := from.Destination; d != nil {
			instances = proxycfg.StaticEndpoints(d.Port, d.Addresses...)
			for _, address := range d.Addresses {
				add(proxycfg.DestinationServerName(address, name), from, proxycfg.StaticEndpoints(d.Port, address))
			}
		}
		add(name, from, instances)
	}
	for name, o := range g.services {
		if _, remains := services[name]; !remains {
			o.in.applySnapshot(cfg, sidecarSnapshotFor(s, o.in.String(), &proxycfg.GatewayService{Rules: &intention.Rules{}})) // denies all
		}
	}
	g.services = services
}

// sidecarSnapshotFor returns a gateway's snapshot as if the gateway were the service's sidecar.
func sidecarSnapshotFor(s *proxycfg.Snapshot, service string, svc *proxycfg.GatewayService) *proxycfg.Snapshot {
	r, as := *s.Registration, *s
	r.Proxy.DestinationServiceName = service
	as.Registration, as.Leaf, as.Rules, as.Peers = &r, svc.Leaf, svc.Rules, svc.Peers
	return &as
}

// serve implements connHandler.
func (g *terminatingGateway) serve(ctx context.Context, l net.Listener) error {
	return g.p.acceptSessions(ctx, l, g.handleConn)
}

// handleConn forwards an accepted connection to the service named by its SNI.
func (g *terminatingGateway) handleConn(s *session) error {
	g.mu.Lock()
	timeout := g.settings.handshakeTimeout
	g.mu.Unlock()
	var to externalService
	from, err := g.p.serverHandshake(s, &tls.Config{
		GetConfigForClient: func(h *tls.ClientHelloInfo) (_ *tls.Config, err error) {
			if to, err = g.serviceByServerName(h.ServerName); err != nil {
				return nil, err
			}
			return to.identity.server, nil
		},
		MinVersion: tls.VersionTLS12,
	}, timeout)
	if err != nil {
		return err
	}
	return to.in.authorizeAndForward(s, from, to.identity)
}

func (g *terminatingGateway) serviceByServerName(name string) (externalService, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	o, exists := g.services[strings.ToLower(name)]
	if exists {
		return o, nil
	}
	if g.problemsLogged.recordIfNew(name) {
		g.p.c.Logger.Warn("rejected connection: the requested service is not linked to this gateway", "server_name", name)
	}
	return externalService{}, errors.New("no linked service matches server name " + name)
}

// setExternalService points o at the instances of a service outside the mesh.
func (o *outbound) setExternalService(svc entry.LinkedService, instances *proxycfg.Endpoints, handshakeTimeout time.Duration) {
	u := &proxycfg.Upstream{
		UpstreamSettings: proxycfg.UpstreamSettings{DestinationName: svc.Name},
		Endpoints:        map[string]*proxycfg.Endpoints{"": instances},
	}
	o.mu.Lock()
	if o.link == nil || o.link.LinkedService != svc {
		o.link = &linkedService{LinkedService: svc}
	} else if o.upstream.Endpoints[""] == instances {
		u = o.upstream
	}
	o.mu.Unlock()
	o.setUpstream(u, handshakeTimeout)
}

// linkedService describes how a gateway connects to a service outside the mesh.
type linkedService struct {
	entry.LinkedService

	mu     sync.Mutex
	config *tls.Config
	// loadedAt is when the certificate files were read.
	loadedAt time.Time
}

// certReloadInterval is how long certificate files are cached.
const certReloadInterval = 10 * time.Second

// loadTLSConfig returns the TLS config for the service, or nil if its config entry has no CAFile.
func (l *linkedService) loadTLSConfig() (*tls.Config, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.CAFile == "" || l.config != nil && time.Since(l.loadedAt) < certReloadInterval {
		return l.config, nil
	}
	caPEM, err := os.ReadFile(l.CAFile)
	if err != nil {
		return nil, fmt.Errorf("read CAFile from the terminating-gateway config entry: %w", err)
	}
	c := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: l.SNI, DynamicRecordSizingDisabled: true, MinVersion: tls.VersionTLS12}
	if !c.RootCAs.AppendCertsFromPEM(caPEM) {
		return nil, fmt.Errorf("CAFile in the terminating-gateway config entry: no PEM certificates found in %s", l.CAFile)
	}
	if l.SNI == "" {
		c.InsecureSkipVerify = true // there is no name to compare; VerifyConnection verifies the rest
		c.VerifyConnection = func(s tls.ConnectionState) error {
			return verifyChain(&proxycfg.Roots{Pool: c.RootCAs}, s.PeerCertificates, x509.ExtKeyUsageServerAuth)
		}
	}
	if l.CertFile != "" {
		cert, err := tls.LoadX509KeyPair(l.CertFile, l.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("read CertFile and KeyFile from the terminating-gateway config entry: %w", err)
		}
		c.Certificates = []tls.Certificate{cert}
	}
	l.config, l.loadedAt = c, time.Now()
	return c, nil
}
