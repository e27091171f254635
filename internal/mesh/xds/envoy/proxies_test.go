package envoy

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"log/slog"
	"maps"
	"math/big"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeAgent serves canned bodies by path, and 404 otherwise. A blocking query waits for the next change to any body.
type fakeAgent struct {
	mu      sync.Mutex
	bodies  map[string]string
	denied  bool // every token is denied
	changed chan struct{}
	// deniedPath is denied to every token.
	deniedPath string
}

func (f *fakeAgent) change(how func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	how()
	close(f.changed)
	f.changed = make(chan struct{})
}

// Do implements client.Transport.
func (f *fakeAgent) Do(ctx context.Context, _, path string, q url.Values, _ []byte) (int, http.Header, []byte, error) {
	if q.Get("index") != "" || q.Get("hash") != "" {
		f.mu.Lock()
		changed := f.changed
		f.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, nil, nil, ctx.Err()
		}
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	body, ok := f.bodies[path]
	switch {
	case f.denied || path == f.deniedPath:
		return http.StatusForbidden, nil, []byte(failure.TextACLNotFound), nil
	case !ok:
		return http.StatusNotFound, nil, []byte("not found"), nil
	default:
		return http.StatusOK, http.Header{"X-Consul-Index": {"7"}, "X-Consul-Contenthash": {"x"}}, []byte(body), nil
	}
}

const registrationPath = "/v1/agent/service/web-proxy"

// newFakeAgent returns an agent with everything for the proxy of web, except its registration.
func newFakeAgent(t *testing.T) *fakeAgent {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	cert, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}
	text := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}))
	encode := func(v any) string {
		body, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		return string(body)
	}
	return &fakeAgent{changed: make(chan struct{}), bodies: map[string]string{
		"/v1/agent/self":             `{"Config":{"NodeName":"n1"}}`,
		"/v1/agent/connect/ca/roots": encode(map[string]any{"ActiveRootID": "a", "TrustDomain": "x.consul", "Roots": []any{map[string]string{"ID": "a", "RootCert": text}}}),
		"/v1/agent/connect/ca/leaf/web": encode(map[string]string{
			"CertPEM": text, "PrivateKeyPEM": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret})),
		}),
		"/v1/ctl/intentions/web": `{"Allow":true}`,
	}}
}

const registration = `{"Kind":"connect-proxy","ID":"web-proxy","Port":21000,"Datacenter":"dc1","Proxy":{"DestinationServiceName":"web","LocalServicePort":80}}`

func TestProxyThatIsRegisteredLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		agent := newFakeAgent(t)
		ctx, cancel := context.WithCancel(t.Context())
		var resources watchable.Value[xds.Resources]
		done := make(chan error, 1)
		go func() {
			p := &Source{API: client.New(agent), Logger: slog.New(slog.DiscardHandler)}
			done <- p.WatchResources(ctx, &xds.Client{Node: xds.Node{ID: "web-proxy"}, Token: "secret"}, &resources)
		}()
		time.Sleep(time.Minute)
		if all := resources.Get(); all != nil {
			t.Fatalf("resources %v of a proxy that is not registered", all)
		}
		agent.change(func() {
			agent.bodies[registrationPath] = registration
		})
		time.Sleep(5 * time.Second)
		if all := resources.Get(); all[xds.Listeners]["public_listener:0.0.0.0:21000"] == nil {
			t.Fatalf("resources %v, want a public listener", all)
		}

		agent.change(func() { agent.denied = true }) // the token was deleted
		time.Sleep(tokenCheckInterval + time.Second)
		select {
		case err := <-done:
			if !failure.Is(err, failure.PermissionDenied) || err.Error() != failure.TextACLNotFound {
				t.Errorf("the stream ended with %v, want %s", err, failure.TextACLNotFound)
			}
		default:
			t.Error("a deleted token is still valid")
		}
		cancel()
		synctest.Wait()
	})
}

// TestProxyOnNamedNode registers the same ID at the agent and on another node, with different ports.
func TestProxyOnNamedNode(t *testing.T) {
	for node, want := range map[string]string{
		"n1": "[public_listener:0.0.0.0:21000]",
		"n2": "[public_listener:0.0.0.0:22000]",
		"n3": "[]",
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithCancel(t.Context())
			defer synctest.Wait()
			defer cancel()
			agent := newFakeAgent(t)
			agent.bodies[registrationPath] = registration
			agent.bodies["/v1/catalog/node-services/n2"] = `{"Node":{"Datacenter":"dc1"},"Services":[{"ID":"web"},` +
				strings.Replace(registration, "21000", "22000", 1) + `]}`
			agent.bodies["/v1/catalog/node-services/n3"] = `{"Node":null,"Services":null}`
			p := &Source{API: client.New(agent), Node: "n1", Logger: slog.New(slog.DiscardHandler)}
			var resources watchable.Value[xds.Resources]
			go func() {
				_ = p.WatchResources(ctx, &xds.Client{Node: xds.Node{ID: "web-proxy", CatalogNode: node}}, &resources)
			}()
			time.Sleep(5 * time.Second)
			if got := fmt.Sprint(slices.Sorted(maps.Keys(resources.Get()[xds.Listeners]))); got != want {
				t.Errorf("node %s: got listeners %s, want %s", node, got, want)
			}
		})
	}
}

func TestProxyThatIsReplacedByAForbiddenService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		agent := newFakeAgent(t)
		agent.bodies[registrationPath], agent.deniedPath = registration, "/v1/agent/connect/ca/leaf/db"
		time.AfterFunc(5*time.Second, func() {
			agent.change(func() { agent.bodies[registrationPath] = strings.Replace(registration, `"web"`, `"db"`, 1) })
		})
		p := &Source{API: client.New(agent), Logger: slog.New(slog.DiscardHandler)}
		var resources watchable.Value[xds.Resources]
		err := p.WatchResources(ctx, &xds.Client{Node: xds.Node{ID: "web-proxy"}, Token: "secret"}, &resources)
		if resources.Get() == nil || !failure.Is(err, failure.PermissionDenied) {
			t.Errorf("got resources %t and error %v, want resources and then a denial", resources.Get() != nil, err)
		}
	})
}

// TestUpdatesAreLimited changes a proxy faster than the rate limit: it receives the latest resources at the next
// opportunity.
func TestUpdatesAreLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		agent := newFakeAgent(t)
		agent.bodies[registrationPath] = registration
		p := &Source{API: client.New(agent), UpdateLimiter: rate.NewLimiter(rate.Every(time.Minute), 1), Logger: slog.New(slog.DiscardHandler)}
		var resources watchable.Value[xds.Resources]
		go func() {
			_ = p.WatchResources(ctx, &xds.Client{Node: xds.Node{ID: "web-proxy"}, Token: "secret"}, &resources)
		}()
		ports := func() (all []string) { return slices.Sorted(maps.Keys(resources.Get()[xds.Listeners])) }
		time.Sleep(5 * time.Second)
		first := ports()
		for _, port := range []string{"21001", "21002"} {
			agent.change(func() { agent.bodies[registrationPath] = strings.Replace(registration, "21000", port, 1) })
			time.Sleep(5 * time.Second)
		}
		during := ports()
		time.Sleep(time.Minute)
		got := fmt.Sprint(first, during, ports())
		if want := "[public_listener:0.0.0.0:21000] [public_listener:0.0.0.0:21000] [public_listener:0.0.0.0:21002]"; got != want {
			t.Errorf("listeners at the start, after two changes, and a minute later:\ngot  %s\nwant %s", got, want)
		}
	})
}

func TestWrongToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		agent := newFakeAgent(t)
		agent.bodies[registrationPath] = registration
		agent.denied = true
		var resources watchable.Value[xds.Resources]
		p := &Source{API: client.New(agent), Logger: slog.New(slog.DiscardHandler)}
		err := p.WatchResources(t.Context(), &xds.Client{Node: xds.Node{ID: "web-proxy"}, Token: "wrong"}, &resources)
		if !failure.Is(err, failure.PermissionDenied) || !strings.Contains(err.Error(), failure.TextACLNotFound) || resources.Get() != nil {
			t.Errorf("the stream ended with %v, and has the resources %v, want a refusal and none", err, resources.Get())
		}
	})
}

// TestDeletedTokenOfANewStream opens a stream with a deleted token while another one still uses what was read with it.
func TestDeletedTokenOfANewStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer synctest.Wait()
		defer cancel()
		agent := newFakeAgent(t)
		agent.bodies[registrationPath] = registration
		shared := cache.New(cache.Config{API: client.New(agent)})
		go func() { _ = shared.Run(ctx, func() {}) }() // never fails
		synctest.Wait()
		p := &Source{API: client.New(agent), Cache: shared, Logger: slog.New(slog.DiscardHandler)}
		open := func() (*watchable.Value[xds.Resources], chan error) {
			var resources watchable.Value[xds.Resources]
			done := make(chan error, 1)
			go func() {
				done <- p.WatchResources(ctx, &xds.Client{Node: xds.Node{ID: "web-proxy"}, Token: "secret"}, &resources)
			}()
			time.Sleep(tokenCheckInterval / 4)
			return &resources, done
		}
		if first, _ := open(); first.Get() == nil {
			t.Fatal("the first stream has no resources")
		}
		agent.mu.Lock()
		agent.denied = true // blocking queries return much later
		agent.mu.Unlock()
		second, done := open()
		if all := second.Get(); all != nil {
			t.Error("a deleted token gets a private key")
		}
		select {
		case err := <-done:
			if !failure.Is(err, failure.PermissionDenied) {
				t.Errorf("the stream ended with %v, want that the token is unknown", err)
			}
		default:
			t.Error("the stream of a deleted token remains open")
		}
	})
}
