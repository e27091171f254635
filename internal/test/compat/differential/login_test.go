package differential

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"sync"

	"github.com/go-jose/go-jose/v4"
)

// jwtIssuer signs the bearer tokens of logins.
type jwtIssuer struct {
	signer      jose.Signer
	certificate string
}

var sharedIssuer = sync.OnceValue(func() jwtIssuer {
	key := mustSucceed(ecdsa.GenerateKey(elliptic.P256(), rand.Reader))
	template := &x509.Certificate{SerialNumber: big.NewInt(1)}
	der := mustSucceed(x509.CreateCertificate(rand.Reader, template, template, key.Public(), key))
	return jwtIssuer{
		mustSucceed(jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, nil)),
		string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})),
	}
})

func mustSucceed[T any](v T, err error) T {
	if err != nil {
		panic(err) // the input is constant
	}
	return v
}

func (i jwtIssuer) sign(claims object) string {
	return mustSucceed(mustSucceed(i.signer.Sign([]byte(encodeJSON(claims)))).CompactSerialize())
}

func (g *generator) authMethodName() string {
	return g.pick("m1", "m1", "m1", "m1", "m2", g.pick("M1", "", "a.b"))
}

func (g *generator) authMethod() object {
	issuer := sharedIssuer()
	config := object{
		"JWTValidationPubKeys": oneOf[any](g, []string{issuer.certificate}, issuer.certificate),
		"ClaimMappings":        object{"name": "name", "/a/team": "team"},
		"ListClaimMappings":    object{"groups": "groups"},
	}
	g.set(config, 10, "BoundAudiences", "ctl", []string{"ctl", "x"}, []string{}, nil)
	g.set(config, 10, "BoundIssuer", "me", "", 1)
	g.set(config, 5, g.pick("ExpirationLeeway", "NotBeforeLeeway", "ClockSkewLeeway"), 6e10, "60", -1, "1m", "x", nil)
	g.set(config, 10, "JWTSupportedAlgs", "ES256", []string{"ES256"}, []string{"HS256"}, []string{"RS256"})
	g.set(config, 3, "ClaimMappings", object{"a": "name", "b": "name"}, []object{{"name": "name"}})
	g.set(config, 3, g.pick("JWKSURL", "JWKSCACert", "OIDCDiscoveryURL", "OIDCDiscoveryCACert", "Unknown"), "", "x")
	m := object{"Name": g.authMethodName(), "Type": "jwt", "Config": config}
	if g.chance(15) {
		config = object{"Host": g.pick("https://127.0.0.1:1", "127.0.0.1:1", "k8s", "a/b", ""), "CACert": issuer.certificate}
		config["ServiceAccountJWT"] = issuer.sign(object{})
		g.set(config, 20, g.pick("CACert", "ServiceAccountJWT", "Unknown"), "", "x")
		m = object{"Name": "k8s", "Type": "kubernetes", "Config": config}
	}
	g.set(m, 4, "Type", "", "oidc", "JWT")
	g.set(m, 20, "DisplayName", "", "text")
	g.set(m, 20, "Description", "", "text")
	g.set(m, 20, "MaxTokenTTL", "1h", "90m", 36e11, "0s", g.pick("10s", "", "x"))
	g.set(m, 20, "TokenLocality", "local", "global", "", g.pick("local", "x"))
	return m
}

func (g *generator) bindingRule() object {
	r := object{"AuthMethod": g.pick(g.authMethodName(), "m1", "m1", "m1", "k8s"), "BindType": g.pick("service", "service", "node", "role")}
	r["BindName"] = g.pick("web", "${value.name}", "${value.name}", "x-${ value.team }-y", `${value.name == "web" ? "r1" : "r2"}`)
	g.set(r, 15, "BindName", "", "Web", "a b", "${", "${value.x}", "${list.groups}", "${serviceaccount.name}", "${1+1}", "$${a}")
	g.set(r, 4, "BindType", "", "Service", "policy")
	g.set(r, 40, "Selector", "", "value.name==web", "value.team!=ops", "a in list.groups", "list.groups is empty",
		`value.name matches "^w"`, `"name" in value`, "serviceaccount.name==web", "x", "list.groups==a")
	g.set(r, 20, "Description", "", "text")
	return r
}

func (g *generator) bearerToken() string {
	if g.chance(4) {
		return g.pick("", "x", "a.b.c")
	}
	claims := object{"nbf": 1, "exp": 4e9}
	g.set(claims, 90, "name", "web", "web", "Web", "db", 7, true, oneOf[any](g, "a b", "${value.team}", nil, []string{"a"}))
	g.set(claims, 70, "a", object{"team": "ops"}, object{"team": "dev"}, "x")
	g.set(claims, 50, "groups", []string{"a", "b"}, []string{}, "a", nil, []any{1})
	g.set(claims, 10, "aud", "ctl", []string{"x"}, []string{})
	g.set(claims, 20, "iss", "me", "you")
	g.set(claims, 3, "exp", 2)
	return sharedIssuer().sign(claims)
}

// generateLogin adds requests for auth methods, binding rules and logins.
func generateLogin(g *generator) {
	if !g.hasSaved("rule1") {
		method := g.authMethod()
		method["Name"] = "m1"
		g.add("PUT /v1/acl/auth-method", method).as(management)
		rule := object{"AuthMethod": "m1", "BindType": "service", "BindName": "${value.name}", "Selector": `"name" in value`}
		g.add("PUT /v1/acl/binding-rule", rule).as(management).save("rule1")
	}
	var r *request
	rule := g.savedID("rule", "ID")
	switch n := g.IntN(100); {
	case n < 14:
		r = g.add("PUT /v1/acl/auth-method", g.mutate(10, g.authMethod()))
	case n < 19:
		r = g.add("PUT /v1/acl/auth-method/%s", g.mutate(10, g.authMethod()), g.authMethodName())
	case n < 25:
		r = g.add("GET /v1/acl/auth-method/%s", nil, g.pick(g.authMethodName(), "k8s")).query(g.readOptions())
	case n < 28:
		r = g.add("GET /v1/acl/auth-methods", nil).query(g.readOptions())
	case n < 29:
		r = g.add("DELETE /v1/acl/auth-method/%s", nil, g.authMethodName())
	case n < 49:
		r = g.add("PUT /v1/acl/binding-rule", g.mutate(10, g.bindingRule())).save(g.pick("rule1", "rule2"))
	case n < 55:
		body := g.bindingRule()
		g.set(body, 20, "ID", rule, unusedID)
		r = g.add("PUT /v1/acl/binding-rule/%s", g.mutate(10, body), rule)
	case n < 59:
		r = g.add("GET /v1/acl/binding-rule/%s", nil, rule).query(g.readOptions())
	case n < 63:
		r = g.add("GET /v1/acl/binding-rules", nil).query(g.maybe(60, "authmethod="+g.authMethodName())).unordered("")
	case n < 66:
		r = g.add("DELETE /v1/acl/binding-rule/%s", nil, rule)
	case n < 69:
		r = g.add("PUT /v1/acl/role", object{"Name": g.pick(roleNames...)})
	case n < 91:
		body := object{"AuthMethod": g.authMethodName(), "BearerToken": g.bearerToken()}
		g.set(body, 30, "Meta", object{"a": "<b>"}, object{})
		// If several binding rules fail, their random IDs decide which one the error names.
		r = g.add("POST /v1/acl/login", g.mutate(5, body)).as(anonymous).save("login").volatile(fieldError)
	case n < 95:
		r = g.add("GET /v1/acl/tokens?authmethod=%s", nil, g.pick("m1", "M1", "m2")).unordered("")
	default:
		r = g.add("POST /v1/acl/logout", nil).as(g.pick("{{login.SecretID}}", "{{login.SecretID}}", "reader", anonymous))
	}
	// Rules are evaluated in the order of their random IDs.
	r.unordered("ServiceIdentities", "NodeIdentities", "Roles", "[].ServiceIdentities", "[].NodeIdentities", "[].Roles")
}
