//go:build unix

package secrets

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// waitTimeout bounds every wait.
const waitTimeout = 2 * time.Minute

const (
	managementToken  = "6d0f3a5e-53b0-4f5c-9d53-0c0a4f2b8e11" // the initial management token
	operatorToken    = "0f6d2b7c-7c1e-4b35-8a57-5b1f7e7a9c22"
	agentToken       = "b8f5c1d2-2a34-4d0b-9f61-1e9c3d4a7733"
	unknownToken     = "c4a1e9f7-6b58-4f0e-8d72-3a6f5b8c9d44" // matches no token
	operatorAccessor = "11111111-2222-3333-4444-555555555555"
)

// serverWrites is the number of writes that the test sends directly to the server.
const serverWrites = 4

// cluster has a server and a client agent, which write audit logs.
type cluster struct {
	*testing.T
	dir, binary string
	server      *agentproc.Process
	client      *agentproc.Process
	secrets     map[string]string // by description
	outputs     map[string][]byte // what the agents and commands returned, by request
	writes      []string          // expected audit entries for the writes sent to the client agent
}

func startCluster(t *testing.T) *cluster {
	t.Helper()
	dir := t.TempDir()
	binary, err := agentproc.Build(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	gossip := make([]byte, 32)
	if _, err := rand.Read(gossip); err != nil {
		t.Fatal(err)
	}
	ca, err := certgen.NewCA(certgen.CAOptions{Domain: "consul", Validity: 10 * 365 * 24 * time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	key, _ := pem.Decode(ca.KeyPEM)
	c := &cluster{T: t, dir: dir, binary: binary, outputs: map[string][]byte{}, secrets: map[string]string{
		"management token": managementToken, "token": operatorToken, "token of the agent": agentToken, "unknown token": unknownToken,
		"gossip key":               base64.StdEncoding.EncodeToString(gossip),
		"private key of the CA":    base64.StdEncoding.EncodeToString(key.Bytes)[8:56], // in the first PEM line
		"value of a key":           "hunter2-correct-horse",
		"value of a key, encoded":  base64.StdEncoding.EncodeToString([]byte("hunter2-correct-horse")),
		"header of a health check": "c0ffee-battery-staple",
	}}
	var alloc agentproc.Allocator
	hosts := alloc.Loopback(2)
	for i, spec := range []agentproc.Spec{{Name: "s1", Server: true, Expect: 1}, {Name: "n1", Join: hosts[:1]}} {
		spec.Binary, spec.Dir, spec.Bind = binary, filepath.Join(dir, spec.Name), hosts[i]
		tokens := map[string]string{"agent": agentToken}
		spec.Extra = map[string]any{
			"log_level": "TRACE", "enable_debug": true, "performance": map[string]any{"leave_drain_time": "10ms"}, "encrypt": c.secrets["gossip key"],
			"acl": map[string]any{"enabled": true, "default_policy": "deny", "tokens": tokens}, "audit": map[string]any{"enabled": true},
		}
		if spec.Server {
			tokens["initial_management"] = managementToken
			spec.Extra["connect"] = map[string]any{"ca_config": map[string]any{"root_cert": string(ca.CertPEM), "private_key": string(ca.KeyPEM)}}
		}
		p, err := agentproc.Start(spec)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(p.Kill)
		if spec.Server {
			c.server = p
		} else {
			c.client = p
		}
	}
	return c
}

// sendRequest sends a request and returns the status and the body.
func (c *cluster) sendRequest(to *agentproc.Process, token, method, path, body string) (int, string) {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), waitTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+to.Spec.HTTPAddr()+path, strings.NewReader(body))
	if err != nil {
		c.Fatal(err)
	}
	req.Header.Set("X-Consul-Token", token)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		c.Fatalf("%s %s: %v", method, path, err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		c.Fatalf("%s %s: %v", method, path, err)
	}
	if resp.StatusCode != http.StatusOK {
		c.outputs[method+" "+path+" "+body] = text
	}
	return resp.StatusCode, string(text)
}

// sendWrite sends a potentially mutating request to the client agent.
func (c *cluster) sendWrite(token, method, path, body, route string) string {
	c.Helper()
	status, text := c.sendRequest(c.client, token, method, path, body)
	who := map[string]string{operatorToken: operatorAccessor, unknownToken: "unknown"}[token]
	c.writes = append(c.writes, fmt.Sprintf("%s %s %s %d", who, method, route, status))
	return text
}

// awaitReady waits until the cluster accepts writes through the client agent.
func (c *cluster) awaitReady() {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), waitTimeout)
	defer cancel()
	for _, p := range []*agentproc.Process{c.server, c.client} {
		err := p.Await(ctx, 50*time.Millisecond, func(ctx context.Context) bool {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.Spec.HTTPAddr()+"/v1/acl/token/self?consistent", http.NoBody)
			if err != nil {
				return false
			}
			req.Header.Set("X-Consul-Token", managementToken)
			resp, err := http.DefaultClient.Do(req)
			return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
		})
		if err != nil {
			c.Fatal(err)
		}
	}
}

// newJWT returns a JWT and the public key that verifies it.
func (c *cluster) newJWT() (token, public string) {
	c.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		c.Fatal(err)
	}
	encode := base64.RawURLEncoding.EncodeToString
	now := time.Now()
	claims := fmt.Sprintf(`{"iss":"me","sub":"job","iat":%d,"nbf":%[1]d,"exp":%d}`, now.Add(-time.Minute).Unix(), now.Add(time.Hour).Unix())
	text := encode([]byte(`{"alg":"ES256","typ":"JWT"}`)) + "." + encode([]byte(claims))
	sum := sha256.Sum256([]byte(text))
	r, s, err := ecdsa.Sign(rand.Reader, key, sum[:])
	if err != nil {
		c.Fatal(err)
	}
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	if err != nil {
		c.Fatal(err)
	}
	signature := encode(append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...))
	c.secrets["token of another system"] = signature
	return text + "." + signature, string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

// runCommand runs a command against the client agent and keeps its output.
func (c *cluster) runCommand(args ...string) {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.binary, args...)
	cmd.Env = []string{"HOME=" + c.dir, "PATH=" + os.Getenv("PATH"), "CTL_HTTP_ADDR=" + c.client.Spec.HTTPAddr(), "CTL_HTTP_TOKEN=" + operatorToken}
	out, err := cmd.CombinedOutput() // doctor fails if it finds something
	c.outputs["ctl "+strings.Join(args, " ")] = append(out, fmt.Sprint(err)...)
	if ctx.Err() != nil || len(out) == 0 {
		c.Errorf("ctl %v: %v, %s", args, err, out)
	}
}

// writeRequests returns the potentially mutating requests in permissions.txt: method, path, body and route.
func (c *cluster) writeRequests() (all [][4]string) {
	c.Helper()
	text, err := os.ReadFile(filepath.Join("..", "permissions", "permissions.txt"))
	if err != nil {
		c.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		columns := strings.SplitN(strings.TrimSpace(strings.ReplaceAll(line, "||", "| |")), "|", 4)
		if strings.HasPrefix(line, "#") || len(columns) != 4 || strings.TrimSpace(columns[3]) == "END" {
			continue
		}
		request := append(strings.SplitN(strings.TrimSpace(columns[0]), " ", 3), "")
		if client.IsSafeRequest(request[0], request[1]) {
			continue
		}
		route := strings.TrimSpace(columns[1])
		if route == "" {
			route, _, _ = strings.Cut(request[1], "?")
		}
		all = append(all, [4]string{request[0], request[1], request[2], route})
	}
	return all
}

func TestSecrets(t *testing.T) {
	c := startCluster(t)
	c.awaitReady()
	const put = http.MethodPut
	manage := func(path, body string) {
		c.Helper()
		if status, text := c.sendRequest(c.server, managementToken, put, path, body); status != http.StatusOK {
			t.Fatalf("%s: %d %s", path, status, text)
		}
	}
	manage("/v1/acl/token", `{"AccessorID":"`+operatorAccessor+`","SecretID":"`+operatorToken+`","Description":"operators","Policies":[{"Name":"global-management"}]}`)
	manage("/v1/acl/token", `{"SecretID":"`+agentToken+`","NodeIdentities":[{"NodeName":"n1","Datacenter":"dc1"},{"NodeName":"s1","Datacenter":"dc1"}]}`)
	bearer, public := c.newJWT()
	method, err := json.Marshal(map[string]any{"Name": "ci", "Type": "jwt", "Config": map[string]any{
		"JWTValidationPubKeys": []string{public}, "JWTSupportedAlgs": []string{"ES256"}, "BoundIssuer": "me",
	}})
	if err != nil {
		t.Fatal(err)
	}
	manage("/v1/acl/auth-method", string(method))
	manage("/v1/acl/binding-rule", `{"AuthMethod":"ci","BindType":"service","BindName":"web"}`)

	// Let the client agent resolve the operator token before the first write.
	if status, text := c.sendRequest(c.client, operatorToken, http.MethodGet, "/v1/agent/self", ""); status != http.StatusOK {
		t.Fatalf("agent/self: %d %s", status, text)
	}

	// Capture the debug bundle while the agent is in use.
	bundle := make(chan struct{})
	t.Cleanup(func() { <-bundle })
	go func() {
		defer close(bundle)
		cmd := exec.CommandContext(t.Context(), c.binary, "debug", "-duration", "10s", "-interval", "5s", "-archive=false", "-output", filepath.Join(c.dir, "bundle"))
		cmd.Env = []string{"HOME=" + c.dir, "CTL_HTTP_ADDR=" + c.client.Spec.HTTPAddr(), "CTL_HTTP_TOKEN=" + operatorToken}
		out, err := cmd.CombinedOutput()
		t.Logf("ctl debug: %v\n%s", err, out)
	}()

	c.sendWrite(operatorToken, put, "/v1/kv/password", c.secrets["value of a key"], "/v1/kv/{key...}")
	c.sendWrite(operatorToken, put, "/v1/txn", `[{"KV":{"Verb":"set","Key":"password","Value":"`+c.secrets["value of a key, encoded"]+`"}}]`, "/v1/txn")
	c.sendWrite(operatorToken, put, "/v1/agent/service/register", `{"Name":"web","Token":"`+operatorToken+`","Check":{"HTTP":"http://127.0.0.1:1/","Interval":"1s","Header":{"Authorization":["`+c.secrets["header of a health check"]+`"]}}}`, "/v1/agent/service/register")
	var created struct{ SecretID string }
	var login string
	for until := time.Now().Add(waitTimeout); created.SecretID == "" && time.Now().Before(until); { // on a busy host the agent may briefly lose its server
		login = c.sendWrite(operatorToken, http.MethodPost, "/v1/acl/login", `{"AuthMethod":"ci","BearerToken":"`+bearer+`"}`, "/v1/acl/login")
		_ = json.Unmarshal([]byte(login), &created) // an error response is plain text
	}
	if created.SecretID == "" {
		t.Fatalf("login: %s", login)
	}
	c.secrets["token of a login"] = created.SecretID
	for _, r := range c.writeRequests() {
		c.sendWrite(operatorToken, r[0], r[1], r[2], r[3])
	}

	// Send secrets in invalid requests.
	for _, secret := range slices.Sorted(maps.Values(c.secrets)) {
		c.sendWrite(unknownToken, put, "/v1/kv/x", secret, "/v1/kv/{key...}")
		for _, r := range [][2]string{
			{"/v1/txn", "/v1/txn"}, {"/v1/acl/token", "/v1/acl/token"}, {"/v1/agent/token/agent", "/v1/agent/token/{name}"},
			{"/v1/acl/login", "/v1/acl/login"}, {"/v1/connect/ca/configuration", "/v1/connect/ca/configuration"},
		} {
			verb := put
			if r[0] == "/v1/acl/login" {
				verb = http.MethodPost
			}
			for _, body := range []string{secret, `{"SecretID":"` + secret, `{"Bogus":"` + secret + `"}`, `["` + secret + `"]`} {
				if r[1] != "/v1/agent/token/{name}" || !strings.HasPrefix(body, `{"B`) { // that would delete the token
					c.sendWrite(operatorToken, verb, r[0], body, r[1])
				}
			}
		}
		c.sendWrite(operatorToken, http.MethodPost, "/v1/operator/keyring", `{"Key":"x`+secret+`"}`, "/v1/operator/keyring")
	}
	for _, secret := range []string{managementToken, created.SecretID} {
		c.sendWrite(operatorToken, http.MethodDelete, "/v1/acl/token/"+secret, "", "/v1/acl/token/{id}")
		for _, path := range []string{"/v1/acl/info/" + secret, "/v1/acl/token/" + secret, "/v1/kv/password?token=" + secret} {
			c.sendRequest(c.client, operatorToken, http.MethodGet, path, "")
		}
	}

	<-bundle
	for _, p := range []*agentproc.Process{c.server, c.client} {
		for _, path := range []string{"/v1/agent/self", "/v1/agent/metrics", "/v1/agent/metrics?format=prometheus", "/v1/agent/host", "/v1/event/list", "/v1/agent/checks", "/v1/agent/services"} {
			status, text := c.sendRequest(p, operatorToken, http.MethodGet, path, "")
			if status != http.StatusOK {
				t.Errorf("%s: %d %s", path, status, text)
			}
			c.outputs[p.Spec.Name+" "+path] = []byte(text)
		}
	}
	c.runCommand("doctor")
	c.runCommand("snapshot", "save", filepath.Join(c.dir, "state.snap"))
	c.runCommand("snapshot", "inspect", filepath.Join(c.dir, "state.snap"))
	objects := c.sendAmbiguousBodies()
	c.checkAuditLogs()
	c.checkAuditedObjects(objects)
	c.checkNoSecretsLeaked()
	c.checkSecretFileModes(filepath.Join(c.server.Spec.Dir, "data"))
}

// sendAmbiguousBodies sends bodies that a second decoder could read differently, and returns the objects that they
// change.
func (c *cluster) sendAmbiguousBodies() (objects []string) {
	for _, r := range []struct{ route, body, object string }{
		{"/v1/catalog/register", `{"Node":"trailing","Address":"192.0.2.1"} x`, "Node=trailing"},
		{"/v1/catalog/register", `{"Node":"decoy","node":"twice","Address":"192.0.2.1","Checks":[{"CheckID":"c"}]}`, "Node=twice Checks.CheckID=c"},
		{"/v1/agent/service/register", `{"service_id":"spelled","n_ame":"web"}`, "ID=spelled Name=web"},
		{"/v1/config", `{"kind":"service-defaults","name":"decoy","name":"entry"}`, "Kind=service-defaults Name=entry"},
		{"/v1/txn", `[{"Node":{"Verb":"delete","Node":{"ID":"decoy"},"Node":{"Node":"twice"}}}] x`, "Node.delete=twice"},
	} {
		c.sendWrite(operatorToken, http.MethodPut, r.route, r.body, r.route)
		objects = append(objects, r.object)
	}
	return objects
}

// checkAuditedObjects checks that the objects are in the client agent's audit log, and that a handler reported the
// object of every successful request.
func (c *cluster) checkAuditedObjects(objects []string) {
	c.Helper()
	text, err := os.ReadFile(filepath.Join(c.client.Spec.Dir, "data", "audit", "audit.json"))
	if err != nil {
		c.Fatal(err)
	}
	for _, object := range objects {
		if want := `"object":"` + object + `","status":200`; !bytes.Contains(text, []byte(want)) {
			c.Errorf("the audit log has no line with %s; it ends with\n%s", want, text[max(0, len(text)-1500):])
		}
	}
	for line := range strings.Lines(string(text)) {
		if strings.Contains(line, "unconfirmed") && strings.Contains(line, `"status":200`) {
			c.Errorf("the handler must call SetDecoded: %s", line)
		}
	}
}

// readAuditLog returns an agent's audit log entries in the format of c.writes.
func (c *cluster) readAuditLog(p *agentproc.Process) (list []string) {
	c.Helper()
	text, err := os.ReadFile(filepath.Join(p.Spec.Dir, "data", "audit", "audit.json"))
	if err != nil {
		c.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		var l struct {
			Accessor, Method, Route string
			Status                  int
		}
		if !strings.HasSuffix(line, "\n") {
			break // still being written
		}
		if err := json.Unmarshal([]byte(line), &l); err != nil {
			c.Fatalf("%s: %v", line, err)
		}
		if l.Accessor == "primary-dc-down" { // the server did not resolve the token in time
			l.Accessor = "unknown"
		}
		list = append(list, fmt.Sprintf("%s %s %s %d", l.Accessor, l.Method, l.Route, l.Status))
	}
	return list
}

// checkAuditLogs checks that the client agent's audit log has each write once, and that the server's has only those
// sent directly to it.
func (c *cluster) checkAuditLogs() {
	c.Helper()
	ctx, cancel := context.WithTimeout(c.Context(), waitTimeout)
	defer cancel()
	for p, want := range map[*agentproc.Process]int{c.client: len(c.writes), c.server: serverWrites} {
		_ = p.Await(ctx, 20*time.Millisecond, func(context.Context) bool { return len(c.readAuditLog(p)) >= want }) // compared below
	}
	got := c.readAuditLog(c.client)
	for i := range max(len(got), len(c.writes)) {
		if i >= len(got) || i >= len(c.writes) || got[i] != c.writes[i] {
			c.Errorf("the audit log has %d lines for %d changes; the first difference is at %d: got %q, want %q",
				len(got), len(c.writes), i, got[min(i, len(got)):min(i+1, len(got))], c.writes[min(i, len(c.writes)):min(i+1, len(c.writes))])
			break
		}
	}
	if got := c.readAuditLog(c.server); len(got) != serverWrites {
		c.Errorf("the server's audit log has %d lines, want the %d requests that it received from clients:\n%s", len(got), serverWrites, strings.Join(got, "\n"))
	}
	c.Logf("%d changes", len(c.writes))
}

// checkSecretFileModes checks that files containing secrets are readable only by their owner.
func (c *cluster) checkSecretFileModes(dir string) {
	c.Helper()
	found := 0
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		for what, secret := range c.secrets {
			if !bytes.Contains(text, []byte(secret)) {
				continue
			}
			found++
			if info, err := d.Info(); err != nil || info.Mode().Perm()&0o077 != 0 {
				c.Errorf("%s contains the %s, and others may read it: %v, %v", name, what, info.Mode(), err)
			}
		}
		return nil
	})
	if err != nil || found == 0 {
		c.Errorf("%s: %d secrets found, %v", dir, found, err)
	}
}

// checkNoSecretsLeaked searches for the secrets in all output that users might share.
func (c *cluster) checkNoSecretsLeaked() {
	c.Helper()
	for _, p := range []*agentproc.Process{c.server, c.client} {
		c.collectFiles(p.LogPath())
		c.collectFiles(filepath.Join(p.Spec.Dir, "data", "audit"))
	}
	c.collectFiles(filepath.Join(c.dir, "bundle"))
	size := 0
	for _, where := range slices.Sorted(maps.Keys(c.outputs)) {
		text := c.outputs[where]
		size += len(text)
		for what, secret := range c.secrets {
			if at := bytes.Index(text, []byte(secret)); at >= 0 {
				c.Errorf("%.200s contains the %s: %q", where, what, text[max(0, at-200):min(len(text), at+len(secret)+50)])
			}
		}
	}
	c.Logf("%d bytes of %d texts searched for %d secrets", size, len(c.outputs), len(c.secrets))
}

// collectFiles adds a file, or a directory's files, to the outputs to search.
func (c *cluster) collectFiles(path string) {
	c.Helper()
	files := 0
	err := filepath.WalkDir(path, func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		files++
		text, err := os.ReadFile(name)
		if unpacked, zipErr := gzip.NewReader(bytes.NewReader(text)); zipErr == nil {
			if text, zipErr = io.ReadAll(unpacked); zipErr != nil {
				return zipErr
			}
		}
		c.outputs[name] = text
		return err
	})
	if err != nil || files == 0 {
		c.Errorf("%s: %d files, %v", path, files, err)
	}
}
