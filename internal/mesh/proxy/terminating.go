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

// terminating is the port of a terminating gateway. Clients name a service outside the mesh in the TLS handshake, and the
// gateway acts as the proxy of that service: with its certificate and its intentions.
type terminating struct {
	p *Proxy

	mu       sync.Mutex
	name     string
	settings settings
	reported reported
	// services contains the services by server name in lower case.
	services map[string]outside
}

// outside is a service behind a terminating gateway.
type outside struct {
	identity *identity
	in       *inbound
}

// String returns the name of the gateway.
func (g *terminating) String() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.name
}

// set changes the services. It closes the connections that new rules deny, and those to removed services.
func (g *terminating) set(in settings, s *proxycfg.Snapshot) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.name, g.settings, g.reported = s.Registration.Service, in, reported{}
	services := map[string]outside{}
	add := func(name string, from *proxycfg.GatewayService, instances *proxycfg.Endpoints) {
		name = strings.ToLower(name)
		o, exists := g.services[name]
		if !exists {
			o.in = &inbound{p: g.p, outside: &outbound{p: g.p}}
		}
		as := acting(s, from.Link.Name, from)
		o.in.set(in, as)
		if i := o.identity.renewed(as, o.in.check); i != o.identity {
			i.server.SessionTicketsDisabled = true // crypto/tls has no keys for them that last longer than the connection
			o.identity = i
		}
		o.in.outside.lead(from.Link, instances, in.handshakeTimeout)
		services[name] = o
	}
	for _, from := range s.Gateway.Services {
		name := strings.Join([]string{from.Link.Name, "default", s.Datacenter, "internal", s.Roots.TrustDomain}, ".")
		instances := from.Endpoints
		if d := from.Destination; d != nil {
			instances = proxycfg.Addresses(d.Port, d.Addresses...)
			for _, address := range d.Addresses {
				add(proxycfg.DestinationName(address, name), from, proxycfg.Addresses(d.Port, address))
			}
		}
		add(name, from, instances)
	}
	for name, o := range g.services {
		if _, remains := services[name]; !remains {
			o.in.set(in, acting(s, o.in.String(), &proxycfg.GatewayService{Rules: &intention.Rules{}})) // denies all
		}
	}
	g.services = services
}

// acting returns the snapshot of a gateway as if it were that of the sidecar of a service.
func acting(s *proxycfg.Snapshot, service string, from *proxycfg.GatewayService) *proxycfg.Snapshot {
	r, as := *s.Registration, *s
	r.Proxy.DestinationServiceName = service
	as.Registration, as.Leaf, as.Rules, as.Peers = &r, from.Leaf, from.Rules, from.Peers
	return &as
}

// serve implements server.
func (g *terminating) serve(ctx context.Context, l net.Listener) error {
	return g.p.acceptTLS(ctx, l, g.connect)
}

// connect passes an accepted connection to the service that the client names.
func (g *terminating) connect(s *session) error {
	g.mu.Lock()
	timeout := g.settings.handshakeTimeout
	g.mu.Unlock()
	var to outside
	from, err := g.p.handshake(s, &tls.Config{
		GetConfigForClient: func(h *tls.ClientHelloInfo) (_ *tls.Config, err error) {
			if to, err = g.find(h.ServerName); err != nil {
				return nil, err
			}
			return to.identity.server, nil
		},
		MinVersion: tls.VersionTLS12,
	}, timeout)
	if err != nil {
		return err
	}
	return to.in.pass(s, from, to.identity)
}

// find returns the service with a server name.
func (g *terminating) find(name string) (outside, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	o, exists := g.services[strings.ToLower(name)]
	if exists {
		return o, nil
	}
	if g.reported.first(name) {
		g.p.c.Logger.Warn("refused a connection, because the gateway does not lead to the service that the client names", "server_name", name)
	}
	return outside{}, errors.New("the gateway knows no service with the server name " + name)
}

// lead makes o lead to the instances of a service outside the mesh.
func (o *outbound) lead(to entry.LinkedService, instances *proxycfg.Endpoints, handshakeTimeout time.Duration) {
	u := &proxycfg.Upstream{
		UpstreamSettings: proxycfg.UpstreamSettings{DestinationName: to.Name},
		Endpoints:        map[string]*proxycfg.Endpoints{"": instances},
	}
	o.mu.Lock()
	if o.link == nil || o.link.LinkedService != to {
		o.link = &link{LinkedService: to}
	} else if o.upstream.Endpoints[""] == instances {
		u = o.upstream
	}
	o.mu.Unlock()
	o.set(u, handshakeTimeout)
}

// link contains how a gateway connects to a service outside the mesh.
type link struct {
	entry.LinkedService

	mu     sync.Mutex
	config *tls.Config
	// read is when the files were read.
	read time.Time
}

// filesLife is how long the content of certificate files is used until they are read again.
const filesLife = 10 * time.Second

// security returns the TLS settings for the service, or nil if its entry names no authority.
func (l *link) security() (*tls.Config, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.CAFile == "" || l.config != nil && time.Since(l.read) < filesLife {
		return l.config, nil
	}
	authorities, err := os.ReadFile(l.CAFile)
	if err != nil {
		return nil, fmt.Errorf("read CAFile of the terminating gateway's entry: %w", err)
	}
	c := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: l.SNI, DynamicRecordSizingDisabled: true, MinVersion: tls.VersionTLS12}
	if !c.RootCAs.AppendCertsFromPEM(authorities) {
		return nil, fmt.Errorf("CAFile of the terminating gateway's entry: %s contains no certificate in PEM format", l.CAFile)
	}
	if l.SNI == "" {
		c.InsecureSkipVerify = true // there is no name to compare; VerifyConnection verifies the rest
		c.VerifyConnection = func(s tls.ConnectionState) error {
			return verifyChain(&proxycfg.Roots{Pool: c.RootCAs}, s.PeerCertificates, x509.ExtKeyUsageServerAuth)
		}
	}
	if l.CertFile != "" {
		own, err := tls.LoadX509KeyPair(l.CertFile, l.KeyFile)
		if err != nil {
			return nil, fmt.Errorf("read CertFile and KeyFile of the terminating gateway's entry: %w", err)
		}
		c.Certificates = []tls.Certificate{own}
	}
	l.config, l.read = c, time.Now()
	return c, nil
}
