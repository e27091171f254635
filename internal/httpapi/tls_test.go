package httpapi

import (
	"crypto/tls"
	"crypto/x509"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"

	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
)

// tlsServer is an HTTP server with a plaintext port and a TLS port. It records rejected connections.
type tlsServer struct {
	plain, secure string
	rejected      chan string
	ca            *certgen.CA
	roots         *x509.CertPool
}

func newCA(t *testing.T) *certgen.CA {
	t.Helper()
	ca, err := certgen.NewCA(certgen.CAOptions{NotBefore: time.Now().Add(-100 * time.Hour), Validity: 1000 * time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	return ca
}

func issueKeyPair(t *testing.T, ca *certgen.CA, o certgen.Options) tls.Certificate {
	t.Helper()
	o.Datacenter, o.Domain = "dc1", "consul"
	if o.Validity == 0 {
		o.Validity = time.Hour
	}
	c, k, err := ca.Issue(o)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.X509KeyPair(c, k)
	if err != nil {
		t.Fatal(err)
	}
	return pair
}

func startTLSServer(t *testing.T) *tlsServer {
	t.Helper()
	return startTLSServerOn(t, listen(t), listen(t))
}

func startTLSServerOn(t *testing.T, plain, secure net.Listener) *tlsServer {
	t.Helper()
	s := &tlsServer{rejected: make(chan string, 100), ca: newCA(t), roots: x509.NewCertPool()}
	s.roots.AddCert(s.ca.Cert)
	dir := t.TempDir()
	cert, key, err := s.ca.Issue(certgen.Options{Role: certgen.Server, Datacenter: "dc1", Domain: "consul", Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	path := func(name string, data []byte) string {
		p := filepath.Join(dir, name)
		if err := os.WriteFile(p, data, 0o600); err != nil {
			t.Fatal(err)
		}
		return p
	}
	store, err := tlsconf.New(tlsconf.Config{ServesHTTPS: true, Datacenter: "dc1", Domain: "consul", HTTPS: tlsconf.Settings{
		CAFile: path("ca.pem", s.ca.CertPEM), CertFile: path("c.pem", cert), KeyFile: path("k.pem", key), VerifyIncoming: true,
	}})
	if err != nil {
		t.Fatal(err)
	}
	s.plain, s.secure = plain.Addr().String(), secure.Addr().String()
	server := httpserver.New(httpserver.Config{
		Listeners: []net.Listener{plain}, Secure: []net.Listener{secure}, TLS: store.HTTPSConfig(), MaxConnsPerClient: 20,
		OnTLSError: func(peer string, err error) { s.rejected <- peer + " " + tlsconf.ExplainError(err).Error() },
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/wait" {
				<-r.Context().Done()
				return
			}
			io.WriteString(w, r.Proto)
		}),
	})
	startComponent(t, server.Run)
	return s
}

// get requests url with a certificate, or without one if it is nil.
func (s *tlsServer) get(t *testing.T, url string, cert *tls.Certificate, h2 bool) (string, error) {
	t.Helper()
	conf := &tls.Config{RootCAs: s.roots}
	if cert != nil {
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert, nil }
	}
	tr := &http.Transport{TLSClientConfig: conf, ForceAttemptHTTP2: h2}
	defer tr.CloseIdleConnections()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	resp, err := tr.RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return resp.Status + " " + string(body), err
}

func (s *tlsServer) awaitRejection(t *testing.T, text string) {
	t.Helper()
	late := time.NewTimer(time.Minute)
	defer late.Stop()
	var seen []string
	for {
		select {
		case got := <-s.rejected:
			seen = append(seen, got)
			if strings.HasPrefix(got, "127.0.0.1:") && strings.Contains(got, text) {
				return
			}
		case <-late.C:
			t.Fatalf("nobody was refused with %q, only %q", text, seen)
		}
	}
}

func TestHTTPS(t *testing.T) {
	s := startTLSServer(t)
	good := issueKeyPair(t, s.ca, certgen.Options{Role: certgen.CLI})
	for h2, want := range map[bool]string{false: "200 OK HTTP/1.1", true: "200 OK HTTP/2.0"} {
		if got, err := s.get(t, "https://"+s.secure+"/", &good, h2); got != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
	expired := issueKeyPair(t, s.ca, certgen.Options{Role: certgen.CLI, NotBefore: time.Now().Add(-2 * time.Hour)})
	early := issueKeyPair(t, s.ca, certgen.Options{Role: certgen.CLI, NotBefore: time.Now().Add(time.Hour)})
	foreign := issueKeyPair(t, newCA(t), certgen.Options{Role: certgen.CLI})
	for _, c := range []struct {
		name, url string
		cert      *tls.Certificate
		client    string // error that the client gets
		rejected  string
	}{
		{"expired", "https://" + s.secure, &expired, "expired certificate", "the remote certificate expired on 2"},
		{"not yet valid", "https://" + s.secure, &early, "expired certificate", "not valid until 2"},
		{"another authority", "https://" + s.secure, &foreign, "unknown certificate authority", "signed by a CA that this agent does not trust; check ca_file"},
		{"no certificate", "https://" + s.secure, nil, "certificate required", "did not present a certificate"},
		{"HTTP on the port of HTTPS", "http://" + s.secure, nil, "HTTP request to an HTTPS server", "HTTP request to an HTTPS server"},
		{"HTTPS on the port of HTTP", "https://" + s.plain, &good, "does not look like a TLS handshake", "the client attempted TLS on the plain HTTP port"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := s.get(t, c.url, c.cert, false)
			if err != nil {
				got = err.Error()
			}
			if !strings.Contains(got, c.client) || strings.HasPrefix(got, "200") {
				t.Errorf("the client got %q, want %q", got, c.client)
			}
			s.awaitRejection(t, c.rejected)
		})
	}
}

func TestHTTPSHandshakeIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		secure := newPipeListener()
		s := startTLSServerOn(t, newPipeListener(), secure)
		silent, start := secure.dial(), time.Now()
		defer silent.Close()
		if _, err := io.ReadAll(silent); err != nil {
			t.Errorf("the connection was not closed: %v", err)
		}
		if took := time.Since(start); took != 5*time.Second {
			t.Errorf("closed after %v, want the 5 s of a handshake", took)
		}
		if got := <-s.rejected; !strings.Contains(got, "timed out") {
			t.Errorf("refused with %q", got)
		}
		// The deadline of the handshake must not apply to later requests.
		good := issueKeyPair(t, s.ca, certgen.Options{Role: certgen.CLI})
		conn := tls.Client(secure.dial(), &tls.Config{RootCAs: s.roots, Certificates: []tls.Certificate{good}, ServerName: "localhost"})
		defer conn.Close()
		if err := conn.Handshake(); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { // exits when the connection is closed
			_, err := conn.Read(make([]byte, 1))
			ended <- err
		}()
		if _, err := io.WriteString(conn, "GET /wait HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Hour)
		select {
		case err := <-ended:
			t.Errorf("a waiting request ended: %v", err)
		default:
		}
	})
}

// A client without a certificate sends its request before it reads that it needs one. The request
// must not fail before that.
func TestRejectedHandshakeIsExplained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		secure := newPipeListener()
		s := startTLSServerOn(t, newPipeListener(), secure)
		conn := tls.Client(secure.dial(), &tls.Config{RootCAs: s.roots, ServerName: "localhost"})
		defer conn.Close()
		if err := conn.Handshake(); err != nil {
			t.Fatal(err)
		}
		if _, err := conn.Read(make([]byte, 1)); err == nil || !strings.Contains(err.Error(), "certificate required") {
			t.Errorf("the client is told %v", err)
		}
		synctest.Wait() // the server has processed everything so far
		if _, err := io.WriteString(conn, "GET / HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
			t.Errorf("the request of a client that has not read that yet: %v", err)
		}
		start := time.Now()
		if _, err := io.ReadAll(conn.NetConn()); err != nil || time.Since(start) != httpserver.LingerTimeout {
			t.Errorf("closed after %v, want %v; error %v", time.Since(start), httpserver.LingerTimeout, err)
		}
	})
}

func TestLimitHoldsOverTLS(t *testing.T) {
	s := startTLSServer(t)
	var held []net.Conn
	defer func() {
		for _, c := range held {
			c.Close()
		}
	}()
	for range 20 {
		c, err := net.Dial("tcp", s.secure)
		if err != nil {
			t.Fatal(err)
		}
		held = append(held, c)
	}
	good := issueKeyPair(t, s.ca, certgen.Options{Role: certgen.CLI})
	if got, err := s.get(t, "https://"+s.secure, &good, false); err == nil {
		t.Errorf("the 21st connection got %q", got)
	}
}
