package checks

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
)

func runOnce(t *testing.T, d Definition) (string, string) {
	t.Helper()
	d.Interval = Duration(time.Second)
	if err := d.Validate(); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), d.effectiveTimeout())
	defer cancel()
	r := New(Config{OutputMaxSize: 100})
	p := r.newProbe(&d)
	if q := r.newInlineProbe(&d, p); q != nil {
		status, output, rest := q()
		if rest == nil {
			return status, output
		}
		p = rest
	}
	return p(ctx)
}

// TestAgentTLS checks services that require the agent's certificate. Each run uses the current one.
func TestAgentTLS(t *testing.T) {
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "hello %d", len(r.TLS.PeerCertificates))
	}))
	srv.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MinVersion: tls.VersionTLS12, MaxVersion: tls.VersionTLS12} // rejects the client during the handshake
	srv.Config.ErrorLog = log.New(io.Discard, "", 0)
	srv.StartTLS()
	defer srv.Close()
	addr := strings.TrimPrefix(srv.URL, "https://")
	roots := x509.NewCertPool()
	roots.AddCert(srv.Certificate())
	held := &tls.Config{MinVersion: tls.VersionTLS12}
	r := New(Config{AgentTLS: func() *tls.Config { return held.Clone() }})
	definitions := []Definition{
		{HTTP: srv.URL}, {HTTP: srv.URL, TLSServerName: "example.com"}, {TCP: addr, TCPUseTLS: true},
	}
	var probes []probe
	for i := range definitions {
		probes = append(probes, r.newProbe(&definitions[i]))
	}
	for i, p := range probes {
		if s, o := p(t.Context()); s != api.Critical || !strings.Contains(o, "unknown authority") {
			t.Errorf("%+v without authorities: %s %q", definitions[i], s, o)
		}
	}
	held.RootCAs = roots
	for i, p := range probes {
		if s, o := p(t.Context()); s != api.Critical || !strings.Contains(o, "tls: ") {
			t.Errorf("%+v without a certificate: %s %q", definitions[i], s, o)
		}
	}
	held.Certificates = srv.TLS.Certificates
	for i, p := range probes {
		if s, o := p(t.Context()); s != api.Passing || definitions[i].HTTP != "" && !strings.Contains(o, "hello 1") {
			t.Errorf("%+v: %s %q", definitions[i], s, o)
		}
	}
	other := Definition{HTTP: srv.URL, TLSServerName: "other.test"}
	if s, o := r.newProbe(&other)(t.Context()); s != api.Critical || !strings.Contains(o, "other.test") {
		t.Errorf("a certificate for another name: %s %q", s, o)
	}
}

func expectResult(t *testing.T, d Definition, status, output string) {
	t.Helper()
	if s, o := runOnce(t, d); s != status || !strings.Contains(o, output) {
		t.Errorf("got %s %q, want %s %q", s, o, status, output)
	}
}

func TestHTTP(t *testing.T) {
	var got *http.Request
	var body []byte
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		got = r
		body, _ = io.ReadAll(r.Body)
		switch r.URL.Path {
		case "/redirect":
			http.Redirect(w, r, "/", http.StatusFound)
		case "/429":
			w.WriteHeader(http.StatusTooManyRequests)
		case "/500":
			http.Error(w, strings.Repeat("x", 200)+"end", http.StatusInternalServerError)
		default:
			fmt.Fprint(w, "hello")
		}
	}))
	srv.Config.ErrorLog = log.New(io.Discard, "", 0)
	srv.StartTLS()
	t.Cleanup(srv.Close)
	expectResult(t, Definition{HTTP: srv.URL, TLSSkipVerify: true}, api.Passing, "HTTP GET "+srv.URL+": 200 OK Output: hello")
	if got.UserAgent() != "Consul Health Check" || got.Header.Get("Accept") != "text/plain, text/*, */*" {
		t.Errorf("headers: %v", got.Header)
	}
	expectResult(t, Definition{HTTP: srv.URL, TLSSkipVerify: true, Method: "PUT", Body: "b", Header: map[string][]string{"Host": {"h"}, "X-A": {"1", "2"}}}, api.Passing, "HTTP PUT")
	if got.Host != "h" || len(got.Header["X-A"]) != 2 || string(body) != "b" {
		t.Errorf("request: %s %v %q", got.Host, got.Header, body)
	}
	expectResult(t, Definition{HTTP: srv.URL + "/429", TLSSkipVerify: true}, api.Warning, "429 Too Many Requests")
	expectResult(t, Definition{HTTP: srv.URL + "/500", TLSSkipVerify: true}, api.Critical, "Output: "+strings.Repeat("x", 96)+"end\n")
	expectResult(t, Definition{HTTP: srv.URL + "/redirect", TLSSkipVerify: true}, api.Passing, "hello")
	expectResult(t, Definition{HTTP: srv.URL + "/redirect", TLSSkipVerify: true, DisableRedirects: true}, api.Critical, "302 Found")
	expectResult(t, Definition{HTTP: srv.URL}, api.Critical, "certificate")
	expectResult(t, Definition{TCP: strings.TrimPrefix(srv.URL, "https://"), TCPUseTLS: true, TLSSkipVerify: true}, api.Passing, "Success")
	expectResult(t, Definition{TCP: strings.TrimPrefix(srv.URL, "https://"), TCPUseTLS: true}, api.Critical, "certificate")
	expectResult(t, Definition{HTTP: "http://127.0.0.1:1"}, api.Critical, "refused")
}

// TestRedirects has a service that redirects, and another one on the same host.
func TestRedirects(t *testing.T) {
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "secret") }))
	t.Cleanup(other.Close)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if to := r.URL.Query().Get("to"); to != "" {
			http.Redirect(w, r, to, http.StatusFound)
			return
		}
		fmt.Fprint(w, "hello")
	}))
	t.Cleanup(srv.Close)
	_, port, _ := net.SplitHostPort(srv.Listener.Addr().String())
	for _, c := range []struct {
		name, to       string
		anywhere       bool
		status, output string
	}{
		{"to another path", "/x", false, api.Passing, "hello"},
		{"to itself by its address", srv.URL, false, api.Passing, "hello"},
		{"to another port", other.URL, false, api.Critical, "check_redirects_to_other_hosts"},
		{"to another host", "http://localhost:" + port, false, api.Critical, "check_redirects_to_other_hosts"},
		{"to another port by way of itself", srv.URL + "/?to=" + url.QueryEscape(other.URL), false, api.Critical, "check_redirects_to_other_hosts"},
		{"to its HTTPS port", "https://127.0.0.1/", false, api.Critical, "127.0.0.1:443"}, // no listener
		{"to another port, which is allowed", other.URL, true, api.Passing, "secret"},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := Definition{HTTP: srv.URL + "/?to=" + url.QueryEscape(c.to)}
			status, output := New(Config{AllowCrossHostRedirects: c.anywhere}).newProbe(&d)(t.Context())
			if status != c.status || !strings.Contains(output, c.output) || !c.anywhere && strings.Contains(output, "secret") {
				t.Errorf("got %s %q, want %s %q", status, output, c.status, c.output)
			}
		})
	}
}

// TestAllowedNetworks runs each kind of network check to an address outside the allowed networks,
// and to one inside.
func TestAllowedNetworks(t *testing.T) {
	srv := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	t.Cleanup(srv.Close)
	addr := srv.Listener.Addr().String()
	_, port, _ := net.SplitHostPort(addr)
	plain := false
	for _, d := range []Definition{
		{HTTP: srv.URL}, {HTTP: "http://localhost:" + port}, {HTTP: srv.URL, TLSSkipVerify: true}, {TCP: addr}, {TCP: addr, TCPUseTLS: true},
		{UDP: addr, Timeout: 1}, {GRPC: addr}, {H2PING: addr, H2PingUseTLS: &plain},
	} {
		for network, denied := range map[string]bool{"10.0.0.0/8": true, "127.0.0.0/8": false} {
			r := New(Config{AllowedNetworks: []netip.Prefix{netip.MustParsePrefix(network)}})
			if r.newInlineProbe(&d, r.newProbe(&d)) != nil {
				t.Errorf("%s %s: looked without asking what is allowed", d.Kind(), network)
			}
			status, output := r.newProbe(&d)(t.Context())
			if got := strings.Contains(output, "check_allowed_cidrs"); got != denied || denied && status != api.Critical {
				t.Errorf("%s with %s allowed: %s %q, want it refused: %t", d.Kind(), network, status, output, denied)
			}
		}
	}
}

func TestTCPAndUDP(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr := ln.Addr().String()
	expectResult(t, Definition{TCP: addr}, api.Passing, "TCP connect "+addr+": Success")
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	expectResult(t, Definition{TCP: "127.0.0.1:1"}, api.Critical, "refused")
	pc, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	addr = pc.LocalAddr().String()
	silent := Definition{UDP: addr, Timeout: 1} // expires before anything can be sent
	if s, o := New(Config{}).newProbe(&silent)(t.Context()); s != api.Passing || o != "UDP connect "+addr+": Success" {
		t.Errorf("silence: got %s %q", s, o)
	}
	if err := pc.Close(); err != nil {
		t.Fatal(err)
	}
	expectResult(t, Definition{UDP: "127.0.0.1:1"}, api.Critical, "refused")
}

func TestGRPCAndH2Ping(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv, status := grpc.NewServer(), health.NewServer()
	healthpb.RegisterHealthServer(srv, status)
	status.SetServingStatus("down", healthpb.HealthCheckResponse_NOT_SERVING)
	done := make(chan error)
	go func() { done <- srv.Serve(ln) }()
	addr := ln.Addr().String()
	plain := false
	expectResult(t, Definition{GRPC: addr}, api.Passing, "gRPC check "+addr+": success")
	expectResult(t, Definition{GRPC: addr + "/down"}, api.Critical, "NOT_SERVING")
	expectResult(t, Definition{GRPC: addr + "/unknown"}, api.Critical, "unknown service")
	expectResult(t, Definition{H2PING: addr, H2PingUseTLS: &plain}, api.Passing, "HTTP2 ping was successful")
	expectResult(t, Definition{H2PING: addr}, api.Critical, "tls")
	srv.Stop()
	if err := <-done; err != nil {
		t.Error(err)
	}
	expectResult(t, Definition{GRPC: addr, Timeout: Duration(time.Second)}, api.Critical, "refused")
	expectResult(t, Definition{H2PING: addr, H2PingUseTLS: &plain}, api.Critical, "refused")
	h1 := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(h1.Close)
	expectResult(t, Definition{H2PING: strings.TrimPrefix(h1.URL, "http://"), H2PingUseTLS: &plain}, api.Critical, "HTTP2 ping")
}

// TestDocker uses a fake Docker daemon on a Unix socket.
func TestDocker(t *testing.T) {
	path := filepath.Join(t.TempDir(), "d.sock")
	ln, err := net.Listen("unix", path)
	if err != nil {
		t.Skip("no unix sockets:", err)
	}
	var requests string
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		b, _ := io.ReadAll(r.Body)
		switch requests += r.Method + " " + r.URL.Path + "\n"; r.URL.Path {
		case "/v1.24/containers/c1/exec":
			requests += string(b) + "\n"
			fmt.Fprint(w, `{"Id":"e1"}`)
		case "/v1.24/exec/e1/start":
			fmt.Fprint(w, "\x01\x00\x00\x00\x00\x00\x00\x03out\x02\x00\x00\x00\x00\x00\x00\x03err")
		case "/v1.24/exec/e1/json":
			fmt.Fprint(w, `{"ExitCode":1}`)
		default:
			http.Error(w, `{"message":"No such container"}`, http.StatusNotFound)
		}
	})}
	done := make(chan error)
	go func() { done <- srv.Serve(ln) }()
	t.Cleanup(func() {
		srv.Close()
		<-done
	})
	run := func(container string) (string, string) {
		d := Definition{DockerContainerID: container, ScriptArgs: []string{"test -e /ok"}, Interval: Duration(time.Second)}
		return New(Config{DockerHost: "unix://" + path}).newProbe(&d)(t.Context())
	}
	if status, output := run("c1"); status != api.Warning || output != "outerr" {
		t.Errorf("got %s %q", status, output)
	}
	if !strings.Contains(requests, `"Cmd":["/bin/sh","-c","test -e /ok"]`) {
		t.Errorf("asked %s", requests)
	}
	if status, output := run("c2"); status != api.Critical || !strings.Contains(output, "No such container") {
		t.Errorf("got %s %q", status, output)
	}
}

// fakeCatalog is a catalog in which node n2 may have the service web.
type fakeCatalog struct {
	hasNode, web bool
	requests     []string // requested paths with their index
	fail         error
}

func (s *fakeCatalog) Do(_ context.Context, _, path string, query url.Values, _ []byte) (int, http.Header, []byte, error) {
	s.requests = append(s.requests, path+" "+cmp.Or(query.Get("index"), "0"))
	responses := map[string]string{
		"/v1/health/node/n2": `[{"Name":"node","Status":"passing"},{"Name":"other","Status":"critical","ServiceID":"db"}]`, "/v1/catalog/node/n2": `{"Node":{"Node":"n2"},"Services":{"db":{}}}`,
	}
	switch {
	case !s.hasNode:
		responses = map[string]string{"/v1/health/node/n2": `[]`, "/v1/catalog/node/n2": `null`}
	case s.web:
		responses["/v1/health/node/n2"] = `[{"Name":"mine","Status":"warning","ServiceID":"web"},{"Name":"other","Status":"critical","ServiceID":"db"}]`
		responses["/v1/catalog/node/n2"] = `{"Node":{"Node":"n2"},"Services":{"db":{},"web":{}}}`
	}
	index := map[string]string{"/v1/health/node/n2": "7", "/v1/catalog/node/n2": "8"}
	return 200, http.Header{"X-Consul-Index": {index[path]}}, []byte(responses[path]), s.fail
}

func TestAliasOfAnotherNode(t *testing.T) {
	const checks, node = "/v1/health/node/n2 ", "/v1/catalog/node/n2 "
	s := &fakeCatalog{}
	p := New(Config{API: client.New(s)}).newProbe(&Definition{AliasNode: "n2", AliasService: "web"})
	for _, step := range []struct {
		name         string
		hasNode, web bool
		fail         error
		want         string
		requests     []string // the first request blocks if it has an index
	}{
		{name: "no node", want: "critical Node n2 could not be found", requests: []string{checks + "0", node + "0"}},
		{name: "no service", hasNode: true, want: "critical Service web could not be found on node n2", requests: []string{node + "8", checks + "0"}},
		{name: "a service that came", hasNode: true, web: true, want: `warning Aliased check "mine" failing: `, requests: []string{node + "8", checks + "0"}},
		{name: "a service that stays", hasNode: true, web: true, want: `warning Aliased check "mine" failing: `, requests: []string{checks + "7", node + "0"}},
		{name: "no answer", fail: errors.New("no leader"), want: `critical Failure checking node "n2": no leader`, requests: []string{checks + "7"}},
		{name: "a node that went", want: "critical Node n2 could not be found", requests: []string{checks + "0", node + "0"}},
	} {
		s.hasNode, s.web, s.fail, s.requests = step.hasNode, step.web, step.fail, nil
		if status, output := p(t.Context()); status+" "+output != step.want || !slices.Equal(s.requests, step.requests) {
			t.Errorf("%s: got %s %s, want %s; asked %q, want %q", step.name, status, output, step.want, s.requests, step.requests)
		}
	}
}

// TestOutputNamesTheTimeout checks a server that accepts connections and never responds.
func TestOutputNamesTheTimeout(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	addr, plain, timeout := silent.Addr().String(), false, Duration(50*time.Millisecond)
	for _, d := range []Definition{
		{HTTP: "http://" + addr, Timeout: timeout},
		{TCP: addr, TCPUseTLS: true, Timeout: timeout},
		{GRPC: addr, Timeout: timeout},
		{H2PING: addr, H2PingUseTLS: &plain, Timeout: timeout},
	} {
		expectResult(t, d, api.Critical, "(no answer within 50ms)")
	}
}
