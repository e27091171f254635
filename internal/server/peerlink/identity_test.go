package peerlink

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

const clusterID = "11111111-2222-3333-4444-555555555555"

// newIdentity returns the identity of a server in a new cluster, and the signer of its root.
func newIdentity(t *testing.T, id string, now time.Time) (*Identity, *signer.Signer) {
	t.Helper()
	key, text, err := signer.NewKey(ca.KeyEC, 256)
	if err != nil {
		t.Fatal(err)
	}
	root, err := signer.NewRoot(id, key, 1, now, 24*365*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	db := storetest.Open(t, ca.Module(), catalog.Module())
	storetest.Apply(t, db, 1, ca.TypeInstallRoot, &ca.InstallRoot{Root: *root, Key: text, ClusterID: id, Settings: ca.Settings{LeafTTL: 72 * time.Hour}})
	issuer, err := signer.NewSigner(root, text)
	if err != nil {
		t.Fatal(err)
	}
	return &Identity{DB: db, Datacenter: "dc1"}, issuer
}

func parseChain(t *testing.T, c *tls.Certificate) []*x509.Certificate {
	t.Helper()
	var all []*x509.Certificate
	for _, der := range c.Certificate {
		cert, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, cert)
	}
	return all
}

func TestOnlyServersOfTheOtherClusterAreTrusted(t *testing.T) {
	t.Parallel()
	now := time.Now()
	id, issuer := newIdentity(t, clusterID, now)
	cluster, err := id.Cluster(nil)
	if err != nil {
		t.Fatal(err)
	}
	own, err := id.getOrIssueCertificate(now)
	if err != nil {
		t.Fatal(err)
	}
	twin, _ := newIdentity(t, clusterID, now) // the same names, but another root
	foreign, err := twin.getOrIssueCertificate(now)
	if err != nil {
		t.Fatal(err)
	}
	// An agent can get a certificate with any DNS name.
	key, _, err := signer.NewKey(ca.KeyEC, 256)
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := issuer.SignLeaf(&signer.Request{
		Identity: spiffe.ID{Kind: spiffe.Agent, TrustDomain: spiffe.TrustDomainFor(clusterID), Datacenter: "dc1", Name: "n1"},
		DNSNames: []string{cluster.ServerName}, Key: key.Public(),
	}, 7, now, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	agent, err := signer.ParseCertificate(leaf.PEM)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name  string
		certs []*x509.Certificate
		of    peering.Cluster
		at    time.Time
		want  string // part of the error; "" for none
	}{
		{"its server", parseChain(t, own), cluster, now, ""},
		{"with a clock that is an hour behind", parseChain(t, own), cluster, now.Add(-time.Hour), ""},
		{"with a clock that is an hour ahead, at the end of the certificate", parseChain(t, own), cluster, now.Add(73 * time.Hour), ""},
		{"with an expired certificate", parseChain(t, own), cluster, now.Add(75 * time.Hour), "expired"},
		{"of a cluster with the same name", parseChain(t, foreign), cluster, now, "is not valid for"},
		{"of another datacenter", parseChain(t, own), peering.Cluster{ServerName: ServerName("dc2", spiffe.TrustDomainFor(clusterID)), Roots: cluster.Roots}, now, "is not valid for"},
		{"an agent with the name of the servers", []*x509.Certificate{agent}, cluster, now, "not a server certificate"},
		{"without a certificate", nil, cluster, now, "did not present a certificate"},
		{"without known roots", parseChain(t, own), peering.Cluster{ServerName: cluster.ServerName}, now, "is not valid for"},
	} {
		err := verifyServerCertChain(c.certs, c.of, c.at)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.name, err, c.want)
		}
	}
}

func TestCertificatesAreRenewed(t *testing.T) {
	t.Parallel()
	now := time.Now()
	id, _ := newIdentity(t, clusterID, now)
	first, err := id.getOrIssueCertificate(now)
	if err != nil {
		t.Fatal(err)
	}
	if again, err := id.getOrIssueCertificate(now.Add(35 * time.Hour)); err != nil || again != first {
		t.Errorf("replaced in the first half of its life (%v)", err)
	}
	if later, err := id.getOrIssueCertificate(now.Add(37 * time.Hour)); err != nil || later == first {
		t.Errorf("not replaced in the second half of its life (%v)", err)
	}
}

func TestCertificateIsReplacedWhenTheClockIsSetBack(t *testing.T) {
	t.Parallel()
	now := time.Now()
	id, _ := newIdentity(t, clusterID, now)
	if _, err := id.getOrIssueCertificate(now.Add(100 * 24 * time.Hour)); err != nil {
		t.Fatal(err)
	}
	cert, err := id.getOrIssueCertificate(now)
	if err != nil {
		t.Fatal(err)
	}
	if from := parseChain(t, cert)[0].NotBefore; from.After(now) {
		t.Errorf("at %v the certificate is valid from %v", now, from)
	}
}

func TestNonCtlServerIsRejected(t *testing.T) {
	t.Parallel()
	id, _ := newIdentity(t, clusterID, time.Now())
	cluster, err := id.Cluster(nil)
	if err != nil {
		t.Fatal(err)
	}
	own, err := id.getOrIssueCertificate(time.Now())
	if err != nil {
		t.Fatal(err)
	}
	ln, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{*own}, NextProtos: []string{"h2"}, MinVersion: tls.VersionTLS13})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	go func() {
		if c, err := ln.Accept(); err == nil {
			_ = c.(*tls.Conn).Handshake()
			_ = c.Close()
		}
	}()
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	_, _, err = Connect(t.Context(), dial, id, Target{Cluster: cluster, Addresses: []string{ln.Addr().String()}}, Hello{})
	if err == nil || !strings.Contains(err.Error(), "not with Consul") {
		t.Errorf("got %v", err)
	}
}
