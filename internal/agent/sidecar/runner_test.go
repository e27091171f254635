package sidecar

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// testTimeout limits every wait in the tests.
const testTimeout = 30 * time.Second

// fakeAgent is an HTTP API whose objects never change.
type fakeAgent struct {
	// objects contains responses by path.
	objects map[string]any
	// renewed is closed by the first request with the token new.
	renewed chan struct{}
	once    sync.Once
}

// Do implements client.Transport.
func (a *fakeAgent) Do(ctx context.Context, _, path string, q url.Values, _ []byte) (int, http.Header, []byte, error) {
	if q.Get("token") == "new" {
		a.once.Do(func() { close(a.renewed) })
	}
	if q.Has("index") || q.Has("hash") {
		<-ctx.Done()
		return 0, nil, nil, ctx.Err()
	}
	object, found := a.objects[path]
	if !found {
		return http.StatusNotFound, nil, nil, nil
	}
	body, err := json.Marshal(object)
	return http.StatusOK, http.Header{"X-Consul-Index": {"1"}, "X-Consul-Contenthash": {"1"}}, body, err
}

// logWatcher closes listening when a proxy logs that it accepts connections.
type logWatcher struct {
	listening chan struct{}
	once      sync.Once
}

// Write implements io.Writer.
func (l *logWatcher) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("proxy is listening")) {
		l.once.Do(func() { close(l.listening) })
	}
	return len(line), nil
}

// newFakeAgent returns an agent with the proxy db-proxy at a port.
func newFakeAgent(t *testing.T, port int) *fakeAgent {
	t.Helper()
	const domain = "11111111-2222-3333-4444-555555555555.consul"
	testCA, err := certgen.NewCA(certgen.CAOptions{Domain: domain, Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := testCA.IssueURI("spiffe://"+domain+"/ns/default/dc/dc1/svc/db", nil, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(leaf.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	text := func(kind string, der []byte) string {
		return string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}))
	}
	type object = map[string]any
	return &fakeAgent{renewed: make(chan struct{}), objects: object{
		"/v1/agent/service/db-proxy": object{
			"ID": "db-proxy", "Kind": api.KindConnectProxy, "Address": "127.0.0.1", "Port": port, "Datacenter": "dc1",
			"Proxy": object{"DestinationServiceName": "db", "Config": object{"handshake_timeout_ms": 1e7}},
		},
		"/v1/agent/connect/ca/roots": object{
			"ActiveRootID": "a", "TrustDomain": domain, "Roots": []object{{"ID": "a", "RootCert": text("CERTIFICATE", testCA.Cert.Raw)}},
		},
		"/v1/agent/connect/ca/leaf/db": object{"CertPEM": text("CERTIFICATE", leaf.Certificate[0]), "PrivateKeyPEM": text("PRIVATE KEY", key)},
		"/v1/ctl/intentions/db":        object{"Allow": true},
	}}
}

func awaitEvent(t *testing.T, event <-chan struct{}, problem string) {
	t.Helper()
	select {
	case <-event:
	case <-time.After(testTimeout):
		t.Fatal(problem)
	}
}

// TestNewTokenDoesNotWaitForConnections registers a proxy again with another token while it has an open connection.
func TestNewTokenDoesNotWaitForConnections(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := l.Addr().(*net.TCPAddr)
	_ = l.Close() // the proxy gets its port
	a := newFakeAgent(t, address.Port)
	var proxies watchable.Value[map[string]local.RegisteredProxy]
	register := func(token string) {
		proxies.Set(map[string]local.RegisteredProxy{"db-proxy": {Kind: api.KindConnectProxy, Token: token}})
	}
	register("old")
	lines := &logWatcher{listening: make(chan struct{})}
	k := NewRunner(true, &proxies, proxycfg.Config{API: client.New(a), Logger: slog.New(slog.NewTextHandler(lines, nil))})
	k.drainTimeout = time.Hour
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = k.Run(ctx, func() {}) }) // never fails
	defer running.Wait()
	defer stop()
	awaitEvent(t, lines.listening, "the proxy does not accept connections")
	open, err := net.Dial("tcp", address.String())
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	register("new")
	awaitEvent(t, a.renewed, "the proxy with the new token has not started")
}
