package proxy

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
)

// tlsIdentity holds a service's certificate and the roots that verify others. Any change to the certificate, roots or
// mesh settings creates a new one, so TLS sessions negotiated under the old ones are not resumed.
type tlsIdentity struct {
	leaf  *proxycfg.Leaf
	roots *proxycfg.Roots
	mesh  *entry.Mesh
	peers *proxycfg.Peers
	// server is for connections from other proxies.
	server *tls.Config
	// client is the template for the configs in clients.
	client  *tls.Config
	clients sync.Map // upstreamIdentity to *tls.Config
}

// upstreamIdentity is the service that an upstream's certificate must name. An empty datacenter matches any. serverName
// is set only for a gateway: with it, all instances of a service would share one TLS session, and most could not resume
// it. peerName is empty for the local cluster.
type upstreamIdentity struct{ service, datacenter, serverName, peerName string }

// serviceIdentity is the service named in a certificate. peerName is empty for the local cluster.
type serviceIdentity struct{ service, datacenter, peerName string }

// String formats the identity for logs.
func (c serviceIdentity) String() string {
	if c.peerName == "" {
		return c.service
	}
	return c.service + " in peer " + c.peerName
}

// rebuiltIfChanged returns the identity for a snapshot, or i if nothing has changed. i may be nil. authorize is as in
// newTLSIdentity.
func (i *tlsIdentity) rebuiltIfChanged(s *proxycfg.Snapshot, authorize func(serviceIdentity) error) *tlsIdentity {
	if i != nil && i.leaf == s.Leaf && i.roots == s.Roots && i.mesh == s.Mesh && i.peers == s.Peers {
		return i
	}
	return newTLSIdentity(s, authorize)
}

// newTLSIdentity returns the identity for a snapshot. authorize decides whether a service is allowed to connect.
func newTLSIdentity(s *proxycfg.Snapshot, authorize func(serviceIdentity) error) *tlsIdentity {
	i := &tlsIdentity{leaf: s.Leaf, roots: s.Roots, mesh: s.Mesh, peers: s.Peers}
	certificate := &s.Leaf.Certificate
	i.server = &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate, nil },
		ClientAuth:     tls.RequireAnyClientCert, // VerifyConnection verifies it
		VerifyConnection: func(c tls.ConnectionState) error {
			client, err := i.verifyServiceCertChain(c.PeerCertificates, x509.ExtKeyUsageClientAuth)
			if err != nil {
				return err
			}
			return authorize(client)
		},
		DynamicRecordSizingDisabled: true,
		MinVersion:                  tls.VersionTLS12,
	}
	i.client = &tls.Config{
		// Proxies accept certificates from any mesh root, so the requested CA names do not matter.
		GetClientCertificate:        func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil },
		InsecureSkipVerify:          true, // certificates contain no host name; VerifyConnection verifies them
		DynamicRecordSizingDisabled: true,
		MinVersion:                  tls.VersionTLS12,
	}
	if s.Mesh != nil && s.Mesh.TLS != nil {
		applyMeshTLSSettings(i.server, s.Mesh.TLS.Incoming)
		applyMeshTLSSettings(i.client, s.Mesh.TLS.Outgoing)
	}
	return i
}

// applyMeshTLSSettings applies the TLS settings for one direction. The servers validated them on write.
func applyMeshTLSSettings(c *tls.Config, d *entry.MeshTLSDirection) {
	if d == nil {
		return
	}
	if v, err := tlsconf.ParseVersion(d.TLSMinVersion); err == nil {
		c.MinVersion = v
	}
	if v, err := tlsconf.ParseVersion(d.TLSMaxVersion); err == nil && d.TLSMaxVersion != "" && d.TLSMaxVersion != "TLS_AUTO" {
		c.MaxVersion = v
	}
	c.CipherSuites, _ = tlsconf.ParseCipherSuites(strings.Join(d.CipherSuites, ","))
}

// clientConfigFor returns the TLS config for connections to a service.
func (i *tlsIdentity) clientConfigFor(p upstreamIdentity) *tls.Config {
	if c, ok := i.clients.Load(p); ok {
		return c.(*tls.Config)
	}
	c := i.client.Clone()
	c.ServerName = p.serverName
	want := p
	if cluster := i.peers.Get(p.peerName); cluster != nil {
		c.ServerName = cluster.ServerName(p.service)
		if strings.EqualFold(cluster.Roots.TrustDomain, i.roots.TrustDomain) { // a datacenter with the same CA
			want.peerName, want.datacenter = "", cluster.Datacenter
		}
	}
	c.ClientSessionCache = tls.NewLRUClientSessionCache(0)
	c.VerifyConnection = func(c tls.ConnectionState) error {
		got, err := i.verifyServiceCertChain(c.PeerCertificates, x509.ExtKeyUsageServerAuth)
		if err != nil {
			return err
		}
		if !strings.EqualFold(got.peerName, want.peerName) || got.service != want.service || want.datacenter != "" && !strings.EqualFold(got.datacenter, want.datacenter) {
			return fmt.Errorf("the certificate is for %s (datacenter %s), expected %s", got, got.datacenter, want.service)
		}
		return nil
	}
	actual, _ := i.clients.LoadOrStore(p, c)
	return actual.(*tls.Config)
}

// verifyServiceCertChain verifies a certificate chain, leaf first, and returns the service it names.
func (i *tlsIdentity) verifyServiceCertChain(chain []*x509.Certificate, usage x509.ExtKeyUsage) (serviceIdentity, error) {
	if len(chain) == 0 {
		return serviceIdentity{}, errors.New("no certificate was presented")
	}
	c, err := i.parseServiceIdentity(chain[0])
	if err != nil {
		return serviceIdentity{}, err
	}
	roots := i.roots
	if p := i.peers.Get(c.peerName); p != nil {
		roots = p.Roots
	}
	return c, verifyChain(roots, chain, usage)
}

// parseServiceIdentity returns the service named in a certificate, without verifying it.
func (i *tlsIdentity) parseServiceIdentity(c *x509.Certificate) (serviceIdentity, error) {
	id, err := parseServiceSPIFFEID(c)
	if err != nil {
		return serviceIdentity{}, err
	}
	from := serviceIdentity{service: id.Name, datacenter: id.Datacenter}
	if !strings.EqualFold(id.TrustDomain, i.roots.TrustDomain) {
		p := i.peers.ByTrustDomain(id.TrustDomain, id.Datacenter)
		if p == nil {
			return serviceIdentity{}, fmt.Errorf("the certificate belongs to a different cluster (trust domain %s)", id.TrustDomain)
		}
		from.peerName = p.Name
	}
	return from, nil
}

func parseServiceSPIFFEID(c *x509.Certificate) (spiffe.ID, error) {
	if len(c.URIs) != 1 {
		return spiffe.ID{}, fmt.Errorf("the certificate has %d URI SANs, expected 1", len(c.URIs))
	}
	id, err := spiffe.Parse(c.URIs[0].String())
	if err == nil && id.Kind != spiffe.Service {
		err = fmt.Errorf("the certificate is for %s, which is not a service", id)
	}
	return id, err
}

// verifyChain verifies that the chain leads to one of the roots.
func verifyChain(roots *proxycfg.Roots, chain []*x509.Certificate, usage x509.ExtKeyUsage) error {
	intermediates := x509.NewCertPool()
	for _, c := range chain[1:] {
		intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots:         roots.Pool,
		Intermediates: intermediates,
		CurrentTime:   time.Now(),
		KeyUsages:     []x509.ExtKeyUsage{usage},
	})
	return err
}
