//go:build linux

package httpapi

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/state/query"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
)

// parkedRoute is a route whose blocking reads are parked immediately.
type parkedRoute struct {
	mu      sync.Mutex
	value   string
	changed chan struct{}

	waiting int
	cond    sync.Cond
}

func newParkedRoute() *parkedRoute {
	p := &parkedRoute{value: "old", changed: make(chan struct{})}
	p.cond.L = &p.mu
	return p
}

func (p *parkedRoute) set(value string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.value = value
	close(p.changed)
	p.changed = make(chan struct{})
}

// waitForParked waits until n requests are parked.
func (p *parkedRoute) waitForParked(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.waiting != n {
		p.cond.Wait()
	}
}

// add changes the number of parked requests. The mutex is held.
func (p *parkedRoute) add(n int) {
	p.waiting += n
	p.cond.Broadcast()
}

func (p *parkedRoute) route() Route {
	return Route{Method: "GET", Pattern: "/v1/x", Where: Server, Handle: func(ctx context.Context, r *Request) (*Response, error) {
		p.mu.Lock()
		defer p.mu.Unlock()
		q := query.TakeParking(ctx)
		before, allowed := q.State, q.Allowed
		switch {
		case r.Options.MinIndex == 0, before != nil && before != p.value, before == nil && p.value != "old", ctx.Err() != nil:
			return &Response{Raw: []byte(p.value + " for " + r.Header.Get("X-Name"))}, ctx.Err()
		case !allowed: // the agent is stopping
			<-ctx.Done()
			return nil, ctx.Err()
		}
		p.add(1)
		return nil, &query.Parked{
			Changes: map[<-chan struct{}]struct{}{p.changed: {}}, Until: time.Now().Add(time.Hour), State: p.value,
			End: func() {
				p.mu.Lock()
				defer p.mu.Unlock()
				p.add(-1)
			},
		}
	}}
}

// rawClient is a connection for several requests.
type rawClient struct {
	t testing.TB
	net.Conn
	r *bufio.Reader
}

func dialClient(t testing.TB, addr string) *rawClient {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return &rawClient{t, c, bufio.NewReader(c)}
}

func (c *rawClient) send(path, name string) {
	c.t.Helper()
	if _, err := fmt.Fprintf(c, "GET %s HTTP/1.1\r\nHost: x\r\nX-Name: %s\r\n\r\n", path, name); err != nil {
		c.t.Fatal(err)
	}
}

func (c *rawClient) want(status int, body string) {
	c.t.Helper()
	resp, err := http.ReadResponse(c.r, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	if got, err := io.ReadAll(resp.Body); err != nil || resp.StatusCode != status || string(got) != body {
		c.t.Errorf("got %d %q, %v, want %d %q", resp.StatusCode, got, err, status, body)
	}
}

func TestParkedReads(t *testing.T) {
	p := newParkedRoute()
	m := newMux(t, Config{Routes: []Route{p.route()}})
	l := listen(t)
	stop := startComponent(t, httpserver.New(httpserver.Config{Listeners: []net.Listener{l}, Handler: m}).Run)
	const n = 50
	var clients []*rawClient
	for i := range n {
		c := dialClient(t, l.Addr().String())
		c.send("/v1/x?index=1", fmt.Sprint(i))
		clients = append(clients, c)
	}
	p.waitForParked(n)
	clients[0].send("/v1/x", "the next request")
	clients[1].Close()
	p.waitForParked(n - 1)
	p.set("new")
	for i, c := range clients {
		if i != 1 {
			c.want(200, fmt.Sprintf("new for %d", i))
		}
	}
	clients[0].want(200, "new for the next request")

	// A connection is parked again, until the agent stops.
	p.set("old")
	clients[2].send("/v1/x?index=1", "")
	p.waitForParked(1)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		stop()
	}()
	clients[2].want(500, "the agent is shutting down")
	<-stopped
}

func TestIdenticalParkedReadsAreEachCounted(t *testing.T) {
	p := newParkedRoute()
	var mu sync.Mutex
	var got api.Usage
	m := newMux(t, Config{Routes: []Route{p.route()}, Count: func(_ api.UsageKey, u api.Usage) {
		mu.Lock()
		defer mu.Unlock()
		got.Add(u)
	}})
	l := listen(t)
	startComponent(t, httpserver.New(httpserver.Config{Listeners: []net.Listener{l}, Handler: m}).Run)
	clients := []*rawClient{dialClient(t, l.Addr().String()), dialClient(t, l.Addr().String())}
	for _, c := range clients {
		c.send("/v1/x?index=1", "a")
	}
	p.waitForParked(len(clients))
	p.set("new")
	const body = "new for a"
	for _, c := range clients {
		c.want(200, body)
	}
	mu.Lock()
	defer mu.Unlock()
	if want := (api.Usage{Blocking: 2, Reads: 2, Bytes: 2 * uint64(len(body))}); got != want {
		t.Errorf("counted %+v, want %+v", got, want)
	}
}

// TestStopAfterParkedRead tests a client whose next request on the same connection cannot be parked.
func TestStopAfterParkedRead(t *testing.T) {
	p := newParkedRoute()
	write := Route{Method: "PUT", Pattern: "/v1/x", Where: Server, Handle: func(context.Context, *Request) (*Response, error) {
		return &Response{Raw: []byte("written")}, nil
	}}
	m := newMux(t, Config{Routes: []Route{p.route(), write}})
	l := listen(t)
	stop := startComponent(t, httpserver.New(httpserver.Config{
		Listeners: []net.Listener{l}, Handler: m, DrainTimeout: time.Hour, IdleTimeout: time.Hour,
	}).Run)
	c := dialClient(t, l.Addr().String())
	c.send("/v1/x?index=1", "a")
	p.waitForParked(1)
	p.set("new")
	c.want(200, "new for a")
	if _, err := io.WriteString(c, "PUT /v1/x HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n1"); err != nil {
		t.Fatal(err)
	}
	c.want(200, "written")
	stop()
}

// TestStopWithStalledClient tests a client that does not read the response to a parked read.
func TestStopWithStalledClient(t *testing.T) {
	p := newParkedRoute()
	m := newMux(t, Config{Routes: []Route{p.route()}, BodyIdleTimeout: time.Hour})
	l := listen(t)
	stop := startComponent(t, httpserver.New(httpserver.Config{
		Listeners: []net.Listener{l}, Handler: m, DrainTimeout: 10 * time.Millisecond, IdleTimeout: time.Hour,
	}).Run)
	c := dialClient(t, l.Addr().String())
	c.send("/v1/x?index=1", "a")
	p.waitForParked(1)
	p.set(strings.Repeat("large", 8<<20))
	if _, err := c.r.Peek(1); err != nil { // the response has begun
		t.Fatal(err)
	}
	stop()
}

// TestPanicInParkedRead tests a response whose encoding panics.
func TestPanicInParkedRead(t *testing.T) {
	p := newParkedRoute()
	route := p.route()
	handle := route.Handle
	route.Handle = func(ctx context.Context, r *Request) (*Response, error) {
		resp, err := handle(ctx, r)
		if resp != nil && r.Options.MinIndex > 0 {
			return &Response{Append: func([]byte) []byte { panic("test") }}, err
		}
		return resp, err
	}
	addr := serveMux(t, newMux(t, Config{Routes: []Route{route}}))
	c, other := dialClient(t, addr), dialClient(t, addr)
	c.send("/v1/x?index=1", "a")
	p.waitForParked(1)
	p.set("new")
	if b, err := io.ReadAll(c.r); len(b) > 0 || err != nil {
		t.Errorf("got %q, %v, want the end of the connection", b, err)
	}
	other.send("/v1/x", "b")
	other.want(200, "new for b")
}

// oneShotCache is a Cache that serves the first run of a parked request, but not the rerun.
type oneShotCache struct {
	route Route
	gets  atomic.Int32
}

func (f *oneShotCache) Get(ctx context.Context, r *Request, _ bool) (*Response, error) {
	if f.gets.Add(1) > 1 {
		return nil, nil
	}
	return f.route.Handle(ctx, r)
}

func (*oneShotCache) GetStale(*Request) *Response { return nil }

// forwardingDispatcher is a Dispatcher for an agent that forwards all requests.
type forwardingDispatcher struct{}

func (forwardingDispatcher) CanServeLocally(Placement, string) bool { return false }

func (forwardingDispatcher) Forward(context.Context, Placement, string, *WireRequest) (*WireResponse, error) {
	return &WireResponse{Status: 200, Body: []byte("from a server")}, nil
}

// TestParkedReadLosesItsCacheEntry tests a read that must be forwarded because the cache can no longer serve it.
func TestParkedReadLosesItsCacheEntry(t *testing.T) {
	p := newParkedRoute()
	route := p.route()
	route.Cacheable = true
	cache := &oneShotCache{route: route}
	route.Handle = func(context.Context, *Request) (*Response, error) {
		return &Response{Raw: []byte("from the wrong agent")}, nil
	}
	c := dialClient(t, serveMux(t, newMux(t, Config{Routes: []Route{route}, Cache: cache, Dispatcher: forwardingDispatcher{}})))
	c.send("/v1/x?index=1", "a")
	p.waitForParked(1)
	p.set("new")
	c.want(200, "from a server")
}

// deadlineListener accepts connections that record their last write deadline.
type deadlineListener struct {
	net.Listener
	last atomic.Pointer[time.Time]
}

func (l *deadlineListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &deadlineConn{c.(*net.TCPConn), l}, nil
}

type deadlineConn struct {
	*net.TCPConn
	l *deadlineListener
}

func (c *deadlineConn) SetWriteDeadline(t time.Time) error {
	c.l.last.Store(&t)
	return c.TCPConn.SetWriteDeadline(t)
}

// TestDeadlineAfterParkedRead tests a client that pipelines a request behind a parked one.
func TestDeadlineAfterParkedRead(t *testing.T) {
	p := newParkedRoute()
	l := &deadlineListener{Listener: listen(t)}
	next := Route{Method: "GET", Pattern: "/v1/next", Where: Server, Handle: func(context.Context, *Request) (*Response, error) {
		return &Response{Raw: fmt.Append(nil, l.last.Load().IsZero())}, nil
	}}
	m := newMux(t, Config{Routes: []Route{p.route(), next}})
	startComponent(t, httpserver.New(httpserver.Config{Listeners: []net.Listener{l}, Handler: m}).Run)
	c := dialClient(t, l.Addr().String())
	c.send("/v1/x?index=1", "a")
	c.send("/v1/next", "b")
	p.waitForParked(1)
	p.set("new")
	c.want(200, "new for a")
	c.want(200, "true") // a leftover deadline would abort a slow response
}

// TestParkedReadWithHTTP10Client tests an HTTP/1.0 client, which waits for the connection to close unless it gets a
// keep-alive header.
func TestParkedReadWithHTTP10Client(t *testing.T) {
	p := newParkedRoute()
	c := dialClient(t, serveMux(t, newMux(t, Config{Routes: []Route{p.route()}})))
	if _, err := io.WriteString(c, "GET /v1/x?index=1 HTTP/1.0\r\nConnection: keep-alive\r\n\r\n"); err != nil {
		t.Fatal(err)
	}
	p.waitForParked(1)
	p.set("new")
	resp, err := http.ReadResponse(c.r, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if got := resp.Header.Get("Connection"); resp.Proto != "HTTP/1.0" || got != "keep-alive" {
		t.Errorf("got %s with Connection: %s, want HTTP/1.0 with keep-alive", resp.Proto, got)
	}
}

// TestPermissionChangeDuringParkedRead changes a token's permissions while its request is parked.
func TestPermissionChangeDuringParkedRead(t *testing.T) {
	p := newParkedRoute()
	var mu sync.Mutex
	permissions := "all"
	m := newMux(t, Config{Routes: []Route{p.route()}, PermissionsVersion: func(context.Context, string, bool) (any, error) {
		mu.Lock()
		defer mu.Unlock()
		return permissions, nil
	}})
	addr := serveMux(t, m)
	c := dialClient(t, addr)
	c.send("/v1/x?index=1", "a")
	p.waitForParked(1)
	mu.Lock()
	permissions = "fewer"
	mu.Unlock()
	p.set("old") // same value, so only the permission change wakes the read
	c.want(200, "old for a")
	p.waitForParked(0)
}

// TestLargeResponsesOfParkedReads also uses a long request.
func TestLargeResponsesOfParkedReads(t *testing.T) {
	p := newParkedRoute()
	m := newMux(t, Config{Routes: []Route{p.route()}})
	c := dialClient(t, serveMux(t, m))
	name := strings.Repeat("long", 5000)
	for _, value := range []string{"new", strings.Repeat("large", 1<<20)} {
		c.send("/v1/x?index=1", name)
		p.waitForParked(1)
		p.set(value)
		c.want(200, value+" for "+name)
		p.set("old")
	}
}

// BenchmarkParkedReads measures the per-read time to deliver a change to many parked reads.
func BenchmarkParkedReads(b *testing.B) {
	const n = 1000
	p := newParkedRoute()
	m := newMux(b, Config{Routes: []Route{p.route()}})
	l := listen(b)
	startComponent(b, httpserver.New(httpserver.Config{Listeners: []net.Listener{l}, Handler: m}).Run)
	var clients []*rawClient
	for range n {
		clients = append(clients, dialClient(b, l.Addr().String()))
	}
	b.ReportAllocs()
	for i := 0; i < b.N; i += n {
		b.StopTimer()
		p.set("old")
		for _, c := range clients {
			c.send("/v1/x?index=1", "a")
		}
		p.waitForParked(n)
		b.StartTimer()
		p.set("new")
		for _, c := range clients {
			c.want(200, "new for a")
		}
	}
}

// TestInternalReadsWait runs a blocking query from the local agent, which must return on a change and on cancellation.
func TestInternalReadsWait(t *testing.T) {
	request := &WireRequest{Method: http.MethodGet, Path: "/v1/x", RawQuery: "index=1", Header: "X-Name: me"}
	for name, read := range map[string]func(context.Context, *Mux) *WireResponse{
		"in the request": func(ctx context.Context, m *Mux) *WireResponse { return m.Do(ctx, request) },
		"outside of the request": func(ctx context.Context, m *Mux) *WireResponse {
			var w Waiter
			for {
				if a := m.Do(w.Context(ctx), request); !w.Wait(ctx) {
					return a
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			p := newParkedRoute()
			m := newMux(t, Config{Routes: []Route{p.route()}})
			ctx, cancel := context.WithCancel(t.Context())
			responses := make(chan *WireResponse)
			go func() { responses <- read(ctx, m) }()
			p.waitForParked(1)
			p.set("new")
			if a := <-responses; a.Status != http.StatusOK || string(a.Body) != "new for me" {
				t.Errorf("after a change: got %d %q, want the new value", a.Status, a.Body)
			}
			p.set("old")
			go func() { responses <- read(ctx, m) }()
			p.waitForParked(1)
			cancel()
			if a := <-responses; a.Status == http.StatusOK {
				t.Errorf("after the end of the context: got %d %q, want an error", a.Status, a.Body)
			}
			p.waitForParked(0)
			if n := m.blocking.Load(); n != 0 {
				t.Errorf("%d blocking reads are counted after the end of all", n)
			}
		})
	}
}

// wanDispatcher is the Dispatcher of a server that forwards requests to other datacenters.
type wanDispatcher struct{ forwardingDispatcher }

func (wanDispatcher) CanServeLocally(_ Placement, dc string) bool { return dc == "" }

// TestInternalReadSendsNestedRequests tests a read that resolves its token in another datacenter each time it runs.
func TestInternalReadSendsNestedRequests(t *testing.T) {
	p := newParkedRoute()
	route := p.route()
	wait := route.Handle
	var m *Mux
	route.Handle = func(ctx context.Context, r *Request) (*Response, error) {
		if r.Options.Datacenter != "" {
			return &Response{Raw: []byte("from the wrong datacenter")}, nil
		}
		permissions := m.Do(ctx, &WireRequest{Method: http.MethodGet, Path: "/v1/x", RawQuery: "dc=dc2"})
		if got := string(permissions.Body); got != "from a server" {
			t.Errorf("the request to the other datacenter has the response %q", got)
		}
		return wait(ctx, r)
	}
	m = newMux(t, Config{Routes: []Route{route}, Dispatcher: wanDispatcher{}})
	respond := make(chan *WireResponse)
	go func() {
		var w Waiter
		for {
			a := m.Do(w.Context(t.Context()), &WireRequest{Method: http.MethodGet, Path: "/v1/x", RawQuery: "index=1"})
			if !w.Wait(t.Context()) {
				respond <- a
				return
			}
		}
	}()
	p.waitForParked(1)
	p.set("new")
	if a := <-respond; a.Status != http.StatusOK || string(a.Body) != "new for " {
		t.Errorf("got %d %q, want the new value", a.Status, a.Body)
	}
}

// TestManyChannels waits on more channels than usual, for a change, a timeout and cancellation.
func TestManyChannels(t *testing.T) {
	for _, n := range []int{1, 8, 9, 100} {
		synctest.Test(t, func(t *testing.T) {
			p := &query.Parked{Changes: map[<-chan struct{}]struct{}{}, Until: time.Now().Add(time.Hour), End: func() {}}
			change := make(chan struct{})
			p.Changes[change] = struct{}{}
			for len(p.Changes) < n {
				p.Changes[make(chan struct{})] = struct{}{}
			}
			m := new(Mux)
			wait := func(ctx context.Context) time.Duration {
				began := time.Now()
				m.waitForParkedQuery(ctx, p)
				return time.Since(began)
			}
			if got := wait(t.Context()); got != time.Hour {
				t.Errorf("%d channels without a change: waited %v, want an hour", n, got)
			}
			p.Until = time.Now().Add(time.Hour)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if got := wait(ctx); got != time.Minute {
				t.Errorf("%d channels and a context that ends after a minute: waited %v", n, got)
			}
			time.AfterFunc(time.Second, func() { close(change) })
			if got := wait(t.Context()); got != time.Second {
				t.Errorf("%d channels and a change after a second: waited %v", n, got)
			}
		})
	}
}
