package caapi_test

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/server/endpoint/caapi"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestAgentCertificateProvesOnlyTheAuthorizedNode(t *testing.T) {
	s := startServer(t, func(a *setup) { a.Authz = singlePermission{} })
	const webID, dbID = "d2b8d4bb-0f7c-4a6e-8f0e-3a3e8a0c1234", "d2b8d4bb-0f7c-4a6e-8f0e-3a3e8a0c5678"
	db := &catalog.Registration{Node: catalog.Node{Node: "db", ID: dbID, Address: "10.0.0.6"}}
	if _, err := s.Apply(t.Context(), catalog.TypeRegister, db); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, token, node, id string
		allowed               bool
	}{
		{"a new node", "node web", "web", webID, true},
		{"a node in the catalog", "node db", "db", dbID, true},
		{"the name of another node", "node web", "db", webID, false},
		{"the ID of another node", "node web", "web", dbID, false},
		{"the ID of another node in upper case", "node web", "web", strings.ToUpper(dbID), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			id := spiffe.ID{Kind: spiffe.Agent, TrustDomain: s.listRoots().TrustDomain, Datacenter: "dc1", Name: c.id}
			signed, err := s.requestCertificate(c.token, &caapi.SignRequest{CSR: newCSR(t, id), Node: c.node})
			if !c.allowed {
				if !failure.Is(err, failure.PermissionDenied) {
					t.Errorf("got %v, want permission denied", err)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if cert, err := signer.ParseCertificate(signed.CertPEM); err != nil || cert.Subject.CommonName != c.node {
				t.Errorf("got %+v, %v, want the common name %q", cert, err, c.node)
			}
		})
	}
}

func TestDeniedRequestsDoNotUseUpTheSigningRate(t *testing.T) {
	s := startServer(t, func(a *setup) { a.Authz, a.Initial.Settings.RequestsPerSecond = singlePermission{}, 1 })
	req := &caapi.SignRequest{CSR: newCSR(t, s.serviceID("web"))}
	for range 3 {
		if _, err := s.requestCertificate("", req); !failure.Is(err, failure.PermissionDenied) {
			t.Errorf("without a token: got %v, want permission denied", err)
		}
	}
	if _, err := s.requestCertificate("service web", req); err != nil {
		t.Errorf("with a token: %v", err)
	}
}
