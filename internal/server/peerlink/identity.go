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

// Identity creates the certificate with which this server authenticates to other clusters. Every server creates its own
// from the replicated CA, so that it needs no leader. It is safe for concurrent use.
type Identity struct {
	// DB is the state of this server.
	DB         *store.DB
	Datacenter string

	mu        sync.Mutex
	cert      *tls.Certificate
	root      *ca.Root  // the root that signed cert
	notBefore time.Time // when cert becomes valid
	renewAt   time.Time // when cert must be replaced
}

// ErrNoCA is the error while the cluster has no CA.
var ErrNoCA = failure.New(failure.Unavailable, "peering requires a CA root certificate: waiting for the new leader to create it")

// ServerName returns the DNS name in a cluster's server certificates.
func ServerName(datacenter, trustDomain string) string {
	return "server." + datacenter + ".peering." + trustDomain
}

// Cluster describes this cluster to others. ws receives the channels to wait for a change; it may be nil.
func (i *Identity) Cluster(ws store.WatchSet) (peering.Cluster, error) {
	tx, _ := i.DB.Read()
	caState, _, err := ca.GetConfig(ws, tx)
	if err != nil {
		return peering.Cluster{}, err
	}
	roots, _, err := ca.Roots(ws, tx)
	if err != nil {
		return peering.Cluster{}, err
	}
	if caState == nil || len(roots) == 0 {
		return peering.Cluster{}, ErrNoCA
	}
	c := peering.Cluster{Datacenter: i.Datacenter, ServerName: ServerName(i.Datacenter, spiffe.TrustDomainFor(caState.ClusterID))}
	for _, r := range roots {
		c.Roots = append(c.Roots, r.Cert)
	}
	c.Gateways, err = peering.WANGateways(ws, tx)
	return c, err
}

// maxClockSkew is the clock skew between two clusters that certificate verification tolerates.
const maxClockSkew = 2 * time.Hour

// getOrIssueCertificate returns this server's certificate. It is replaced after half its lifetime, when another root
// becomes active, and when the clock was set back to before its NotBefore.
func (i *Identity) getOrIssueCertificate(now time.Time) (*tls.Certificate, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	tx, _ := i.DB.Read()
	caState, _, err := ca.GetConfig(nil, tx)
	if err != nil {
		return nil, err
	}
	root, err := ca.ActiveRoot(nil, tx)
	if err != nil {
		return nil, err
	}
	if caState == nil || root == nil {
		return nil, ErrNoCA
	}
	if i.cert != nil && i.root == root && now.Before(i.renewAt) && !now.Before(i.notBefore) {
		return i.cert, nil
	}
	signing, err := ca.SigningKey(tx)
	if err != nil {
		return nil, err
	}
	if signing == nil {
		return nil, ErrNoCA
	}
	signer, err := issue.NewSigner(root, signing.PEM)
	if err != nil {
		return nil, err
	}
	key, _, err := issue.NewKey(ca.KeyEC, 256)
	if err != nil {
		return nil, err
	}
	domain := spiffe.TrustDomainFor(caState.ClusterID)
	leaf, err := signer.SignLeaf(&issue.Request{
		Identity: spiffe.ID{Kind: spiffe.Server, TrustDomain: domain, Datacenter: i.Datacenter},
		DNSNames: []string{ServerName(i.Datacenter, domain)}, Key: key.Public(),
	}, randomSerial(), now, caState.Settings.LeafTTL)
	if err != nil {
		return nil, err
	}
	cert := &tls.Certificate{PrivateKey: key}
	for block, rest := pem.Decode([]byte(leaf.PEM)); block != nil; block, rest = pem.Decode(rest) {
		cert.Certificate = append(cert.Certificate, block.Bytes)
	}
	i.cert, i.root, i.notBefore, i.renewAt = cert, root, leaf.NotBefore, now.Add(leaf.NotAfter.Sub(now)/2)
	return cert, nil
}

// randomSerial returns a random serial number. Those that the CA assigns in its log are small, so they never collide.
func randomSerial() uint64 {
	var b [8]byte
	_, _ = rand.Read(b[:]) // never fails, since Go 1.24
	return binary.BigEndian.Uint64(b[:]) | 1<<63
}

// verifyServerCertChain fails unless the first certificate belongs to a server of the cluster.
func verifyServerCertChain(certs []*x509.Certificate, cluster peering.Cluster, now time.Time) error {
	if len(certs) == 0 {
		return failure.New(failure.PermissionDenied, "the peer did not present a certificate")
	}
	leaf := certs[0]
	options := x509.VerifyOptions{
		Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), DNSName: cluster.ServerName,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}, CurrentTime: skewAdjustedTime(leaf, now),
	}
	for _, text := range cluster.Roots {
		options.Roots.AppendCertsFromPEM([]byte(text))
	}
	for _, c := range certs[1:] {
		options.Intermediates.AddCert(c)
	}
	if _, err := leaf.Verify(options); err != nil {
		return failure.Newf(failure.PermissionDenied, "the peer's certificate is not valid for %s: %w", cluster.ServerName, err)
	}
	// Agents may have any DNS names in their certificates. Only the CA itself signs for servers.
	if len(leaf.URIs) == 1 {
		id, err := spiffe.Parse(leaf.URIs[0].String())
		if err == nil && id.Kind == spiffe.Server && ServerName(id.Datacenter, id.TrustDomain) == cluster.ServerName {
			return nil
		}
	}
	return failure.Newf(failure.PermissionDenied, "the peer's certificate is not a server certificate for %s", cluster.ServerName)
}

// skewAdjustedTime returns now, or the nearest time at which the certificate is valid if clock skew may be the reason
// why it is not.
func skewAdjustedTime(c *x509.Certificate, now time.Time) time.Time {
	switch {
	case now.Before(c.NotBefore) && c.NotBefore.Sub(now) <= maxClockSkew:
		return c.NotBefore
	case now.After(c.NotAfter) && now.Sub(c.NotAfter) <= maxClockSkew:
		return c.NotAfter
	}
	return now
}

// CheckRoots fails with Invalid unless every root is a certificate, and at least one has not expired.
func CheckRoots(roots []string, now time.Time) error {
	var last time.Time
	for _, text := range roots {
		cert, err := issue.ParseCertificate(text)
		if err != nil {
			return fmt.Errorf("invalid root certificate from the peer cluster: %w", err)
		}
		if cert.NotAfter.After(last) {
			last = cert.NotAfter
		}
	}
	if now.After(last.Add(maxClockSkew)) {
		return failure.Newf(failure.Invalid, "the peer cluster's root certificates have expired (%s)", last.UTC().Format(time.RFC3339))
	}
	return nil
}
