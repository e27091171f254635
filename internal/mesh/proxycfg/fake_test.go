package proxycfg_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"maps"
	"math/big"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/ctl-sh/ctl/internal/agent/cache"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeAgent is an in-memory HTTP API. Each object has its own index and is keyed by path, including the parameters that
// select instances. Reads with the latest index or hash block.
type fakeAgent struct {
	mu      sync.Mutex
	index   uint64
	objects map[string]object
	// changed contains a channel for each object that is read. It is closed by the next change.
	changed map[string]chan struct{}
	// reading counts the blocked requests by object.
	reading map[string]int
	// transportErr fails all requests without a response.
	transportErr error
	// stuck is an object whose requests get no response.
	stuck string
}

// object is a response. A kind other than Internal makes it an error with the body as text.
type object struct {
	body  string
	kind  failure.Kind
	index uint64
}

func newFake() *fakeAgent {
	return &fakeAgent{index: 10, objects: map[string]object{}, changed: map[string]chan struct{}{}, reading: map[string]int{}}
}

// set changes an object's response, fail makes its requests fail, and setUnreachable makes all requests fail.
func (f *fakeAgent) set(path, body string) { f.change(path, object{body: body}) }
func (f *fakeAgent) fail(path string, kind failure.Kind, text string) {
	f.change(path, object{body: text, kind: kind})
}

func (f *fakeAgent) setUnreachable(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.transportErr = err
	for path := range f.changed {
		f.wake(path)
	}
}

func (f *fakeAgent) change(path string, o object) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.index++
	o.index = f.index
	f.objects[path] = o
	f.wake(path)
}

// wake unblocks the requests that wait for an object to change.
func (f *fakeAgent) wake(path string) {
	if c := f.changed[path]; c != nil {
		close(c)
		delete(f.changed, path)
	}
}

// blockedPaths returns the objects with blocked requests, sorted.
func (f *fakeAgent) blockedPaths() []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Sorted(maps.Keys(f.reading))
}

// Do implements client.Transport.
func (f *fakeAgent) Do(ctx context.Context, _, path string, q url.Values, body []byte) (int, http.Header, []byte, error) {
	for _, param := range []string{"dc", "compile-dc", "peer", "filter"} {
		if value := q.Get(param); value != "" {
			path += " " + param + "=" + value
		}
	}
	if len(body) > 0 {
		path += " " + string(body)
	}
	deadline := time.NewTimer(time.Hour)
	if text := q.Get("wait"); text != "" {
		wait, _ := time.ParseDuration(text)
		deadline.Reset(wait)
	}
	defer deadline.Stop()
	if path == f.stuck {
		<-ctx.Done()
		return 0, nil, nil, ctx.Err()
	}
	for {
		f.mu.Lock()
		o, found := f.objects[path]
		if f.changed[path] == nil {
			f.changed[path] = make(chan struct{})
		}
		changed, lost := f.changed[path], f.transportErr
		f.mu.Unlock()
		at := strconv.FormatUint(o.index, 10)
		switch {
		case lost != nil:
			return 0, nil, nil, lost
		case !found:
			return http.StatusNotFound, nil, []byte("not found: " + path), nil
		case o.kind != failure.Internal:
			return o.kind.HTTPStatus(), http.Header{failure.KindHeader: {o.kind.String()}}, []byte(o.body), nil
		case q.Get("index") != at && q.Get("hash") != at:
			return http.StatusOK, http.Header{"X-Consul-Index": {at}, "X-Consul-Contenthash": {at}}, []byte(o.body), nil
		}
		f.count(path, 1)
		select {
		case <-changed:
			f.count(path, -1)
		case <-deadline.C:
			f.count(path, -1)
			return http.StatusOK, http.Header{"X-Consul-Index": {at}, "X-Consul-Contenthash": {at}}, []byte(o.body), nil
		case <-ctx.Done():
			f.count(path, -1)
			return 0, nil, nil, ctx.Err()
		}
	}
}

func (f *fakeAgent) count(path string, n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reading[path] += n; f.reading[path] == 0 {
		delete(f.reading, path)
	}
}

// Paths of objects.
const (
	registrationPath = "/v1/agent/service/web-proxy"
	selfPath         = "/v1/agent/self"
	rootsPath        = "/v1/agent/connect/ca/roots"
	leafPath         = "/v1/agent/connect/ca/leaf/web"
	rulesPath        = "/v1/ctl/intentions/web"
	meshPath         = "/v1/config/mesh/mesh"
	apiChainPath     = "/v1/discovery-chain/api"
	apiPath          = "/v1/health/connect/api"
)

// registration returns the registration of a proxy for web with upstreams, each as JSON.
func registration(upstreams ...string) string {
	return `{"Kind":"connect-proxy","ID":"web-proxy","Service":"web-sidecar-proxy","Port":21000,"Datacenter":"dc1","ContentHash":"x",
		"Proxy":{"DestinationServiceName":"web","LocalServicePort":80,"Upstreams":[` + strings.Join(upstreams, ",") + `]}}`
}

// chain returns a discovery chain with targets, each as SERVICE[/FILTER][@DATACENTER]. The start node resolves to the
// first.
func chain(targets ...string) string {
	all := map[string]any{}
	for _, id := range targets {
		rest, dc, _ := strings.Cut(id, "@")
		service, filter, _ := strings.Cut(rest, "/")
		if dc == "" {
			dc = "dc1"
		}
		all[id] = map[string]any{"ID": id, "Service": service, "Datacenter": dc, "Subset": map[string]string{"Filter": filter}, "ConnectTimeout": "5s"}
	}
	text, _ := json.Marshal(map[string]any{"Chain": map[string]any{
		"ServiceName": targets[0], "StartNode": "resolver:" + targets[0], "Targets": all,
		"Nodes": map[string]any{"resolver:" + targets[0]: map[string]any{"Type": "resolver", "Resolver": map[string]string{"Target": targets[0], "ConnectTimeout": "5s"}}},
	}})
	return string(text)
}

// sidecars returns proxies for a service at addresses.
func sidecars(service string, addresses ...string) string {
	list := make([]string, 0, len(addresses))
	for _, a := range addresses {
		list = append(list, fmt.Sprintf(`{"Node":{"Node":"n-%[2]s","Address":%[2]q},"Service":{"ID":"%[1]s-proxy","Service":"%[1]s-sidecar-proxy","Kind":"connect-proxy",
			"Port":21000,"Weights":{"Passing":1,"Warning":1},"Proxy":{"DestinationServiceName":%[1]q}},"Checks":[{"Status":"passing"}]}`, service, a))
	}
	return "[" + strings.Join(list, ",") + "]"
}

// certificate returns a self-signed certificate and its key.
func certificate(t testing.TB, valid time.Duration) (cert, key string) {
	t.Helper()
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	template := &x509.Certificate{SerialNumber: big.NewInt(now.UnixNano()), NotBefore: now.Add(-time.Minute), NotAfter: now.Add(valid)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, private.Public(), private)
	if err != nil {
		t.Fatal(err)
	}
	secret, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})), string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: secret}))
}

// jsonOf returns JSON with pairs of keys and values.
func jsonOf(pairs ...any) string {
	members := map[string]any{}
	for i := 0; i < len(pairs); i += 2 {
		members[pairs[i].(string)] = pairs[i+1]
	}
	text, _ := json.Marshal(members)
	return string(text)
}

func leaf(t testing.TB, valid time.Duration) string {
	cert, key := certificate(t, valid)
	return jsonOf("CertPEM", cert, "PrivateKeyPEM", key, "ServiceURI", "spiffe://x.consul/ns/default/dc/dc1/svc/web")
}

func rootsJSON(t testing.TB) string {
	cert, _ := certificate(t, 1000*time.Hour)
	return jsonOf("ActiveRootID", "a", "TrustDomain", "x.consul", "Roots", []any{map[string]string{"ID": "a", "RootCert": cert}})
}

const apiUpstream = `{"DestinationType":"service","DestinationName":"api","LocalBindPort":9191,"Config":null,"MeshGateway":{}}`

// newPopulatedFake returns a fake with everything needed by web's proxy, whose upstream is api. Its leaf is valid for
// an hour.
func newPopulatedFake(t testing.TB) *fakeAgent {
	f := newFake()
	f.set(registrationPath, registration(apiUpstream))
	f.set(selfPath, `{"Config":{"NodeName":"node1"}}`)
	f.set(rootsPath, rootsJSON(t))
	f.set(leafPath, leaf(t, time.Hour))
	f.set(rulesPath, `{"Allow":true,"Intentions":[]}`)
	f.set(meshPath, `{"Kind":"mesh","TransparentProxy":{"MeshDestinationsOnly":true}}`)
	f.set(apiChainPath, chain("api"))
	f.set(apiPath, sidecars("api", "10.0.0.1"))
	return f
}

type runningWatcher struct {
	*proxycfg.Watcher
	stop func()
}

func (r *runningWatcher) snapshot() *proxycfg.Snapshot { return r.state().Snapshot }

func (r *runningWatcher) state() proxycfg.State {
	synctest.Wait()
	return r.State.Get()
}

// startWatcher starts a Watcher in a synctest bubble. The caller must stop it.
func startWatcher(t testing.TB, c proxycfg.Config) *runningWatcher {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	r := &runningWatcher{Watcher: proxycfg.New(c)}
	var done sync.WaitGroup
	done.Go(func() {
		if err := r.Run(ctx); err != nil {
			t.Error(err)
		}
	})
	r.stop = func() { cancel(); done.Wait() }
	return r
}

// startCache runs an agent's cache until stop is called.
func startCache(api *client.Client) (s *cache.Store, stop func()) {
	s = cache.New(cache.Config{API: api, Datacenter: "dc1"})
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	ready := make(chan struct{})
	done.Go(func() { _ = s.Run(ctx, func() { close(ready) }) }) // never fails
	<-ready
	return s, func() { cancel(); done.Wait() }
}

// withWatcher runs test in a synctest bubble, with a Watcher for web's proxy that reads from f.
func withWatcher(t *testing.T, test func(t *testing.T, f *fakeAgent, w *runningWatcher)) {
	synctest.Test(t, func(t *testing.T) {
		f := newPopulatedFake(t)
		w := startWatcher(t, proxycfg.Config{API: client.New(f), ID: "web-proxy"})
		defer w.stop()
		test(t, f, w)
	})
}
