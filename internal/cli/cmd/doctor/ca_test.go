package doctor

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

// secondaryRoots returns the roots of a datacenter whose intermediate has a lifetime of one year and expires after
// left.
func secondaryRoots(t *testing.T, active string, left time.Duration) clitest.Response {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	end := time.Now().Add(left)
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: end.Add(-365 * day), NotAfter: end, SubjectKeyId: []byte{0xab, 0x01}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})))
	if err != nil {
		t.Fatal(err)
	}
	return clitest.Response{Body: fmt.Sprintf(`{"ActiveRootID":%q,"TrustDomain":"t.consul","Roots":[{"ID":%[1]q,"SigningKeyID":"ab:01","Active":true,"NotAfter":"2090-01-01T00:00:00Z","IntermediateCerts":[%s]}]}`, active, text)}
}

func TestSecondaryDatacenterCA(t *testing.T) {
	const primaryURL = "GET /v1/connect/ca/roots?dc=dc0&stale="
	primaryRoots := clitest.Response{Body: `{"ActiveRootID":"r1","TrustDomain":"t.consul","Roots":[]}`}
	unreachable := clitest.Response{Status: 500, Body: "Remote DC has no server currently reachable"}
	self := selfResponse("s1", "", "true")
	self.Body = strings.Replace(self.Body, `"NodeName"`, `"PrimaryDatacenter":"dc0","NodeName"`, 1)
	for _, c := range []struct {
		name          string
		here, primary clitest.Response
		found         string
		evidence, fix string
	}{
		{"the same root", secondaryRoots(t, "r1", 300*day), primaryRoots, "", "", ""},
		{"the primary datacenter is unreachable", secondaryRoots(t, "r1", 200*day), unreachable, "", "", ""},
		{
			"no intermediate yet", clitest.Response{Body: `{"ActiveRootID":"","Roots":[]}`}, unreachable,
			"warning certificate/dc1", "request to dc0 failed: Unexpected response code: 500 (Remote DC has no server", "replication token",
		},
		{"an intermediate that is not renewed", secondaryRoots(t, "r1", 100*day), unreachable, "warning certificate/dc1", "was not renewed in time", "8300/tcp"},
		{"an expired intermediate", secondaryRoots(t, "r1", -day), primaryRoots, "critical certificate/dc1", "was not renewed in time", "8300/tcp"},
		{"an intermediate that is not valid yet", secondaryRoots(t, "r1", 700*day), primaryRoots, "warning certificate/dc1", "the certificate is valid from", "Synchronize the clocks"},
		{"another root", secondaryRoots(t, "r2", 300*day), primaryRoots, "warning certificate/dc1", "active root in dc0: r1", "After a CA rotation"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, _ := runDoctor(t, healthyResponses(responses{selfURL: self, rootsURL: c.here, primaryURL: c.primary}))
			if got := r.findingNames(); got != c.found {
				t.Fatalf("findings %q, want %q", got, c.found)
			}
			if c.found == "" {
				return
			}
			if f := r.Findings[0]; !strings.Contains(strings.Join(f.Evidence, "\n"), c.evidence) || !strings.Contains(f.Fix, c.fix) {
				t.Errorf("finding %+v, want evidence %q and fix %q", f, c.evidence, c.fix)
			}
		})
	}
}
