package manifest

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"math/big"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// documentVariants lists documents with several versions. A state contains one version of each, or none. A line's
// versions are valid together with those of all other lines, except that "+" requires the previous line.
const documentVariants = `
service-defaults web {"Protocol":"http"} | {"Protocol":"http","MeshGateway":{"Mode":"local"},"Meta":{"a":"b"}} | {"Protocol":"http","UpstreamConfig":{"Overrides":[{"Name":"db","ConnectTimeoutMs":3}],"Defaults":{"Limits":{"MaxConnections":0},"PassiveHealthCheck":{"Interval":"3s","MaxFailures":2}}}}
service-defaults db {"Protocol":"http","Expose":{"Paths":[{"Path":"/health","LocalPathPort":80,"ListenerPort":7000}]}} | {"Protocol":"http","EnvoyExtensions":[{"Name":"builtin/lua","Arguments":{"ProxyType":"connect-proxy","Listener":"inbound","Script":"x"}}]}
service-defaults ext {"Destination":{"Addresses":["a.example.com"],"Port":443}}
service-resolver web {"DefaultSubset":"v1","ConnectTimeout":"15s","RequestTimeout":"7s","Subsets":{"v1":{"Filter":"Service.Meta.version == v1"},"v2":{"OnlyPassing":true}}} | {"Subsets":{"v1":{},"v2":{}},"LoadBalancer":{"Policy":"maglev","HashPolicies":[{"Field":"header","FieldValue":"x"}]}}
+service-splitter web {"Splits":[{"Weight":99.5,"ServiceSubset":"v1"},{"Weight":0.5,"ServiceSubset":"v2","RequestHeaders":{"Set":{"X":"1"}}}]} | {"Splits":[{"Weight":50},{"Weight":50,"Service":"db"}]}
service-resolver db {"Redirect":{"Service":"other"}} | {"Failover":{"*":{"Datacenters":["dc2"]}}}
service-router web {"Routes":[{"Match":{"HTTP":{"PathPrefix":"/admin","Methods":["get","POST"],"Header":[{"Name":"x-a","Present":true}],"QueryParam":[{"Name":"q","Exact":"1"}]}},"Destination":{"Service":"b","PrefixRewrite":"/","RequestTimeout":"5s","NumRetries":3}}]} | {}
service-intentions db {"Sources":[{"Name":"web","Action":"allow"},{"Name":"*","Action":"deny"}]} | {"Sources":[{"Name":"web","Description":"d","Permissions":[{"Action":"allow","HTTP":{"PathPrefix":"/api","Methods":["GET"],"Header":[{"Name":"x","Present":true}]}}]}]}
service-intentions * {"Sources":[{"Name":"*","Action":"deny"}]}
exported-services default {"Services":[{"Name":"web","Consumers":[{"Peer":"p1"}]}]} | {}
ingress-gateway gw {"Listeners":[{"Port":8080,"Protocol":"http","Services":[{"Name":"web","Hosts":["a.example.com"]}]}],"Defaults":{"MaxConnections":5}} | {}
terminating-gateway tg {"Services":[{"Name":"ext","CAFile":"/ca","SNI":"x"},{"Name":"*"}]}
api-gateway ag {"Listeners":[{"Name":"l","Port":9000,"Protocol":"http"}]} | {"Listeners":[{"Name":"l","Port":9001,"Protocol":"http","Hostname":"*.example.com"}]}
http-route hr {"Parents":[{"Kind":"api-gateway","Name":"ag"}],"Rules":[{"Services":[{"Name":"web"}]}]}
tcp-route tr {"Parents":[{"Name":"ag"}],"Services":[{"Name":"other"}]}
inline-certificate cert CERTIFICATE
jwt-provider okta {"Issuer":"i","JSONWebKeySet":{"Local":{"JWKS":"eyJrZXlzIjogW119Cg=="}}} | {"JSONWebKeySet":{"Remote":{"URI":"https://x/y","CacheDuration":"5m"}}}
mesh mesh {"TransparentProxy":{"MeshDestinationsOnly":true}} | {}
policy ops {"Rules":"key_prefix \"\" {\n  policy = \"read\"\n}\n"} | {"Rules":"operator = \"read\"","Description":" # yes: \"no\" ","Datacenters":["dc1"]}
+role ops {"Policies":[{"Name":"ops"}]} | {"Policies":[{"Name":"ops"}],"ServiceIdentities":[{"ServiceName":"web","Datacenters":["dc2","dc1"]},{"ServiceName":"db"}]}
role nodes {"NodeIdentities":[{"NodeName":"a","Datacenter":"dc1"}],"TemplatedPolicies":[{"TemplateName":"builtin/service","TemplateVariables":{"Name":"web"}}]} | {"Description":"none"}
auth-method jwt {"Type":"jwt","MaxTokenTTL":"90m","Config":{"JWTValidationPubKeys":[KEY],"BoundAudiences":["ctl"]},"BindingRules":[{"BindType":"service","BindName":"web"},{"BindType":"role","BindName":"ops","Selector":"value.team == ops"}]} | {"Type":"jwt","DisplayName":"J","Config":{"JWTValidationPubKeys":[KEY]},"BindingRules":[{"BindType":"service","BindName":"web"}]}
prepared-query near {"Service":{"Service":"web","Failover":{"NearestN":2,"Datacenters":["dc2"]},"Tags":["a","!b"],"NodeMeta":{"x":"y"}},"DNS":{"TTL":"10s"}} | {"Service":{"Service":"db","OnlyPassing":true},"Token":"secret"}
prepared-query geo- {"Template":{"Type":"name_prefix_match","Regexp":"^geo-(.*)$"},"Service":{"Service":"${match(1)}"}}
external-node rds {"Address":"db.example.com","Meta":{"external-node":"true"},"Services":[{"Service":"db","Port":5432,"Tags":["a"],"Checks":[{"CheckID":"up","Status":"passing"}]}]} | {"Address":"1.2.3.4","Checks":[{"Name":"ping","Definition":{"TCP":"x:1","Interval":"90s"}}],"Services":[{"ID":"db2","Service":"db","Weights":{"Passing":5,"Warning":1}},{"Service":"db","TaggedAddresses":{"wan":{"Address":"5.6.7.8","Port":1}}}]}
external-node bare {"Address":"10.0.0.1"} | {"Address":"10.0.0.2","TaggedAddresses":{"lan":"10.0.0.3"}}
`

// notInConsul lists the fragments of documentVariants that Consul 1.16 rejects, or does not store in a transaction.
var notInConsul = []string{
	`,"TemplatedPolicies":[{"TemplateName":"builtin/service","TemplateVariables":{"Name":"web"}}]`,
	`,"TaggedAddresses":{"wan":{"Address":"5.6.7.8","Port":1}}`,
	`"Services":[{"Name":"web","Consumers":[{"Peer":"p1"}]}]`, // rejected if another datacenter replaces db
}

// generateCertAndKey returns a certificate entry and a public key, both as JSON.
func generateCertAndKey(t *testing.T) (certificate, public string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "a"}, NotAfter: time.Now().Add(time.Hour), DNSNames: []string{"a"}}
	issued, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalECPrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	publicDER, err := x509.MarshalPKIXPublicKey(private.Public())
	if err != nil {
		t.Fatal(err)
	}
	text := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	entry, err := json.Marshal(map[string]string{"Certificate": text("CERTIFICATE", issued), "PrivateKey": text("EC PRIVATE KEY", secret)})
	if err != nil {
		t.Fatal(err)
	}
	key, err := json.Marshal(text("PUBLIC KEY", publicDER))
	if err != nil {
		t.Fatal(err)
	}
	return string(entry), string(key)
}

// KV values consist of these characters, which YAML treats in various ways, and keys end in one of keySuffixes.
const valueCharacters = "ab: #\n\n\t\"'\\-|>{}[]&*!%@`yesno0123456789.,~=<?é\u2028\u0085\r\x00\x7f\xff"

var keySuffixes = []string{"", "/", "/a b", "é", "%41", "?a=b#c&d+e", "//x/../y"}

// randomState returns a random state as the text of a file.
func randomState(random *mathrand.Rand, lines []string) string {
	var b strings.Builder
	// All services need a protocol that routers and splitters permit. A null in one of this entry's lists crashes
	// Consul 1.16.
	b.WriteString(`{"kind":"proxy-defaults","name":"global","spec":{"Config":{"protocol":"http","x":{"y":[1,2.5]}}}}` + "\n")
	chosen := false
	for _, line := range lines {
		line, needed := strings.CutPrefix(line, "+")
		if chosen = (chosen || !needed) && random.IntN(4) > 0; !chosen {
			continue
		}
		kind, rest, _ := strings.Cut(line, " ")
		name, rest, _ := strings.Cut(rest, " ")
		versions := strings.Split(rest, " | ")
		fmt.Fprintf(&b, `{"kind":%q,"name":%q,"spec":%s}`+"\n", kind, name, versions[random.IntN(len(versions))])
	}
	for i := range random.IntN(12) {
		value := make([]byte, random.IntN(40))
		for j := range value {
			value[j] = valueCharacters[random.IntN(len(valueCharacters))]
		}
		spec, _ := json.Marshal(map[string]any{"Base64": value, "Flags": random.Uint64() >> random.IntN(65)}) // cannot fail
		fmt.Fprintf(&b, `{"kind":"key","name":"config/%d%s","spec":%s}`+"\n", i, keySuffixes[random.IntN(len(keySuffixes))], spec)
	}
	return b.String()
}

// TestEveryStateIsExported moves an agent from one random state to the next, and checks that it then has exactly that
// state and that an export describes it.
func TestEveryStateIsExported(t *testing.T) {
	t.Parallel()
	agent := startAgent(t)
	certificate, public := generateCertAndKey(t)
	text := strings.NewReplacer("CERTIFICATE", certificate, "KEY", public).Replace(documentVariants)
	if *externalAgentURL != "" { // perhaps Consul 1.16
		for _, missing := range notInConsul {
			if !strings.Contains(text, missing) {
				t.Fatalf("no state has %s", missing)
			}
			text = strings.ReplaceAll(text, missing, "")
		}
	}
	lines := strings.Split(strings.TrimSpace(text), "\n")
	for seed := range uint64(*numStates) {
		text := randomState(mathrand.New(mathrand.NewPCG(*firstSeed+seed, 0)), lines)
		fail := func(format string, args ...any) {
			t.Helper()
			t.Fatalf("state %d: %s\n%s", *firstSeed+seed, fmt.Sprintf(format, args...), text)
		}
		want := parseManifest(t, "want.json", text)
		have := agent.listDocuments(t)
		err := manifest.Apply(t.Context(), agent, manifest.Plan(want, have), func(c manifest.Change, err error) {
			if err != nil {
				t.Errorf("state %d: %s %s: %v", *firstSeed+seed, c.Verb(), c.Document().Title(), err)
			}
		})
		if err != nil {
			fail("%v", err)
		}
		have = agent.listDocuments(t)
		for _, c := range manifest.Plan(want, have) {
			fail("after apply, the plan still has %s %s", c.Verb(), c.Document().Title())
		}
		var b bytes.Buffer
		for i, d := range have {
			if i > 0 {
				b.WriteString("---\n")
			}
			if err := manifest.WriteYAML(&b, d); err != nil {
				fail("%v", err)
			}
		}
		for _, c := range manifest.Plan(parseManifest(t, "export.yaml", b.String()), have) {
			fail("the export differs: %s %s\n%s", c.Verb(), c.Document().Title(), &b)
		}
	}
}

func parseManifest(t *testing.T, name, text string) []manifest.Document {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	found, err := manifest.ReadFiles([]string{path}, nil, nil)
	if err != nil {
		t.Fatalf("%v\n%s", err, text)
	}
	return found
}
