package leafcert_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/leafcert"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/caapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// fixture is a server without a Raft log, and an agent that queries it. It runs in a synctest bubble.
type fixture struct {
	t        *testing.T
	db       *store.DB
	ca       caapi.Config
	endpoint endpoint.Endpoint
	mux      *httpapi.Mux
	store    *leafcert.Store
	log      *syncBuffer
	// aheadUntil is the time until which leaves are dated in the future; set before the store runs.
	aheadUntil time.Time

	mu          sync.Mutex
	index       uint64
	unreachable bool
	lost        int            // number of signed responses that get lost
	lag         time.Duration  // longest delay of a response; set before the store runs
	signed      map[string]int // by token
}

func (w *fixture) ReadBarrier(context.Context) error              { return nil }
func (w *fixture) Contact() (bool, time.Duration)                 { return true, 0 }
func (*fixture) Complete() bool                                   { return true }
func (w *fixture) CanServeLocally(httpapi.Placement, string) bool { return true }
func (w *fixture) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	return nil, failure.New(failure.NoLeader, failure.TextNoLeader)
}

func (w *fixture) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.index++
	return storetest.TryApply(w.t, w.db, w.index, typ, body)
}

// Do implements client.Transport.
func (w *fixture) Do(ctx context.Context, method, path string, q url.Values, body []byte) (int, http.Header, []byte, error) {
	w.mu.Lock()
	unreachable := w.unreachable
	if path == caapi.SignPath && !unreachable {
		w.signed[q.Get("token")]++
	}
	lost := path == caapi.SignPath && w.lost > 0
	if lost {
		w.lost--
	}
	w.mu.Unlock()
	if lost {
		return http.StatusServiceUnavailable, http.Header{"X-Ctl-Outcome": {"unknown"}}, []byte("the leader went away"), nil
	}
	if w.lag > 0 {
		time.Sleep(rand.N(w.lag))
	}
	if unreachable {
		return http.StatusInternalServerError, nil, []byte("No known Consul servers"), nil
	}
	status, header, response, err := inprocess.Transport(w.mux.Do).Do(ctx, method, path, q, body)
	if time.Now().Before(w.aheadUntil) {
		response = bytes.Replace(response, []byte(`"ValidAfter":"1999`), []byte(`"ValidAfter":"2001`), 1)
	}
	return status, header, response, err
}

func (w *fixture) setUnreachable(unreachable bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.unreachable = unreachable
}

func (w *fixture) signCount() (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, m := range w.signed {
		n += m
	}
	return n
}

// syncBuffer is a log that goroutines share.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// denyBadToken denies everything to the token "bad".
type denyBadToken struct{ token string }

func (denyBadToken) Resolve(_ context.Context, token string) (authz.Authorizer, error) {
	return denyBadToken{token}, nil
}
func (o denyBadToken) Allow(authz.Resource, string, authz.Access) bool       { return o.token != "bad" }
func (o denyBadToken) AllowPrefix(authz.Resource, string, authz.Access) bool { return o.token != "bad" }

// runWithFixture runs test with a fixture whose leader task and agent are running.
func runWithFixture(t *testing.T, change func(*fixture, *leafcert.Config), test func(t *testing.T, w *fixture)) {
	synctest.Test(t, func(t *testing.T) {
		w := &fixture{t: t, db: storetest.Open(t, ca.Module()), index: 10, signed: map[string]int{}, log: &syncBuffer{}}
		log := slog.New(slog.NewTextHandler(w.log, &slog.HandlerOptions{Level: slog.LevelDebug}))
		w.ca.Initial.Settings = ca.DefaultSettings()
		c := leafcert.Config{API: client.New(w), Datacenter: "dc1", Logger: log, Nodes: func() int { return 4 }}
		if change != nil {
			change(w, &c)
		}
		w.store = leafcert.New(c)
		deps := endpoint.Deps{DB: w.db, Reader: query.New(query.Config{DB: w.db, Freshness: w}), Applier: w, Authz: denyBadToken{}, Datacenter: "dc1", Logger: log}
		w.endpoint = caapi.New(deps, w.ca)
		var err error
		if w.mux, err = httpapi.NewMux(httpapi.Config{Routes: w.endpoint.Routes, Dispatcher: w}); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() {
			if err := w.endpoint.Tasks[0].Run(ctx); err != nil {
				t.Error(err)
			}
		})
		running.Go(func() {
			if err := w.store.Run(ctx, func() {}); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		test(t, w)
		cancel()
		running.Wait()
		if strings.Contains(w.log.String(), "PRIVATE") {
			t.Error("a key is in the log")
		}
	})
}

func (w *fixture) mustGetLeaf(service string) *leafcert.Leaf {
	w.t.Helper()
	l, _, err := w.store.Leaf(w.t.Context(), "", service, 0, 0)
	if err != nil {
		w.t.Fatal(err)
	}
	return l
}

func (w *fixture) rotateRoot() {
	w.t.Helper()
	resp := w.mux.Do(w.t.Context(), &httpapi.WireRequest{Method: "PUT", Path: "/v1/connect/ca/configuration", Body: []byte(`{"Provider":"consul","Rotate":true}`)})
	if resp.Status != http.StatusOK {
		w.t.Fatalf("rotation is answered %d %s", resp.Status, resp.Body)
	}
}

// leafResult is the result of a background reader.
type leafResult struct {
	leaf *leafcert.Leaf
	err  error
	took time.Duration
}

func (w *fixture) startBlockingRead(service string, index uint64, wait time.Duration) <-chan leafResult {
	out := make(chan leafResult, 1)
	start := time.Now()
	go func() {
		l, _, err := w.store.Leaf(w.t.Context(), "", service, index, wait)
		out <- leafResult{l, err, time.Since(start)}
	}()
	synctest.Wait()
	return out
}

func TestLeafIsIssuedOnceAndCached(t *testing.T) {
	runWithFixture(t, nil, func(t *testing.T, w *fixture) {
		first := w.mustGetLeaf("web")
		if _, err := tls.X509KeyPair([]byte(first.CertPEM), []byte(first.PrivateKeyPEM)); err != nil {
			t.Fatal(err)
		}
		if !strings.HasSuffix(first.URI, "/ns/default/dc/dc1/svc/web") || first.Service != "web" {
			t.Errorf("the leaf is of %s, %s", first.URI, first.Service)
		}
		second, fresh, err := w.store.Leaf(t.Context(), "", "web", 0, 0)
		if err != nil || second != first || !fresh.Hit || w.signCount() != 1 {
			t.Errorf("asked again: hit %v, %d signings, %v", fresh.Hit, w.signCount(), err)
		}
		if other := w.mustGetLeaf("db"); other.URI == first.URI || w.signCount() != 2 {
			t.Error("another service has the same leaf")
		}
		if n, left := w.store.LeafStats(); n != 2 || left != 72*time.Hour {
			t.Errorf("%d leaves for %v", n, left)
		}
	})
}

func TestConcurrentReadersShareOneLeaf(t *testing.T) {
	runWithFixture(t, nil, func(t *testing.T, w *fixture) {
		var all sync.WaitGroup
		for range 50 {
			all.Go(func() {
				if _, _, err := w.store.Leaf(t.Context(), "", "web", 0, 0); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
		if w.signCount() != 1 {
			t.Errorf("%d signings", w.signCount())
		}
	})
}

func TestRenewalAtTwoThirdsOfLife(t *testing.T) {
	runWithFixture(t, nil, func(t *testing.T, w *fixture) {
		for range 20 {
			leaf := w.mustGetLeaf("web")
			lifetime := time.Until(leaf.ValidBefore) // up to a second less than 72 h, because certificates have no fractions of seconds
			got := <-w.startBlockingRead("web", leaf.ModifyIndex, 200*time.Hour)
			if got.err != nil || got.leaf.ModifyIndex <= leaf.ModifyIndex {
				t.Fatalf("got %+v", got)
			}
			if got.took < lifetime*6/10 || got.took > lifetime*11/15 {
				t.Errorf("renewed after %v of %v", got.took, lifetime)
			}
		}
	})
}

func TestLeafThatIsNotValidYetIsRenewed(t *testing.T) {
	ahead := func(w *fixture, _ *leafcert.Config) { w.aheadUntil = time.Now().Add(time.Minute) }
	runWithFixture(t, ahead, func(t *testing.T, w *fixture) {
		first := w.mustGetLeaf("web")
		if !first.ValidAfter.After(time.Now()) {
			t.Fatalf("the first leaf is valid from %v, want a time in the future", first.ValidAfter)
		}
		got := <-w.startBlockingRead("web", first.ModifyIndex, 10*time.Minute)
		if got.err != nil || got.leaf.ValidAfter.After(time.Now()) {
			t.Errorf("after %v: %v, valid from %v; want a valid leaf", got.took, got.err, got.leaf.ValidAfter)
		}
	})
}

func TestUnusedLeafIsDropped(t *testing.T) {
	runWithFixture(t, nil, func(t *testing.T, w *fixture) {
		w.mustGetLeaf("web")
		time.Sleep(72 * time.Hour)
		synctest.Wait()
		if n, _ := w.store.LeafStats(); n != 0 || w.signCount() != 1 {
			t.Errorf("%d leaves, %d signings", n, w.signCount())
		}
		w.mustGetLeaf("web")
		if w.signCount() != 2 {
			t.Errorf("%d signings", w.signCount())
		}
	})
}

func TestWaitIsBounded(t *testing.T) {
	runWithFixture(t, nil, func(t *testing.T, w *fixture) {
		l := w.mustGetLeaf("web")
		got := <-w.startBlockingRead("web", l.ModifyIndex, time.Minute)
		if got.err != nil || got.leaf != l || got.took != time.Minute {
			t.Errorf("got %+v", got)
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if _, _, err := w.store.Leaf(ctx, "", "web", l.ModifyIndex, time.Hour); !errors.Is(err, context.Canceled) {
			t.Errorf("who went away got %v", err)
		}
	})
}

func TestRotationWakesBlockedReaders(t *testing.T) {
	runWithFixture(t, nil, func(t *testing.T, w *fixture) {
		old := w.mustGetLeaf("web")
		roots, _, err := w.store.Roots(t.Context(), 0, 0)
		if err != nil {
			t.Fatal(err)
		}
		w.mustGetLeaf("quiet")
		waiting := w.startBlockingRead("web", old.ModifyIndex, time.Hour)
		w.rotateRoot()
		got := <-waiting
		if got.err != nil || got.leaf.RootID == old.RootID || got.took > time.Second {
			t.Fatalf("got %+v", got)
		}
		fresh, _, err := w.store.Roots(t.Context(), roots.Index, time.Minute)
		if err != nil || fresh.ActiveID != got.leaf.RootID || fresh.Index <= roots.Index || fresh.TrustDomain != roots.TrustDomain {
			t.Errorf("roots %+v, %v", fresh, err)
		}
		var list struct{ Roots []struct{ ID string } }
		if err := json.Unmarshal(fresh.JSON, &list); err != nil || len(list.Roots) != 2 {
			t.Errorf("roots %s", fresh.JSON)
		}
		// A leaf without requests is not renewed.
		time.Sleep(time.Minute)
		synctest.Wait()
		if n, _ := w.store.LeafStats(); n != 1 || w.signCount() != 3 {
			t.Errorf("%d leaves, %d signings", n, w.signCount())
		}
		if again := w.mustGetLeaf("web"); again != got.leaf {
			t.Error("the leaf was made anew once more")
		}
	})
}

// peer is an application that reads its certificates from its agent.
type peer struct {
	mu    sync.Mutex
	roots *x509.CertPool
	leaf  *tls.Certificate
}

// watchCertificates updates the application's certificates until ctx is canceled.
func (p *peer) watchCertificates(ctx context.Context, t *testing.T, s *leafcert.Store, service string) (done func()) {
	var both sync.WaitGroup
	both.Go(func() {
		for index := uint64(0); ctx.Err() == nil; {
			r, _, err := s.Roots(ctx, index, time.Minute)
			if err != nil {
				continue
			}
			var list struct{ Roots []struct{ RootCert string } }
			if err := json.Unmarshal(r.JSON, &list); err != nil {
				t.Error(err)
			}
			pool := x509.NewCertPool()
			for _, r := range list.Roots {
				pool.AppendCertsFromPEM([]byte(r.RootCert))
			}
			p.mu.Lock()
			p.roots, index = pool, r.Index
			p.mu.Unlock()
		}
	})
	both.Go(func() {
		for index := uint64(0); ctx.Err() == nil; {
			l, _, err := s.Leaf(ctx, "", service, index, time.Minute)
			if err != nil {
				continue
			}
			cert, err := tls.X509KeyPair([]byte(l.CertPEM), []byte(l.PrivateKeyPEM))
			if err != nil {
				t.Error(err)
			}
			p.mu.Lock()
			p.leaf, index = &cert, l.ModifyIndex
			p.mu.Unlock()
		}
	})
	return both.Wait
}

// tlsConfig returns the current configuration for a handshake.
func (p *peer) tlsConfig() *tls.Config {
	p.mu.Lock()
	defer p.mu.Unlock()
	roots := p.roots
	return &tls.Config{
		Certificates: []tls.Certificate{*p.leaf}, ClientAuth: tls.RequireAnyClientCert, InsecureSkipVerify: true, MinVersion: tls.VersionTLS13,
		VerifyConnection: func(cs tls.ConnectionState) error {
			o := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}}
			for _, c := range cs.PeerCertificates[1:] {
				o.Intermediates.AddCert(c)
			}
			_, err := cs.PeerCertificates[0].Verify(o)
			return err
		},
	}
}

// runHandshake performs one TLS handshake between two applications.
func runHandshake(one, other *peer) error {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()
	served := make(chan error, 1)
	go func() {
		err := tls.Server(b, other.tlsConfig()).Handshake()
		if err != nil {
			b.Close()
		}
		served <- err
	}()
	client := tls.Client(a, one.tlsConfig())
	err := client.Handshake()
	return errors.Join(err, <-served)
}

// TestNoHandshakeFailsWhileTheRootIsRotated has two agents that receive every change up to three seconds late, each
// with an application. The applications connect to each other repeatedly while the root is rotated five times, twice
// before the previous rotation has reached both.
func TestNoHandshakeFailsWhileTheRootIsRotated(t *testing.T) {
	late := func(w *fixture, _ *leafcert.Config) { w.lag = 3 * time.Second }
	runWithFixture(t, late, func(t *testing.T, w *fixture) {
		ctx, cancel := context.WithCancel(context.Background())
		second := leafcert.New(leafcert.Config{API: client.New(w), Datacenter: "dc1", Nodes: func() int { return 200 }})
		var running sync.WaitGroup
		running.Go(func() {
			if err := second.Run(ctx, func() {}); err != nil {
				t.Error(err)
			}
		})
		synctest.Wait()
		var one, other peer
		doneOne, doneOther := one.watchCertificates(ctx, t, w.store, "web"), other.watchCertificates(ctx, t, second, "db")
		time.Sleep(20 * time.Second)
		handshakes := 0
		for _, interval := range []time.Duration{30 * time.Second, 0, 2 * time.Second, 20 * time.Second, 30 * time.Second} {
			w.rotateRoot()
			for until := time.Now().Add(interval); time.Now().Before(until); time.Sleep(500 * time.Millisecond) {
				if err := runHandshake(&one, &other); err != nil {
					t.Fatalf("after %d handshakes: %v", handshakes, err)
				}
				handshakes++
			}
		}
		roots, _, err := w.store.Roots(t.Context(), 0, 0)
		if err != nil {
			t.Fatal(err)
		}
		for service, s := range map[string]*leafcert.Store{"web": w.store, "db": second} {
			if l, _, err := s.Leaf(t.Context(), "", service, 0, 0); err != nil || l.RootID != roots.ActiveID {
				t.Errorf("%s has not moved to the last root: %v", service, err)
			}
		}
		t.Logf("%d handshakes", handshakes)
		cancel()
		doneOne()
		doneOther()
		running.Wait()
	})
}

func TestUnreachableServers(t *testing.T) {
	runWithFixture(t, nil, func(t *testing.T, w *fixture) {
		l := w.mustGetLeaf("web")
		w.setUnreachable(true)
		if got := w.mustGetLeaf("web"); got != l {
			t.Error("another leaf")
		}
		if _, _, err := w.store.Leaf(t.Context(), "", "db", 0, 0); err == nil || !strings.Contains(err.Error(), "No known Consul servers") {
			t.Errorf("a first leaf: %v", err)
		}
		waiting := w.startBlockingRead("web", l.ModifyIndex, 200*time.Hour)
		time.Sleep(71 * time.Hour)
		if got := w.mustGetLeaf("web"); got != l {
			t.Error("another leaf")
		}
		if _, fresh, err := w.store.Roots(t.Context(), 0, 0); err != nil || !fresh.Hit || fresh.Age < 70*time.Hour {
			t.Errorf("roots of %v ago, %v", fresh.Age, err)
		}
		if !strings.Contains(w.log.String(), "failed to renew leaf certificate, will retry") {
			t.Error("nothing is logged")
		}
		time.Sleep(2 * time.Hour)
		if l, _, err := w.store.Leaf(t.Context(), "", "web", 0, 0); err == nil {
			t.Errorf("a leaf that ended at %v is given out", l.ValidBefore)
		}
		if got := <-waiting; got.err == nil {
			t.Errorf("who waited got a leaf that ended at %v", got.leaf.ValidBefore)
		}
		again := w.startBlockingRead("web", l.ModifyIndex, time.Hour)
		w.setUnreachable(false)
		if got := <-again; got.err != nil && !strings.Contains(got.err.Error(), "No known") {
			t.Error(got.err)
		}
		time.Sleep(time.Minute)
		if got := w.mustGetLeaf("web"); got == l || !got.ValidBefore.After(time.Now()) {
			t.Error("the servers are back and there is no new leaf")
		}
		if _, fresh, err := w.store.Roots(t.Context(), 0, 0); err != nil || fresh.Age != 0 {
			t.Errorf("roots of %v ago, %v", fresh.Age, err)
		}
	})
}

func TestRejectionsReachTheCaller(t *testing.T) {
	runWithFixture(t, nil, func(t *testing.T, w *fixture) {
		for _, c := range []struct {
			token, service string
			kind           failure.Kind
		}{
			{"bad", "web", failure.PermissionDenied},
			{"", "a/b", failure.BadRequest},
			{"", "*", failure.BadRequest},
			{"", strings.Repeat("x", 300), failure.BadRequest},
		} {
			if _, _, err := w.store.Leaf(t.Context(), c.token, c.service, 0, 0); !failure.Is(err, c.kind) {
				t.Errorf("%q for %.20q: %v", c.service, c.token, err)
			}
		}
		if n, _ := w.store.LeafStats(); n != 0 {
			t.Errorf("%d leaves", n)
		}
	})
}

func TestTokensShareNoLeaf(t *testing.T) {
	runWithFixture(t, nil, func(t *testing.T, w *fixture) {
		w.mustGetLeaf("web")
		if _, _, err := w.store.Leaf(t.Context(), "bad", "web", 0, 0); !failure.Is(err, failure.PermissionDenied) {
			t.Errorf("a token without the right: %v", err)
		}
	})
}

func TestRateLimitedRequestsAreRetried(t *testing.T) {
	runWithFixture(t, func(w *fixture, _ *leafcert.Config) { w.ca.Initial.Settings.RequestsPerSecond = 1 }, func(t *testing.T, w *fixture) {
		var all sync.WaitGroup
		for i := range 5 {
			all.Go(func() {
				if _, _, err := w.store.Leaf(t.Context(), "", fmt.Sprint("s", i), 0, 0); err != nil {
					t.Error(err)
				}
			})
		}
		all.Wait()
	})
	runWithFixture(t, func(w *fixture, _ *leafcert.Config) { w.ca.Initial.Settings.RequestsPerSecond = 1e-9 }, func(t *testing.T, w *fixture) {
		w.mustGetLeaf("web")
		start := time.Now()
		if _, _, err := w.store.Leaf(t.Context(), "", "db", 0, 0); !failure.Is(err, failure.RateLimited) || time.Since(start) < 5*time.Second {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

func TestLeaderFailsWhileSigning(t *testing.T) {
	runWithFixture(t, func(w *fixture, _ *leafcert.Config) { w.lost = 2 }, func(t *testing.T, w *fixture) {
		w.mustGetLeaf("web")
	})
	runWithFixture(t, func(w *fixture, _ *leafcert.Config) { w.lost = 1 << 30 }, func(t *testing.T, w *fixture) {
		start := time.Now()
		if _, _, err := w.store.Leaf(t.Context(), "", "web", 0, 0); !failure.Is(err, failure.OutcomeUnknown) || time.Since(start) < 5*time.Second {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

func TestLeavesAreBounded(t *testing.T) {
	runWithFixture(t, func(_ *fixture, c *leafcert.Config) { c.MaxLeaves = 2 }, func(t *testing.T, w *fixture) {
		a := w.mustGetLeaf("a")
		time.Sleep(time.Second)
		w.mustGetLeaf("b")
		time.Sleep(time.Second)
		w.mustGetLeaf("c") // replaces a
		if n, _ := w.store.LeafStats(); n != 2 {
			t.Errorf("%d leaves", n)
		}
		if again := w.mustGetLeaf("a"); again == a {
			t.Error("the oldest was kept")
		}
		waiting := []<-chan leafResult{w.startBlockingRead("a", 1<<60, time.Hour), w.startBlockingRead("c", 1<<60, time.Hour)}
		if _, _, err := w.store.Leaf(t.Context(), "", "d", 0, 0); !failure.Is(err, failure.RateLimited) {
			t.Errorf("one too many: %v", err)
		}
		for _, c := range waiting {
			if got := <-c; got.err != nil {
				t.Error(got.err)
			}
		}
	})
}

func TestRootsAreWatchedWhileTheyAreNeeded(t *testing.T) {
	runWithFixture(t, nil, func(t *testing.T, w *fixture) {
		first, fresh, err := w.store.Roots(t.Context(), 0, 0)
		if err != nil || fresh.Hit || first.ActiveID == "" {
			t.Fatalf("roots %+v, hit %v, %v", first, fresh.Hit, err)
		}
		again, fresh, err := w.store.Roots(t.Context(), 0, 0)
		if err != nil || !fresh.Hit || again != first {
			t.Errorf("asked again: hit %v, %v", fresh.Hit, err)
		}
		time.Sleep(time.Hour)
		if _, fresh, err := w.store.Roots(t.Context(), 0, 0); err != nil || fresh.Hit {
			t.Errorf("after an hour without use: hit %v, %v", fresh.Hit, err)
		}
		same, _, err := w.store.Roots(t.Context(), first.Index, 30*time.Minute)
		if err != nil || same.Index != first.Index {
			t.Errorf("roots at %d, %v", same.Index, err)
		}
	})
}

func TestDisabledCA(t *testing.T) {
	runWithFixture(t, func(w *fixture, _ *leafcert.Config) { w.ca.Disabled = true }, func(t *testing.T, w *fixture) {
		if _, _, err := w.store.Roots(t.Context(), 0, 0); err == nil || !strings.Contains(err.Error(), "Connect must be enabled") {
			t.Errorf("roots: %v", err)
		}
		if _, _, err := w.store.Leaf(t.Context(), "", "web", 0, 0); err == nil || !strings.Contains(err.Error(), "Connect must be enabled") {
			t.Errorf("leaf: %v", err)
		}
	})
}

func TestStoppedStore(t *testing.T) {
	s := leafcert.New(leafcert.Config{Datacenter: "dc1"})
	if _, _, err := s.Leaf(t.Context(), "", "web", 0, 0); !failure.Is(err, failure.Unavailable) {
		t.Error(err)
	}
	if _, _, err := s.Roots(t.Context(), 0, 0); !failure.Is(err, failure.Unavailable) {
		t.Error(err)
	}
}
