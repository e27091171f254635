package login_test

import (
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi/login"
	"github.com/ctl-sh/ctl/internal/state/acl"
)

// issuer signs tokens.
type issuer struct {
	key    crypto.Signer
	signer jose.Signer
}

func newIssuer(t *testing.T) *issuer {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}
	s, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: key}, new(jose.SignerOptions).WithHeader("kid", "k1"))
	if err != nil {
		t.Fatal(err)
	}
	return &issuer{key, s}
}

func (i *issuer) publicKeyPEM(t *testing.T) string {
	t.Helper()
	der, err := x509.MarshalPKIXPublicKey(i.key.Public())
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

// signToken signs a valid set of claims with changes applied; a nil value removes a claim.
func (i *issuer) signToken(t *testing.T, changes map[string]any) string {
	t.Helper()
	now := time.Now()
	claims := map[string]any{
		"iss": "me", "aud": "ctl", "sub": "job", "exp": now.Add(time.Minute).Unix(), "iat": now.Unix(),
		"name": "web", "team": "ops", "groups": []string{"a", "b"}, "deep": map[string]any{"number": 7},
	}
	for name, v := range changes {
		claims[name] = v
		if v == nil {
			delete(claims, name)
		}
	}
	payload, err := json.Marshal(claims)
	if err != nil {
		t.Fatal(err)
	}
	signed, err := i.signer.Sign(payload)
	if err != nil {
		t.Fatal(err)
	}
	text, err := signed.CompactSerialize()
	if err != nil {
		t.Fatal(err)
	}
	return text
}

func authenticator(t *testing.T, typ string, settings map[string]any) *acl.AuthMethod {
	t.Helper()
	config, err := login.EncodeConfig(typ, settings)
	if err != nil {
		t.Fatal(err)
	}
	return &acl.AuthMethod{Name: "m", Type: typ, Config: config}
}

func jwtSettings(source string, value any) map[string]any {
	return map[string]any{
		source: value, "BoundIssuer": "me", "BoundAudiences": []string{"other", "ctl"},
		"ClaimMappings": map[string]string{"name": "name", "team": "team", "/deep/number": "number"}, "ListClaimMappings": map[string]string{"groups": "groups"},
	}
}

func TestJWT(t *testing.T) {
	i := newIssuer(t)
	m := authenticator(t, login.JWT, jwtSettings("JWTValidationPubKeys", []string{i.publicKeyPEM(t)}))
	ago := func(d time.Duration) int64 { return time.Now().Add(-d).Unix() }
	for name, changes := range map[string]map[string]any{"valid": nil, "expired 30 s ago": {"exp": ago(30 * time.Second)}} {
		id, err := login.Authenticate(t.Context(), m, i.signToken(t, changes))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if got := fmt.Sprint(id.Value, id.List); got != "map[name:web number:7 team:ops] map[groups:[a b]]" {
			t.Errorf("%s: %s", name, got)
		}
	}
	for name, token := range map[string]string{
		"expired":              i.signToken(t, map[string]any{"exp": ago(100 * time.Second)}),
		"not valid yet":        i.signToken(t, map[string]any{"nbf": time.Now().Add(10 * time.Minute).Unix()}),
		"another issuer":       i.signToken(t, map[string]any{"iss": "you"}),
		"another audience":     i.signToken(t, map[string]any{"aud": "nobody"}),
		"no audience":          i.signToken(t, map[string]any{"aud": nil}),
		"another key":          newIssuer(t).signToken(t, nil),
		"no token":             "abc",
		"a claim of an object": i.signToken(t, map[string]any{"name": map[string]int{"a": 1}}),
		"algorithm none":       stripSignature(i.signToken(t, nil)),
	} {
		if id, err := login.Authenticate(t.Context(), m, token); err == nil {
			t.Errorf("%s: accepted as %v", name, id)
		} else if strings.Contains(err.Error(), token) && len(token) > 10 {
			t.Errorf("%s: the error contains the token: %v", name, err)
		}
	}
}

// stripSignature returns a token with the algorithm "none" and no signature.
func stripSignature(token string) string {
	parts := strings.Split(token, ".")
	return base64.RawURLEncoding.EncodeToString([]byte(`{"alg":"none"}`)) + "." + parts[1] + "."
}

// TestKeysFromServers fetches keys from a JWKS URL and through OIDC discovery.
func TestKeysFromServers(t *testing.T) {
	i := newIssuer(t)
	var url string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/keys":
			_ = json.NewEncoder(w).Encode(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: i.key.Public(), KeyID: "k1", Algorithm: "RS256", Use: "sig"}}})
		case "/.well-known/openid-configuration":
			_ = json.NewEncoder(w).Encode(map[string]any{"issuer": url, "jwks_uri": url + "/keys", "authorization_endpoint": url, "token_endpoint": url})
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	url = server.URL
	if _, err := login.Authenticate(t.Context(), authenticator(t, login.JWT, jwtSettings("JWKSURL", url+"/keys")), i.signToken(t, nil)); err != nil {
		t.Errorf("key set: %v", err)
	}
	discovered := jwtSettings("OIDCDiscoveryURL", url)
	delete(discovered, "BoundIssuer")
	m := authenticator(t, login.JWT, discovered)
	if _, err := login.Authenticate(t.Context(), m, i.signToken(t, map[string]any{"iss": url})); err != nil {
		t.Errorf("discovery: %v", err)
	}
	if _, err := login.Authenticate(t.Context(), m, i.signToken(t, nil)); err == nil {
		t.Error("discovery: another issuer was accepted")
	}
}

func TestKubernetes(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer e30.e30.reviewer" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		switch r.URL.Path {
		case "/apis/authentication.k8s.io/v1/tokenreviews":
			var review struct{ Spec struct{ Token string } }
			if err := json.NewDecoder(r.Body).Decode(&review); err != nil || review.Spec.Token != "pod" {
				fmt.Fprint(w, `{"status":{"authenticated":false,"error":"invalid bearer token"}}`)
				return
			}
			fmt.Fprint(w, `{"status":{"authenticated":true,"user":{"username":"system:serviceaccount:shop:web","uid":"u1"}}}`)
		case "/api/v1/namespaces/shop/serviceaccounts/web":
			fmt.Fprint(w, `{"metadata":{"annotations":{"consul.hashicorp.com/service-name":"frontend"}}}`)
		default:
			http.NotFound(w, r)
		}
	}))
	defer server.Close()
	m := authenticator(t, login.Kubernetes, map[string]any{
		"Host":              server.Listener.Addr().String(), // without a scheme
		"CACert":            string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})),
		"ServiceAccountJWT": "e30.e30.reviewer\n",
	})
	id, err := login.Authenticate(t.Context(), m, "pod")
	if err != nil || id.ServiceAccount != (login.ServiceAccount{Namespace: "shop", Name: "frontend", UID: "u1"}) {
		t.Errorf("%+v, %v", id, err)
	}
	if _, err := login.Authenticate(t.Context(), m, "stranger"); err == nil || !strings.Contains(err.Error(), "invalid bearer token") {
		t.Errorf("a stranger: %v", err)
	}
}

func TestSettings(t *testing.T) {
	for _, c := range []struct{ typ, config, want string }{
		{"jwt", `{}`, `exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set for type "jwt"`},
		{"jwt", `{"JWKSURL":"http://a","OIDCDiscoveryURL":"http://b"}`, `exactly one of`},
		{"jwt", `{"JWTValidationPubKeys":["x"]}`, `JWTValidationPubKeys`},
		{"jwt", `{"JWKSURL":"http://a","JWTSupportedAlgs":["none"]}`, `JWTSupportedAlgs`},
		{"jwt", `{"JWKSURL":"http://a","BoundIsuer":"x"}`, `BoundIsuer`},
		{"bogus", `{}`, `Type should be one of: [jwt kubernetes]`},
		{"kubernetes", `{}`, `Config.Host is required`},
		{"kubernetes", `{"Host":"k:6443","ServiceAccountJWT":"e30.e30."}`, `Config.CACert is required`},
		{"kubernetes", `{"Host":"k/x","ServiceAccountJWT":"e30.e30."}`, `must be a URL or a host:port pair`},
		{"jwt", `{"JWKSURL":"a"}`, `not an HTTP or HTTPS URL`},
		{"jwt", `{"JWKSURL":"http://a","JWKSCACert":"x"}`, `error checking JWKSCACert`},
		{"jwt", `{"JWKSURL":"http://a","OIDCDiscoveryCACert":"x"}`, `should not be set unless`},
		{"jwt", `{"JWKSURL":"http://a","ClaimMappings":{"a":"x","b":"x"}}`, `multiple mappings for key "x"`},
	} {
		var config map[string]any
		if err := json.Unmarshal([]byte(c.config), &config); err != nil {
			t.Fatal(err)
		}
		if _, err := login.EncodeConfig(c.typ, config); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s %s: %v, want %s", c.typ, c.config, err, c.want)
		}
	}
}

func TestConfigValuesAreConverted(t *testing.T) {
	i := newIssuer(t)
	m := authenticator(t, login.JWT, map[string]any{
		"JWTValidationPubKeys": i.publicKeyPEM(t),
		"BoundAudiences":       "ctl",
		"ClaimMappings":        []any{map[string]any{"name": "name"}},
		"ExpirationLeeway":     "1m",
		"NotBeforeLeeway":      "60",
		"ClockSkewLeeway":      nil,
	})
	if want := `"BoundAudiences":"ctl"`; !strings.Contains(string(m.Config), want) {
		t.Errorf("stored %s, want %s as written", m.Config, want)
	}
	if id, err := login.Authenticate(t.Context(), m, i.signToken(t, nil)); err != nil || id.Value["name"] != "web" {
		t.Errorf("got %v, %v; want the name web", id, err)
	}
	if id, err := login.Authenticate(t.Context(), m, i.signToken(t, map[string]any{"aud": "c"})); err == nil {
		t.Errorf("another audience was accepted as %v", id)
	}
}

func TestClaimsAreOnlyData(t *testing.T) {
	m := authenticator(t, login.JWT, jwtSettings("JWKSURL", "http://127.0.0.1"))
	for _, claim := range []string{"${value.team}", `a" { policy = "write" } key "b`, "", strings.Repeat("a", 1<<20)} {
		id := &login.Identity{Value: map[string]string{"name": claim, "team": "ops"}}
		for _, bindType := range []string{"service", "node", "role", "policy"} {
			if g, err := id.Grants(m, []*acl.BindingRule{{BindType: bindType, BindName: "${value.name}"}}, "dc1"); err == nil {
				t.Errorf("the claim %.50q as a %s: got %+v, want an error", claim, bindType, g)
			}
		}
	}
}

func TestMissingClaimDoesNotMatch(t *testing.T) {
	m := authenticator(t, login.JWT, jwtSettings("JWKSURL", "http://127.0.0.1"))
	rule := &acl.BindingRule{BindType: "role", BindName: "admin", Selector: `value.team matches "^ops"`}
	if g, err := new(login.Identity).Grants(m, []*acl.BindingRule{rule}, "dc1"); !g.Empty() || err != nil {
		t.Errorf("%s without claims: got %+v, %v; want no grants", rule.Selector, g, err)
	}
}

func TestGrants(t *testing.T) {
	m := authenticator(t, login.JWT, jwtSettings("JWKSURL", "http://127.0.0.1"))
	id := &login.Identity{Value: map[string]string{"name": "Web", "team": "ops"}, List: map[string][]string{"groups": {"a", "b"}}}
	rules := func(list ...acl.BindingRule) (all []*acl.BindingRule) {
		for i := range list {
			all = append(all, &list[i])
		}
		return all
	}
	g, err := id.Grants(m, rules(
		acl.BindingRule{BindType: "service", BindName: "dev-${value.name}", Selector: "value.team==ops and b in list.groups"},
		acl.BindingRule{BindType: "service", BindName: "never", Selector: "value.team==dev"},
		acl.BindingRule{BindType: "role", BindName: "${value.team}"},
		acl.BindingRule{BindType: "node", BindName: "n-${value.name}"},
		acl.BindingRule{BindType: "policy", BindName: `${value.name == "web" ? "p" : "q"}${value.number}`},
		acl.BindingRule{BindType: "templated-policy", BindName: "builtin/service", BindVars: &acl.TemplateVariables{Name: "${value.name}"}},
	), "dc1")
	got, _ := json.Marshal(g)
	const want = `{"Policies":[{"ID":"","Name":"p"}],"Roles":[{"ID":"","Name":"ops"}],"ServiceIdentities":[{"ServiceName":"dev-web"}],` +
		`"NodeIdentities":[{"NodeName":"n-web","Datacenter":"dc1"}],"TemplatedPolicies":[{"TemplateName":"builtin/service","TemplateVariables":{"name":"web"}}]}`
	if err != nil || string(got) != want {
		t.Errorf("%v\n got %s\nwant %s", err, got, want)
	}
	id.Value["name"] = "bad name"
	if _, err := id.Grants(m, rules(acl.BindingRule{BindType: "node", BindName: "n-${value.name}"}), "dc1"); err == nil || !strings.Contains(err.Error(), `computed "node" bind name for bind target is invalid: "n-bad name"`) {
		t.Error(err)
	}
}

// Identity providers such as Keycloak name groups by their path.
func TestSelectorValuesWithLeadingSlash(t *testing.T) {
	m := authenticator(t, login.JWT, jwtSettings("JWKSURL", "http://127.0.0.1"))
	for _, group := range []string{"/admins", "/a/b", "/a~1b", "/", "//x"} {
		id := &login.Identity{Value: map[string]string{"team": group}, List: map[string][]string{"groups": {group}}}
		for format, want := range map[string]bool{
			`%q in list.groups`: true, `%q not in list.groups`: false,
			`list.groups contains %q`: true, `list.groups not contains %q`: false,
			`value.team == %q`: true, `value.team != %q`: false,
			`value.team matches %q`: true, `value.team not matches %q`: false,
		} {
			rule := &acl.BindingRule{BindType: "service", BindName: "web", Selector: fmt.Sprintf(format, group)}
			g, err := id.Grants(m, []*acl.BindingRule{rule}, "dc1")
			if err != nil || (len(g.ServiceIdentities) > 0) != want {
				t.Errorf("%s: got %+v, %v, want a grant: %t", rule.Selector, g, err, want)
			}
		}
	}
}

func TestBindingRules(t *testing.T) {
	m := authenticator(t, login.JWT, jwtSettings("JWKSURL", "http://127.0.0.1"))
	for _, c := range []struct {
		rule acl.BindingRule
		want string
	}{
		{acl.BindingRule{BindType: "service", BindName: "${value.bogus}"}, "unknown variable accessed: value.bogus; available variables: value.name, value.number, value.team"},
		{acl.BindingRule{BindType: "service", BindName: "Web"}, "invalid BindName"},
		{acl.BindingRule{BindType: "role", BindName: "${"}, "invalid BindName: parse error"},
		{acl.BindingRule{BindType: "templated-policy", BindName: "builtin/${value.name}"}, "no such ACL templated policy"},
		{acl.BindingRule{BindType: "templated-policy", BindName: "builtin/service"}, "requires the Name variable"},
		{acl.BindingRule{BindType: "service", BindName: "x", Selector: "serviceaccount.name!=a"}, "invalid Selector"},
		{acl.BindingRule{BindType: "service"}, "no BindName"},
		{acl.BindingRule{BindType: "servce", BindName: "x"}, "unknown BindType"},
		{acl.BindingRule{BindType: "service", BindName: "x", Selector: "value.team=="}, "invalid Selector"},
		{acl.BindingRule{BindType: "service", BindName: "x", Selector: "Value.team==ops"}, "invalid Selector"},
		{acl.BindingRule{BindType: "service", BindName: "x", BindVars: &acl.TemplateVariables{Name: "x"}}, "BindVars"},
	} {
		if err := login.ValidateRule(m, &c.rule); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v, want %s", c.rule, err, c.want)
		}
	}
	if err := login.ValidateRule(m, &acl.BindingRule{BindType: "service", BindName: "${value.name}", Selector: "value.team==ops"}); err != nil {
		t.Error(err)
	}
}
