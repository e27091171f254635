package mirror_test

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/mirror"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/kvapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/txnapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/lineage"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/state/txn"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// fakeDatacenter is a server with the KV and transaction routes and no Raft log.
type fakeDatacenter struct {
	t   *testing.T
	db  *store.DB
	mux *httpapi.Mux

	mu    sync.Mutex
	index uint64

	hidden      atomic.Value // prefix of the keys that no token may read
	readOnlyKey string       // the key that no token may write
}

func (*fakeDatacenter) ReadBarrier(context.Context) error              { return nil }
func (*fakeDatacenter) Contact() (bool, time.Duration)                 { return true, 0 }
func (*fakeDatacenter) Complete() bool                                 { return true }
func (*fakeDatacenter) CanServeLocally(httpapi.Placement, string) bool { return true }
func (*fakeDatacenter) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	return nil, failure.New(failure.NoLeader, failure.TextNoLeader)
}

func (d *fakeDatacenter) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.index++
	return storetest.TryApply(d.t, d.db, d.index, typ, body)
}

func (d *fakeDatacenter) Resolve(context.Context, string) (authz.Authorizer, error) { return d, nil }
func (d *fakeDatacenter) Allow(_ authz.Resource, name string, a authz.Access) bool {
	hidden := d.hidden.Load().(string)
	return (a != authz.Write || name != d.readOnlyKey) && (hidden == "" || !strings.HasPrefix(name, hidden))
}
func (d *fakeDatacenter) AllowPrefix(_ authz.Resource, prefix string, _ authz.Access) bool {
	hidden := d.hidden.Load().(string)
	return hidden == "" || !strings.HasPrefix(hidden, prefix) && !strings.HasPrefix(prefix, hidden)
}

func newDatacenter(t *testing.T) *fakeDatacenter {
	d := &fakeDatacenter{t: t, db: storetest.Open(t, catalog.Module(), kv.Module(), session.Module(), txn.Module(), clusterinfo.Module(), lineage.Module()), index: 10}
	d.hidden.Store("")
	storetest.Apply(t, d.db, 1, clusterinfo.TypeChange, &clusterinfo.Change{ID: uuid.NewString(), Format: lineage.Format})
	deps := endpoint.Deps{DB: d.db, Reader: query.New(query.Config{DB: d.db, Freshness: d, DefaultWait: 5 * time.Minute, MaxWait: 10 * time.Minute}), Applier: d, Authz: d}
	routes := slices.Concat(kvapi.New(deps, kvapi.Config{MaxValueBytes: 1 << 20}).Routes, txnapi.New(deps, txnapi.Config{MaxOps: 64, MaxBytes: 512 << 10, MaxValueBytes: 1 << 20}).Routes)
	mux, err := httpapi.NewMux(httpapi.Config{Routes: routes, Dispatcher: d, Lineage: lineageapi.Precondition(d.db, d.ReadBarrier)})
	if err != nil {
		t.Fatal(err)
	}
	d.mux = mux
	return d
}

func (d *fakeDatacenter) applyChange(c kv.Change) {
	if _, err := d.Apply(d.t.Context(), kv.TypeChange, &c); err != nil {
		d.t.Error(err)
	}
}

func (d *fakeDatacenter) put(key, value string) {
	d.applyChange(kv.Change{Op: kv.Set, Key: key, Value: []byte(value), Flags: uint64(len(value))})
}

// dumpKeys returns all keys with their values.
func (d *fakeDatacenter) dumpKeys() map[string]string {
	tx, _ := d.db.Read()
	list, _, err := kv.List(d.t.Context(), nil, tx, "")
	if err != nil {
		d.t.Fatal(err)
	}
	all := map[string]string{}
	for _, e := range list {
		all[e.Key] = string(e.Value)
	}
	return all
}

// datacenterPair is an agent in the local datacenter that reaches the remote one unless partitioned is set.
type datacenterPair struct {
	local, remote *fakeDatacenter

	rebuilt atomic.Pointer[fakeDatacenter] // replaces remote
	largest atomic.Int64                   // bytes of the largest transaction

	partitioned atomic.Bool
	reads       atomic.Int64 // bytes transferred from remote
}

func (p *datacenterPair) Do(ctx context.Context, method, path string, q url.Values, body []byte) (int, http.Header, []byte, error) {
	to := p.local
	if path == "/v1/txn" {
		p.largest.Store(max(p.largest.Load(), int64(len(body))))
	}
	if q.Get("dc") != "" {
		to = cmp.Or(p.rebuilt.Load(), p.remote)
		q.Del("dc")
		if p.partitioned.Load() {
			return 0, nil, nil, failure.New(failure.NoServer, "Remote DC has no server currently reachable")
		}
	}
	status, header, resp, err := inprocess.Transport(to.mux.Do).Do(ctx, method, path, q, body)
	if to == p.remote {
		p.reads.Add(int64(len(resp)))
	}
	return status, header, resp, err
}

func TestMirrors(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &datacenterPair{local: newDatacenter(t), remote: newDatacenter(t)}
		want := map[string]string{"other": "stays", "copiez": "stays"}
		for key, value := range want {
			p.local.put(key, value)
		}
		p.local.put("copy/old", "is deleted")
		p.local.put("copy/wrong", "is corrected")
		source := func(key, value string) {
			p.remote.put("config/"+key, value)
			want["copy/"+key] = value
		}
		source("wrong", "right")
		source("large", strings.Repeat("x", 300<<10))
		for i := range 300 {
			source(fmt.Sprint("many/", i), fmt.Sprint(i))
		}
		p.remote.put("confi", "is not copied")
		same := func(what string) {
			t.Helper()
			synctest.Wait()
			if got := p.local.dumpKeys(); !maps.Equal(got, want) {
				t.Errorf("%s: %d keys, want %d", what, len(got), len(want))
			}
		}

		m := mirror.NewManager(p, slog.New(slog.DiscardHandler))
		m.SetSpecs([]mirror.Spec{{Datacenter: "there", Prefix: "config/", Target: "copy/"}})
		lead := func() (stop func()) {
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error, 1)
			go func() { done <- m.Run(ctx) }()
			time.Sleep(time.Second)
			return func() {
				cancel()
				if err := <-done; err != nil {
					t.Error(err)
				}
			}
		}
		stop := lead()
		same("at first")

		p.reads.Store(0)
		source("new", "1")
		source("wrong", "2")
		p.remote.applyChange(kv.Change{Op: kv.Delete, Key: "config/large"})
		delete(want, "copy/large")
		time.Sleep(time.Second)
		same("after changes")
		if n := p.reads.Load(); n > 30_000 {
			t.Errorf("%d bytes were transferred for two changed keys and a deleted one", n)
		}
		if s := m.States(); len(s) != 1 || s[0].Keys != 302 || s[0].Lag(time.Now()) != 0 || s[0].Err != nil {
			t.Errorf("states %+v", s)
		}

		// The source is unreachable for a while, during which keys are written and deleted.
		p.partitioned.Store(true)
		source("new", "2")
		time.Sleep(time.Minute)
		source("newer", "3")
		if s := m.States(); s[0].Err == nil || s[0].Lag(time.Now()) < 20*time.Second {
			t.Errorf("states while the source is away: %+v", s)
		}
		p.partitioned.Store(false)
		time.Sleep(20 * time.Second)
		same("after the cut")

		// Another leader continues. In the meantime all but one key were deleted.
		stop()
		if s := m.States(); len(s) != 0 {
			t.Errorf("states without a leader: %+v", s)
		}
		p.remote.applyChange(kv.Change{Op: kv.DeleteTree, Key: "config/many/"})
		maps.DeleteFunc(want, func(key, _ string) bool { return strings.HasPrefix(key, "copy/many/") })
		stop = lead()
		same("after another leader began")

		// Replicated keys are changed manually.
		p.local.put("copy/new", "by hand")
		time.Sleep(time.Minute)
		if s := m.States(); s[0].Lag(time.Now()) < 20*time.Second || s[0].Err != nil {
			t.Errorf("state %+v a minute after a copy was changed by hand", s[0])
		}
		source("during", "1") // source changes are replicated, but the other key still differs
		time.Sleep(time.Second)
		if s := m.States(); s[0].Lag(time.Now()) < 20*time.Second || p.local.dumpKeys()["copy/during"] != "1" {
			t.Errorf("state %+v after another key was copied", s[0])
		}
		p.local.put("copy/more", "by hand")
		time.Sleep(11 * time.Minute)
		same("after the next comparison")
		if s := m.States(); s[0].Lag(time.Now()) != 0 {
			t.Errorf("lag %v after the next comparison", s[0].Lag(time.Now()))
		}
		p.local.applyChange(kv.Change{Op: kv.Delete, Key: "copy/new"})
		time.Sleep(time.Minute)
		if s := m.States(); s[0].Lag(time.Now()) < 20*time.Second {
			t.Errorf("state %+v a minute after a copy was deleted by hand", s[0])
		}
		time.Sleep(11 * time.Minute)
		same("after the comparison that follows")

		// A token that can no longer read all keys replicates and deletes nothing.
		p.remote.hidden.Store("config/new")
		p.remote.put("config/x", "1") // the blocking query had all permissions when it began
		time.Sleep(time.Second)
		p.remote.put("config/y", "1")
		time.Sleep(time.Minute)
		same("with hidden keys")
		if s := m.States(); !failure.Is(s[0].Err, failure.PermissionDenied) {
			t.Errorf("error %v with hidden keys", s[0].Err)
		}
		p.remote.hidden.Store("")
		want["copy/x"], want["copy/y"] = "1", "1"
		time.Sleep(time.Minute)
		same("with all keys")

		// All keys are deleted while the mirror runs; later the source is empty when it begins.
		p.remote.applyChange(kv.Change{Op: kv.DeleteTree, Key: "config/"})
		time.Sleep(time.Second)
		want = map[string]string{"other": "stays", "copiez": "stays"}
		same("after all keys were deleted")
		stop()
		p.local.put("copy/a", "stays, because the source has no keys")
		want["copy/a"] = "stays, because the source has no keys"
		stop = lead()
		same("with an empty source")
		if s := m.States(); !failure.Is(s[0].Err, failure.Conflict) {
			t.Errorf("error %v with an empty source", s[0].Err)
		}
		m.SetSpecs(nil)
		synctest.Wait()
		if s := m.States(); len(s) != 0 {
			t.Errorf("states without mirrors: %+v", s)
		}
		stop()
	})
}

// TestRejectedKeys checks that the other keys are replicated when the target rejects one.
func TestRejectedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &datacenterPair{local: newDatacenter(t), remote: newDatacenter(t)}
		p.remote.put("a/1", "1")
		p.remote.put("a/2", "2")
		p.remote.put("a/3", "3")
		p.local.readOnlyKey = "a/2"
		m := mirror.New(mirror.Spec{Datacenter: "there", Prefix: "a/", Target: "a/"}, client.New(p), false, slog.New(slog.DiscardHandler))
		err := m.Sync(t.Context())
		if err == nil || !strings.Contains(err.Error(), "write a/2: Permission denied") {
			t.Errorf("error %v", err)
		}
		if got := slices.Sorted(maps.Keys(p.local.dumpKeys())); !slices.Equal(got, []string{"a/1", "a/3"}) {
			t.Errorf("copied %q", got)
		}
	})
}

// TestDryRun counts the changes without making them.
func TestDryRun(t *testing.T) {
	p := &datacenterPair{local: newDatacenter(t), remote: newDatacenter(t)}
	p.remote.put("a/1", "1")
	p.local.put("a/2", "2")
	m := mirror.New(mirror.Spec{Datacenter: "there", Prefix: "a/", Target: "a/"}, client.New(p), true, slog.New(slog.DiscardHandler))
	if err := m.Sync(t.Context()); err != nil {
		t.Fatal(err)
	}
	if s, _ := m.State(); s.Written != 1 || s.Deleted != 1 {
		t.Errorf("state %+v, want one written and one deleted", s)
	}
	if got := p.local.dumpKeys(); len(got) != 1 || got["a/2"] != "2" {
		t.Errorf("keys %v after a dry run", got)
	}
}
