package e2e

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/hashicorp/cap/oidc"
)

// TestLogin logs in with tokens from an OpenID provider, by discovery and by its key, and from a Kubernetes API server.
func TestLogin(t *testing.T) {
	t.Parallel()
	c := startCLIEnv(t, "b3e8b2a4-54c8-4d0e-9b6d-0b9f1c9f1a77")
	management := c.token
	run := func(want int, line string) string {
		t.Helper()
		code, out, errOut := c.runShell(t, line)
		if code != want {
			t.Fatalf("%s: exit code %d, want %d\n%s%s", line, code, want, out, errOut)
		}
		return out + errOut
	}
	write := func(name string, content any) {
		t.Helper()
		text, ok := content.(string)
		if !ok {
			b, err := json.Marshal(content)
			if err != nil {
				t.Fatal(err)
			}
			text = string(b)
		}
		if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	provider := oidc.StartTestProvider(t)
	key, _, algorithm, id := provider.SigningKeys()
	signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.SignatureAlgorithm(algorithm), Key: key}, new(jose.SignerOptions).WithHeader("kid", id))
	if err != nil {
		t.Fatal(err)
	}
	token := func(team string, expires time.Time) string {
		t.Helper()
		payload, err := json.Marshal(map[string]any{"iss": provider.Addr(), "aud": "ctl", "sub": "job", "team": team, "iat": time.Now().Unix(), "exp": expires.Unix()})
		if err != nil {
			t.Fatal(err)
		}
		signed, err := signer.Sign(payload)
		if err != nil {
			t.Fatal(err)
		}
		text, err := signed.CompactSerialize()
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	kubernetes := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Header.Get("Authorization") != "Bearer e30.e30.reviewer":
			w.WriteHeader(http.StatusUnauthorized)
		case r.URL.Path != "/apis/authentication.k8s.io/v1/tokenreviews":
			fmt.Fprint(w, `{"metadata":{}}`)
		default:
			var review struct{ Spec struct{ Token string } }
			_ = json.NewDecoder(r.Body).Decode(&review) // any other token is rejected below
			if review.Spec.Token != "pod" {
				fmt.Fprint(w, `{"status":{"authenticated":false,"error":"invalid bearer token"}}`)
				return
			}
			fmt.Fprint(w, `{"status":{"authenticated":true,"user":{"username":"system:serviceaccount:ops:deployer","uid":"u1"}}}`)
		}
	}))
	defer kubernetes.Close()

	soon := time.Now().Add(time.Minute)
	write("good", token("ops", soon))
	write("late", token("ops", time.Now().Add(-time.Hour)))
	write("other", token("sales", soon))
	write("pod", "pod")
	write("oidc.json", map[string]any{"OIDCDiscoveryURL": provider.Addr(), "OIDCDiscoveryCACert": provider.CACert(), "JWTSupportedAlgs": []string{string(algorithm)}, "BoundAudiences": []string{"ctl"}, "ClaimMappings": map[string]string{"team": "team"}})
	write("kubernetes.json", map[string]any{
		"Host": kubernetes.URL, "CACert": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: kubernetes.Certificate().Raw})), "ServiceAccountJWT": "e30.e30.reviewer",
	})
	run(0, `ctl acl policy create -name deploy -rules 'key_prefix "deploy/" { policy = "write" }'`)
	run(0, `ctl acl role create -name ops -policy-name deploy`)
	run(0, `ctl acl auth-method create -name oidc -type jwt -max-token-ttl 5m -config @oidc.json`)
	run(0, `ctl acl auth-method create -name kubernetes -type kubernetes -config @kubernetes.json`)
	run(0, `ctl acl binding-rule create -method oidc -bind-type role -bind-name '${value.team}'`)
	run(0, `ctl acl binding-rule create -method kubernetes -bind-type role -bind-name '${serviceaccount.namespace}' -selector 'serviceaccount.name==deployer'`)

	for _, login := range []struct{ method, bearer string }{{"oidc", "good"}, {"kubernetes", "pod"}} {
		c.token = ""
		run(0, "ctl login -method "+login.method+" -bearer-token-file "+login.bearer+" -token-sink-file sink")
		run(0, "ctl kv put -token-file sink deploy/"+login.method+" 1")
		if out := run(1, "ctl kv put -token-file sink other 1"); !strings.Contains(out, "lacks permission") {
			t.Errorf("%s: outside of its role: %s", login.method, out)
		}
		out := run(0, "ctl acl token read -self -token-file sink")
		if limited := strings.Contains(out, "Expiration Time"); limited != (login.method == "oidc") || !strings.Contains(out, "ops") {
			t.Errorf("the token of %s:\n%s", login.method, out)
		}
		run(0, "ctl logout -token-file sink")
		if out := run(1, "ctl kv get -token-file sink deploy/"+login.method); !strings.Contains(out, "ACL not found") {
			t.Errorf("%s: after the logout: %s", login.method, out)
		}
	}
	for _, rejected := range []struct{ method, bearer, want string }{
		{"oidc", "late", "expired"}, {"oidc", "other", "Permission denied"}, {"oidc", "pod", "500"}, {"kubernetes", "good", "invalid bearer token"}, {"none", "good", `auth method "none" not found`},
	} {
		out := run(1, "ctl login -method "+rejected.method+" -bearer-token-file "+rejected.bearer+" -token-sink-file refused")
		if !strings.Contains(out, rejected.want) {
			t.Errorf("%s with the token %q: %s; want %q", rejected.method, rejected.bearer, out, rejected.want)
		}
	}
	c.token = management
	if out := run(0, "ctl acl token list"); strings.Contains(out, "via login") {
		t.Errorf("refused logins left tokens:\n%s", out)
	}
}
