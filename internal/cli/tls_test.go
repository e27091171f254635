package cli_test

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/catalog"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
)

// TestTLS covers every way in which the TLS connection between a command and an agent can fail,
// with the hint that the operator gets.
func TestTLS(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, data []byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	newCA := func() *certgen.CA {
		ca, err := certgen.NewCA(certgen.CAOptions{NotBefore: time.Now().Add(-100 * time.Hour), Validity: 1000 * time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		return ca
	}
	ca, other := newCA(), newCA()
	roots := x509.NewCertPool()
	roots.AddCert(ca.Cert)
	issueCert := func(a *certgen.CA, name string, o certgen.Options) (tls.Certificate, string, string) {
		o.Datacenter, o.Domain = "dc1", "consul"
		if o.Validity == 0 {
			o.Validity = time.Hour
		}
		c, k, err := a.Issue(o)
		if err != nil {
			t.Fatal(err)
		}
		p, err := tls.X509KeyPair(c, k)
		if err != nil {
			t.Fatal(err)
		}
		return p, write(name+".pem", c), write(name+"-key.pem", k)
	}
	serve := func(cert *tls.Certificate, auth tls.ClientAuthType) string {
		srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `["dc1"]`) }))
		srv.Config.ErrorLog = log.New(io.Discard, "", 0)
		if cert == nil {
			srv.Start()
		} else {
			srv.TLS = &tls.Config{Certificates: []tls.Certificate{*cert}, ClientAuth: auth, ClientCAs: roots}
			srv.StartTLS()
		}
		t.Cleanup(srv.Close)
		_, hostPort, _ := strings.Cut(srv.URL, "://")
		return hostPort
	}
	caFile := write("ca.pem", ca.CertPEM)
	good, _, _ := issueCert(ca, "server", certgen.Options{Role: certgen.Server})
	old, _, _ := issueCert(ca, "old", certgen.Options{Role: certgen.Server, NotBefore: time.Now().Add(-2 * time.Hour)})
	foreign, _, _ := issueCert(other, "foreign", certgen.Options{Role: certgen.Server})
	cliOnly, _, _ := issueCert(ca, "clionly", certgen.Options{Role: certgen.CLI, DNSNames: []string{"localhost"}})
	_, clientCert, clientKey := issueCert(ca, "mine", certgen.Options{Role: certgen.CLI})
	_, foreignCert, foreignKey := issueCert(other, "theirs", certgen.Options{Role: certgen.CLI})
	_, expiredCert, expiredKey := issueCert(ca, "late", certgen.Options{Role: certgen.CLI, NotBefore: time.Now().Add(-2 * time.Hour)})
	open, closed := serve(&good, tls.NoClientCert), serve(&good, tls.RequireAndVerifyClientCert)
	plain := serve(nil, 0)
	tests := []struct {
		name string
		addr string
		args []string
		env  map[string]string
		want []string // empty is success
	}{
		{"the right authority", "https://" + open, []string{"-ca-file", caFile}, nil, nil},
		{"the right authority by CTL_CACERT", "https://" + open, nil, map[string]string{"CTL_CACERT": caFile}, nil},
		{"everything by CONSUL_*", closed, nil, map[string]string{"CONSUL_HTTP_SSL": "true", "CONSUL_CACERT": caFile, "CONSUL_CLIENT_CERT": clientCert, "CONSUL_CLIENT_KEY": clientKey}, nil},
		{"everything by flags", "https://" + closed, []string{"-ca-file", caFile, "-client-cert", clientCert, "-client-key", clientKey, "-tls-server-name", "server.dc1.consul"}, nil, nil},
		{"authority not named", "https://" + open, nil, nil, []string{"x509", "--ca-file or CTL_CACERT"}},
		{"another authority", "https://" + serve(&foreign, 0), []string{"-ca-file", caFile}, nil, []string{"unknown authority", "not signed by any CA in " + caFile + " (from --ca-file)"}},
		{"expired", "https://" + serve(&old, 0), []string{"-ca-file", caFile}, nil, []string{"expired", "check the clocks"}},
		{"another name", "https://" + open, []string{"-ca-file", caFile, "-tls-server-name", "server.dc2.consul"}, nil, []string{"server.dc2.consul", "--tls-server-name"}},
		{"not for a server", "https://" + serve(&cliOnly, 0), []string{"-ca-file", caFile, "-tls-server-name", "localhost"}, nil, []string{"x509", "--ca-file"}},
		{"no certificate", "https://" + closed, []string{"-ca-file", caFile}, nil, []string{"certificate required", "--client-cert and --client-key"}},
		{"certificate of another authority", "https://" + closed, []string{"-ca-file", caFile, "-client-cert", foreignCert, "-client-key", foreignKey}, nil, []string{"certificate", "theirs.pem (from --client-cert)"}},
		{"expired certificate", "https://" + closed, []string{"-ca-file", caFile}, map[string]string{"CTL_CLIENT_CERT": expiredCert, "CTL_CLIENT_KEY": expiredKey}, []string{"expired", "late.pem (from CTL_CLIENT_CERT)"}},
		{"key of another", "https://" + closed, []string{"-client-cert", clientCert, "-client-key", foreignKey}, nil, []string{"does not match", "--client-key " + foreignKey}},
		{"certificate without key", "https://" + closed, []string{"-client-cert", clientCert}, nil, []string{"both client cert and client key", "--client-cert " + clientCert}},
		{"no such file", "https://" + open, []string{"-ca-file", "gone.pem"}, nil, []string{"gone.pem", "no such file"}},
		{"plain on TLS", "http://" + open, nil, nil, []string{"HTTPS", "Use https:// in the address"}},
		{"TLS on plain", "https://" + plain, nil, nil, []string{"expects HTTP on this port, not HTTPS"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := clitest.Do(t, catalog.NewCommand, clitest.Run{Args: append([]string{"catalog", "datacenters", "-http-addr", tt.addr}, tt.args...), Env: tt.env})
			if (got.Code == 0) != (len(tt.want) == 0) {
				t.Errorf("exit code %d: %s", got.Code, got.Err)
			}
			for _, want := range tt.want {
				if !strings.Contains(got.Err, want) {
					t.Errorf("%q is not in:\n%s", want, got.Err)
				}
			}
		})
	}
}
