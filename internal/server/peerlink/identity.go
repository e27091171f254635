package peerlink

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/pem"
	"fmt"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	issue "github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Identity creates the certificate with which this server proves its cluster to others. Every server creates its own from
// the replicated authority, so that it needs no leader. It may be used concurrently.
type Identity struct {
	// DB is the state of this server.
	DB         *store.DB
	Datacenter string

	mu    sync.Mutex
	cert  *tls.Certificate
	root  *ca.Root  // the root that signed cert
	from  time.Time // when cert becomes valid
	renew time.Time // when cert must be replaced
}

// ErrNoAuthority is the error while the cluster has no certificate authority.
var ErrNoAuthority = failure.New(failure.Unavailable, "the certificate authority has no root yet, which peerings need: a new leader is about to create it")

// ServerName returns the DNS name in the certificates of the servers of a cluster.
func ServerName(datacenter, trustDomain string) string {
	return "server." + datacenter + ".peering." + trustDomain
}

// Cluster describes this cluster to others. ws receives the channels to wait for a change; it may be nil.
func (i *Identity) Cluster(ws store.WatchSet) (peering.Cluster, error) {
	tx, _ := i.DB.Read()
	authority, _, err := ca.GetConfig(ws, tx)
	if err != nil {
		return peering.Cluster{}, err
	}
	roots, _, err := ca.Roots(ws, tx)
	if err != nil {
		return peering.Cluster{}, err
	}
	if authority == nil || len(roots) == 0 {
		return peering.Cluster{}, ErrNoAuthority
	}
	c := peering.Cluster{Datacenter: i.Datacenter, ServerName: ServerName(i.Datacenter, spiffe.TrustDomainFor(authority.ClusterID))}
	for _, r := range roots {
		c.Roots = append(c.Roots, r.Cert)
	}
	c.Gateways, err = peering.Gateways(ws, tx)
	return c, err
}

// clockTolerance is the difference between the clocks of two clusters that certificates allow.
const clockTolerance = 2 * time.Hour

// certificate returns the certificate of this server. It is replaced at half of its life, when another root signs, and when
// the clock was set back to before its beginning.
func (i *Identity) certificate(now time.Time) (*tls.Certificate, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	tx, _ := i.DB.Read()
	authority, _, err := ca.GetConfig(nil, tx)
	if err != nil {
		return nil, err
	}
	root, err := ca.ActiveRoot(nil, tx)
	if err != nil {
		return nil, err
	}
	if authority == nil || root == nil {
		return nil, ErrNoAuthority
	}
	if i.cert != nil && i.root == root && now.Before(i.renew) && !now.Before(i.from) {
		return i.cert, nil
	}
	signing, err := ca.SigningKey(tx)
	if err != nil {
		return nil, err
	}
	if signing == nil {
		return nil, ErrNoAuthority
	}
	signer, err := issue.NewSigner(root, signing.PEM)
	if err != nil {
		return nil, err
	}
	key, _, err := issue.NewKey(ca.KeyEC, 256)
	if err != nil {
		return nil, err
	}
	domain := spiffe.TrustDomainFor(authority.ClusterID)
	leaf, err := signer.Leaf(&issue.Request{
		Identity: spiffe.ID{Kind: spiffe.Server, TrustDomain: domain, Datacenter: i.Datacenter},
		DNSNames: []string{ServerName(i.Datacenter, domain)}, Key: key.Public(),
	}, serial(), now, authority.Settings.LeafTTL)
	if err != nil {
		return nil, err
	}
	cert := &tls.Certificate{PrivateKey: key}
	for block, rest := pem.Decode([]byte(leaf.PEM)); block != nil; block, rest = pem.Decode(rest) {
		cert.Certificate = append(cert.Certificate, block.Bytes)
	}
	i.cert, i.root, i.from, i.renew = cert, root, leaf.NotBefore, now.Add(leaf.NotAfter.Sub(now)/2)
	return cert, nil
}

// serial returns a random serial number. Those that the authority assigns in its log are small, so they never meet.
func serial() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails, since Go 1.24
	return binary.BigEndian.Uint64(b[:]) | 1<<63
}

// verify fails unless the first certificate belongs to a server of the cluster.
func verify(certs []*x509.Certificate, of peering.Cluster, now time.Time) error {
	if len(certs) == 0 {
		return failure.New(failure.PermissionDenied, "it has no certificate")
	}
	leaf := certs[0]
	options := x509.VerifyOptions{
		Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), DNSName: of.ServerName,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}, CurrentTime: withinLife(leaf, now),
	}
	for _, text := range of.Roots {
		options.Roots.AppendCertsFromPEM([]byte(text))
	}
	for _, c := range certs[1:] {
		options.Intermediates.AddCert(c)
	}
	if _, err := leaf.Verify(options); err != nil {
		return failure.Newf(failure.PermissionDenied, "its certificate does not belong to %s: %w", of.ServerName, err)
	}
	// Agents may have any DNS names in their certificates. Only the authority itself signs for servers.
	if len(leaf.URIs) == 1 {
		id, err := spiffe.Parse(leaf.URIs[0].String())
		if err == nil && id.Kind == spiffe.Server && ServerName(id.Datacenter, id.TrustDomain) == of.ServerName {
			return nil
		}
	}
	return failure.Newf(failure.PermissionDenied, "its certificate is not that of a server of %s", of.ServerName)
}

// withinLife returns now, or the nearest time at which the certificate is valid if the clock of the other cluster may be
// the reason why it is not.
func withinLife(c *x509.Certificate, now time.Time) time.Time {
	switch {
	case now.Before(c.NotBefore) && c.NotBefore.Sub(now) <= clockTolerance:
		return c.NotBefore
	case now.After(c.NotAfter) && now.Sub(c.NotAfter) <= clockTolerance:
		return c.NotAfter
	}
	return now
}

// CheckRoots fails as Invalid unless every text is a certificate, and one of them has not expired.
func CheckRoots(roots []string, now time.Time) error {
	var last time.Time
	for _, text := range roots {
		cert, err := issue.ParseCertificate(text)
		if err != nil {
			return fmt.Errorf("a root certificate of the other cluster: %w", err)
		}
		if cert.NotAfter.After(last) {
			last = cert.NotAfter
		}
	}
	if now.After(last.Add(clockTolerance)) {
		return failure.Newf(failure.Invalid, "the root certificates of the other cluster have expired (%s)", last.UTC().Format(time.RFC3339))
	}
	return nil
}
