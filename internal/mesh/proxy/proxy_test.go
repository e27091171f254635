package proxy_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// pair is the service web and its upstream db, each with a sidecar.
type pair struct {
	testCA
	db      *application
	dbProxy *sidecar
	web     *sidecar
	// port is where web connects to db.
	port int
}

func newPair(t testing.TB) *pair {
	t.Helper()
	p := &pair{testCA: newCA(t), db: newApplication(t), port: freePort(t)}
	p.dbProxy = startSidecar(t, p.testCA, "db", p.db.port())
	p.web = startSidecar(t, p.testCA, "web", freePort(t), withUpstreams(upstream(p.port, []proxycfg.Endpoint{instance(p.dbProxy.port)})))
	p.dbProxy.waitForLog("proxy is listening", 1)
	return p
}

// connect returns both ends of a new connection.
func (p *pair) connect() (web, db *net.TCPConn) {
	p.Helper()
	web = connect(p, p.port)
	sendText(p, web, nil, "hello")
	return web, p.db.next()
}

// sendText sends text in one direction. The receiver may be nil.
func sendText(t testing.TB, from, to net.Conn, text string) {
	t.Helper()
	if _, err := io.WriteString(from, text); err != nil {
		t.Fatal(err)
	}
	if to != nil {
		expectText(t, to, text)
	}
}

func expectText(t testing.TB, c net.Conn, text string) {
	t.Helper()
	got := make([]byte, len(text))
	if _, err := io.ReadFull(c, got); err != nil || string(got) != text {
		t.Fatalf("received %q, %v, want %q", got, err, text)
	}
}

// expectClosed reads until the connection is closed, with or without a reset.
func expectClosed(t testing.TB, c net.Conn, reset bool) {
	t.Helper()
	_, err := io.Copy(io.Discard, c)
	if errors.Is(err, syscall.ECONNRESET) != reset || err != nil && !reset {
		t.Errorf("the connection ended with %v, want a reset: %v", err, reset)
	}
}

func TestDataAndHalfCloseAreRelayed(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	web, db := p.connect()
	expectText(t, db, "hello")
	data := make([]byte, 5<<20)
	fill := rand.NewChaCha8([32]byte{})
	_, _ = fill.Read(data) // never fails
	for _, direction := range []struct {
		name     string
		from, to *net.TCPConn
	}{{"to the service", web, db}, {"from the service", db, web}} {
		var sent sync.WaitGroup
		sent.Go(func() {
			for rest := data; len(rest) > 0; {
				n, err := direction.from.Write(rest[:min(len(rest), 1+rand.IntN(100000))])
				if err != nil {
					t.Error(err)
					return
				}
				rest = rest[n:]
			}
			if err := direction.from.CloseWrite(); err != nil {
				t.Error(err)
			}
		})
		got, err := io.ReadAll(direction.to)
		if err != nil || !bytes.Equal(got, data) {
			t.Errorf("%s: received %d bytes, %v, want the %d sent ones", direction.name, len(got), err, len(data))
		}
		sent.Wait()
	}
}

func TestResetsAreRelayed(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	for _, byClient := range []bool{true, false} {
		from, to := p.connect()
		if !byClient {
			from, to = to, from
		}
		if err := from.SetLinger(0); err != nil {
			t.Fatal(err)
		}
		_ = from.Close()
		expectClosed(t, to, true)
	}
}

func TestSlowReaderDelaysWriter(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	web, db := p.connect()
	block := make([]byte, 1<<20)
	sent := 0
	for err := error(nil); err == nil; sent++ { // until the buffers on the way are full
		if sent > 100 {
			t.Fatal("the proxies store more than 100 MiB for a client that does not read")
		}
		_ = db.SetWriteDeadline(time.Now().Add(200 * time.Millisecond)) // the connection is open
		var n int
		if n, err = db.Write(block); err != nil {
			block = block[:n]
		}
	}
	_ = db.CloseWrite()
	want := (sent-1)<<20 + len(block)
	if n, err := io.Copy(io.Discard, web); int(n) != want || err != nil {
		t.Errorf("received %d bytes, %v, want %d", n, err, want)
	}
}

func TestIntentions(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	web, db := p.connect()
	p.dbProxy.updateSnapshot(withIntentions(true, "-web"))
	expectClosed(t, web, true)
	expectClosed(t, db, true)
	p.dbProxy.waitForLog("closed connections that are now denied by an intention", 1)

	rejected := connect(t, p.port)
	expectClosed(t, rejected, true)
	p.web.waitForLog("possibly because an intention denies it", 1)

	p.dbProxy.updateSnapshot(withIntentions(false, "web"))
	web, db = p.connect()
	expectText(t, db, "hello")
	p.dbProxy.updateSnapshot(withIntentions(false, "web", "-other"))
	sendText(t, web, db, "still open")
	if n := len(p.db.accepted); n != 0 {
		t.Errorf("%d denied connections reached the application", n)
	}
}

// TestL7IntentionsDenyConnections checks that an intention that requires a JWT denies connections, and that the reason
// is logged.
func TestL7IntentionsDenyConnections(t *testing.T) {
	t.Parallel()
	s := startSidecar(t, newCA(t), "db", freePort(t))
	const warning = "denying connections because the built-in proxy cannot enforce L7 intentions"
	token := func(s *proxycfg.Snapshot) {
		s.Rules = &intention.Rules{Allow: true, Intentions: []intention.Intention{{
			SourceName: "web", DestinationName: "db", Action: api.IntentionAllow,
			JWT: &entry.IntentionJWT{Providers: []*entry.IntentionJWTProvider{{Name: "okta"}}},
		}}}
	}
	s.updateSnapshot(token)
	s.updateSnapshot(token)
	if n := s.log.count(warning); n != 1 || s.log.count("web => ") != 1 {
		t.Errorf("%d lines with %q, want one that names the intention", n, warning)
	}
	s.updateSnapshot(withIntentions(true))
	s.updateSnapshot(token)
	if n := s.log.count(warning); n != 2 {
		t.Errorf("%d lines with %q after the intention was added again, want 2", n, warning)
	}
}

// TestInvalidIdentitiesAreRejected checks that connections without a valid identity never reach the application.
func TestInvalidIdentitiesAreRejected(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	address := "127.0.0.1:" + strconv.Itoa(p.dbProxy.port)
	other := newCA(t)
	tests := []struct {
		name   string
		config *tls.Config
	}{
		{"no certificate", &tls.Config{InsecureSkipVerify: true}}, // the test checks the server
		{"other authority", clientTLSConfig(other.leaf(serviceURI("web")))},
		{"expired", clientTLSConfig(p.expiredLeaf(serviceURI("web")))},
		{"other cluster", clientTLSConfig(p.leaf(strings.Replace(serviceURI("web"), "1111", "9999", 1)))},
		{"agent", clientTLSConfig(p.leaf("spiffe://" + domain + "/agent/client/dc/dc1/id/web"))},
		{"no SPIFFE ID", clientTLSConfig(p.leaf("https://web"))},
	}
	for _, tt := range tests {
		c, err := tls.Dial("tcp", address, tt.config)
		if err == nil { // in TLS 1.3, the client finishes the handshake first
			_ = c.SetDeadline(time.Now().Add(testTimeout)) // the connection is open
			_, err = c.Read(make([]byte, 1))
			_ = c.Close()
		}
		if err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("%s: %v, want a refusal", tt.name, err)
		}
	}
	plain := connect(t, p.dbProxy.port)
	sendText(t, plain, nil, "GET / HTTP/1.1\r\n\r\n")
	_, _ = io.Copy(io.Discard, plain) // returns when the proxy closes the connection
	if n := len(p.db.accepted); n != 0 {
		t.Errorf("%d strangers reached the application", n)
	}

	web, err := tls.Dial("tcp", address, clientTLSConfig(p.leaf(serviceURI("web"))))
	if err != nil {
		t.Fatal(err)
	}
	defer web.Close()
	sendText(t, web, p.db.next(), "a valid certificate")
}

func TestInstances(t *testing.T) {
	t.Parallel()
	a := newCA(t)
	db, spare := newApplication(t), newApplication(t)
	good, second := startSidecar(t, a, "db", db.port()), startSidecar(t, a, "db", spare.port())
	impostor := startSidecar(t, a, "other", newApplication(t).port())
	otherDC := startSidecar(t, a, "db", newApplication(t).port(), func(s *proxycfg.Snapshot) {
		s.Leaf = a.leaf(strings.Replace(serviceURI("db"), "/dc1/", "/dc2/", 1))
	})
	for _, s := range []*sidecar{good, second, impostor, otherDC} {
		s.waitForLog("proxy is listening", 1)
	}
	port := freePort(t)
	web := startSidecar(t, a, "web", freePort(t))
	down := instance(good.port)
	down.Passing = false
	lost := down
	lost.AgentDown = true
	tests := []struct {
		name    string
		targets [][]proxycfg.Endpoint
		want    *application // nil if the connection must be closed
	}{
		{"only the healthy one", [][]proxycfg.Endpoint{{down, instance(second.port)}}, spare},
		{"one that does not listen", [][]proxycfg.Endpoint{{instance(freePort(t)), instance(good.port)}}, db},
		{"one with the certificate of another service", [][]proxycfg.Endpoint{{instance(impostor.port), instance(good.port)}}, db},
		{"one with the certificate of another datacenter", [][]proxycfg.Endpoint{{instance(otherDC.port)}, {instance(good.port)}}, db},
		{"a preferred target", [][]proxycfg.Endpoint{{instance(good.port)}, {instance(second.port)}}, db},
		{"a target without healthy instances", [][]proxycfg.Endpoint{{down}, {}, {instance(second.port)}}, spare},
		{"a target that does not listen", [][]proxycfg.Endpoint{{instance(freePort(t))}, {instance(second.port)}}, spare},
		{"one whose agent is lost, if no other one accepts connections", [][]proxycfg.Endpoint{{lost}, {instance(freePort(t))}}, db},
		{"one whose agent is not lost", [][]proxycfg.Endpoint{{lost}, {instance(second.port)}}, spare},
		{"no healthy instance", [][]proxycfg.Endpoint{{down}, {}}, nil},
	}
	for _, tt := range tests {
		next := upstream(port, tt.targets...)
		web.updateSnapshot(withUpstreams(next))
		c := connect(t, port)
		if tt.want == nil {
			expectClosed(t, c, true)
			expectClosed(t, connect(t, port), true)
			continue
		}
		sendText(t, c, tt.want.next(), tt.name)
	}
	if n := web.log.count("the service has no healthy instances"); n != 1 {
		t.Errorf("the reason is logged %d times, want 1", n)
	}
}

// TestRotation replaces certificates and roots while connections are opened.
func TestRotation(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	web, db := p.connect()
	expectText(t, db, "hello")
	next := newCA(t)
	both, only := roots(p.testCA, next), roots(next)
	steps := []func(){
		func() { p.web.updateSnapshot(func(s *proxycfg.Snapshot) { s.Leaf = p.leaf(serviceURI("web")) }) },
		func() { p.dbProxy.updateSnapshot(func(s *proxycfg.Snapshot) { s.Roots = both }) },
		func() { p.web.updateSnapshot(func(s *proxycfg.Snapshot) { s.Roots = both }) },
		func() { p.web.updateSnapshot(func(s *proxycfg.Snapshot) { s.Leaf = next.leaf(serviceURI("web")) }) },
		func() { p.dbProxy.updateSnapshot(func(s *proxycfg.Snapshot) { s.Leaf = next.leaf(serviceURI("db")) }) },
		func() { p.dbProxy.updateSnapshot(func(s *proxycfg.Snapshot) { s.Roots = only }) },
		func() { p.web.updateSnapshot(func(s *proxycfg.Snapshot) { s.Roots = only }) },
	}
	for _, step := range steps {
		step()
		for range 5 {
			c, remote := p.connect()
			expectText(t, remote, "hello")
			sendText(t, remote, c, "answer")
		}
	}
	sendText(t, web, db, "with the first certificates")
	sendText(t, db, web, "in both directions")
}

func TestListenersTrackSettings(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	taken := listen(t)
	instances := []proxycfg.Endpoint{instance(p.dbProxy.port)}
	socket := filepath.Join(t.TempDir(), "db.sock")
	other := upstream(0, instances)
	other.LocalBindSocketPath, other.LocalBindSocketMode = socket, "0600"
	before, beforeDB := p.connect()
	expectText(t, beforeDB, "hello")
	old := p.port
	p.port = freePort(t)
	p.web.updateSnapshot(withUpstreams(upstream(p.port, instances), upstream(portOf(taken.Addr()), instances), other))

	web, db := p.connect()
	sendText(t, db, web, "at the new port")
	sendText(t, before, beforeDB, "the old connection remains")
	if c, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(old)); err == nil {
		t.Errorf("the removed port %d is still open: %v", old, c.Close())
	}

	p.web.waitForLog("the address is in use by another process", 1)
	if p.web.log.count("service=db address="+taken.Addr().String()) == 0 {
		t.Error("the log line does not name the service and its port")
	}
	_ = taken.Close()
	p.port = portOf(taken.Addr())
	web, db = p.connect()
	sendText(t, db, web, "after the port is free")

	// An upstream at the address of the proxy itself has no effect.
	p.web.updateSnapshot(func(s *proxycfg.Snapshot) {
		s.Upstreams = append(slices.Clip(s.Upstreams), upstream(p.web.port, instances))
	})
	p.web.waitForLog("two proxy listeners use the same address", 1)

	p.web.waitForLog(socket, 1)
	c, err := net.Dial("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	sendText(t, c, p.db.next(), "over a unix socket")
	if f, err := os.Stat(socket); err != nil || f.Mode().Perm() != 0o600 {
		t.Errorf("mode of the socket = %v, %v, want 0600", f.Mode(), err)
	}
}

// TestSocketOfAnotherProcess binds an upstream to another process's datagram socket, such as a log daemon's.
func TestSocketOfAnotherProcess(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "log")
	other, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	u := upstream(0)
	u.LocalBindSocketPath = path
	startSidecar(t, newCA(t), "web", freePort(t), withUpstreams(u)).waitForLog("address="+path, 1)
	c, err := net.Dial("unixgram", path)
	if err != nil {
		t.Fatalf("the proxy has removed the socket: %v", err)
	}
	_ = c.Close()
}

func TestConnectionLimit(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.dbProxy.updateSnapshot(func(s *proxycfg.Snapshot) {
		r := *s.Registration
		r.Proxy.Config = map[string]any{"max_inbound_connections": 2.0}
		s.Registration = &r
	})
	first, remote := p.connect()
	p.connect()
	expectClosed(t, connect(t, p.port), true)
	p.dbProxy.waitForLog("max_inbound_connections", 1)
	_ = first.Close()
	_ = remote.Close()
	p.eventuallyConnects()
}

// TestUpstreamLimit opens more connections to an upstream than its settings allow.
func TestUpstreamLimit(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	p.web.updateSnapshot(func(s *proxycfg.Snapshot) {
		u := *s.Upstreams[0]
		u.Config = map[string]any{"limits": map[string]any{"MaxConnections": 1.0}}
		s.Upstreams = []*proxycfg.Upstream{&u}
	})
	first, remote := p.connect()
	expectClosed(t, connect(t, p.port), true)
	p.web.waitForLog("max_connections", 1)
	_ = first.Close()
	_ = remote.Close()
	p.eventuallyConnects()
}

// eventuallyConnects opens connections until one reaches the application, because proxies notice closed connections
// with a delay.
func (p *pair) eventuallyConnects() {
	for opened := false; !opened; {
		c := connect(p, p.port)
		end := closedChan(c)
		select {
		case db := <-p.db.accepted:
			_ = db.Close()
			opened = true
		case <-end:
		}
		_ = c.Close()
		<-end
	}
}

// closedChan returns a channel that is closed when the connection is.
func closedChan(c net.Conn) <-chan struct{} {
	end := make(chan struct{})
	go func() {
		defer close(end)
		_, _ = io.Copy(io.Discard, c) // EOF or an error
	}()
	return end
}

func TestApplicationThatDoesNotListen(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	_ = p.db.Close()
	expectClosed(t, connect(t, p.port), true)
	expectClosed(t, connect(t, p.port), true)
	if n := p.dbProxy.log.count("failed to connect to the local application"); n != 1 {
		t.Errorf("logged %d times, want once", n)
	}
}

func TestExposedPaths(t *testing.T) {
	t.Parallel()
	a := newCA(t)
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.URL.String()) }))
	t.Cleanup(app.Close)
	port, local := freePort(t), portOf(app.Listener.Addr())
	s := startSidecar(t, a, "db", local, func(s *proxycfg.Snapshot) {
		s.Registration.Proxy.Expose.Paths = []api.ExposePath{{ListenerPort: port, Path: "/health", LocalPathPort: local}}
	})
	s.waitForLog("address=127.0.0.1:"+strconv.Itoa(port), 1)
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	for path, want := range map[string]string{
		"/health":         "200 /health",
		"/health?deep=1":  "200 /health?deep=1",
		"/":               "404 the proxy does not expose this path\n",
		"/health/secret":  "404 the proxy does not expose this path\n",
		"/health/../data": "404 the proxy does not expose this path\n",
	} {
		r, err := client.Get("http://127.0.0.1:" + strconv.Itoa(port) + path)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(r.Body)
		_ = r.Body.Close()
		if got := strconv.Itoa(r.StatusCode) + " " + string(body); got != want || err != nil {
			t.Errorf("GET %s = %q, %v, want %q", path, got, err, want)
		}
	}
}

// TestExposedPortKeepsProtocol has an application that offers a protocol in which the client could request any path.
func TestExposedPortKeepsProtocol(t *testing.T) {
	t.Parallel()
	app := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if protocol := r.Header.Get("Upgrade"); protocol != "" {
			w.Header().Set("Connection", "Upgrade")
			w.Header().Set("Upgrade", protocol)
			w.WriteHeader(http.StatusSwitchingProtocols)
		}
	}))
	t.Cleanup(app.Close)
	port, local := freePort(t), portOf(app.Listener.Addr())
	s := startSidecar(t, newCA(t), "db", local, func(s *proxycfg.Snapshot) {
		s.Registration.Proxy.Expose.Paths = []api.ExposePath{{ListenerPort: port, Path: "/health", LocalPathPort: local}}
	})
	s.waitForLog("address=127.0.0.1:"+strconv.Itoa(port), 1)
	c := connect(t, port)
	sendText(t, c, nil, "GET /health HTTP/1.1\r\nHost: db\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n")
	expectText(t, c, "HTTP/1.1 200 OK\r\n")
}

func TestStop(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	web, db := p.connect()
	expectText(t, db, "hello")
	p.web.stop()
	sendText(t, db, web, "the last answer")
	_ = web.Close()
	_ = db.Close()
	<-p.web.done
	if _, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(p.port)); err == nil {
		t.Error("a stopped proxy accepts connections")
	}

	p.web.run(time.Millisecond)
	web, _ = p.connect()
	p.web.stop()
	expectClosed(t, web, true)
	<-p.web.done
}

func TestNoValidConfiguration(t *testing.T) {
	t.Parallel()
	p := newPair(t)
	web, db := p.connect()
	expectText(t, db, "hello")
	p.web.state.Set(proxycfg.State{})
	p.web.waitForLog("proxy is not accepting connections", 1)
	sendText(t, web, db, "open connections remain")
	if c, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(p.port)); err == nil {
		t.Errorf("the port of an upstream is still open: %v", c.Close())
	}
	p.dbProxy.state.Set(proxycfg.State{}) // for example, its certificate has expired
	p.dbProxy.waitForLog("proxy is not accepting connections", 1)
	if c, err := net.Dial("tcp", "127.0.0.1:"+strconv.Itoa(p.dbProxy.port)); err == nil {
		t.Errorf("the port for other proxies is still open: %v", c.Close())
	}
	if _, err := db.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("a connection from another service got %v without intentions, want a reset", err)
	}
}

// TestApplicationThatGivesUp closes a connection while the proxy tries to reach the first of two instances, which do
// not respond. The proxy must not try the second one.
func TestApplicationThatGivesUp(t *testing.T) {
	t.Parallel()
	first, second := newApplication(t), newApplication(t) // without TLS
	port := freePort(t)
	web := startSidecar(t, newCA(t), "web", freePort(t),
		withUpstreams(upstream(port, []proxycfg.Endpoint{instance(first.port())}, []proxycfg.Endpoint{instance(second.port())})))
	c := connect(t, port)
	sendText(t, c, nil, "a request")
	attempt := first.next()
	_ = c.Close()
	_ = attempt.Close()
	web.stop()
	<-web.done
	if n := len(second.accepted); n != 0 {
		t.Errorf("%d attempts to reach another instance", n)
	}
}
