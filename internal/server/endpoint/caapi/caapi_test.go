package caapi_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/caapi"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// setup holds the endpoint's dependencies.
type setup struct {
	endpoint.Deps
	caapi.Config
}

// testServer is a single-node cluster without a log: proposals are applied immediately.
type testServer struct {
	t        testing.TB
	db       *store.DB
	setup    setup
	endpoint endpoint.Endpoint
	mux      *httpapi.Mux
	log      syncBuffer
	mu       sync.Mutex
	index    uint64
}

func (s *testServer) ReadBarrier(context.Context) error              { return nil }
func (s *testServer) Contact() (bool, time.Duration)                 { return true, 0 }
func (*testServer) Complete() bool                                   { return true }
func (s *testServer) CanServeLocally(httpapi.Placement, string) bool { return true }
func (s *testServer) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	return nil, failure.New(failure.NoLeader, failure.TextNoLeader)
}

func (s *testServer) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index++
	return storetest.TryApply(s.t, s.db, s.index, typ, body)
}

// singlePermission grants each token the write permission that it spells out, such as "service web"; "" grants nothing.
type singlePermission struct{ allowed string }

func (singlePermission) Resolve(_ context.Context, token string) (authz.Authorizer, error) {
	return singlePermission{token}, nil
}
func (o singlePermission) Allow(r authz.Resource, name string, a authz.Access) bool {
	return a == authz.Write && o.allowed == strings.TrimSpace(string(r)+" "+name)
}
func (o singlePermission) AllowPrefix(authz.Resource, string, authz.Access) bool { return false }

// startServer returns a server that runs its leader task until the test finishes.
func startServer(t testing.TB, change func(*setup)) *testServer {
	t.Helper()
	s := newTestServer(t, change)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := s.endpoint.Tasks[0].Run(ctx); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(func() { cancel(); wg.Wait() })
	if s.setup.Disabled {
		return s
	}
	for {
		tx, _ := s.db.Read()
		ws := store.WatchSet{}
		if root, err := ca.ActiveRoot(ws, tx); err != nil || root != nil {
			return s
		}
		if err := ws.WatchCtx(t.Context()); err != nil {
			t.Fatal("no root is made")
		}
	}
}

func newTestServer(t testing.TB, change func(*setup)) *testServer {
	t.Helper()
	s := &testServer{t: t, db: storetest.Open(t, ca.Module(), catalog.Module()), index: 10}
	s.setup = setup{
		endpoint.Deps{
			DB: s.db, Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: s, Authz: authz.Open{}, Datacenter: "dc1",
			Logger: slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
		},
		caapi.Config{Initial: ca.ParsedConfig{Settings: ca.DefaultSettings()}},
	}
	if change != nil {
		change(&s.setup)
	}
	s.restart()
	return s
}

// restart recreates the endpoint from the setup, keeping the state.
func (s *testServer) restart() {
	s.t.Helper()
	s.endpoint = caapi.New(s.setup.Deps, s.setup.Config)
	var err error
	if s.mux, err = httpapi.NewMux(httpapi.Config{Routes: s.endpoint.Routes, Dispatcher: s}); err != nil {
		s.t.Fatal(err)
	}
}

// syncBuffer is a buffer that is safe for concurrent use.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *syncBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(b)
}

func (l *syncBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

func (s *testServer) doRequest(method, path, body, token string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, path, strings.NewReader(body))
	r.Header.Set("X-Consul-Token", token)
	w := httptest.NewRecorder()
	s.mux.ServeHTTP(w, r)
	return w
}

// rootList contains the fields of the response that tests use.
type rootList struct {
	ActiveRootID, TrustDomain string
	Roots                     []struct {
		ID                string
		SerialNumber      uint64
		RootCert          string
		IntermediateCerts []string
		Active            bool
		// ExternalTrustDomain is the ID of the cluster that created the root.
		ExternalTrustDomain string
		PrivateKeyBits      int
	}
}

func (s *testServer) listRoots() rootList {
	s.t.Helper()
	var list rootList
	w := s.doRequest("GET", "/v1/connect/ca/roots", "", "")
	if err := json.Unmarshal(w.Body.Bytes(), &list); err != nil || w.Code != http.StatusOK {
		s.t.Fatalf("roots: %d %s", w.Code, w.Body)
	}
	return list
}

// putConfiguration changes the settings and fails the test on an error.
func (s *testServer) putConfiguration(body string) {
	s.t.Helper()
	if w := s.doRequest("PUT", "/v1/connect/ca/configuration", body, ""); w.Code != http.StatusOK || w.Body.Len() > 0 {
		s.t.Fatalf("%s is answered %d %s", body, w.Code, w.Body)
	}
}

func (s *testServer) serviceID(name string) spiffe.ID {
	return spiffe.ID{Kind: spiffe.Service, TrustDomain: s.listRoots().TrustDomain, Datacenter: "dc1", Name: name}
}

func newCSR(t testing.TB, id spiffe.ID) string {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	text, err := signer.NewRequest(signer.Request{Identity: id}, key)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// requestCertificate requests a certificate as agents do.
func (s *testServer) requestCertificate(token string, req *caapi.SignRequest) (*caapi.SignResponse, error) {
	body, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	resp := s.mux.ServeWire(s.t.Context(), &httpapi.WireRequest{Method: "PUT", Path: caapi.SignPath, Body: body, Token: token, Hops: 1})
	if resp.Status != http.StatusOK {
		return nil, failure.New(failure.Kind(resp.Kind), string(resp.Body))
	}
	signed := new(caapi.SignResponse)
	return signed, json.Unmarshal(resp.Body, signed)
}

func (s *testServer) mustSign(id spiffe.ID) *caapi.SignResponse {
	s.t.Helper()
	signed, err := s.requestCertificate("", &caapi.SignRequest{CSR: newCSR(s.t, id)})
	if err != nil {
		s.t.Fatal(err)
	}
	return signed
}

// verifyLeaf verifies a signed certificate like a client that trusts only root.
func verifyLeaf(t testing.TB, signed *caapi.SignResponse, root string) error {
	t.Helper()
	first, rest, _ := strings.Cut(signed.CertPEM, "-----END CERTIFICATE-----\n")
	leaf, err := signer.ParseCertificate(first + "-----END CERTIFICATE-----\n")
	if err != nil {
		t.Fatal(err)
	}
	o := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
	o.Roots.AppendCertsFromPEM([]byte(root))
	o.Intermediates.AppendCertsFromPEM([]byte(rest))
	_, err = leaf.Verify(o)
	return err
}

func TestFirstRoot(t *testing.T) {
	s := startServer(t, nil)
	list := s.listRoots()
	if len(list.Roots) != 1 || list.Roots[0].ID != list.ActiveRootID || !list.Roots[0].Active || len(list.TrustDomain) != 36+len(".consul") {
		t.Fatalf("roots %+v", list)
	}
	body := s.doRequest("GET", "/v1/connect/ca/roots", "", "").Body.String()
	for _, want := range []string{`"Name":"Consul CA Primary Cert"`, `"SerialNumber":1`, `"IntermediateCerts":null`, `"PrivateKeyType":"ec","PrivateKeyBits":256`, `"ExternalTrustDomain":"` + strings.TrimSuffix(list.TrustDomain, ".consul") + `"`} {
		if !strings.Contains(body, want) {
			t.Errorf("%s is missing in %s", want, body)
		}
	}
	again := s.index
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.endpoint.Tasks[0].Run(ctx); err != nil || s.index != again {
		t.Errorf("the next leader writes %d entries, %v", s.index-again, err)
	}
}

func TestRoots(t *testing.T) {
	s := startServer(t, nil)
	root := s.listRoots().Roots[0].RootCert
	for _, c := range []struct {
		query  string
		status int
		want   string
		kind   string
	}{
		{"", 200, `{"ActiveRootID":"`, "application/json"},
		{"?pem=true", 200, root, "application/pem-certificate-chain"},
		{"?pem=false", 200, `{"ActiveRootID":"`, "application/json"},
		{"?pem=maybe", 400, `invalid value "maybe" for pem`, ""},
		{"?index=1", 200, `{"ActiveRootID":"`, "application/json"},
	} {
		w := s.doRequest("GET", "/v1/connect/ca/roots"+c.query, "", "")
		if w.Code != c.status || !strings.HasPrefix(w.Body.String(), c.want) || c.kind != "" && w.Header().Get("Content-Type") != c.kind {
			t.Errorf("%s: %d %s %q", c.query, w.Code, w.Header().Get("Content-Type"), w.Body)
		}
		if c.status == 200 && w.Header().Get("X-Consul-Index") != "12" {
			t.Errorf("%s: index %s", c.query, w.Header().Get("X-Consul-Index"))
		}
	}
}

func TestClusterIDDeterminesTrustDomain(t *testing.T) {
	s := startServer(t, func(a *setup) { a.Initial.ClusterID = "11111111-2222-3333-4444-555555555555" })
	const want = `"TrustDomain":"11111111-2222-3333-4444-555555555555.consul"`
	if w := s.doRequest("GET", "/v1/connect/ca/roots", "", ""); w.Code != 200 || !strings.Contains(w.Body.String(), want) {
		t.Errorf("got %d %s, want %s", w.Code, w.Body, want)
	}
}

func TestConfiguration(t *testing.T) {
	s := startServer(t, nil)
	w := s.doRequest("GET", "/v1/connect/ca/configuration", "", "")
	const want = `{"Provider":"consul","Config":{"IntermediateCertTTL":"8760h","LeafCertTTL":"72h",` +
		`"RootCertTTL":"87600h"},"State":null,"ForceWithoutCrossSigning":false,"CreateIndex":12,"ModifyIndex":12}`
	if w.Code != 200 || w.Body.String() != want {
		t.Errorf("got %d %s, want %s", w.Code, w.Body, want)
	}
	for _, c := range []struct {
		name, body string
		status     int
		want       string
	}{
		{"an unknown provider", `{"Provider":"x"}`, 500, `could not initialize provider: unknown CA provider "x"`},
		{"a provider of others", `{"Provider":"vault"}`, 500, `CA provider "vault" is not supported`},
		{"a life too short", `{"Provider":"consul","Config":{"LeafCertTTL":"1m"}}`, 500, "leaf cert TTL must be greater or equal than 1h"},
		{"a state", `{"Provider":"consul","State":{"a":"b"}}`, 400, "Provider State is read-only"},
		{"no JSON", `x`, 400, "Request decode failed"},
		{"an unknown member", `{"Provider":"consul","Confg":{}}`, 400, `Request decode failed: json: unknown field "Confg"`},
		{"no body", ``, 400, "Request decode failed"},
		{"a malformed key", `{"Provider":"consul","Config":{"PrivateKey":"x"}}`, 500, "PrivateKey: the private key is not in PEM format"},
		{"a state that is none", `{"Provider":"consul","Config":{"test_state":{"a":1}}}`, 500, "test_state: a: must be a string, not a number"},
		{"a root without a key", `{"Provider":"consul","Config":{"RootCert":"x"}}`, 500, "RootCert requires PrivateKey"},
		{"a root that is none", `{"Provider":"consul","Config":{"RootCert":"x","PrivateKey":"y"}}`, 500, "RootCert: no PEM block"},
	} {
		t.Run(c.name, func(t *testing.T) {
			before := s.index
			w := s.doRequest("PUT", "/v1/connect/ca/configuration", c.body, "")
			if w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
				t.Errorf("answered %d %q, want %d %q", w.Code, w.Body, c.status, c.want)
			}
			if s.index != before {
				t.Error("something was written")
			}
		})
	}
	// The configuration that clients read must be accepted when they send it back.
	for _, body := range []string{
		`{"Provider":"consul","Config":{"test_state":{"a":"b"}}}`,
		`{"Provider":"consul","Config":{"test_state":{"a":"b"}},"State":{"a":"b"}}`,
	} {
		if w := s.doRequest("PUT", "/v1/connect/ca/configuration", body, ""); w.Code != 200 {
			t.Errorf("%s: answered %d %s", body, w.Code, w.Body)
		}
		if w := s.doRequest("GET", "/v1/connect/ca/configuration", "", ""); !strings.Contains(w.Body.String(), `"test_state":{"a":"b"}},"State":{"a":"b"},`) {
			t.Errorf("got %s, want the state", w.Body)
		}
	}
	active := s.listRoots().ActiveRootID
	s.putConfiguration(want) // what was read can be sent back
	s.putConfiguration(`{"Provider":"consul","Config":{"LeafCertTTL":"2h"}}`)
	if s.listRoots().ActiveRootID != active {
		t.Error("a change of lives made a new root")
	}
	signed := s.mustSign(s.serviceID("web"))
	if d := time.Until(signed.ValidBefore); d > 2*time.Hour || d < 2*time.Hour-time.Minute {
		t.Errorf("a leaf holds for %v", d)
	}
}

// olderServers rejects the fields of log format 7.
type olderServers struct{ endpoint.Applier }

func (o olderServers) Apply(ctx context.Context, typ uint8, body codec.Message) (any, error) {
	if b, ok := body.(store.Extended); ok && b.RequiredFormat() >= 7 {
		return nil, failure.New(failure.Unsupported, "upgrade the older servers")
	}
	return o.Applier.Apply(ctx, typ, body)
}

func TestConfigurationDuringRollingUpgrade(t *testing.T) {
	s := startServer(t, func(a *setup) { a.Applier = olderServers{a.Applier} })
	s.putConfiguration(`{"Provider":"consul","Config":{"LeafCertTTL":"120m"}}`)
	if w := s.doRequest("GET", "/v1/connect/ca/configuration", "", ""); !strings.Contains(w.Body.String(), `"LeafCertTTL":"2h"`) {
		t.Errorf("got %s, want the new TTL", w.Body)
	}
}

func TestConfigurationPermissions(t *testing.T) {
	s := startServer(t, func(a *setup) { a.Authz = singlePermission{} })
	const path = "/v1/connect/ca/configuration"
	for _, c := range []struct {
		method, token string
		status        int
	}{{"GET", "", 403}, {"GET", "operator", 200}, {"PUT", "", 403}, {"PUT", "operator", 200}} {
		if w := s.doRequest(c.method, path, `{"Provider":"consul"}`, c.token); w.Code != c.status {
			t.Errorf("%s with %q: %d %s, want %d", c.method, c.token, w.Code, w.Body, c.status)
		}
	}
}

func TestRotation(t *testing.T) {
	s := startServer(t, nil)
	first := s.listRoots().Roots[0]
	old := s.mustSign(s.serviceID("web"))
	s.putConfiguration(`{"Provider":"consul","Config":{"PrivateKeyBits":384}}`)
	s.putConfiguration(`{"Provider":"consul","Config":{"PrivateKeyBits":384},"Rotate":true}`)
	list := s.listRoots()
	if len(list.Roots) != 3 || list.ActiveRootID == first.ID || list.Roots[0].ID != list.ActiveRootID || len(list.Roots[0].IntermediateCerts) != 2 {
		t.Fatalf("roots %+v", list)
	}
	fresh := s.mustSign(s.serviceID("web"))
	if fresh.RootID != list.ActiveRootID || old.RootID != first.ID || fresh.ModifyIndex <= old.ModifyIndex {
		t.Errorf("signed by %s at %d, before by %s at %d", fresh.RootID, fresh.ModifyIndex, old.RootID, old.ModifyIndex)
	}
	for _, r := range list.Roots {
		if err := verifyLeaf(t, fresh, r.RootCert); err != nil {
			t.Errorf("who trusts %s alone: %v", r.ID, err)
		}
	}
	if err := verifyLeaf(t, old, list.Roots[0].RootCert); err == nil {
		t.Error("who trusts the new root alone takes a leaf of the first")
	}
}

func TestManyRotationsDoNotMakeLeavesLarge(t *testing.T) {
	s := startServer(t, nil)
	for range 20 {
		s.putConfiguration(`{"Provider":"consul","Rotate":true}`)
	}
	list := s.listRoots()
	signed := s.mustSign(s.serviceID("web"))
	if n := strings.Count(signed.CertPEM, "BEGIN CERTIFICATE"); n != 17 {
		t.Errorf("%d certificates are sent", n)
	}
	for i, want := range map[int]bool{0: true, 16: true, 17: false} {
		if got := verifyLeaf(t, signed, list.Roots[i].RootCert) == nil; got != want {
			t.Errorf("who trusts the root before %d rotations alone verifies: %v", i, got)
		}
	}
}

func TestRotationWithoutCrossSigning(t *testing.T) {
	s := startServer(t, nil)
	before := s.listRoots().Roots[0].RootCert
	s.putConfiguration(`{"Provider":"consul","ForceWithoutCrossSigning":true,"Rotate":true}`)
	list := s.listRoots()
	if len(list.Roots) != 2 || len(list.Roots[0].IntermediateCerts) != 0 {
		t.Fatalf("roots %+v", list)
	}
	if err := verifyLeaf(t, s.mustSign(s.serviceID("web")), before); err == nil {
		t.Error("who trusts the old root alone takes the new one")
	}
}

func TestOperatorProvidedKey(t *testing.T) {
	s := startServer(t, nil)
	first := s.listRoots().Roots[0]
	_, key, err := signer.NewKey(ca.KeyEC, 384)
	if err != nil {
		t.Fatal(err)
	}
	body := `{"Provider":"consul","Config":{"LeafCertTTL":"5h","PrivateKey":` + strconv.Quote(key) + `}`
	s.putConfiguration(body + `}`)
	root := s.listRoots().Roots[0]
	if !root.Active || !signer.IsKeyOf(key, root.RootCert) {
		t.Fatalf("the active root does not have the key: %+v", root)
	}
	for _, trusted := range []string{first.RootCert, root.RootCert} {
		if err := verifyLeaf(t, s.mustSign(s.serviceID("web")), trusted); err != nil {
			t.Error(err)
		}
	}
	shown := s.doRequest("GET", "/v1/connect/ca/configuration", "", "").Body.String()
	if !strings.Contains(shown, `"Config":{"LeafCertTTL":"5h"},`) {
		t.Errorf("got %s, want the configuration without the key", shown)
	}
	for _, again := range []string{body + `}`, shown} {
		if s.putConfiguration(again); s.listRoots().ActiveRootID != root.ID {
			t.Fatalf("%s rotated the root again", again)
		}
	}
	w := s.doRequest("PUT", "/v1/connect/ca/configuration", body+`,"Rotate":true}`, "")
	if w.Code != 500 || !strings.Contains(w.Body.String(), "Rotate cannot be used") {
		t.Errorf("rotating to the same key: got %d %s", w.Code, w.Body)
	}
}

func TestOperatorProvidedRoot(t *testing.T) {
	s := startServer(t, nil)
	domain := s.listRoots().TrustDomain
	key, keyText, err := signer.NewKey(ca.KeyEC, 384)
	if err != nil {
		t.Fatal(err)
	}
	root, err := signer.NewRoot(strings.TrimSuffix(domain, ".consul"), key, 77, time.Now(), 90000*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	body := func(c map[string]any, extra string) string {
		b, err := json.Marshal(c)
		if err != nil {
			t.Fatal(err)
		}
		return `{"Provider":"consul","Config":` + string(b) + extra + `}`
	}
	s.putConfiguration(body(map[string]any{"RootCert": root.Cert, "PrivateKey": keyText}, ""))
	list := s.listRoots()
	if list.ActiveRootID != root.ID || list.TrustDomain != domain || list.Roots[0].SerialNumber != 77 || list.Roots[0].PrivateKeyBits != 384 {
		t.Fatalf("roots %+v", list)
	}
	if err := verifyLeaf(t, s.mustSign(s.serviceID("web")), root.Cert); err != nil {
		t.Error(err)
	}
	shown := s.doRequest("GET", "/v1/connect/ca/configuration", "", "").Body.String()
	if !strings.Contains(shown, `"RootCert":"-----BEGIN`) || strings.Contains(shown, "PrivateKey\"") {
		t.Errorf("the settings show %s", shown)
	}
	// A returned configuration can be sent back without the key.
	s.putConfiguration(body(map[string]any{"RootCert": root.Cert, "LeafCertTTL": "5h"}, ""))
	if got := s.listRoots().ActiveRootID; got != root.ID {
		t.Errorf("putting back what is shown made the root %s", got)
	}
	if w := s.doRequest("PUT", "/v1/connect/ca/configuration", body(map[string]any{"RootCert": root.Cert}, `,"Rotate":true`), ""); w.Code != 500 || !strings.Contains(w.Body.String(), "Rotate cannot be used") {
		t.Errorf("rotating to the same root is answered %d %s", w.Code, w.Body)
	}
	s.putConfiguration(`{"Provider":"consul"}`)
	if list := s.listRoots(); list.ActiveRootID == root.ID || list.Roots[0].PrivateKeyBits != 256 {
		t.Errorf("without the operator's root the roots are %+v", list)
	}
}

func TestProvidedFirstRootSetsClusterID(t *testing.T) {
	const id = "99999999-2222-3333-4444-555555555555"
	key, text, err := signer.NewKey(ca.KeyEC, 256)
	if err != nil {
		t.Fatal(err)
	}
	root, err := signer.NewRoot(id, key, 5, time.Now(), time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	s := startServer(t, func(a *setup) { a.Initial.Settings.RootCert, a.Initial.PrivateKey = root.Cert, text })
	if list := s.listRoots(); list.TrustDomain != id+".consul" || list.ActiveRootID != root.ID {
		t.Errorf("roots %+v", list)
	}
}

func TestSigning(t *testing.T) {
	s := startServer(t, func(a *setup) { a.Authz = singlePermission{} })
	web := s.serviceID("web")
	node := spiffe.ID{Kind: spiffe.Agent, TrustDomain: web.TrustDomain, Datacenter: "dc1", Name: "d2b8d4bb-0f7c-4a6e-8f0e-3a3e8a0c1234"}
	elsewhere, foreign := web, web
	elsewhere.Datacenter, foreign.TrustDomain = "dc2", "x.consul"
	for _, c := range []struct {
		name, token string
		id          spiffe.ID
		kind        failure.Kind
		want        string
	}{
		{"a service, with its right", "service web", web, 0, ""},
		{"a service, with the right of another", "service db", web, failure.PermissionDenied, "service:write"},
		{"a service, with the right of a node", "node n1", web, failure.PermissionDenied, "service:write"},
		{"an agent, with its right", "node n1", node, 0, ""},
		{"an agent, with the right of another", "node n2", node, failure.PermissionDenied, "node:write"},
		{"another datacenter", "service web", elsewhere, failure.BadRequest, `datacenter "dc2" does not match`},
		{"another cluster", "service web", foreign, failure.BadRequest, `trust domain "x.consul" does not match`},
	} {
		t.Run(c.name, func(t *testing.T) {
			signed, err := s.requestCertificate(c.token, &caapi.SignRequest{CSR: newCSR(t, c.id), Node: "n1"})
			if c.want != "" {
				if !failure.Is(err, c.kind) || !strings.Contains(err.Error(), c.want) {
					t.Errorf("error %v, want %q", err, c.want)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if err := verifyLeaf(t, signed, s.listRoots().Roots[0].RootCert); err != nil || signed.URI != c.id.String() || signed.ModifyIndex != s.index {
				t.Errorf("signed %+v, %v", signed, err)
			}
		})
	}
}

func TestSigningIsForAgents(t *testing.T) {
	s := startServer(t, nil)
	b, err := json.Marshal(caapi.SignRequest{CSR: newCSR(t, s.serviceID("web"))})
	if err != nil {
		t.Fatal(err)
	}
	if w := s.doRequest("PUT", caapi.SignPath, string(b), ""); w.Code != http.StatusNotFound {
		t.Errorf("a client of the HTTP API is answered %d %s", w.Code, w.Body)
	}
	resp := s.mux.ServeWire(t.Context(), &httpapi.WireRequest{Method: "PUT", Path: caapi.SignPath, Body: b, Hops: 1})
	var signed caapi.SignResponse
	if err := json.Unmarshal(resp.Body, &signed); err != nil || resp.Status != 200 || verifyLeaf(t, &signed, s.listRoots().Roots[0].RootCert) != nil {
		t.Errorf("an agent is answered %d %s", resp.Status, resp.Body)
	}
	for body, status := range map[string]int{"x": 400, `{"CSR":"x"}`: 400} {
		if resp := s.mux.ServeWire(t.Context(), &httpapi.WireRequest{Method: "PUT", Path: caapi.SignPath, Body: []byte(body), Hops: 1}); resp.Status != status {
			t.Errorf("%s is answered %d %s", body, resp.Status, resp.Body)
		}
	}
}

func TestSigningIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, nil)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- s.endpoint.Tasks[0].Run(ctx) }()
		synctest.Wait()
		defer func() { cancel(); <-done }()
		s.putConfiguration(`{"Provider":"consul","Config":{"CSRMaxPerSecond":2}}`)
		csr := newCSR(t, s.serviceID("web"))
		count := func() (ok int) {
			for range 5 {
				_, err := s.requestCertificate("", &caapi.SignRequest{CSR: csr})
				switch {
				case err == nil:
					ok++
				case !failure.Is(err, failure.RateLimited) || err.Error() != "Rate limit reached, try again later":
					t.Error(err)
				}
			}
			return ok
		}
		if got := count(); got != 2 {
			t.Errorf("%d were signed at once, want 2", got)
		}
		time.Sleep(time.Second)
		if got := count(); got != 2 {
			t.Errorf("%d were signed a second later, want 2", got)
		}
		s.putConfiguration(`{"Provider":"consul","Config":{"CSRMaxPerSecond":0}}`)
		if got := count(); got != 5 {
			t.Errorf("%d were signed without a limit, want 5", got)
		}
	})
}

func TestOldRootsArePrunedAndExpiryIsLogged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t, nil)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error, 1)
		go func() { done <- s.endpoint.Tasks[0].Run(ctx) }()
		synctest.Wait()
		defer func() { cancel(); <-done }()
		first := s.listRoots().ActiveRootID
		s.putConfiguration(`{"Provider":"consul","Config":{"LeafCertTTL":"1h","IntermediateCertTTL":"1000h","RootCertTTL":"1000h"},"Rotate":true}`)
		time.Sleep(144 * time.Hour) // twice 72 h, the maximum remaining validity of the first root's leaves
		synctest.Wait()
		if list := s.listRoots(); len(list.Roots) != 2 || list.Roots[1].ID != first || len(list.Roots[0].IntermediateCerts) != 1 {
			t.Errorf("roots %+v", list)
		}
		time.Sleep(2 * time.Hour)
		synctest.Wait()
		if list := s.listRoots(); len(list.Roots) != 1 || len(list.Roots[0].IntermediateCerts) != 0 {
			t.Errorf("roots %+v", list)
		}
		if left, signing, ok := caapi.TimeUntilExpiry(s.db, time.Now()); !ok || left < 853*time.Hour || left > 855*time.Hour || signing != left {
			t.Errorf("the root holds for %v", left)
		}
		if strings.Contains(s.log.String(), "expires soon") {
			t.Error("the end is announced too early")
		}
		time.Sleep(760 * time.Hour)
		synctest.Wait()
		if !strings.Contains(s.log.String(), "root certificate expires soon") {
			t.Error("the end is not announced")
		}
		time.Sleep(100 * time.Hour)
		synctest.Wait()
		if !strings.Contains(s.log.String(), "has expired, cannot sign certificates") {
			t.Error("the end is not told")
		}
		if w := s.doRequest("PUT", "/v1/connect/ca/configuration", `{"Provider":"consul","Rotate":true}`, ""); w.Code != 500 || !strings.Contains(w.Body.String(), "set ForceWithoutCrossSigning") {
			t.Errorf("an expired root signs: %d %s", w.Code, w.Body)
		}
		s.putConfiguration(`{"Provider":"consul","Rotate":true,"ForceWithoutCrossSigning":true}`)
		s.mustSign(s.serviceID("web"))
	})
}

func TestDisabled(t *testing.T) {
	s := startServer(t, func(a *setup) { a.Disabled = true })
	for method, path := range map[string]string{"GET": "roots", "PUT": "configuration"} {
		if w := s.doRequest(method, "/v1/connect/ca/"+path, `{}`, ""); w.Code != 500 || w.Body.String() != "Connect must be enabled in order to use this endpoint" {
			t.Errorf("%s is answered %d %q", path, w.Code, w.Body)
		}
	}
	if s.index != 10 {
		t.Error("a disabled authority writes")
	}
}

func TestBeforeThereIsARoot(t *testing.T) {
	s := newTestServer(t, nil)
	if list := s.listRoots(); len(list.Roots) != 0 || list.ActiveRootID != "" || list.TrustDomain != "" {
		t.Errorf("roots %+v", list)
	}
	for method, status := range map[string]int{"GET": 500, "PUT": 503} {
		if w := s.doRequest(method, "/v1/connect/ca/configuration", `{}`, ""); w.Code != status || !strings.Contains(w.Body.String(), "has no root certificate yet") {
			t.Errorf("%s is answered %d %q", method, w.Code, w.Body)
		}
	}
}

// TestPrivateKeyDoesNotLeak searches every response and log line for the private key.
func TestPrivateKeyDoesNotLeak(t *testing.T) {
	s := startServer(t, nil)
	key, text, err := signer.NewKey(ca.KeyEC, 256)
	if err != nil {
		t.Fatal(err)
	}
	root, err := signer.NewRoot(strings.TrimSuffix(s.listRoots().TrustDomain, ".consul"), key, 9, time.Now(), 90000*time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	var secrets []string
	collectKey := func() { // keys in the state
		tx, _ := s.db.Read()
		k, err := ca.SigningKey(tx)
		if err != nil {
			t.Fatal(err)
		}
		secrets = append(secrets, strings.Split(strings.TrimSpace(k.PEM), "\n")[1])
	}
	collectKey()
	var responses bytes.Buffer
	record := func(method, path, body string) { responses.Write(s.doRequest(method, path, body, "").Body.Bytes()) }
	caConfig := func(cert, key string) string {
		b, err := json.Marshal(map[string]any{"Provider": "consul", "Config": map[string]any{"RootCert": cert, "PrivateKey": key}})
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	for _, body := range []string{caConfig(root.Cert, text), caConfig(root.Cert+"x", text), caConfig(root.Cert, text+"x"), caConfig(text, text), caConfig(text, root.Cert), caConfig("x", text), caConfig(root.Cert, "x"+text),
		`{"Provider":"consul","Config":{"PrivateKey":["` + strings.ReplaceAll(text, "\n", "") + `"]}}`, `{"Provider":"consul","Rotate":true}`} {
		record("PUT", "/v1/connect/ca/configuration", body)
		collectKey()
		record("GET", "/v1/connect/ca/configuration", "")
		record("GET", "/v1/connect/ca/roots", "")
		record("GET", "/v1/connect/ca/roots?pem=true", "")
	}
	resp := s.mux.ServeWire(t.Context(), &httpapi.WireRequest{Method: "PUT", Path: caapi.SignPath, Body: []byte(`{"CSR":"` + strings.ReplaceAll(text, "\n", "\\n") + `"}`), Hops: 1})
	responses.Write(resp.Body)
	responses.WriteString(s.log.String())
	secrets = append(secrets, strings.Split(text, "\n")[1])
	for _, secret := range secrets {
		if len(secret) < 60 {
			t.Fatalf("%q is no line of a key", secret)
		}
		if strings.Contains(responses.String(), secret) || strings.Contains(responses.String(), "PRIVATE KEY-") {
			t.Fatalf("a key is in the answers or the log:\n%s", &responses)
		}
	}
}

func BenchmarkSign(b *testing.B) {
	s := startServer(b, func(a *setup) { a.Initial.Settings.RequestsPerSecond = 0 })
	req := &caapi.SignRequest{CSR: newCSR(b, s.serviceID("web"))}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := s.requestCertificate("", req); err != nil {
			b.Fatal(err)
		}
	}
}
