package tlsconf

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// certDir is a directory with a CA and certificates.
type certDir struct {
	t   testing.TB
	dir string
	ca  *certgen.CA
}

func newCertDir(t testing.TB) *certDir {
	t.Helper()
	ca, err := certgen.NewCA(certgen.CAOptions{NotBefore: time.Now().Add(-1000 * time.Hour), Validity: 9000 * time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	f := &certDir{t, t.TempDir(), ca}
	f.writeFile("ca.pem", ca.CertPEM)
	f.issue("server", certgen.Options{Role: certgen.Server})
	f.issue("client", certgen.Options{Role: certgen.Client})
	return f
}

func (f *certDir) path(name string) string { return filepath.Join(f.dir, name) }

func (f *certDir) writeFile(name string, data []byte) string {
	f.t.Helper()
	// Replace the file atomically.
	tmp := f.path("." + name + ".tmp")
	if err := os.WriteFile(tmp, data, 0o600); err != nil {
		f.t.Fatal(err)
	}
	if err := os.Rename(tmp, f.path(name)); err != nil {
		f.t.Fatal(err)
	}
	return f.path(name)
}

// issue creates NAME.pem and NAME-key.pem.
func (f *certDir) issue(name string, o certgen.Options) {
	f.t.Helper()
	if o.Validity == 0 {
		o.Validity = time.Hour
	}
	if o.Datacenter == "" {
		o.Datacenter = "dc1"
	}
	o.Domain = "consul"
	c, k, err := f.ca.Issue(o)
	if err != nil {
		f.t.Fatal(err)
	}
	f.writeFile(name+"-key.pem", k)
	f.writeFile(name+".pem", c)
}

// TestClient checks the configuration for connections to applications other than agents.
func TestClient(t *testing.T) {
	f := newCertDir(t)
	s, err := New(Config{InternalRPC: f.settings("client"), Datacenter: "dc1"})
	if err != nil {
		t.Fatal(err)
	}
	first := s.ClientConfig()
	if len(first.Certificates) != 1 || first.RootCAs == nil || first.InsecureSkipVerify || first.MinVersion != tls.VersionTLS12 {
		t.Errorf("got %+v", first)
	}
	f.issue("client", certgen.Options{Role: certgen.Client})
	commit, err := s.PrepareReload(f.settings("client"), Settings{}, Settings{})
	if err != nil {
		t.Fatal(err)
	}
	commit()
	if second := s.ClientConfig(); bytes.Equal(second.Certificates[0].Certificate[0], first.Certificates[0].Certificate[0]) {
		t.Error("the old certificate after a reload")
	}
	without, err := New(Config{Datacenter: "dc1"})
	if err != nil {
		t.Fatal(err)
	}
	if c := without.ClientConfig(); len(c.Certificates) != 0 || c.RootCAs != nil {
		t.Errorf("without files: %+v", c)
	}
}

func (f *certDir) settings(name string) Settings {
	return Settings{
		CAFile: f.path("ca.pem"), CertFile: f.path(name + ".pem"), KeyFile: f.path(name + "-key.pem"),
		VerifyIncoming: true, VerifyOutgoing: true, VerifyServerHostname: true,
	}
}

func (f *certDir) config() Config {
	return Config{InternalRPC: f.settings("server"), HTTPS: f.settings("server"), Server: true, ServesHTTPS: true, Datacenter: "dc1", Domain: "consul."}
}

// logRecorder is a log that tests can read and wait for.
type logRecorder struct {
	mu   sync.Mutex
	text bytes.Buffer
	news chan struct{}
}

func newLogRecorder() (*logRecorder, *slog.Logger) {
	r := &logRecorder{news: make(chan struct{}, 1)}
	return r, slog.New(slog.NewTextHandler(r, nil))
}

func (r *logRecorder) Write(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	select {
	case r.news <- struct{}{}:
	default:
	}
	return r.text.Write(b)
}

func (r *logRecorder) String() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.text.String()
}

// waitFor waits until the log contains text.
func (r *logRecorder) waitFor(t *testing.T, text string) {
	t.Helper()
	late := time.NewTimer(time.Minute)
	defer late.Stop()
	for !strings.Contains(r.String(), text) {
		select {
		case <-r.news:
		case <-late.C:
			t.Fatalf("the log has no %q:\n%s", text, r)
		}
	}
}

func TestFilesThatCannotBeUsed(t *testing.T) {
	f := newCertDir(t)
	other := newCertDir(t)
	f.issue("old", certgen.Options{Role: certgen.Server, NotBefore: time.Now().Add(-2 * time.Hour)})
	f.issue("early", certgen.Options{Role: certgen.Server, NotBefore: time.Now().Add(time.Hour)})
	f.issue("dc2", certgen.Options{Role: certgen.Server, Datacenter: "dc2"})
	f.issue("cli", certgen.Options{Role: certgen.CLI})
	f.writeFile("empty.pem", nil)
	f.writeFile("text.pem", []byte("hello"))
	f.writeFile("locked-key.pem", []byte("-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n"))
	f.writeFile("broken.pem", []byte("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"))
	if err := os.MkdirAll(f.path("none"), 0o700); err != nil {
		t.Fatal(err)
	}
	set := func(change func(*Settings)) func(*Config) { return func(c *Config) { change(&c.InternalRPC) } }
	tests := []struct {
		name   string
		change func(*Config)
		want   []string // substrings of the error
	}{
		{"no such certificate", set(func(s *Settings) { s.CertFile = f.path("gone.pem") }), []string{"tls.internal_rpc.cert_file", "gone.pem", "no such file"}},
		{"no such key", set(func(s *Settings) { s.KeyFile = f.path("gone.pem") }), []string{"tls.internal_rpc.key_file", "gone.pem"}},
		{"no such authority", set(func(s *Settings) { s.CAFile = f.path("gone.pem") }), []string{"tls.internal_rpc.ca_file", "gone.pem"}},
		{"no such directory", set(func(s *Settings) { s.CAFile, s.CAPath = "", f.path("gone") }), []string{"tls.internal_rpc.ca_path", "gone"}},
		{"empty directory", set(func(s *Settings) { s.CAFile, s.CAPath = "", f.path("none") }), []string{"tls.internal_rpc.ca_path", "no files found in", "none; add"}},
		{"certificate without key", set(func(s *Settings) { s.KeyFile = "" }), []string{"cert_file is set", "key_file is not"}},
		{"key without certificate", set(func(s *Settings) { s.CertFile = "" }), []string{"key_file is set", "cert_file is not"}},
		{"empty file", set(func(s *Settings) { s.CertFile = f.path("empty.pem") }), []string{"empty.pem does not contain a PEM certificate", "the file is empty"}},
		{"not PEM", set(func(s *Settings) { s.CAFile = f.path("text.pem") }), []string{"text.pem does not contain a PEM certificate", "DER"}},
		{"files exchanged", set(func(s *Settings) { s.CertFile, s.KeyFile = s.KeyFile, s.CertFile }), []string{"server-key.pem does not contain a PEM certificate", "swapped"}},
		{"damaged certificate", set(func(s *Settings) { s.CertFile = f.path("broken.pem") }), []string{"broken.pem", "certificate 1 is corrupt"}},
		{"key behind a passphrase", set(func(s *Settings) { s.KeyFile = f.path("locked-key.pem") }), []string{"locked-key.pem", "passphrase"}},
		{"key of another", set(func(s *Settings) { s.KeyFile = f.path("client-key.pem") }), []string{"client-key.pem does not match the certificate", "server.pem"}},
		{"expired", set(func(s *Settings) { *s = f.settings("old") }), []string{"old.pem", "expired on"}},
		{"not yet valid", set(func(s *Settings) { *s = f.settings("early") }), []string{"early.pem", "is not valid until"}},
		{"wrong host", set(func(s *Settings) { *s = f.settings("dc2") }), []string{"dc2.pem", "requires a server certificate for server.dc1.consul", "ctl tls cert create -server -dc dc1 -domain consul"}},
		{"wrong role", set(func(s *Settings) { *s = f.settings("client") }), []string{"client.pem", "requires a server certificate for server.dc1.consul"}},
		{"not for a TLS server", set(func(s *Settings) { *s = f.settings("cli") }), []string{"cli.pem", "lacks the TLS server authentication"}},
		{"nothing to verify with", set(func(s *Settings) { s.CAFile = "" }), []string{"tls.internal_rpc.verify_incoming", "set ca_file or ca_path"}},
		{"nobody could connect", set(func(s *Settings) { s.CertFile, s.KeyFile = "", "" }), []string{"verify_incoming requires a server certificate", "no agent can connect"}},
		{"nothing to verify servers with", func(c *Config) { c.Server = false; c.InternalRPC.CAFile = "" }, []string{"verify_outgoing requires a CA", "set ca_file or ca_path"}},
		{"nothing to verify servers' names with", func(c *Config) {
			c.Server = false
			c.InternalRPC.CAFile, c.InternalRPC.VerifyOutgoing = "", false
		}, []string{"tls.internal_rpc.verify_server_hostname requires a CA", "set ca_file or ca_path"}},
		{"nothing to verify servers with that give certificates", func(c *Config) {
			c.Server, c.AutoEncrypt, c.InternalRPC = false, true, Settings{}
		}, []string{"auto_encrypt.tls requires a CA", "set ca_file or ca_path"}},
		{"HTTPS without a certificate", func(c *Config) { c.HTTPS.CertFile, c.HTTPS.KeyFile = "", "" }, []string{"ports.https", "no certificate", "cert_file and key_file in tls.https"}},
		{"HTTPS with nothing to verify with", func(c *Config) { c.HTTPS.CAFile = "" }, []string{"tls.https.verify_incoming"}},
		{"HTTPS files", func(c *Config) { c.HTTPS = other.settings("gone") }, []string{"tls.https.cert_file", "gone.pem"}},
		{"signing without a certificate", func(c *Config) { c.SignsCerts = true; c.InternalRPC = Settings{} }, []string{"auto_encrypt.allow_tls"}},
		{"TLS version", set(func(s *Settings) { s.MinVersion = "TLSv9" }), []string{"tls.internal_rpc.tls_min_version", `"TLSv9"`, "TLSv1_3"}},
		{"cipher suite", set(func(s *Settings) { s.CipherSuites = "NONE" }), []string{"tls.internal_rpc.tls_cipher_suites", `"NONE"`}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			c := f.config()
			tt.change(&c)
			_, err := New(c)
			if err == nil {
				t.Fatal("accepted")
			}
			for _, want := range tt.want {
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%q is not in: %v", want, err)
				}
			}
		})
	}
	if _, err := New(f.config()); err != nil {
		t.Errorf("the right files: %v", err)
	}
}

func TestUnreadableFile(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Log("root reads everything: only the text is checked")
		err := loader{name: "tls.https"}.wrapReadError("key_file", &os.PathError{Op: "open", Path: "x", Err: os.ErrPermission})
		if !strings.Contains(err.Error(), "make the file readable by the user that runs the agent") {
			t.Error(err)
		}
		return
	}
	f := newCertDir(t)
	if err := os.Chmod(f.path("server-key.pem"), 0); err != nil {
		t.Fatal(err)
	}
	if _, err := New(f.config()); err == nil || !strings.Contains(err.Error(), "make the file readable by the user that runs the agent") {
		t.Errorf("got %v", err)
	}
}

func TestForeignCertificateIsWarnedOf(t *testing.T) {
	f, other := newCertDir(t), newCertDir(t)
	r, log := newLogRecorder()
	c := f.config()
	c.Logger = log
	c.InternalRPC.CAFile = other.path("ca.pem")
	if _, err := New(c); err != nil {
		t.Fatal(err)
	}
	r.waitFor(t, "is not signed by the configured CA")
}

// runHandshake makes one TLS connection from client to server. It returns the error of each side and the
// serial number of the server's certificate.
func runHandshake(t *testing.T, server, client *tls.Config) (serial string, resumed bool, serverErr, clientErr error) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0") // a pipe has no buffer, so both sides would block while they write
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	b, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer b.Close()
	a, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	for _, c := range []net.Conn{a, b} {
		if err := c.SetDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
	}
	done := make(chan error, 1)
	go func() {
		s := tls.Server(a, server)
		err := s.Handshake()
		if err == nil {
			_, err = s.Write([]byte("x")) // the session tickets arrive with it
		}
		done <- err
		a.Close()
	}()
	c := tls.Client(b, client)
	clientErr = c.Handshake()
	if clientErr == nil {
		_, clientErr = io.ReadFull(c, make([]byte, 1))
	}
	b.Close()
	serverErr = <-done
	if st := c.ConnectionState(); len(st.PeerCertificates) > 0 {
		serial, resumed = st.PeerCertificates[0].SerialNumber.String(), st.DidResume
	}
	return serial, resumed, serverErr, clientErr
}

func (s *Store) outgoingForTest(protocol string) *tls.Config {
	return s.current.Load().outgoing[protocol]
}

func TestReloadIsAtomic(t *testing.T) {
	f := newCertDir(t)
	s, err := New(f.config())
	if err != nil {
		t.Fatal(err)
	}
	first, resumed, serverErr, clientErr := runHandshake(t, s.IncomingConfig(), s.outgoingForTest(ProtocolRPC))
	if serverErr != nil || clientErr != nil || resumed {
		t.Fatal(serverErr, clientErr, resumed)
	}
	if _, resumed, _, err := runHandshake(t, s.IncomingConfig(), s.outgoingForTest(ProtocolRPC)); err != nil || !resumed {
		t.Errorf("the second connection is resumed: %v, %v", resumed, err)
	}
	f.writeFile("server.pem", []byte("broken"))
	if _, err := s.PrepareReload(f.settings("server"), f.settings("server"), Settings{}); err == nil || !strings.Contains(err.Error(), "server.pem") {
		t.Errorf("got %v", err)
	}
	if serial, _, _, err := runHandshake(t, s.IncomingConfig(), s.outgoingForTest(ProtocolRPC)); err != nil || serial != first {
		t.Errorf("a bad file changed what is in force: %v", err)
	}
	f.issue("server", certgen.Options{Role: certgen.Server})
	commit, err := s.PrepareReload(f.settings("server"), f.settings("server"), Settings{})
	if err != nil {
		t.Fatal(err)
	}
	if serial, _, _, _ := runHandshake(t, s.IncomingConfig(), s.outgoingForTest(ProtocolRPC)); serial != first {
		t.Error("in force before the commit")
	}
	commit()
	second, resumed, _, err := runHandshake(t, s.IncomingConfig(), s.outgoingForTest(ProtocolRPC))
	if err != nil || second == first || resumed {
		t.Errorf("after the commit: serial %s and %s, resumed %v, %v", first, second, resumed, err)
	}
	for name, change := range map[string]func(*Settings){
		"on": func(s *Settings) { s.CertFile, s.KeyFile = "", "" },
		"CA": func(s *Settings) { s.CAFile = "" },
	} {
		set := f.settings("server")
		change(&set)
		if _, err := s.PrepareReload(set, f.settings("server"), Settings{}); err == nil || !strings.Contains(err.Error(), "restart") {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// runStore runs s until the test ends.
func runStore(t *testing.T, s *Store) {
	t.Helper()
	ready, done := make(chan struct{}), make(chan error, 1)
	go func() { done <- s.Run(t.Context(), func() { close(ready) }) }()
	<-ready
	t.Cleanup(func() {
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestChangedFilesAreNoticed(t *testing.T) {
	for name, replace := range map[string]func(*certDir){
		"renamed into place": func(f *certDir) { f.issue("server", certgen.Options{Role: certgen.Server}) },
		"written in place": func(f *certDir) {
			c, k, err := f.ca.Issue(certgen.Options{Role: certgen.Server, Datacenter: "dc1", Domain: "consul", Validity: time.Hour})
			if err != nil {
				f.t.Fatal(err)
			}
			for name, data := range map[string][]byte{"server-key.pem": k, "server.pem": c} {
				if err := os.WriteFile(f.path(name), data, 0o600); err != nil {
					f.t.Fatal(err)
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newCertDir(t)
			r, log := newLogRecorder()
			c := f.config()
			c.Logger = log
			s, err := New(c)
			if err != nil {
				t.Fatal(err)
			}
			runStore(t, s)
			before, _, _, _ := runHandshake(t, s.IncomingConfig(), s.outgoingForTest(ProtocolRPC))
			replace(f)
			r.waitFor(t, "loaded certificate")
			if after, _, _, err := runHandshake(t, s.IncomingConfig(), s.outgoingForTest(ProtocolRPC)); err != nil || after == before {
				t.Errorf("the old certificate is presented: %v", err)
			}
			good, err := os.ReadFile(f.path("server.pem"))
			if err != nil {
				t.Fatal(err)
			}
			f.writeFile("server.pem", []byte("broken"))
			r.waitFor(t, "still using the previous certificates")
			if _, _, _, err := runHandshake(t, s.IncomingConfig(), s.outgoingForTest(ProtocolRPC)); err != nil {
				t.Errorf("after a bad file: %v", err)
			}
			if !strings.Contains(r.String(), "server.pem does not contain a PEM certificate") {
				t.Errorf("the log does not say what is wrong:\n%s", r)
			}
			f.writeFile("server.pem", good)
			r.waitFor(t, "are valid again")
		})
	}
}

// TestSwappedDirectoryIsNoticed has files that are links into a directory, which is a link itself
// and is replaced, as orchestrators do.
func TestSwappedDirectoryIsNoticed(t *testing.T) {
	f := newCertDir(t)
	mount := t.TempDir()
	link := func(target, name string) {
		tmp := filepath.Join(mount, ".tmp")
		if err := os.Symlink(target, tmp); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(tmp, filepath.Join(mount, name)); err != nil {
			t.Fatal(err)
		}
	}
	version := func(name string) {
		dir := filepath.Join(mount, name)
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		f.issue("server", certgen.Options{Role: certgen.Server})
		for _, file := range []string{"ca.pem", "server.pem", "server-key.pem"} {
			data, err := os.ReadFile(f.path(file))
			if err != nil {
				t.Fatal(err)
			}
			if err := os.WriteFile(filepath.Join(dir, file), data, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	version("..1")
	link("..1", "..data")
	for _, file := range []string{"ca.pem", "server.pem", "server-key.pem"} {
		link(filepath.Join("..data", file), file)
	}
	r, log := newLogRecorder()
	set := Settings{
		CAFile: filepath.Join(mount, "ca.pem"), CertFile: filepath.Join(mount, "server.pem"), KeyFile: filepath.Join(mount, "server-key.pem"),
		VerifyIncoming: true, VerifyOutgoing: true,
	}
	s, err := New(Config{InternalRPC: set, Server: true, Datacenter: "dc1", Domain: "consul", Logger: log})
	if err != nil {
		t.Fatal(err)
	}
	runStore(t, s)
	before, _, _, _ := runHandshake(t, s.IncomingConfig(), s.outgoingForTest(ProtocolRPC))
	version("..2")
	link("..2", "..data")
	r.waitFor(t, "loaded certificate")
	if after, _, _, err := runHandshake(t, s.IncomingConfig(), s.outgoingForTest(ProtocolRPC)); err != nil || after == before {
		t.Errorf("the old certificate is presented: %v", err)
	}
}

func TestExpiryIsWarnedOf(t *testing.T) {
	const dayLong = 24 * time.Hour
	for name, c := range map[string]struct {
		life, left time.Duration
		want       string // "" is no line
	}{
		"a year, 31 days left":     {365 * dayLong, 31 * dayLong, ""},
		"a year, 29 days left":     {365 * dayLong, 29 * dayLong, "expires soon"},
		"three days, two left":     {3 * dayLong, 2 * dayLong, ""},
		"three days, an hour left": {3 * dayLong, time.Hour, "expires soon"},
		"over":                     {3 * dayLong, -time.Hour, "has expired"},
	} {
		t.Run(name, func(t *testing.T) {
			f := newCertDir(t)
			now := time.Now()
			f.issue("server", certgen.Options{Role: certgen.Server, NotBefore: now, Validity: c.life})
			r, log := newLogRecorder()
			conf := f.config()
			conf.Logger, conf.Now = log, func() time.Time { return now.Add(time.Minute) }
			s, err := New(conf)
			if err != nil {
				t.Fatal(err)
			}
			if at, ok := s.EarliestExpiry(); !ok || at.Sub(now).Round(time.Minute) != c.life {
				t.Errorf("expires %v", at)
			}
			s.cfg.Now = func() time.Time { return now.Add(c.life - c.left) }
			s.warnIfExpiring()
			if got := r.String(); (c.want == "") != (got == "") || !strings.Contains(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestPrivateKeyIsNeverLogged(t *testing.T) {
	f := newCertDir(t)
	r, log := newLogRecorder()
	c := f.config()
	c.Logger = log
	s, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	key, err := os.ReadFile(f.path("server-key.pem"))
	if err != nil {
		t.Fatal(err)
	}
	body := strings.Split(string(key), "\n")[1]
	for _, data := range [][]byte{key, bytes.ToLower(key), append([]byte("junk"), key...), key[:len(key)/2]} {
		f.writeFile("server-key.pem", data)
		_, err := s.PrepareReload(f.settings("server"), f.settings("server"), Settings{})
		s.reloadFiles()
		if text := r.String(); strings.Contains(text, body) || err != nil && strings.Contains(err.Error(), body) {
			t.Errorf("the key is in %q, %v", text, err)
		}
	}
}

// issueAutoEncryptCert issues a certificate as the cluster's built-in CA does.
func issueAutoEncryptCert(t *testing.T, ca *certgen.CA, uri string, dns ...string) *tls.Certificate {
	t.Helper()
	pair, err := ca.IssueURI(uri, dns, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

// TestAutoEncryptCertificates checks that a certificate from the cluster's CA identifies a client agent, and never a
// server, whatever names it contains.
func TestAutoEncryptCertificates(t *testing.T) {
	f := newCertDir(t)
	c := f.config()
	c.SignsCerts = true
	server, err := New(c)
	if err != nil {
		t.Fatal(err)
	}
	cluster, err := certgen.NewCA(certgen.CAOptions{Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	agentURI := "spiffe://x.consul/agent/client/dc/dc1/id/abc"
	cc := Config{InternalRPC: Settings{CAFile: f.path("ca.pem"), VerifyServerHostname: true}, AutoEncrypt: true, Datacenter: "dc1", Domain: "consul"}
	client, err := New(cc)
	if err != nil {
		t.Fatal(err)
	}
	clusterCAs := []*x509.Certificate{cluster.Cert}
	client.SetAutoEncryptCert(issueAutoEncryptCert(t, cluster, agentURI), clusterCAs)
	if _, _, serverErr, _ := runHandshake(t, server.IncomingConfig(), client.outgoingForTest(ProtocolRPC)); serverErr == nil {
		t.Error("accepted before the authority was trusted")
	}
	server.SetClusterCAs(clusterCAs)
	if _, _, serverErr, clientErr := runHandshake(t, server.IncomingConfig(), client.outgoingForTest(ProtocolRPC)); serverErr != nil || clientErr != nil {
		t.Errorf("an agent's certificate: %v, %v", serverErr, clientErr)
	}
	if _, _, serverErr, clientErr := runHandshake(t, server.IncomingConfig(), client.outgoingForTest(ProtocolSign)); serverErr != nil || clientErr != nil {
		t.Errorf("asking for a certificate: %v, %v", serverErr, clientErr)
	}
	client.SetAutoEncryptCert(issueAutoEncryptCert(t, cluster, "spiffe://x.consul/ns/default/dc/dc1/svc/web"), clusterCAs)
	if _, _, serverErr, _ := runHandshake(t, server.IncomingConfig(), client.outgoingForTest(ProtocolRPC)); serverErr == nil || !strings.Contains(ExplainError(serverErr).Error(), "to a service, not to an agent") {
		t.Errorf("a service's certificate: %v", serverErr)
	}
	client.SetAutoEncryptCert(issueAutoEncryptCert(t, cluster, agentURI, "server.dc1.consul"), clusterCAs)
	if _, _, serverErr, _ := runHandshake(t, server.IncomingConfig(), client.outgoingForTest(ProtocolRaft)); serverErr == nil || !strings.Contains(ExplainError(serverErr).Error(), "only servers can participate in Raft") {
		t.Errorf("a client agent under the name of a server, in Raft: %v", serverErr)
	}
	// The same certificate on the accepting side.
	fake := issueAutoEncryptCert(t, cluster, agentURI, "server.dc1.consul")
	_, _, _, clientErr := runHandshake(t, &tls.Config{Certificates: []tls.Certificate{*fake}, NextProtos: []string{ProtocolRPC}}, client.outgoingForTest(ProtocolRPC))
	if clientErr == nil || !strings.Contains(clientErr.Error(), "cannot act as a server") {
		t.Errorf("a client agent that answers as a server: %v", clientErr)
	}
	if server.Peer(nil).Server {
		t.Error("plain text makes a server where a role is demanded")
	}
}

// TestFileCACanBeClusterCA uses the CA from the agents' files as the cluster's root.
func TestFileCACanBeClusterCA(t *testing.T) {
	for name, autoEncrypt := range map[string]bool{"with auto_encrypt": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			f := newCertDir(t)
			s, err := New(f.config())
			if err != nil {
				t.Fatal(err)
			}
			if autoEncrypt {
				s.SetClusterCAs([]*x509.Certificate{f.ca.Cert})
			}
			for _, protocol := range []string{ProtocolRaft, ProtocolRPC} {
				if _, _, serverErr, clientErr := runHandshake(t, s.IncomingConfig(), s.outgoingForTest(protocol)); serverErr != nil || clientErr != nil {
					t.Errorf("the certificate of a file, %s: %v, %v", protocol, serverErr, clientErr)
				}
			}
			for _, c := range []struct{ uri, protocol, want string }{
				{"spiffe://x.consul/ns/default/dc/dc1/svc/web", ProtocolRPC, "to a service, not to an agent"},
				{"spiffe://x.consul/ns/default/dc/dc1/svc/web", ProtocolRaft, "to a service, not to an agent"},
				{"spiffe://x.consul/agent/client/dc/dc1/id/abc", ProtocolRaft, "only servers can participate in Raft"},
			} {
				pair := issueAutoEncryptCert(t, f.ca, c.uri, "server.dc1.consul")
				bad := s.outgoingForTest(c.protocol).Clone()
				bad.ClientSessionCache = nil // without the session of the previous certificate
				bad.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return pair, nil }
				if _, _, serverErr, _ := runHandshake(t, s.IncomingConfig(), bad); serverErr == nil || !strings.Contains(ExplainError(serverErr).Error(), c.want) {
					t.Errorf("%s in %s: %v, want %q", c.uri, c.protocol, serverErr, c.want)
				}
			}
		})
	}
}

func TestFailureLogIsRateLimited(t *testing.T) {
	r, log := newLogRecorder()
	j := NewFailureLog(log)
	for range 1000 {
		j.Log("refused", "10.0.0.1:1", io.EOF)
	}
	if n := strings.Count(r.String(), "\n"); n < 10 || n > 40 {
		t.Errorf("%d lines of 1000", n)
	}
}

// TestStdlibErrorsAreExplained compares the messages that describeVerifyFailure matches with those of the standard
// library.
func TestStdlibErrorsAreExplained(t *testing.T) {
	f := newCertDir(t)
	cert := func(file string) *x509.Certificate {
		data, err := os.ReadFile(f.path(file))
		if err != nil {
			t.Fatal(err)
		}
		certs, err := parsePEMCerts(data)
		if err != nil {
			t.Fatal(err)
		}
		return certs[0]
	}
	f.issue("cli", certgen.Options{Role: certgen.CLI})
	own, cli := cert("server.pem"), cert("cli.pem")
	roots, none := x509.NewCertPool(), x509.NewCertPool()
	roots.AddCert(f.ca.Cert)
	at := time.Now()
	for _, c := range []struct {
		name  string
		leaf  *x509.Certificate
		roots *x509.CertPool
		now   time.Time
		want  string
	}{
		{"another authority", own, none, at, "the remote certificate is signed by a CA that this agent does not trust; check ca_file"},
		{"expired", own, roots, own.NotAfter.Add(time.Hour), "the remote certificate expired on " + formatTimestamp(own.NotAfter)},
		{"not yet valid", own, roots, own.NotBefore.Add(-time.Hour), "the remote certificate is not valid until " + formatTimestamp(own.NotBefore) + "; check that the clocks are in sync"},
		{"for another side", cli, roots, at, "the remote certificate lacks the extended key usage required for its side of the connection"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := c.leaf.Verify(x509.VerifyOptions{Roots: c.roots, CurrentTime: c.now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}})
			text := errors.New((&tls.CertificateVerificationError{Err: err}).Error())
			if got := ExplainError(text).Error(); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
