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

// identity is the certificate of a service, and the means to verify those of others. A change of the certificate, the roots
// or the settings of the mesh creates a new one, so that no TLS session that was agreed with the old ones is resumed.
type identity struct {
	leaf  *proxycfg.Leaf
	roots *proxycfg.Roots
	mesh  *entry.Mesh
	peers *proxycfg.Peers
	// server accepts connections of other proxies.
	server *tls.Config
	// client is the basis of the configurations in clients.
	client  *tls.Config
	clients sync.Map // of *tls.Config by peer
}

// peer is the service that a certificate must contain. datacenter is "" for any. serverName is only set for a gateway: with it,
// all instances of a service would share one TLS session, and most could not resume it.
// cluster is the name of another cluster, or "".
type peer struct{ service, datacenter, serverName, cluster string }

// caller is the service in a certificate. cluster is the name of its cluster, or "" for this one.
type caller struct{ service, datacenter, cluster string }

// String returns the caller for log lines.
func (c caller) String() string {
	if c.cluster == "" {
		return c.service
	}
	return c.service + " of " + c.cluster
}

// renewed returns the identity of a snapshot, which is i if nothing has changed. i may be nil. check is as in newIdentity.
func (i *identity) renewed(s *proxycfg.Snapshot, check func(caller) error) *identity {
	if i != nil && i.leaf == s.Leaf && i.roots == s.Roots && i.mesh == s.Mesh && i.peers == s.Peers {
		return i
	}
	return newIdentity(s, check)
}

// newIdentity returns the identity of a snapshot. check decides whether a service may connect.
func newIdentity(s *proxycfg.Snapshot, check func(caller) error) *identity {
	i := &identity{leaf: s.Leaf, roots: s.Roots, mesh: s.Mesh, peers: s.Peers}
	certificate := &s.Leaf.Certificate
	i.server = &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate, nil },
		ClientAuth:     tls.RequireAnyClientCert, // VerifyConnection verifies it
		VerifyConnection: func(c tls.ConnectionState) error {
			client, err := i.verify(c.PeerCertificates, x509.ExtKeyUsageClientAuth)
			if err != nil {
				return err
			}
			return check(client)
		},
		DynamicRecordSizingDisabled: true,
		MinVersion:                  tls.VersionTLS12,
	}
	i.client = &tls.Config{
		// The proxies of a service accept certificates of all roots of the mesh: the names of authorities do not matter.
		GetClientCertificate:        func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil },
		InsecureSkipVerify:          true, //nolint:gosec // certificates contain no host name; VerifyConnection verifies them
		DynamicRecordSizingDisabled: true,
		MinVersion:                  tls.VersionTLS12,
	}
	if s.Mesh != nil && s.Mesh.TLS != nil {
		limit(i.server, s.Mesh.TLS.Incoming)
		limit(i.client, s.Mesh.TLS.Outgoing)
	}
	return i
}

// limit applies the settings for one direction. Servers have checked them when they were written.
func limit(c *tls.Config, d *entry.MeshTLSDirection) {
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

// to returns the configuration for connections to a service.
func (i *identity) to(p peer) *tls.Config {
	if c, ok := i.clients.Load(p); ok {
		return c.(*tls.Config)
	}
	c := i.client.Clone()
	c.ServerName = p.serverName
	want := p
	if of := i.peers.Get(p.cluster); of != nil {
		c.ServerName = of.ServerName(p.service)
		if strings.EqualFold(of.Roots.TrustDomain, i.roots.TrustDomain) { // a datacenter with the same authority
			want.cluster, want.datacenter = "", of.Datacenter
		}
	}
	c.ClientSessionCache = tls.NewLRUClientSessionCache(0)
	c.VerifyConnection = func(c tls.ConnectionState) error {
		is, err := i.verify(c.PeerCertificates, x509.ExtKeyUsageServerAuth)
		if err != nil {
			return err
		}
		if !strings.EqualFold(is.cluster, want.cluster) || is.service != want.service || want.datacenter != "" && !strings.EqualFold(is.datacenter, want.datacenter) {
			return fmt.Errorf("its certificate is that of %s in %s, not of %s", is, is.datacenter, want.service)
		}
		return nil
	}
	actual, _ := i.clients.LoadOrStore(p, c)
	return actual.(*tls.Config)
}

// verify verifies a chain of certificates, which begins with that of the peer, and returns the service in it.
func (i *identity) verify(chain []*x509.Certificate, usage x509.ExtKeyUsage) (caller, error) {
	if len(chain) == 0 {
		return caller{}, errors.New("it sent no certificate")
	}
	c, err := i.identify(chain[0])
	if err != nil {
		return caller{}, err
	}
	roots := i.roots
	if p := i.peers.Get(c.cluster); p != nil {
		roots = p.Roots
	}
	return c, verifyChain(roots, chain, usage)
}

// identify returns the service in a certificate, without verifying it.
func (i *identity) identify(c *x509.Certificate) (caller, error) {
	id, err := serviceOf(c)
	if err != nil {
		return caller{}, err
	}
	from := caller{service: id.Name, datacenter: id.Datacenter}
	if !strings.EqualFold(id.TrustDomain, i.roots.TrustDomain) {
		p := i.peers.With(id.TrustDomain, id.Datacenter)
		if p == nil {
			return caller{}, fmt.Errorf("its certificate belongs to another cluster, %s", id.TrustDomain)
		}
		from.cluster = p.Name
	}
	return from, nil
}

// serviceOf returns the service in a certificate.
func serviceOf(c *x509.Certificate) (spiffe.ID, error) {
	if len(c.URIs) != 1 {
		return spiffe.ID{}, fmt.Errorf("its certificate has %d URIs, not 1", len(c.URIs))
	}
	id, err := spiffe.Parse(c.URIs[0].String())
	if err == nil && id.Kind != spiffe.Service {
		err = fmt.Errorf("its certificate is not that of a service, but %s", id)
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
