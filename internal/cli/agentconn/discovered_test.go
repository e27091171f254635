package agentconn

import (
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/consul/api"
)

const operatorToken = "secret-of-the-operator"

// recordingServer records the path, token and password of each request.
type recordingServer struct {
	*httptest.Server
	mu   sync.Mutex
	seen []string
}

// startRecordingServer starts a recordingServer, with TLS if cert is not nil.
func startRecordingServer(t *testing.T, cert *tls.Certificate, respond http.HandlerFunc) *recordingServer {
	l := &recordingServer{}
	l.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		l.mu.Lock()
		l.seen = append(l.seen, r.URL.Path+" "+r.Header.Get("X-Consul-Token")+r.Header.Get("Authorization"))
		l.mu.Unlock()
		respond(w, r)
	}))
	l.Config.ErrorLog = log.New(io.Discard, "", 0)
	if cert == nil {
		l.Start()
	} else {
		l.TLS = &tls.Config{Certificates: []tls.Certificate{*cert}}
		l.StartTLS()
	}
	t.Cleanup(l.Close)
	return l
}

func (l *recordingServer) requests() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.seen
}

func issueCredential(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	fmt.Fprintf(w, `{"Credential":"for %s %s %s"}`, q.Get("node"), q.Get("method"), q.Get("uri"))
}

func respondWith(status int, text string) http.HandlerFunc {
	return func(w http.ResponseWriter, _ *http.Request) { http.Error(w, text, status) }
}

func openTestConn(t *testing.T, env map[string]string, args ...string) *Conn {
	t.Helper()
	conn := parsedConn(t, env, append(args, "--token="+operatorToken)...)
	if _, err := conn.Client(); err != nil {
		t.Fatal(err)
	}
	return conn
}

func TestDiscoveredAddressesNeverGetTheToken(t *testing.T) {
	const self, credential = "/v1/agent/self", "/v1/agent/self for db GET /v1/agent/self"
	denied := respondWith(http.StatusForbidden, "ACL not found")
	for _, c := range []struct {
		name          string
		server, agent http.HandlerFunc
		seen, err     string
	}{
		{"a credential", issueCredential, respondWith(http.StatusOK, "{}"), credential, ""},
		{"an older agent", issueCredential, denied, credential, "the agent does not accept server-issued credentials"},
		{"older servers", http.NotFound, denied, self + " ", "the servers cannot issue credentials"},
		{"older servers without ACLs", http.NotFound, respondWith(http.StatusOK, "{}"), self + " ", ""},
		{"no server", respondWith(http.StatusInternalServerError, "No servers"), denied, self + " ", "No servers"},
		{"a redirect gets no other credential", issueCredential,
			http.RedirectHandler("/v1/agent/monitor", http.StatusTemporaryRedirect).ServeHTTP, credential, "307"},
	} {
		t.Run(c.name, func(t *testing.T) {
			given, discovered := startRecordingServer(t, nil, c.server), startRecordingServer(t, nil, c.agent)
			conn := openTestConn(t, map[string]string{"CONSUL_HTTP_AUTH": "user:password"}, "--http-addr="+given.URL)
			e, err := conn.NodeEndpoint(conn.endpointPerAgent(conn.agents)[0], Node{Name: "db", Address: discovered.URL})
			if err != nil {
				t.Fatal(err)
			}
			resp, err := e.API().Open(t.Context(), http.MethodGet, self, nil, nil)
			if err == nil {
				resp.Body.Close()
			}
			if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
				t.Errorf("got the error %v, want %q", err, c.err)
			}
			if d := cmp.Diff(discovered.requests(), []string{c.seen}); d != "" {
				t.Errorf("requests (- got, + want):\n%s", d)
			}
		})
	}
}

// TestNodeAgentGetsNoToken covers drain, maint and logs. The node's address is that of the queried agent, whose port
// is used, so only the token shows which way a request took.
func TestTokenOfARequestIsNotInTheURL(t *testing.T) {
	agent := startRecordingServer(t, nil, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%s %s", r.RequestURI, r.Header.Get("X-Consul-Token"))
	})
	conn := openTestConn(t, nil, "--http-addr="+agent.URL)
	for token, want := range map[string]string{"": "/v1/a " + operatorToken, "other": "/v1/a other"} {
		resp, err := conn.API().Get(t.Context(), "/v1/a", client.Options{Token: token}, nil)
		if err != nil || string(resp.Body) != want {
			t.Errorf("request with token %q = %s, %v, want %s", token, resp.Body, err, want)
		}
	}
}

func TestNodeAgentGetsNoToken(t *testing.T) {
	host := startRecordingServer(t, nil, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/ctl/credential" {
			issueCredential(w, r)
			return
		}
		fmt.Fprint(w, `{"Config":{"NodeName":"db"}}`)
	})
	conn := openTestConn(t, nil, "--http-addr="+host.URL)
	queried := &Agent{Endpoint: conn.endpointPerAgent(conn.agents)[0], Node: "s1"}
	agent, err := conn.AgentForNode(t.Context(), queried, &api.Node{Node: "db", Address: "127.0.0.1"}, "")
	if err == nil {
		err = agent.SetMaintenance(t.Context(), "", true, "")
	}
	if err != nil {
		t.Fatal(err)
	}
	want := []string{
		"/v1/ctl/credential " + operatorToken, "/v1/agent/self for db GET /v1/agent/self",
		"/v1/ctl/credential " + operatorToken, "/v1/agent/maintenance for db PUT /v1/agent/maintenance?enable=true",
	}
	if d := cmp.Diff(host.requests(), want); d != "" {
		t.Errorf("requests (- got, + want):\n%s", d)
	}
}

func TestRedirectsDoNotLeaveTheGivenAgent(t *testing.T) {
	other := startRecordingServer(t, nil, http.NotFound)
	given := startRecordingServer(t, nil, http.RedirectHandler(other.URL+"/v1/agent/self", http.StatusTemporaryRedirect).ServeHTTP)
	if _, err := openTestConn(t, nil, "--http-addr="+given.URL).AgentAt(t.Context(), ""); err == nil {
		t.Error("endless redirects caused no error")
	}
	if got := other.requests(); len(got) > 0 {
		t.Errorf("the target of the redirect got %q, want nothing", got)
	}
}

func TestOnlyServerCertificateGetsTheToken(t *testing.T) {
	ca, err := certgen.NewCA(certgen.CAOptions{Domain: "consul", Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	caFile := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(caFile, ca.CertPEM, 0o600); err != nil {
		t.Fatal(err)
	}
	certificate := func(role certgen.Role) *tls.Certificate {
		cert, key, err := ca.Issue(certgen.Options{Role: role, Datacenter: "dc1", Domain: "consul", Validity: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		pair, err := tls.X509KeyPair(cert, key)
		if err != nil {
			t.Fatal(err)
		}
		return &pair
	}
	automatic, err := ca.IssueURI("spiffe://a.consul/agent/client/dc/dc1/id/1", []string{"server.dc1.consul", "localhost"}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name string
		cert *tls.Certificate
		env  map[string]string
		want bool
	}{
		{"a server", certificate(certgen.Server), nil, true},
		{"plain HTTP", nil, nil, false},
		{"a client agent", certificate(certgen.Client), nil, false},
		{"a client agent that chose the name of a server", automatic, nil, false},
		{"without verification", certificate(certgen.Server), map[string]string{"CONSUL_HTTP_SSL_VERIFY": "false"}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			host := startRecordingServer(t, c.cert, http.NotFound)
			e, err := openTestConn(t, c.env, "--ca-file="+caFile, "--tls-server-name=localhost").ServerEndpoint(host.URL)
			if err == nil {
				_, err = e.API().Open(t.Context(), http.MethodGet, "/", nil, nil)
			}
			if got := strings.Contains(strings.Join(host.requests(), ""), operatorToken); got != c.want {
				t.Errorf("got the token = %t (%v), want %t", got, err, c.want)
			}
		})
	}
}
