package kvapi_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/kvapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestHistoryRoutes(t *testing.T) {
	// State before each case, with two earlier versions of each key: a=1 at 12, a=2 (flags 7) at 13, a deleted
	// at 14, a=3 at 15, old=x at 16, old deleted at 17.
	const a2, a3 = `{"ModifyIndex":13,"Time":"2026-01-02T03:04:05Z","Flags":7,"Value":"Mg=="}`, `{"ModifyIndex":15,"Flags":0,"Value":"Mw=="}`
	for _, c := range []struct {
		path   string
		status int
		want   string
	}{
		{"a?history", 200, `[` + a3 + `,{"ModifyIndex":14,"Flags":0,"Value":null,"Deleted":true},` + a2 + `]`},
		{"old?history", 200, `[{"ModifyIndex":17,"Flags":0,"Value":null,"Deleted":true},{"ModifyIndex":16,"Flags":0,"Value":"eA=="}]`},
		{"never?history", 404, ""},
		{"?history", 400, "Missing key name"},
		{"secret?history", 403, "Permission denied"},
		{"?deleted", 200, `[{"Key":"old","ModifyIndex":17,"Flags":0,"Value":null,"Deleted":true}]`},
		{"o?deleted", 200, `[{"Key":"old","ModifyIndex":17,"Flags":0,"Value":null,"Deleted":true}]`},
		{"a?deleted", 200, `[]`},
		{"a?at=13", 200, `[` + a2 + `]`},
		{"a?at=13&raw", 200, "2"},
		{"a?at=15", 200, `[` + a3 + `]`},
		{"a?at=999", 200, `[` + a3 + `]`},
		{"a?at=14", 404, `Key "a" did not exist at index 14`},
		{"a?at=12", 404, `No version of "a" found at index 12: the key did not exist, or that version is no longer retained; use ?history to list its versions`},
		{"old?at=16", 200, `[{"ModifyIndex":16,"Flags":0,"Value":"eA=="}]`},
		{"a?at=x", 500, `strconv.ParseUint: parsing "x": invalid syntax`},
		{"a?at=", 500, `strconv.ParseUint: parsing "": invalid syntax`},
		{"?at=5", 400, "Missing key name"},
		{"secret?at=5", 403, "Permission denied"},
		// Clients that do not know about history see none.
		{"a", 200, `[{"LockIndex":0,"Key":"a","Flags":0,"Value":"Mw==","CreateIndex":15,"ModifyIndex":15}]`},
		{"old", 404, ""},
		{"?keys", 200, `["a"]`},
	} {
		s, h := newTestServer(t, denySecret{})
		storetest.Apply(t, s.db, 11, kv.TypeSetRetention, &kv.Retention{Versions: 2, Bytes: 10_000})
		for i, change := range []kv.Change{
			{Op: kv.Set, Key: "a", Value: []byte("1")},
			{Op: kv.Set, Key: "a", Value: []byte("2"), Flags: 7, Time: 1767323045},
			{Op: kv.Delete, Key: "a"},
			{Op: kv.Set, Key: "a", Value: []byte("3")},
			{Op: kv.Set, Key: "old", Value: []byte("x")},
			{Op: kv.Delete, Key: "old"},
			{Op: kv.Set, Key: "secret"},
			{Op: kv.Delete, Key: "secret"},
		} {
			storetest.Apply(t, s.db, uint64(12+i), kv.TypeChange, &change)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", "/v1/kv/"+c.path, nil))
		if got := strings.TrimSpace(w.Body.String()); w.Code != c.status || got != c.want && (c.status != 403 || !strings.HasPrefix(got, c.want)) {
			t.Errorf("%s: got %d %s, want %d %s", c.path, w.Code, got, c.status, c.want)
		}
	}
}

// TestVersionsSurviveSnapshots writes a key eleven times, restores the state from a snapshot after each write,
// and reads all versions that are kept.
func TestVersionsSurviveSnapshots(t *testing.T) {
	s, h := newTestServer(t, authz.Open{})
	storetest.Apply(t, s.db, 1, kv.TypeSetRetention, &kv.Retention{Versions: 10, Bytes: 1 << 20})
	for n := range uint64(15) {
		storetest.Apply(t, s.db, n+2, kv.TypeChange, &kv.Change{Op: kv.Set, Key: "a", Value: fmt.Append(nil, "value ", n), Flags: n})
		if err := s.db.Load(bytes.NewReader(storetest.Dump(t, s.db))); err != nil {
			t.Fatal(err)
		}
		for old := n - min(n, 10); old <= n; old++ {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest("GET", fmt.Sprint("/v1/kv/a?raw&at=", old+2), nil))
			if got, want := w.Body.String(), fmt.Sprint("value ", old); got != want {
				t.Errorf("after write %d, at index %d: %q, want %q", n, old+2, got, want)
			}
		}
	}
}

// TestRestoreKeepsHistoryLimits restores a backup of a cluster that kept no history.
func TestRestoreKeepsHistoryLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newTestServer(t, authz.Open{})
		backup := storetest.Dump(t, s.db)
		want := kv.Retention{Versions: 3, Bytes: 1000}
		e := kvapi.New(endpoint.Deps{DB: s.db, Applier: s, Logger: slog.New(slog.DiscardHandler)}, kvapi.Config{Keep: want})
		for _, when := range []string{"at first", "after a restore"} {
			if err := e.Tasks[2].Run(t.Context()); err != nil { // as package leader does after each restore
				t.Fatal(err)
			}
			tx, _ := s.db.Read()
			if got, err := kv.CurrentRetention(tx); got != want || err != nil {
				t.Errorf("%s: %+v, %v, want %+v", when, got, err, want)
			}
			if err := s.db.Load(bytes.NewReader(backup)); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// olderServers rejects the newest command until upgraded is set.
type olderServers struct {
	endpoint.Applier
	upgraded atomic.Bool
}

func (o *olderServers) Apply(ctx context.Context, typ uint8, body codec.Message) (any, error) {
	if typ == kv.TypeSetBoundedRetention && !o.upgraded.Load() {
		return nil, failure.New(failure.Unsupported, "upgrade the servers")
	}
	return o.Applier.Apply(ctx, typ, body)
}

// TestPerKeyLimitWaitsForOlderServers matters because older servers would ignore the limit and keep different versions
// than the leader.
func TestPerKeyLimitWaitsForOlderServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := newTestServer(t, authz.Open{})
		servers := &olderServers{Applier: s}
		bounded := kv.Retention{Versions: 3, Bytes: 1000, KeyBytes: 500}
		e := kvapi.New(endpoint.Deps{DB: s.db, Applier: servers, Logger: slog.New(slog.DiscardHandler)}, kvapi.Config{Keep: bounded})
		go func() { _ = e.Tasks[2].Run(t.Context()) }() // exits with the test
		for _, want := range []kv.Retention{{Versions: 3, Bytes: 1000}, bounded} {
			time.Sleep(time.Minute)
			tx, _ := s.db.Read()
			if got, err := kv.CurrentRetention(tx); got != want || err != nil {
				t.Errorf("upgraded = %v: got %+v, %v, want %+v", servers.upgraded.Load(), got, err, want)
			}
			servers.upgraded.Store(true)
		}
	})
}

// TestPagesHideKeys reads pages with a token that is not allowed to read all keys.
func TestPagesHideKeys(t *testing.T) {
	s, h := newTestServer(t, denySecret{})
	for _, key := range []string{"a", "secret/1", "secret/2", "secret/3", "z"} {
		if _, err := s.Apply(t.Context(), kv.TypeChange, &kv.Change{Op: kv.Set, Key: key}); err != nil {
			t.Fatal(err)
		}
	}
	var got []string
	for after := ""; ; {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", "/v1/kv/?keys&limit=2&after="+after, nil))
		var page []string
		if err := json.Unmarshal(w.Body.Bytes(), &page); err != nil || w.Code != 200 {
			t.Fatalf("%d %s", w.Code, w.Body)
		}
		got = append(got, page...)
		if after = w.Header().Get("X-Ctl-Next"); after == "" {
			break
		}
	}
	if want := []string{"a", "z"}; !slices.Equal(got, want) {
		t.Errorf("keys %q, want %q", got, want)
	}
}

// TestPagesOfLargeValues reads values of 1 MiB. A page is cut off before it needs much memory.
func TestPagesOfLargeValues(t *testing.T) {
	s, h := newTestServer(t, authz.Open{})
	for i := range 12 {
		if _, err := s.Apply(t.Context(), kv.TypeChange, &kv.Change{Op: kv.Set, Key: fmt.Sprint("k", i+10), Value: make([]byte, 1<<20)}); err != nil {
			t.Fatal(err)
		}
	}
	keys := 0
	for after, pages := "", 1; ; pages++ {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", "/v1/kv/?recurse&limit=100&after="+after, nil))
		if n := strings.Count(w.Body.String(), `"Key"`); n == 0 || n > 5 {
			t.Fatalf("page %d has %d keys", pages, n)
		} else {
			keys += n
		}
		if after = w.Header().Get("X-Ctl-Next"); after == "" {
			break
		}
	}
	if keys != 12 {
		t.Errorf("%d keys, want 12", keys)
	}
}
