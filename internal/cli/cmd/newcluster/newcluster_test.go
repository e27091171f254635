package newcluster

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
)

func runInitCommand(t *testing.T, args ...string) clitest.Result {
	t.Helper()
	return clitest.Do(t, NewCommand, clitest.Run{Args: append([]string{"init"}, args...)})
}

// createTestCluster creates a cluster and returns its directory and files.
func createTestCluster(t *testing.T, args ...string) (string, fileSet) {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "cluster")
	if got := runInitCommand(t, append(args, dir)...); got.Code != 0 {
		t.Fatalf("exit code %d: %s", got.Code, got.Err)
	}
	all, err := readFileSet(dir)
	if err != nil {
		t.Fatal(err)
	}
	return dir, all
}

func decodeJSON[T any](t *testing.T, text []byte) (v T) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%v in %s", err, text)
	}
	return v
}

func parseCertificate(t *testing.T, text []byte) *x509.Certificate {
	t.Helper()
	block, _ := pem.Decode(text)
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestFilesOfACluster(t *testing.T) {
	t.Parallel()
	_, all := createTestCluster(t, "-servers", "10.0.0.1,db=root@10.0.0.2,10.0.0.3", "-clients", "10.0.0.4", "-datacenter", "west")
	roots := x509.NewCertPool()
	roots.AddCert(parseCertificate(t, all[caCertFile]))
	var gossip []string
	agents := map[string]string{}
	for _, m := range []struct {
		name, address string
		server        bool
	}{{"server1", "10.0.0.1", true}, {"db", "10.0.0.2", true}, {"server2", "10.0.0.3", true}, {"client1", "10.0.0.4", false}} {
		dir := hostDir(m.name) + "/"
		set := decodeJSON[agentConfig](t, all[dir+configFile])
		if set.NodeName != m.name || set.BindAddr != m.address || set.Server != m.server || set.Datacenter != "west" || !slices.Equal(set.RetryJoin, []string{"10.0.0.1", "10.0.0.2", "10.0.0.3"}) {
			t.Errorf("%s: settings %+v", m.name, set)
		}
		if want := map[bool]int{true: 3}[m.server]; set.BootstrapExpect != want || set.Autopilot["min_quorum"] != want {
			t.Errorf("%s: bootstrap_expect %d and autopilot %v, want %d", m.name, set.BootstrapExpect, set.Autopilot, want)
		}
		cert := parseCertificate(t, all[dir+certFile])
		role := map[bool]certgen.Role{true: certgen.Server, false: certgen.Client}[m.server]
		for _, name := range []string{role.DNSName("west", domain), m.name, m.address, "localhost"} {
			if _, err := cert.Verify(x509.VerifyOptions{Roots: roots, DNSName: name}); err != nil {
				t.Errorf("%s: certificate: %v", m.name, err)
			}
		}
		if _, err := tls.X509KeyPair(all[dir+certFile], all[dir+keyFile]); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}
		s := decodeJSON[agentSecretConfig](t, all[dir+secretsFile])
		gossip = append(gossip, s.Encrypt)
		agents[m.name] = s.ACL.Tokens.Agent
		if has := s.ACL.Tokens.InitialManagement != ""; has != m.server {
			t.Errorf("%s has the management token: %t, want %t", m.name, has, m.server)
		}
	}
	if n := len(slices.Compact(gossip)); n != 1 {
		t.Errorf("%d gossip keys, want 1", n)
	}
	first := decodeJSON[agentSecretConfig](t, all[hostDir("server1")+"/"+secretsFile])
	if d := cmp.Diff(first.ACL.Tokens.InitialAgents, agents); d != "" {
		t.Errorf("tokens that the servers create (- got), and those that the agents have (+ want):\n%s", d)
	}
	if got, want := string(all[managementTokenFile]), first.ACL.Tokens.InitialManagement+"\n"; got != want {
		t.Errorf("%s contains %q, want %q", managementTokenFile, got, want)
	}
}

// TestSecretsAreMarked checks that only files that are marked as secret, and readable only by their owner, contain one.
func TestSecretsAreMarked(t *testing.T) {
	t.Parallel()
	dir, all := createTestCluster(t, "-servers", "10.0.0.1", "-clients", "10.0.0.2", "-prometheus")
	s := decodeJSON[agentSecretConfig](t, all[hostDir("server1")+"/"+secretsFile])
	hidden := []string{"PRIVATE KEY", s.Encrypt, s.ACL.Tokens.InitialManagement, s.ACL.Tokens.InitialPrometheus}
	for _, token := range s.ACL.Tokens.InitialAgents {
		hidden = append(hidden, token)
	}
	for name, text := range all {
		info, err := os.Stat(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		secret := slices.ContainsFunc(hidden, func(h string) bool { return strings.Contains(string(text), h) })
		if marked := strings.Contains(name, "secret") || strings.HasSuffix(name, "-key.pem"); marked != secret {
			t.Errorf("%s: contains a secret: %t, is marked: %t", name, secret, marked)
		}
		if private := info.Mode()&0o077 == 0; private != secret {
			t.Errorf("%s: contains a secret: %t, has the mode %v", name, secret, info.Mode())
		}
	}
	if info, err := os.Stat(dir); err != nil || info.Mode().Perm() != 0o700 {
		t.Errorf("mode of the directory: %v, %v, want 0700", info.Mode(), err)
	}
}

func TestRenewedCertificates(t *testing.T) {
	t.Parallel()
	dir, before := createTestCluster(t, "-servers", "10.0.0.1", "-clients", "10.0.0.2")
	if got := runInitCommand(t, "-renew", dir); got.Code != 0 {
		t.Fatal(got.Err)
	}
	after, err := readFileSet(dir)
	if err != nil {
		t.Fatal(err)
	}
	var changed []string
	for name := range before {
		if !bytes.Equal(before[name], after[name]) {
			changed = append(changed, name)
		}
	}
	slices.Sort(changed)
	want := []string{"machines/client1/" + keyFile, "machines/client1/" + certFile, "machines/server1/" + keyFile, "machines/server1/" + certFile}
	if d := cmp.Diff(changed, want); d != "" || len(before) != len(after) {
		t.Errorf("changed files (- got, + want):\n%s", d)
	}
}

func TestInvalidArguments(t *testing.T) {
	t.Parallel()
	full, _ := createTestCluster(t, "-servers", "10.0.0.1")
	for _, c := range []struct{ args, want string }{
		{"", "missing DIR argument"},
		{"x", "a cluster requires at least one server; pass one address"},
		{"-servers 10.0.0.1 10.0.0.2 x", "too many arguments; specify one directory, and pass hosts"},
		{"-servers 10.0.0.1 " + full, full + " is not empty. Nothing was written"},
		{"-servers 10.0.0.1,10.0.0.1 x", "-servers: server1 and server2 have the same address, 10.0.0.1"},
		{"-servers a=10.0.0.1 -clients a=10.0.0.2 x", "-clients: two hosts are named a"},
		{"-servers 10.0.0.1 -clients server=10.0.0.2 x", `-clients: the name "server" is reserved for servers`},
		{"-servers A=10.0.0.1 x", `-servers: invalid node name "A"`},
		{"-servers =10.0.0.1 x", `-servers: invalid node name ""`},
		{"-servers a=-oProxyCommand=x x", `-servers: invalid host "a=-oProxyCommand=x"`},
		{"-servers 10.0.0.1,, x", `-servers: invalid host ""`},
		{"-servers 0.0.0.0 x", "-servers: 0.0.0.0 is not a valid host address"},
		{"-servers 127.0.0.1 -clients 10.0.0.2 x", "other hosts cannot reach server1 at the loopback address 127.0.0.1"},
		{"-servers localhost x", "-servers: localhost resolves only to the local address "},
		{"-servers 10.0.0.1 -datacenter D_1 x", `-datacenter "D_1" is not valid in a certificate name`},
		{"-add " + full, "-add requires -clients or -servers"},
		{"-add -renew " + full, "-add, -join and -renew cannot be used together"},
		{"-add -clients 10.0.0.2 x", "x is not a cluster directory"},
		{"-add -clients server1=10.0.0.2 " + full, "-clients: the cluster already has a host named server1 with a different role"},
		{"-prometheus", "missing DIR argument"},
		{"-prometheus x", "x is not a cluster directory"},
		{"-prometheus -renew " + full, "-prometheus cannot be used with -add, -join or -renew"},
		{"-prometheus -datacenter west " + full, "a cluster requires at least one server"},
		{"-prometheus -servers 10.0.0.1 " + full, full + " is not empty. Nothing was written; to set up Prometheus"},
		{"-join x", "The invitation is invalid or truncated"},
		{"-renew -clients 10.0.0.2 " + full, "-renew applies to all hosts"},
	} {
		if got := runInitCommand(t, strings.Fields(c.args)...); got.Code != 1 || !strings.HasPrefix(got.Err, c.want) || got.Out != "" {
			t.Errorf("ctl init %s: exit code %d, %q, %q, want 1 and %q", c.args, got.Code, got.Out, got.Err, c.want)
		}
	}
	if _, err := os.Stat("x"); err == nil {
		t.Error("a failed command has written x")
	}
}

func TestEvenNumberOfServers(t *testing.T) {
	t.Parallel()
	got := runInitCommand(t, "-dry-run", "-servers", "10.0.0.1,10.0.0.2", "x")
	if want := "Warning: 2 servers have the same failure tolerance as 1."; !strings.HasPrefix(got.Err, want) || got.Code != 0 {
		t.Errorf("exit code %d, %q, want 0 and %q", got.Code, got.Err, want)
	}
	if want := "Dry run, nothing was changed. Would create the files for 2 servers in x\n"; got.Out != want {
		t.Errorf("output %q, want %q", got.Out, want)
	}
}

// TestOnlyServersOfTheCAAreTrusted connects to servers that present a server certificate, a client certificate, and one
// from another cluster.
func TestOnlyServersOfTheCAAreTrusted(t *testing.T) {
	t.Parallel()
	var cas [2]*certgen.CA
	for i := range cas {
		ca, err := certgen.NewCA(certgen.CAOptions{Validity: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		cas[i] = ca
	}
	for _, c := range []struct {
		name    string
		ca      *certgen.CA
		role    certgen.Role
		wantErr string
	}{
		{"a server", cas[0], certgen.Server, ""},
		{"a client", cas[0], certgen.Client, "the certificate is not a server certificate"},
		{"another cluster", cas[1], certgen.Server, "the certificate was not issued by the cluster CA"},
	} {
		cert, key, err := c.ca.Issue(certgen.Options{Role: c.role, Datacenter: "dc1", Domain: domain, Validity: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		pair, err := tls.X509KeyPair(slices.Concat(cert, c.ca.CertPEM), key)
		if err != nil {
			t.Fatal(err)
		}
		srv := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
		srv.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
		srv.Config.ErrorLog = nil
		srv.StartTLS()
		defer srv.Close()
		for _, known := range [][]*x509.Certificate{nil, {cas[0].Cert}} { // a new host's, and the operator's
			_, err = connectToAnyServer(t.Context(), []string{srv.URL}, pinnedCATLSConfig(sha256.Sum256(cas[0].Cert.Raw), known...), "secret")
			if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
				t.Errorf("%s: %v, want %q", c.name, err, c.wantErr)
			}
		}
	}
}

// TestInterruptedWrite checks that a killed command does not block the next one, and that a failed write leaves nothing
// behind.
func TestInterruptedWrite(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, tempPrefix+"1", "secret"), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := (fileSet{"a/b": nil, "a/b/c": nil}).writeToEmptyDir(dir); err == nil {
		t.Error("a file below a file was written")
	}
	if leftovers, err := os.ReadDir(dir); len(leftovers) > 0 || err != nil {
		t.Errorf("a failed write has left %v, %v", leftovers, err)
	}
	if err := os.MkdirAll(filepath.Join(dir, tempPrefix+"1", "secret"), 0o700); err != nil {
		t.Fatal(err)
	}
	if got := runInitCommand(t, "-servers", "10.0.0.1", dir); got.Code != 0 {
		t.Fatalf("exit code %d after an interrupted command: %s", got.Code, got.Err)
	}
	if leftovers, err := filepath.Glob(filepath.Join(dir, ".new-*")); len(leftovers) > 0 || err != nil {
		t.Errorf("%v are left, %v", leftovers, err)
	}
}

func TestFilesStayInTheDirectory(t *testing.T) {
	t.Parallel()
	for _, name := range []string{
		"../escaped", "../../escaped", "a/../../../escaped", "/escaped", "a/../b", "./a", "a/", "a//b", "..", ".", "",
		"a\x00b", "a\nb",
	} {
		parent := t.TempDir()
		if err := (fileSet{"name": nil, name: nil}).writeToEmptyDir(filepath.Join(parent, "above", "files")); err == nil {
			t.Errorf("write(%q) succeeded, want an error", name)
		}
		if written, err := readFileSet(parent); len(written) > 0 || err != nil {
			t.Errorf("write(%q) left %v, %v, want no files", name, written, err)
		}
	}
	dir, outside := t.TempDir(), t.TempDir()
	if err := os.Symlink(outside, filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	if err := (fileSet{"link/escaped": nil}).writeFilesToDir(dir); err == nil {
		t.Error("replace wrote through a symbolic link, want an error")
	}
}

// TestGossipKeyWhileAServerIsDown uses the responses of a three-server cluster with one server down, during a key
// rotation.
func TestGossipKeyWhileAServerIsDown(t *testing.T) {
	t.Parallel()
	agent := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/operator/keyring": {Status: http.StatusInternalServerError, Body: "WAN: the keys of 1 of 3 members are unknown: server1.dc1 (it did not answer)"},
		"GET /v1/operator/keyring?local-only=": {Body: `[{"WAN":false,"Datacenter":"dc1","Messages":{"server1":"its keys are unknown: it is failed"},` +
			`"Keys":{"new":4,"old":4},"PrimaryKeys":{"new":3,"old":1},"NumNodes":4}]`},
	})
	a := newAPIClient(client.Endpoint{URL: agent.URL, HTTP: http.DefaultClient}, "")
	if got, err := a.fetchGossipKey(t.Context()); got != "new" || err != nil {
		t.Errorf("gossip key %q, %v, want \"new\"", got, err)
	}
}

// TestAgentToken checks which existing token an added host gets.
func TestAgentToken(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, permissions, want string }{
		{"that of its node", `"NodeIdentities":[{"NodeName":"web","Datacenter":"dc1"}]`, "old"},
		{"not one with only the same description", `"Policies":[{"Name":"global-management"}]`, "new"},
		{"not that of another datacenter", `"NodeIdentities":[{"NodeName":"web","Datacenter":"dc2"}]`, "new"},
	} {
		agent := clitest.NewAgent(t, map[string]clitest.Response{
			"GET /v1/acl/tokens": {Body: `[{"SecretID":"old","Description":"Agent web",` + c.permissions + `}]`},
			"PUT /v1/acl/token":  {Body: `{"SecretID":"new"}`},
		})
		a := newAPIClient(client.Endpoint{URL: agent.URL, HTTP: http.DefaultClient}, "")
		if got, err := a.ensureAgentToken(t.Context(), "dc1", "web"); got != c.want || err != nil {
			t.Errorf("%s: token %q, %v, want %q", c.name, got, err, c.want)
		}
	}
}

func TestInvitationRoundTrip(t *testing.T) {
	t.Parallel()
	i := &invitation{hostName: "web", urls: []string{"https://10.0.0.1:8501", "https://[fd00::1]:8501"}}
	i.Key[3], i.ID[5], i.CAHash[7] = 1, 2, 3
	text := i.String()
	got, err := parseInvitation(text)
	if err != nil || got.invitationHeader != i.invitationHeader || got.hostName != i.hostName || !slices.Equal(got.urls, i.urls) {
		t.Errorf("%s = %+v, %v, want %+v", text, got, err, i)
	}
	for n := range text {
		if _, err := parseInvitation(text[:n]); err == nil {
			t.Errorf("the first %d characters are accepted", n)
		}
	}
}

func TestSystemdUnitMatchesPackaging(t *testing.T) {
	t.Parallel()
	packaged, err := os.ReadFile("../../../../scripts/packaging/ctl.service")
	if err != nil || !bytes.Equal(packaged, systemdUnit) {
		t.Errorf("ctl.service differs from scripts/packaging/ctl.service, %v: copy it", err)
	}
}

func TestInstallScriptPath(t *testing.T) {
	for dir, want := range map[string]string{".": "./install.sh", "my-cluster": "my-cluster/install.sh", "/a b": "'/a b/install.sh'"} {
		if got := quotedInstallScriptPath(dir); got != want {
			t.Errorf("the command for %q is %s, want %s", dir, got, want)
		}
	}
}
