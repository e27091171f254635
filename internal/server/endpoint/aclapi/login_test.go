package aclapi_test

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
)

// TestAuthMethodNames checks that auth method names are case-insensitive, as in Consul 1.16.4, and that invalid names
// are rejected.
func TestAuthMethodNames(t *testing.T) {
	s := newBootstrappedServer(t)
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKIXPublicKey(private.Public())
	if err != nil {
		t.Fatal(err)
	}
	key, err := json.Marshal(string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
	if err != nil {
		t.Fatal(err)
	}
	method := func(name string) string {
		return fmt.Sprintf(`{"Name":%q,"Type":"jwt","Config":{"JWTValidationPubKeys":[%s],"BoundAudiences":["ctl"]}}`, name, key)
	}
	s.expectResponse("PUT acl/auth-method", method(""), `500 Invalid Auth Method: no Name is set`)
	for _, name := range []string{"a/b", "a b", strings.Repeat("a", 129)} {
		s.expectResponse("PUT acl/auth-method", method(name), `500 Invalid Auth Method: invalid Name. Only alphanumeric characters, '-' and '_' are allowed`)
	}
	s.expectResponse("PUT acl/auth-method", method(strings.Repeat("a", 128)), "200 ")

	s.expectResponse("PUT acl/auth-method", method("ci"), "200 ")
	s.expectResponse("PUT acl/binding-rule", `{"AuthMethod":"CI","BindType":"service","BindName":"web"}`, "200 ")
	for _, name := range []string{"ci", "CI"} {
		if got := s.doRequest("GET acl/binding-rules?authmethod="+name, ""); !strings.Contains(got, `"BindName":"web"`) {
			t.Errorf("binding rules of %s: %s", name, got)
		}
	}
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: private}, nil)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := signer.Sign(fmt.Appendf(nil, `{"aud":"ctl","iat":%d}`, time.Now().Unix()))
	if err != nil {
		t.Fatal(err)
	}
	token, err := signed.CompactSerialize()
	if err != nil {
		t.Fatal(err)
	}
	s.expectResponse("POST acl/login", fmt.Sprintf(`{"AuthMethod":"Ci","BearerToken":%q}`, token), `200 {`)
}
