package migrate

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"path/filepath"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// managementToken is the management token of both clusters.
const managementToken = "6b1ab98e-4ba7-4c0b-8b94-5f4f8a0c5a11"

// Sizes of the old cluster.
const (
	numKeys     = 1000
	numServices = 20
	numTokens   = 8
	numHosts    = 3
)

// The clusters have different gossip keys, so that their agents do not respond to each other.
const (
	oldKey = "b2xkLWdvc3NpcC1rZXktb2YtMzItYnl0ZXMtaGVyZSE="
	newKey = "bmV3LWdvc3NpcC1rZXktb2YtMzItYnl0ZXMtaGVyZSE="
)

// aclSettings returns the ACL settings of all agents.
func aclSettings() map[string]any {
	return map[string]any{"enabled": true, "default_policy": "deny", "tokens": map[string]any{"initial_management": managementToken, "agent": managementToken, "default": managementToken}}
}

// tokenSecret returns the secret of the old cluster's n-th token.
func tokenSecret(n int) string { return fmt.Sprintf("5ec2e700-0000-4000-8000-%012d", n) }

func serviceName(n int) string { return fmt.Sprintf("web-%02d", n) }

// hostSpec returns the agent spec for a host with one instance of each service.
func hostSpec(binary, dir, address string, n int, join, key string) agentproc.Spec {
	var list []any
	for i := range numServices {
		list = append(list, map[string]any{"name": serviceName(i), "port": 9000 + i, "tags": []string{"v1"},
			"check": map[string]any{"tcp": address + ":8500", "interval": "1s", "status": "passing"}})
	}
	return agentproc.Spec{Binary: binary, Dir: dir, Name: fmt.Sprintf("machine%d", n), Bind: address, Join: []string{join},
		Extra: map[string]any{"acl": aclSettings(), "services": list, "encrypt": key, "leave_on_terminate": false}}
}

// startConsul starts and populates a Consul cluster with one server and several client hosts. addresses holds the
// server's address, then the hosts'.
func startConsul(t *testing.T, binary string, addresses []string) (server *agentproc.Process, agents []*agentproc.Process) {
	t.Helper()
	server = startAgent(t, agentproc.Spec{Binary: binary, Dir: filepath.Join(t.TempDir(), "server"), Name: "old-server", Bind: addresses[0],
		Server: true, Expect: 1, Extra: map[string]any{"acl": aclSettings(), "encrypt": oldKey}})
	for i, address := range addresses[1:] {
		agents = append(agents, startAgent(t, hostSpec(binary, filepath.Join(t.TempDir(), "agent"), address, i, addresses[0], oldKey)))
	}
	c := client{t, "http://" + server.Spec.HTTPAddr(), managementToken}
	for i := range numServices {
		c.await(fmt.Sprintf("%d instances of %s", len(agents), serviceName(i)), func() bool { return c.countHealthyInstances(serviceName(i)) == len(agents) })
	}
	populateCluster(c)
	return server, agents
}

// populateCluster writes objects of all kinds.
func populateCluster(c client) {
	for i := range numKeys {
		c.put(fmt.Sprintf("/v1/kv/k/%03d?flags=%d", i, i%3), fmt.Sprint("v", i))
	}
	c.put("/v1/kv/binary", "\x00\xff")
	c.put("/v1/kv/empty", "")
	var session struct{ ID string }
	c.decode(c.put("/v1/session/create", `{"Node":"old-server","Checks":[],"TTL":"86400s"}`), &session)
	c.put("/v1/kv/lock?acquire="+session.ID, "holder")

	for i := range 3 {
		c.put("/v1/acl/policy", fmt.Sprintf(`{"Name":"p%d","Description":"policy %d","Rules":"key_prefix \"k/%d\" { policy = \"write\" }\nservice_prefix \"\" { policy = \"read\" }\nnode_prefix \"\" { policy = \"read\" }"}`, i, i, i))
	}
	c.put("/v1/acl/role", `{"Name":"r0","Policies":[{"Name":"p0"},{"Name":"p1"}],"ServiceIdentities":[{"ServiceName":"web-00"}]}`)
	for i := range numTokens {
		extra := []string{`"Policies":[{"Name":"p0"}]`, `"Roles":[{"Name":"r0"}]`, `"ServiceIdentities":[{"ServiceName":"web-01"}],"Policies":[{"Name":"p2"}]`,
			`"NodeIdentities":[{"NodeName":"machine0","Datacenter":"dc1"}],"Local":true`, `"Policies":[{"Name":"p1"}],"ExpirationTTL":"800000h"`}[i%5]
		c.put("/v1/acl/token", fmt.Sprintf(`{"AccessorID":"acce5500-0000-4000-8000-%012d","SecretID":%q,"Description":"token %d",%s}`, i, tokenSecret(i), i, extra))
	}
	c.put("/v1/acl/token/00000000-0000-0000-0000-000000000002", `{"AccessorID":"00000000-0000-0000-0000-000000000002","Description":"Anonymous Token","Policies":[{"Name":"p2"}]}`)

	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		c.Fatal(err)
	}
	der, err := x509.MarshalPKIXPublicKey(private.Public())
	if err != nil {
		c.Fatal(err)
	}
	key, err := json.Marshal(string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
	if err != nil {
		c.Fatal(err)
	}
	c.put("/v1/acl/auth-method", fmt.Sprintf(`{"Name":"ci","Type":"jwt","MaxTokenTTL":"1h","Config":{"JWTValidationPubKeys":[%s],"BoundIssuer":"ci","JWTSupportedAlgs":["ES256"]}}`, key))
	c.put("/v1/acl/binding-rule", `{"AuthMethod":"ci","BindType":"role","BindName":"r0","Selector":"value.team == web"}`)

	for _, entry := range []string{
		`{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"http"}}`,
		`{"Kind":"service-defaults","Name":"web-00","Protocol":"http","Meta":{"a":"b"}}`,
		`{"Kind":"service-resolver","Name":"web-00","ConnectTimeout":"15s","Subsets":{"v1":{"Filter":"\"v1\" in Service.Tags"}}}`,
		`{"Kind":"service-splitter","Name":"web-00","Splits":[{"Weight":90},{"Weight":10,"ServiceSubset":"v1"}]}`,
		`{"Kind":"service-intentions","Name":"web-00","Sources":[{"Name":"web-01","Action":"allow"},{"Name":"*","Action":"deny"}]}`,
		`{"Kind":"mesh","TransparentProxy":{"MeshDestinationsOnly":true}}`,
	} {
		c.put("/v1/config", entry)
	}
	for _, query := range []string{
		`{"Name":"near","Service":{"Service":"web-00","Tags":["v1"]},"DNS":{"TTL":"10s"}}`,
		`{"Name":"geo-","Template":{"Type":"name_prefix_match","Regexp":"^geo-(.*)$"},"Service":{"Service":"${match(1)}"}}`,
		`{"Name":"short","Session":"` + session.ID + `","Service":{"Service":"web-01"}}`,
	} {
		c.do(http.MethodPost, "/v1/query", query)
	}
	c.put("/v1/catalog/register", `{"Node":"rds","Address":"10.9.9.9","NodeMeta":{"external-node":"true"},"Service":{"Service":"orders-db","Port":5432},
		"Checks":[{"Name":"tcp","ServiceID":"orders-db","Status":"passing","Output":"ok","Definition":{"TCP":"10.9.9.9:5432","Interval":"30s"}}]}`)
}
