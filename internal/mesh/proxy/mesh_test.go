package proxy_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"math/rand/v2"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxy"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// testTimeout bounds every wait in the tests.
const testTimeout = 30 * time.Second

const domain = "11111111-2222-3333-4444-555555555555.consul"

// testCA is a mesh CA.
type testCA struct {
	testing.TB
	*certgen.CA
}

func newCA(t testing.TB) testCA { return newCAForDomain(t, domain) }

func newCAForDomain(t testing.TB, domain string) testCA {
	t.Helper()
	a, err := certgen.NewCA(certgen.CAOptions{Domain: domain, Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	return testCA{t, a}
}

// roots returns the root certificates of the CAs.
func roots(all ...testCA) *proxycfg.Roots {
	r := &proxycfg.Roots{Pool: x509.NewCertPool(), TrustDomain: domain}
	for _, a := range all {
		r.Pool.AddCert(a.Cert)
	}
	return r
}

func serviceURI(service string) string {
	return "spiffe://" + domain + "/ns/default/dc/dc1/svc/" + service
}

// leaf returns a certificate for a SPIFFE ID, and expiredLeaf one that has just expired.
func (a testCA) leaf(uri string) *proxycfg.Leaf        { return a.leafValidFor(uri, time.Hour) }
func (a testCA) expiredLeaf(uri string) *proxycfg.Leaf { return a.leafValidFor(uri, time.Second) }

func (a testCA) leafValidFor(uri string, life time.Duration) *proxycfg.Leaf {
	a.Helper()
	c, err := a.IssueURI(uri, nil, life)
	if err != nil {
		a.Fatal(err)
	}
	return &proxycfg.Leaf{Certificate: *c, URI: uri}
}

// listen opens a port on the loopback interface until the end of the test.
func listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(freePort(t))) // no other test gets the port once it is closed
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

func portOf(a net.Addr) int { return a.(*net.TCPAddr).Port }

// usedPorts contains the results of freePort.
var usedPorts sync.Map

// freePort returns an unused port. It is below the ephemeral range, from which parallel tests get their ports.
func freePort(t testing.TB) int {
	t.Helper()
	for {
		port := 10000 + rand.IntN(20000)
		if _, used := usedPorts.LoadOrStore(port, true); used {
			continue
		}
		if l, err := net.Listen("tcp", "127.0.0.1:"+strconv.Itoa(port)); err == nil {
			_ = l.Close()
			return port
		}
	}
}

// sidecar is a proxy with a snapshot that the test changes.
type sidecar struct {
	testing.TB
	state watchable.Value[proxycfg.State]
	port  int
	log   logs
	// needed is the last argument of Config.RequestService.
	needed watchable.Value[string]
	// stop stops the proxy that run started last. done is closed when it exits.
	stop context.CancelFunc
	done chan struct{}
}

// startSidecar starts a proxy for a service that listens on the application port. change modifies its snapshot.
func startSidecar(t testing.TB, a testCA, service string, application int, change ...func(*proxycfg.Snapshot)) *sidecar {
	t.Helper()
	s := &sidecar{TB: t, port: freePort(t)}
	s.set(&proxycfg.Snapshot{
		Registration: &proxycfg.Registration{
			ID: service + "-proxy", Kind: api.KindConnectProxy, Address: "127.0.0.1", Port: s.port,
			Proxy: proxycfg.Settings{DestinationServiceName: service, LocalServicePort: application, Config: map[string]any{}},
		},
		Datacenter: "dc1", Roots: roots(a), Leaf: a.leaf(serviceURI(service)), Rules: &intention.Rules{Allow: true},
	}, change...)
	s.run(testTimeout)
	return s
}

// run starts a proxy with the given drain timeout.
func (s *sidecar) run(drain time.Duration) {
	p := proxy.New(proxy.Config{
		State:          &s.state,
		RequestService: s.needed.Set,
		DrainTimeout:   drain,
		Logger:         slog.New(slog.NewTextHandler(&s.log, &slog.HandlerOptions{Level: slog.LevelDebug})),
	})
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan struct{})
	s.stop, s.done = stop, ended
	go func() {
		defer close(ended)
		_ = p.Run(ctx) // has no errors
	}()
	s.Cleanup(func() {
		stop()
		<-ended
	})
}

// set publishes a snapshot with changes.
func (s *sidecar) set(snapshot *proxycfg.Snapshot, change ...func(*proxycfg.Snapshot)) {
	for _, f := range change {
		f(snapshot)
	}
	s.state.Set(proxycfg.State{Snapshot: snapshot})
}

// updateSnapshot publishes a modified copy of the snapshot and waits until the proxy uses it. f must replace pointers,
// not write through them.
func (s *sidecar) updateSnapshot(f func(*proxycfg.Snapshot)) {
	s.Helper()
	const used = "applied new proxy configuration"
	s.waitForLog(used, 1)
	before := s.log.count(used)
	next := *s.state.Get().Snapshot
	s.set(&next, f)
	s.waitForLog(used, before+1)
}

// withIntentions is a snapshot change that sets the intentions. A leading minus sign denies a source.
func withIntentions(byDefault bool, sources ...string) func(*proxycfg.Snapshot) {
	rules := &intention.Rules{Allow: byDefault}
	for _, source := range sources {
		name, denied := strings.CutPrefix(source, "-")
		action := api.IntentionAllow
		if denied {
			action = api.IntentionDeny
		}
		rules.Intentions = append(rules.Intentions, intention.Intention{SourceName: name, DestinationName: "db", Action: action, Precedence: 9})
	}
	return func(s *proxycfg.Snapshot) { s.Rules = rules }
}

// instance is an instance of db on a port.
func instance(port int) proxycfg.Endpoint {
	return proxycfg.Endpoint{Address: "127.0.0.1", Port: port, Service: "db", Passing: true, Weight: 1, ID: strconv.Itoa(port)}
}

// upstream returns the upstream db bound to a local port, with the instances of each target, primary first.
func upstream(port int, targets ...[]proxycfg.Endpoint) *proxycfg.Upstream {
	u := &proxycfg.Upstream{
		UpstreamSettings: proxycfg.UpstreamSettings{DestinationType: "service", DestinationName: "db", LocalBindPort: port},
		Endpoints:        map[string]*proxycfg.Endpoints{},
		Chain:            &discochain.Chain{StartNode: "resolver:db", Targets: map[string]*discochain.Target{}},
	}
	r := &discochain.Resolver{ConnectTimeout: entry.Duration(testTimeout), Target: "0", Failover: &discochain.Failover{}}
	u.Chain.Nodes = map[string]*discochain.Node{"resolver:db": {Type: discochain.TypeResolver, Resolver: r}}
	for i, instances := range targets {
		id := strconv.Itoa(i)
		u.Chain.Targets[id] = &discochain.Target{ID: id, Service: "db", Datacenter: "dc1"}
		u.Endpoints[id] = &proxycfg.Endpoints{Instances: instances}
		if i > 0 {
			r.Failover.Targets = append(r.Failover.Targets, id)
		}
	}
	return u
}

// withUpstreams is a snapshot change that sets the upstreams.
func withUpstreams(all ...*proxycfg.Upstream) func(*proxycfg.Snapshot) {
	return func(s *proxycfg.Snapshot) { s.Upstreams = all }
}

// logs collects log lines.
type logs struct {
	mu    sync.Mutex
	lines []string
	added watchable.Value[int]
}

// Write implements io.Writer.
func (l *logs) Write(p []byte) (int, error) {
	l.mu.Lock()
	l.lines = append(l.lines, string(p))
	n := len(l.lines)
	l.mu.Unlock()
	l.added.Set(n)
	return len(p), nil
}

func (l *logs) count(text string) (n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, line := range l.lines {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

// waitForLog waits until n log lines contain text.
func (s *sidecar) waitForLog(text string, n int) {
	s.Helper()
	limit := time.After(testTimeout)
	for {
		_, more := s.log.added.Watch()
		if s.log.count(text) >= n {
			return
		}
		select {
		case <-more:
		case <-limit:
			s.Fatalf("%d lines with %q, want %d, in:\n%s", s.log.count(text), text, n, strings.Join(s.log.lines, ""))
		}
	}
}

// application is the application behind a proxy: it accepts connections and leaves them to the test.
type application struct {
	testing.TB
	net.Listener
	accepted chan net.Conn
}

func newApplication(t testing.TB) *application {
	t.Helper()
	a := &application{TB: t, Listener: listen(t), accepted: make(chan net.Conn, 100)}
	go func() {
		for {
			c, err := a.Accept()
			if err != nil {
				return
			}
			a.accepted <- c
		}
	}()
	return a
}

func (a *application) port() int { return portOf(a.Addr()) }

// next returns the next connection.
func (a *application) next() *net.TCPConn {
	a.Helper()
	select {
	case c := <-a.accepted:
		a.Cleanup(func() { _ = c.Close() })
		_ = c.SetDeadline(time.Now().Add(testTimeout)) // the connection is open
		return c.(*net.TCPConn)
	case <-time.After(testTimeout):
		a.Fatal("no connection arrives at the application")
		return nil
	}
}

// connect opens a connection to a port, and waits until there is a listener.
func connect(t testing.TB, port int) *net.TCPConn {
	t.Helper()
	for end := time.Now().Add(testTimeout); ; {
		c, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(port))
		if err == nil {
			t.Cleanup(func() { _ = c.Close() })
			_ = c.SetDeadline(time.Now().Add(testTimeout)) // the connection is open
			return c.(*net.TCPConn)
		}
		if time.Now().After(end) {
			t.Fatal(err)
		}
		<-time.After(time.Millisecond)
	}
}

// clientTLSConfig returns a TLS config that presents leaf.
func clientTLSConfig(leaf *proxycfg.Leaf) *tls.Config {
	return &tls.Config{Certificates: []tls.Certificate{leaf.Certificate}, InsecureSkipVerify: true} // the test checks the server
}
