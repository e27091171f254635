package signer_test

import (
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/test/testenv"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// newSecondarySigner returns the signer of a datacenter whose intermediate s has signed.
func newSecondarySigner(t testing.TB, s *signer.Signer, datacenter string) *signer.Signer {
	t.Helper()
	key, text := mustKey(t, ca.KeyEC, 256)
	csr, err := signer.NewIntermediateRequest(domain, key)
	if err != nil {
		t.Fatal(err)
	}
	public, err := signer.ParseIntermediateRequest([]byte(csr))
	if err != nil {
		t.Fatal(err)
	}
	cert, err := s.SignIntermediate(public, datacenter, domain, 7, now, 1000*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	root := *s.Root
	root.Signing = cert
	issuer, err := signer.NewSigner(&root, text)
	if err != nil {
		t.Fatal(err)
	}
	return issuer
}

func TestIntermediate(t *testing.T) {
	root := mustSigner(t, ca.KeyEC, 256)
	s := newSecondarySigner(t, root, "dc2")
	_, chain := mustLeaf(t, s, signer.Request{Identity: web}, 9)
	if len(chain) != 2 {
		t.Fatalf("the leaf is followed by %d certificates, want the intermediate", len(chain)-1)
	}
	if err := verifyChain(chain, newRootPool(t, root.Root), now); err != nil {
		t.Error(err)
	}
	c := chain[1]
	if !c.IsCA || c.MaxPathLen != -1 || len(c.Subject.OrganizationalUnit) != 1 || c.Subject.OrganizationalUnit[0] != "dc2" ||
		len(c.URIs) != 1 || c.URIs[0].String() != "spiffe://"+domain {
		t.Errorf("intermediate %+v", c)
	}
	if !c.NotAfter.Equal(now.Add(1000*time.Hour)) || !c.NotBefore.Equal(now.Add(-24*time.Hour)) || !s.NotAfter().Equal(c.NotAfter) {
		t.Errorf("the intermediate is valid from %v to %v", c.NotBefore, c.NotAfter)
	}
}

func TestIntegrationOpenSSLVerifiesIntermediate(t *testing.T) {
	openssl := testenv.RequireProgram(t, "openssl")
	root := mustSigner(t, ca.KeyEC, 256)
	s := newSecondarySigner(t, root, "dc2")
	dir := t.TempDir()
	leaf, _ := mustLeaf(t, s, signer.Request{Identity: web}, 10)
	file := writeFile(t, dir, "leaf.pem", leaf.PEM)
	out, err := exec.CommandContext(t.Context(), openssl, "verify", "-x509_strict", "-CAfile", writeFile(t, dir, "root.pem", root.Root.Cert),
		"-untrusted", writeFile(t, dir, "intermediate.pem", s.Root.Signing), file).CombinedOutput()
	if err != nil {
		t.Errorf("openssl: %v: %s", err, out)
	}
}

// TestIntermediateSignsTheRootOfANewPrimaryDatacenter also has that root sign the intermediate of a third datacenter.
func TestIntermediateSignsTheRootOfANewPrimaryDatacenter(t *testing.T) {
	lost := mustSigner(t, ca.KeyEC, 256)
	promoted := newSecondarySigner(t, lost, "dc2")
	root := mustSigner(t, ca.KeyEC, 384)
	cross, err := promoted.CrossSign(root.Root, 8, now)
	if err != nil {
		t.Fatal(err)
	}
	root.Root.Intermediates = append([]string{cross}, promoted.Root.Chain()...)
	for _, s := range []*signer.Signer{root, newSecondarySigner(t, root, "dc3")} {
		_, chain := mustLeaf(t, s, signer.Request{Identity: web}, 9)
		for _, trusted := range []*ca.Root{lost.Root, root.Root} {
			if err := verifyChain(chain, newRootPool(t, trusted), now); err != nil {
				t.Errorf("a program that trusts only %s: %v", trusted.ID, err)
			}
		}
	}
}

func TestRootsThatCannotSignIntermediates(t *testing.T) {
	key, text := mustKey(t, ca.KeyEC, 256)
	template := &x509.Certificate{
		SerialNumber: big.NewInt(5), Subject: pkix.Name{CommonName: "ours"}, BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
		KeyUsage: x509.KeyUsageCertSign, NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour), SubjectKeyId: []byte{1},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	short, err := signer.NewSigner(&ca.Root{ID: "short", Cert: ca.EncodeCertificate(der)}, text)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := short.SignIntermediate(key.Public(), "dc2", domain, 6, now, time.Hour); !failure.Is(err, failure.Invalid) || !strings.Contains(err.Error(), "pathlen:0") {
		t.Errorf("a root with pathlen:0: %v", err)
	}
	s := mustSigner(t, ca.KeyEC, 256)
	if _, err := s.SignIntermediate(key.Public(), "dc2", domain, 6, now.Add(90000*time.Hour), time.Hour); !failure.Is(err, failure.Unavailable) || !strings.Contains(err.Error(), "the root certificate expired") {
		t.Errorf("an expired root: %v", err)
	}
}
