package tls

import (
	"crypto/tls"
	"encoding/json"
	"net"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// runOpenSSL runs openssl in the test's working directory.
func runOpenSSL(t *testing.T, args ...string) string {
	t.Helper()
	path := testenv.RequireProgram(t, "openssl")
	cmd := exec.CommandContext(t.Context(), path, args...)
	cmd.Stdin = strings.NewReader("")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("openssl %q: %v\n%s", args, err, out)
	}
	return string(out)
}

// inspectFirstCert returns ctl's description of the first certificate of source.
func inspectFirstCert(t *testing.T, source string, args ...string) (Finding, certgen.Description) {
	t.Helper()
	var found []Finding
	got := mustRunTLS(t, append([]string{"inspect", "-format=json"}, append(args, source)...)...)
	if err := json.Unmarshal([]byte(got.Out), &found); err != nil || len(found) != 1 || len(found[0].Certificates) == 0 {
		t.Fatalf("%s: %v\n%s", source, err, got.Out)
	}
	return found[0], found[0].Certificates[0]
}

// normalizeText removes formatting differences between openssl and ctl from text.
func normalizeText(text string) string {
	return strings.ToLower(strings.NewReplacer(":", "", " ", "", "\n", "").Replace(text))
}

// TestIntegrationOpenSSLAgrees compares ctl's and openssl's descriptions of every certificate that ctl
// creates, and verifies them with openssl.
func TestIntegrationOpenSSLAgrees(t *testing.T) {
	t.Chdir(t.TempDir())
	mustRunTLS(t, "ca", "create")
	mustRunTLS(t, "cert", "create", "-server", "-node", "n7", "-additional-dnsname", "more.example.com", "-additional-ipaddress", "10.1.2.3")
	mustRunTLS(t, "cert", "create", "-client")
	mustRunTLS(t, "cert", "create", "-cli")
	for _, file := range []string{"consul-agent-ca.pem", "dc1-server-consul-0.pem", "dc1-client-consul-0.pem", "dc1-cli-consul-0.pem"} {
		t.Run(file, func(t *testing.T) {
			_, d := inspectFirstCert(t, file)
			text := normalizeText(runOpenSSL(t, "x509", "-in", file, "-noout", "-serial", "-fingerprint", "-sha256"))
			for _, want := range []string{"serial=" + normalizeText(d.Serial), "fingerprint=" + normalizeText(d.Fingerprint)} {
				if !strings.Contains(strings.ReplaceAll(text, "serial=0", "serial="), strings.ReplaceAll(want, "serial=0", "serial=")) {
					t.Errorf("openssl reports %s, ctl %s", text, want)
				}
			}
			dates := runOpenSSL(t, "x509", "-in", file, "-noout", "-dates", "-dateopt", "iso_8601")
			for name, at := range map[string]time.Time{"notBefore=": d.NotBefore, "notAfter=": d.NotAfter} {
				if want := name + at.Format("2006-01-02 15:04:05Z"); !strings.Contains(dates, want) {
					t.Errorf("openssl reports %s, ctl %s", dates, want)
				}
			}
			names := runOpenSSL(t, "x509", "-in", file, "-noout", "-text")
			for _, name := range d.DNSNames {
				if !strings.Contains(names, "DNS:"+name) {
					t.Errorf("openssl does not know the name %s", name)
				}
			}
			if n := strings.Count(names, "DNS:"); n != len(d.DNSNames) {
				t.Errorf("openssl counts %d names, ctl %q", n, d.DNSNames)
			}
			for _, ip := range d.IPAddresses {
				if !strings.Contains(names, "IP Address:"+ip) {
					t.Errorf("openssl does not know the address %s", ip)
				}
			}
			for usage, word := range map[string]string{"server": "TLS Web Server Authentication", "client": "TLS Web Client Authentication"} {
				has := false
				for _, u := range d.Usages {
					has = has || u == usage
				}
				if has != strings.Contains(names, word) {
					t.Errorf("ctl: usage %s is %v, openssl reports the opposite", usage, has)
				}
			}
			if d.CA != strings.Contains(names, "CA:TRUE") {
				t.Errorf("ctl: an authority is %v, openssl reports the opposite", d.CA)
			}
			if got := runOpenSSL(t, "verify", "-CAfile", "consul-agent-ca.pem", file); got != file+": OK\n" {
				t.Errorf("openssl verify: %s", got)
			}
		})
	}
}

// TestIntegrationOpenSSLAgreesAboutAPort inspects a running server with both.
func TestIntegrationOpenSSLAgreesAboutAPort(t *testing.T) {
	t.Chdir(t.TempDir())
	mustRunTLS(t, "ca", "create")
	mustRunTLS(t, "cert", "create", "-server")
	cert, err := tls.LoadX509KeyPair("dc1-server-consul-0.pem", "dc1-server-consul-0-key.pem")
	if err != nil {
		t.Fatal(err)
	}
	l, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12})
	if err != nil {
		t.Fatal(err)
	}
	served := make(chan struct{})
	go func() {
		defer close(served)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_ = c.(*tls.Conn).HandshakeContext(t.Context()) // the client may disconnect early
			c.Close()
		}
	}()
	defer func() { l.Close(); <-served }()
	address := l.Addr().(*net.TCPAddr).String()
	output := runOpenSSL(t, "s_client", "-connect", address, "-CAfile", "consul-agent-ca.pem", "-servername", "server.dc1.consul", "-verify_hostname", "server.dc1.consul", "-verify_return_error")
	if !strings.Contains(output, "Verification: OK") || !strings.Contains(output, "Verified peername: server.dc1.consul") {
		t.Errorf("openssl s_client:\n%s", output)
	}
	finding, d := inspectFirstCert(t, address, "-ca-file", "consul-agent-ca.pem", "-tls-server-name", "server.dc1.consul")
	if len(finding.Problems) != 0 {
		t.Errorf("ctl finds %q", finding.Problems)
	}
	if _, file := inspectFirstCert(t, "dc1-server-consul-0.pem"); d.Fingerprint != file.Fingerprint {
		t.Errorf("ctl sees %s at the port, %s in the file", d.Fingerprint, file.Fingerprint)
	}
	if !strings.Contains(finding.Connection, "1.3") || !strings.Contains(output, "TLSv1.3") {
		t.Errorf("ctl reports %q, openssl\n%s", finding.Connection, output)
	}
}
