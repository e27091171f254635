package configentryapi_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"math/big"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/server/endpoint/configentryapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// newKeyPair returns a certificate and its key.
func newKeyPair(t *testing.T) (certificate, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &private.PublicKey, private)
	if err != nil {
		t.Fatal(err)
	}
	encoded, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
		string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: encoded}))
}

func TestExpressionsAndCertificates(t *testing.T) {
	t.Parallel()
	s := newServer(t, authz.Open{}, configentryapi.Config{})
	certificate, key := newKeyPair(t)
	_, foreign := newKeyPair(t)
	resolver := func(filter string) entry.Entry {
		return &entry.ServiceResolver{Head: entry.Head{Kind: entry.KindServiceResolver, Name: "web"}, Subsets: map[string]entry.Subset{"v1": {Filter: filter}}}
	}
	inline := func(certificate, key string) entry.Entry {
		return &entry.InlineCertificate{Head: entry.Head{Kind: entry.KindInlineCertificate, Name: "c"}, Certificate: certificate, PrivateKey: key}
	}
	for _, c := range []struct {
		name  string
		entry entry.Entry
		want  string // "" if it is written
	}{
		{"an expression", resolver("Service.Meta.version == v1"), ""},
		{"half an expression", resolver("bogus =="), `Filter for subset "v1" is not a valid expression: 1:9 (8): no match found, expected: "-", "0", "\"", "` + "`" + `", [ \t\r\n], [1-9] or [a-zA-Z]`},
		{"a certificate", inline(certificate, key), ""},
		{"the key of another certificate", inline(certificate, foreign), "tls: private key does not match public key"},
		{"no certificate", inline(strings.ReplaceAll(key, "PRIVATE KEY", "CERTIFICATE"), key), "failed to parse certificate: x509: "},
	} {
		text, err := json.Marshal(c.entry)
		if err != nil {
			t.Fatal(err)
		}
		status, body := s.doRequest("PUT /v1/config " + string(text))
		if ok := status == 200 && body == "true"; ok != (c.want == "") || !ok && (status != 500 || !strings.HasPrefix(body, c.want)) {
			t.Errorf("%s: response %d %s, want %q", c.name, status, body, c.want)
		}
	}
}

// TestGatewayStatus writes a gateway and a route, whose status the servers compute, and then the same again.
func TestGatewayStatus(t *testing.T) {
	t.Parallel()
	s := newServer(t, authz.Open{}, configentryapi.Config{})
	const (
		gateway = `PUT /v1/config {"Kind":"api-gateway","Name":"ag","Listeners":[{"Name":"t","Port":9000,"Protocol":"tcp"}]}`
		route   = `PUT /v1/config {"Kind":"tcp-route","Name":"tr","Parents":[{"Name":"ag"}],"Services":[{"Name":"db"}]}`
		bound   = `{"Kind":"bound-api-gateway","Name":"ag","Listeners":[{"Name":"t","Routes":[{"Kind":"tcp-route","Name":"tr","SectionName":""}],"Certificates":null}],"Services":{"db":[{"Kind":"tcp-route","Name":"tr","SectionName":""}]},`
	)
	s.expectExchanges([]exchange{
		{route, 200, "true"},
		{gateway, 200, "true"},
		{route, 200, "true"},
		{gateway, 200, "true"},
		{`GET /v1/config/bound-api-gateway/ag`, 200, bound + `"CreateIndex":2,"ModifyIndex":2}`},
	})
	if status, body := s.doRequest("GET /v1/config/tcp-route/tr"); status != 200 || !strings.Contains(body, "successfully bound route") || !strings.HasSuffix(body, `"CreateIndex":1,"ModifyIndex":2}`) {
		t.Errorf("the route is %d %s, want it bound since index 2", status, body)
	}
	s.expectExchanges([]exchange{
		{`DELETE /v1/config/api-gateway/ag`, 200, "{}"},
		{`GET /v1/config/bound-api-gateway`, 200, "[]"},
	})
	if _, body := s.doRequest("GET /v1/config/tcp-route/tr"); !strings.Contains(body, "gateway was not found") {
		t.Errorf("the route is %s, want it without its gateway", body)
	}
}
