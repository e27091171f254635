package kvapi_test

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/kvapi"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// lockedNode is a singleNode that is safe for concurrent use.
type lockedNode struct {
	*singleNode
	mu sync.Mutex
}

func (l *lockedNode) Apply(ctx context.Context, typ uint8, body codec.Message) (any, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.singleNode.Apply(ctx, typ, body)
}

// writeCount returns the number of log entries.
func (l *lockedNode) writeCount() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.writes
}

func TestKeysExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newTestServer(t, authz.Open{})
		l := &lockedNode{singleNode: s}
		var counted atomic.Int64
		e := kvapi.New(endpoint.Deps{DB: s.db, Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: l, Authz: authz.Open{}, Logger: slog.New(slog.DiscardHandler)},
			kvapi.Config{MaxValueBytes: 32, CountExpired: func(n int) { counted.Add(int64(n)) }})
		mux, err := httpapi.NewMux(httpapi.Config{Routes: e.Routes, Dispatcher: s})
		if err != nil {
			t.Fatal(err)
		}
		lead := func() (stop func()) {
			ctx, cancel := context.WithCancel(t.Context())
			alwaysLeader := func() (leader.State, <-chan struct{}) { return leader.State{IsLeader: true}, nil }
			restored := func() <-chan struct{} {
				_, abandoned := s.db.Read()
				return abandoned
			}
			task := leader.Task{Run: func(ctx context.Context) error {
				if err := e.Tasks[1].Run(ctx); err != nil {
					t.Error(err)
				}
				return nil
			}}
			var running sync.WaitGroup
			running.Go(func() { leader.Run(ctx, alwaysLeader, restored, slog.New(slog.DiscardHandler), task) })
			synctest.Wait()
			return func() {
				cancel()
				running.Wait()
			}
		}
		put := func(path string) {
			w := httptest.NewRecorder()
			if mux.ServeHTTP(w, httptest.NewRequest("PUT", "/v1/kv/"+path, strings.NewReader("v"))); w.Code != 200 {
				t.Fatalf("%s: %d %s", path, w.Code, w.Body)
			}
		}
		keys := func(want string) {
			t.Helper()
			synctest.Wait()
			w := httptest.NewRecorder()
			mux.ServeHTTP(w, httptest.NewRequest("GET", "/v1/kv/?keys", nil))
			if got := w.Body.String(); got != want {
				t.Errorf("after %v: keys %s, want %s", time.Now().Format("05.000"), got, want)
			}
		}
		stop := lead()
		put("a?ttl=10s")
		put("b?ttl=20s")
		put("changed?ttl=10s")
		put("longer?ttl=10s")
		put("forever")
		time.Sleep(5 * time.Second)
		put("changed") // without a ttl, it stays
		put("longer?ttl=15s")
		time.Sleep(5*time.Second - time.Millisecond)
		keys(`["a","b","changed","forever","longer"]`)
		time.Sleep(time.Millisecond)
		keys(`["b","changed","forever","longer"]`)

		// A new leader continues where the previous one stopped.
		stop()
		time.Sleep(9 * time.Second)
		keys(`["b","changed","forever","longer"]`)
		stop = lead()
		keys(`["b","changed","forever","longer"]`)
		time.Sleep(time.Second)
		keys(`["changed","forever"]`)
		for i := range 3000 {
			put(fmt.Sprint("many/", i, "?ttl=1s"))
		}
		before := l.writeCount()
		time.Sleep(time.Second)
		keys(`["changed","forever"]`)
		if n := l.writeCount() - before; n > 4 {
			t.Errorf("%d log entries", n)
		}
		if n := counted.Load(); n != 3003 {
			t.Errorf("%d keys were counted, want 3003", n)
		}

		// Restoring a backup changes when keys expire. Since the backup, one key was deleted, one got a different TTL,
		// one lost its TTL, and one has expired.
		put("deleted?ttl=10s")
		put("later?ttl=10s")
		put("kept?ttl=10s")
		put("past?ttl=2s")
		backup := storetest.Dump(t, s.db)
		time.Sleep(2 * time.Second)
		put("deleted")
		put("later?ttl=1h")
		put("kept")
		put("new?ttl=1s")
		keys(`["changed","deleted","forever","kept","later","new"]`)
		if err := s.db.Load(bytes.NewReader(backup)); err != nil {
			t.Fatal(err)
		}
		keys(`["changed","deleted","forever","kept","later"]`)
		time.Sleep(8*time.Second - time.Millisecond)
		keys(`["changed","deleted","forever","kept","later"]`)
		time.Sleep(time.Millisecond)
		keys(`["changed","forever"]`)
		stop()
	})
}
