package compat

import (
	"bufio"
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"math/big"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// rotateRoot creates a new CA root and returns its ID.
func rotateRoot(t *testing.T, v *testAgent, body map[string]any) string {
	t.Helper()
	if _, err := v.api.Raw().Write("/v1/connect/ca/configuration", body, nil, nil); err != nil {
		t.Fatal(err)
	}
	roots, _, err := v.api.Connect().CARoots(nil)
	if err != nil {
		t.Fatal(err)
	}
	return roots.ActiveRootID
}

// awaitActiveRoot waits for the cluster's first CA root.
func awaitActiveRoot(t *testing.T, v *testAgent) *api.CARootList {
	t.Helper()
	var roots *api.CARootList
	eventually(t, "there is an active root", func() (err error) {
		if roots, _, err = v.api.Connect().CARoots(nil); err == nil && roots.ActiveRootID == "" {
			err = fmt.Errorf("roots %+v", roots)
		}
		return err
	})
	return roots
}

func TestConnectCertificates(t *testing.T) {
	for _, v := range agentsByRole(t) {
		t.Run(v.role, func(t *testing.T) {
			roots := awaitActiveRoot(t, v)
			if len(roots.Roots) == 0 || !strings.HasSuffix(roots.TrustDomain, ".consul") || !roots.Roots[0].Active || roots.Roots[0].Name == "" {
				t.Fatalf("roots %+v", roots)
			}
			agentRoots, meta, err := v.api.Agent().ConnectCARoots(nil)
			if err != nil || agentRoots.ActiveRootID != roots.ActiveRootID || meta.LastIndex == 0 {
				t.Fatalf("roots of the agent %+v, %v", agentRoots, err)
			}
			leaf, meta, err := v.api.Agent().ConnectCALeaf("compat web", nil)
			if err != nil {
				t.Fatal(err)
			}
			if leaf.Service != "compat web" || leaf.ServiceURI != "spiffe://"+roots.TrustDomain+"/ns/default/dc/dc1/svc/compat%20web" || leaf.ModifyIndex != meta.LastIndex ||
				time.Until(leaf.ValidBefore) < 71*time.Hour || time.Until(leaf.ValidBefore) > 72*time.Hour {
				t.Errorf("leaf %+v", leaf)
			}
			pair, err := tls.X509KeyPair([]byte(leaf.CertPEM), []byte(leaf.PrivateKeyPEM))
			if err != nil {
				t.Fatal(err)
			}
			cert, err := x509.ParseCertificate(pair.Certificate[0])
			if err != nil {
				t.Fatal(err)
			}
			pool := x509.NewCertPool()
			for _, r := range roots.Roots {
				pool.AppendCertsFromPEM([]byte(r.RootCertPEM))
			}
			if _, err := cert.Verify(x509.VerifyOptions{Roots: pool, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}}); err != nil {
				t.Error(err)
			}
			again, meta, err := v.api.Agent().ConnectCALeaf("compat web", nil)
			if err != nil || again.SerialNumber != leaf.SerialNumber || !meta.CacheHit {
				t.Errorf("asked again: %+v, hit %v, %v", again, meta.CacheHit, err)
			}
			start := time.Now()
			same, _, err := v.api.Agent().ConnectCALeaf("compat web", &api.QueryOptions{WaitIndex: leaf.ModifyIndex, WaitTime: 100 * time.Millisecond})
			if err != nil || same.SerialNumber != leaf.SerialNumber || time.Since(start) < 100*time.Millisecond {
				t.Errorf("waiting: %+v after %v, %v", same, time.Since(start), err)
			}
		})
	}
}

func TestCAConfig(t *testing.T) {
	v := shared.startDevAgent(t, nil)
	awaitActiveRoot(t, v)
	config, _, err := v.api.Connect().CAGetConfig(nil)
	if err != nil || config.Provider != "consul" || config.Config["LeafCertTTL"] != "72h" {
		t.Fatalf("configuration %+v, %v", config, err)
	}
	parsed, err := api.ParseConsulCAConfig(config.Config)
	if err != nil || parsed.IntermediateCertTTL != 8760*time.Hour {
		t.Errorf("read as %+v, %v", parsed, err)
	}
	config.Config["LeafCertTTL"] = "4h"
	if _, err := v.api.Connect().CASetConfig(config, nil); err != nil {
		t.Fatal(err)
	}
	leaf, _, err := v.api.Agent().ConnectCALeaf("web", nil)
	if err != nil || time.Until(leaf.ValidBefore) > 4*time.Hour {
		t.Errorf("leaf %+v, %v", leaf, err)
	}
	for text, change := range map[string]func(*api.CAConfig){
		`could not initialize provider: unknown CA provider "x"`: func(c *api.CAConfig) { c.Provider = "x" },
		"leaf cert TTL must be greater":                          func(c *api.CAConfig) { c.Config = map[string]any{"LeafCertTTL": "59m"} },
	} {
		bad := *config
		change(&bad)
		if _, err := v.api.Connect().CASetConfig(&bad, nil); err == nil || !strings.Contains(err.Error(), "500") || !strings.Contains(err.Error(), text) {
			t.Errorf("error %v, want %q", err, text)
		}
	}
	// A rotation wakes blocking queries for the roots and for the leaf.
	roots, meta, err := v.api.Agent().ConnectCARoots(nil)
	if err != nil {
		t.Fatal(err)
	}
	id := rotateRoot(t, v, map[string]any{"Provider": "consul", "Config": map[string]any{"PrivateKeyBits": 384}})
	fresh, _, err := v.api.Agent().ConnectCARoots(&api.QueryOptions{WaitIndex: meta.LastIndex, WaitTime: waitTimeout})
	if err != nil || fresh.ActiveRootID != id || id == roots.ActiveRootID || len(fresh.Roots) != 2 {
		t.Errorf("roots %+v, %v", fresh, err)
	}
	next, _, err := v.api.Agent().ConnectCALeaf("web", &api.QueryOptions{WaitIndex: leaf.ModifyIndex, WaitTime: waitTimeout})
	if err != nil || next.ModifyIndex <= leaf.ModifyIndex || strings.Count(next.CertPEM, "BEGIN CERTIFICATE") != 2 {
		t.Errorf("leaf %+v, %v", next, err)
	}
}

// mtlsProcess is a running instance of the command in ./mtls.
type mtlsProcess struct {
	cmd *exec.Cmd
	out *bufio.Reader
}

func startMTLSProcess(t *testing.T, binary string, args ...string) *mtlsProcess {
	t.Helper()
	m := &mtlsProcess{cmd: exec.Command(binary, args...)}
	m.cmd.Stderr = os.Stderr
	pipe, err := m.cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	m.out = bufio.NewReader(pipe)
	if err := m.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.cmd.Process.Kill() })
	return m
}

// expectLine waits for the next line of output and fails unless it is want.
func (m *mtlsProcess) expectLine(t *testing.T, want string) {
	t.Helper()
	if line, err := m.out.ReadString('\n'); err != nil || strings.TrimSpace(line) != want {
		t.Fatalf("the program printed %q (%v), want %q", line, err, want)
	}
}

// handshakeStats is what the process prints when it exits.
type handshakeStats struct {
	Handshakes, Failed int
	Errors             []string
	Issuers            map[string]bool
}

func (m *mtlsProcess) waitForStats(t *testing.T, stop bool) (c handshakeStats) {
	t.Helper()
	if stop {
		if err := m.cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
	}
	rest, err := io.ReadAll(m.out)
	if err != nil {
		t.Fatal(err)
	}
	if err := m.cmd.Wait(); err != nil {
		t.Fatalf("the program ends with %v: %s", err, rest)
	}
	if err := json.Unmarshal(rest[bytes.IndexByte(rest, '{'):], &c); err != nil {
		t.Fatalf("the program printed %s: %v", rest, err)
	}
	return c
}

func buildMTLSBinary(t *testing.T) string {
	t.Helper()
	binary := filepath.Join(t.TempDir(), "mtls")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", binary, "./mtls").CombinedOutput(); err != nil {
		t.Fatalf("build: %v\n%s", err, out)
	}
	return binary
}

// TestIntegrationOpenSSL verifies a leaf certificate with openssl and connects with it.
func TestIntegrationOpenSSL(t *testing.T) {
	openssl := testenv.RequireProgram(t, "openssl")
	w := agentsByRole(t)
	awaitActiveRoot(t, w[0])
	server, v := w[1], w[2]
	address := server.proc.Spec.Bind + ":9444"
	db := startMTLSProcess(t, buildMTLSBinary(t), "-agent", "http://"+server.proc.Spec.HTTPAddr(),
		"-service", "db", "-accept", "web", "-listen", address)
	db.expectLine(t, "listening")
	leaf, _, err := v.api.Agent().ConnectCALeaf("web", nil)
	if err != nil {
		t.Fatal(err)
	}
	roots, err := http.Get("http://" + v.proc.Spec.HTTPAddr() + "/v1/connect/ca/roots?pem=true")
	if err != nil {
		t.Fatal(err)
	}
	defer roots.Body.Close()
	chain, err := io.ReadAll(roots.Body)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	write := func(name string, data []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	certFile, keyFile, rootFile := write("leaf.pem", []byte(leaf.CertPEM)), write("leaf.key", []byte(leaf.PrivateKeyPEM)), write("roots.pem", chain)
	for _, c := range []struct {
		args []string
		want []string
	}{
		{[]string{"x509", "-in", certFile, "-noout", "-serial", "-dates", "-ext", "subjectAltName", "-dateopt", "iso_8601"}, []string{
			"serial=" + strings.ToUpper(strings.ReplaceAll(leaf.SerialNumber, ":", "")) + "\n", "URI:" + leaf.ServiceURI + "\n",
			"notAfter=" + leaf.ValidBefore.UTC().Format("2006-01-02 15:04:05Z"), "notBefore=" + leaf.ValidAfter.UTC().Format("2006-01-02 15:04:05Z"),
		}},
		{[]string{"verify", "-CAfile", rootFile, "-purpose", "sslclient", certFile}, []string{certFile + ": OK"}},
		{[]string{"s_client", "-connect", address, "-CAfile", rootFile, "-cert", certFile, "-key", keyFile, "-verify_return_error", "-ign_eof"}, []string{"Verify return code: 0 (ok)", "hello from db"}},
	} {
		ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
		out, err := exec.CommandContext(ctx, openssl, c.args...).CombinedOutput()
		cancel()
		for _, want := range c.want {
			if err != nil || !strings.Contains(string(out), want) {
				t.Errorf("openssl %s says (%v)\n%s\nwant %q", c.args[0], err, out, want)
			}
		}
	}
}

// TestMTLSDuringRootRotation runs one process next to a server and another next to the client agent. They connect to
// each other continuously while the root is rotated, and every handshake must succeed.
func TestMTLSDuringRootRotation(t *testing.T) {
	w := agentsByRole(t)
	awaitActiveRoot(t, w[0])
	binary := buildMTLSBinary(t)
	server, client := w[1], w[2]
	address := server.proc.Spec.Bind + ":9443"
	db := startMTLSProcess(t, binary, "-agent", "http://"+server.proc.Spec.HTTPAddr(), "-service", "db", "-accept", "web", "-listen", address)
	db.expectLine(t, "listening")
	web := startMTLSProcess(t, binary, "-agent", "http://"+client.proc.Spec.HTTPAddr(), "-service", "web", "-accept", "db", "-dial", address)
	// Before the next rotation, each side must have seen a peer certificate signed by the current root.
	connected := func(root int) {
		line := fmt.Sprint("connected with root ", root)
		web.expectLine(t, line)
		db.expectLine(t, line)
	}
	connected(1)
	for i, config := range []map[string]any{{}, {"PrivateKeyType": "rsa"}, {"PrivateKeyBits": 384}} {
		rotateRoot(t, w[0], map[string]any{"Provider": "consul", "Config": config, "Rotate": true})
		key := activeRootKeyID(t, w[0])
		for service, v := range map[string]*testAgent{"db": server, "web": client} {
			eventually(t, service+" has a certificate of the new root", func() error {
				leaf, _, err := v.api.Agent().ConnectCALeaf(service, nil)
				if err != nil {
					return err
				}
				block, _ := pem.Decode([]byte(leaf.CertPEM))
				cert, err := x509.ParseCertificate(block.Bytes)
				if err == nil && colonHex(cert.AuthorityKeyId) != key {
					err = fmt.Errorf("it is signed by %s, want %s", colonHex(cert.AuthorityKeyId), key)
				}
				return err
			})
		}
		connected(i + 2)
	}
	dialed, served := web.waitForStats(t, true), db.waitForStats(t, true)
	t.Logf("%d handshakes, %d failed, under %d roots", dialed.Handshakes, dialed.Failed, len(dialed.Issuers))
	if dialed.Failed != 0 || served.Failed != 0 {
		t.Errorf("dialled %+v, served %+v", dialed, served)
	}
	if len(dialed.Issuers) < 4 || len(served.Issuers) < 4 {
		t.Errorf("certificates of %d and %d roots were seen, want 4", len(dialed.Issuers), len(served.Issuers))
	}

	// Both the server and the client reject other services.
	db = startMTLSProcess(t, binary, "-agent", "http://"+server.proc.Spec.HTTPAddr(), "-service", "db", "-accept", "web", "-listen", address)
	db.expectLine(t, "listening")
	for _, who := range [][2]string{{"other", "db"}, {"web", "other"}} {
		m := startMTLSProcess(t, binary, "-agent", "http://"+client.proc.Spec.HTTPAddr(), "-service", who[0], "-accept", who[1], "-dial", address, "-times", "1", "-workers", "1")
		if c := m.waitForStats(t, false); c.Handshakes != 0 || c.Failed != 1 {
			t.Errorf("%v: %+v", who, c)
		}
	}
	if c := db.waitForStats(t, true); c.Handshakes != 0 || c.Failed != 2 {
		t.Errorf("the server counted %+v", c)
	}
}

func activeRootKeyID(t *testing.T, v *testAgent) string {
	t.Helper()
	roots, _, err := v.api.Connect().CARoots(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range roots.Roots {
		if block, _ := pem.Decode([]byte(r.RootCertPEM)); r.Active && block != nil {
			cert, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				t.Fatal(err)
			}
			return colonHex(cert.SubjectKeyId)
		}
	}
	t.Fatal("no root is active")
	return ""
}

func colonHex(b []byte) string {
	return strings.ReplaceAll(fmt.Sprintf("% x", b), " ", ":")
}

// TestPrivateKeysStaySecret configures a known private key, requests certificates and rotates the root, and
// then searches for every private key in all responses and logs of the agent.
func TestPrivateKeysStaySecret(t *testing.T) {
	v := shared.startDevAgent(t, map[string]any{"log_level": "TRACE", "enable_debug": true})
	roots := awaitActiveRoot(t, v)
	cert, planted := generateRootCA(t, roots.TrustDomain)
	rotateRoot(t, v, map[string]any{"Provider": "consul", "Config": map[string]any{"RootCert": cert, "PrivateKey": planted}})
	leaf, _, err := v.api.Agent().ConnectCALeaf("web", nil)
	if err != nil {
		t.Fatal(err)
	}
	secrets := map[string]string{"the root's": planted, "the leaf's": leaf.PrivateKeyPEM}
	var exposed bytes.Buffer
	for _, path := range []string{
		"/v1/connect/ca/configuration", "/v1/connect/ca/roots", "/v1/agent/connect/ca/roots", "/v1/agent/self", "/v1/agent/metrics", "/v1/agent/metrics?format=prometheus",
		"/v1/operator/raft/configuration", "/v1/operator/autopilot/state", "/v1/kv/?recurse", "/v1/catalog/nodes", "/debug/pprof/goroutine?debug=2", "/debug/pprof/cmdline",
	} {
		resp, err := http.Get("http://" + v.proc.Spec.HTTPAddr() + path)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := io.Copy(&exposed, resp.Body); err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
	}
	for _, body := range []map[string]any{
		{"Provider": "consul", "Config": map[string]any{"RootCert": cert + "x", "PrivateKey": planted}},
		{"Provider": "consul", "Config": map[string]any{"RootCert": planted, "PrivateKey": planted}},
		{"Provider": "consul", "Config": map[string]any{"PrivateKey": planted, "LeafCertTTL": "1s"}},
	} {
		if _, err := v.api.Raw().Write("/v1/connect/ca/configuration", body, nil, nil); err == nil {
			t.Error("accepted")
		} else {
			exposed.WriteString(err.Error())
		}
	}
	v.proc.Kill()
	log, err := os.ReadFile(filepath.Join(v.proc.Spec.Dir, "agent.log"))
	if err != nil || !bytes.Contains(log, []byte("signed certificate")) {
		t.Fatalf("the log does not contain the signing, %v", err)
	}
	exposed.Write(log)
	for whose, text := range secrets {
		for line := range strings.SplitSeq(strings.TrimSpace(text), "\n") {
			if len(line) >= 20 && !strings.HasPrefix(line, "-----") && strings.Contains(exposed.String(), line) {
				t.Errorf("%s private key is in a response or log", whose)
			}
		}
	}
}

// generateRootCA returns a root certificate for the trust domain and its private key, as PEM.
func generateRootCA(t *testing.T, domain string) (cert, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(77), Subject: pkix.Name{CommonName: "planted"}, URIs: []*url.URL{{Scheme: "spiffe", Host: domain}},
		BasicConstraintsValid: true, IsCA: true, KeyUsage: x509.KeyUsageCertSign, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(100000 * time.Hour),
		SubjectKeyId: []byte{1, 2, 3},
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	text, err := x509.MarshalECPrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	encode := func(kind string, b []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: b}))
	}
	return encode("CERTIFICATE", der), encode("EC PRIVATE KEY", text)
}
