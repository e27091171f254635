package mirror_test

import (
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/mirror"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/lineage"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

func (d *datacenter) restore(snapshot []byte) {
	d.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.index++
	if err := storetest.Restore(d.t, d.db, d.index, snapshot, store.Replace{Jump: 1000}); err != nil {
		d.t.Fatal(err)
	}
}

// newMirror returns a mirror of the prefix a/ that stores its pin here, like that of a new leader.
func (p *pair) newMirror() *mirror.Mirror {
	log := slog.New(slog.DiscardHandler)
	state := func() (*store.DB, endpoint.Applier) { return p.here.db, p.here }
	guard := lineageapi.NewGuard(lineageapi.GuardConfig{Datacenter: "here", State: state, Logger: log})
	return mirror.New(mirror.Spec{Datacenter: "there", Prefix: "a/", Target: "a/"}, client.New(guard.PinningTransport(p)), false, log)
}

// wantSoon checks the keys of the target after two seconds.
func (p *pair) wantSoon(when string, want map[string]string) {
	p.here.t.Helper()
	time.Sleep(2 * time.Second)
	if got := p.here.keys(); !maps.Equal(got, want) {
		p.here.t.Errorf("%s: got %v, want %v", when, got, want)
	}
}

func TestRestoresAreFollowed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &pair{here: newDatacenter(t), there: newDatacenter(t)}
		empty := storetest.Dump(t, p.there.db)
		p.there.put("a/changed", "good")
		p.there.put("a/deleted", "good")
		go p.newMirror().Run(t.Context())
		good := p.there.keys()
		p.wantSoon("at first", good)
		source, target := storetest.Dump(t, p.there.db), storetest.Dump(t, p.here.db)

		p.there.put("a/changed", "bad")
		p.there.put("a/added", "bad")
		p.there.change(kv.Change{Op: kv.Delete, Key: "a/deleted"})
		bad := p.there.keys()
		p.wantSoon("after changes", bad)
		for range 2 {
			p.here.restore(target)
			p.wantSoon("after a restore of the target", bad)
		}
		p.there.restore(source)
		p.wantSoon("after a restore of the source", good)
		p.there.restore(empty)
		p.wantSoon("after the source was restored to a time without keys", nil)
	})
}

func TestForeignSourceIsNotFollowed(t *testing.T) {
	for name, resume := range map[string]func(p *pair){
		"restored": func(p *pair) { p.rebuilt.Load().restore(storetest.Dump(p.here.t, p.there.db)) },
		"accepted": func(p *pair) {
			_, _ = p.here.Apply(p.here.t.Context(), lineage.TypeChange, &lineage.Change{Pin: lineage.Pin{Datacenter: "there"}, Accept: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &pair{here: newDatacenter(t), there: newDatacenter(t)}
				p.there.put("a/1", "old")
				p.there.put("a/2", "old")
				m := p.newMirror()
				go m.Run(t.Context())
				kept := p.there.keys()
				p.wantSoon("at first", kept)

				// The index of the new cluster hides its first key from ?since, and the number of keys is the same.
				rebuilt := newDatacenter(t)
				rebuilt.put("a/1", "new")
				for i := range 5 {
					rebuilt.put("a/2", fmt.Sprint(i))
				}
				p.rebuilt.Store(rebuilt)
				p.there.put("a/unseen", "") // ends the blocking query at the old cluster
				kept = p.there.keys()
				time.Sleep(20 * time.Minute)
				p.wantSoon("with a foreign source", kept)
				s, _ := m.State()
				for _, err := range []error{s.Err, p.newMirror().Sync(t.Context())} {
					if !strings.Contains(fmt.Sprint(err), "ctl operator replication accept -datacenter here there") {
						t.Errorf("error %v, want the command that accepts the source", err)
					}
				}

				resume(p)
				rebuilt.put("a/3", "later")
				p.wantSoon("afterwards", rebuilt.keys())
				if s, _ := m.State(); s.Err != nil || !s.Behind.IsZero() {
					t.Errorf("state afterwards: %+v", s)
				}
			})
		})
	}
}

func TestTransactionsAreBoundedWithLongNames(t *testing.T) {
	p := &pair{here: newDatacenter(t), there: newDatacenter(t)}
	long := strings.Repeat("x", 6<<10)
	for i := range 64 {
		p.there.put(fmt.Sprint("a/new", i, long), "")
		p.here.put(fmt.Sprint("a/old", i, long), "")
	}
	if err := p.newMirror().Sync(t.Context()); err != nil || !maps.Equal(p.here.keys(), p.there.keys()) {
		t.Errorf("error %v, %d keys; want those of the source", err, len(p.here.keys()))
	}
	if n := p.largest.Load(); n > 140<<10 {
		t.Errorf("a transaction of %d bytes, want at most about 128 KiB", n)
	}
}
