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
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/lineage"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

func (d *fakeDatacenter) restore(snapshot []byte) {
	d.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.index++
	if err := storetest.Restore(d.t, d.db, d.index, snapshot, store.Replace{Jump: 1000}); err != nil {
		d.t.Fatal(err)
	}
}

// newMirror returns a mirror of the prefix a/ that stores its pin locally, as a new leader's would.
func (p *datacenterPair) newMirror() *mirror.Mirror {
	log := slog.New(slog.DiscardHandler)
	guard := lineageapi.NewGuard(lineageapi.GuardConfig{Datacenter: "here", DB: p.local.db, Applier: p.local, Logger: log})
	return mirror.New(mirror.Spec{Datacenter: "there", Prefix: "a/", Target: "a/"}, client.New(guard.PinningTransport(p)), false, log)
}

// wantSoon checks the keys of the target after two seconds.
func (p *datacenterPair) wantSoon(when string, want map[string]string) {
	p.local.t.Helper()
	time.Sleep(2 * time.Second)
	if got := p.local.dumpKeys(); !maps.Equal(got, want) {
		p.local.t.Errorf("%s: got %v, want %v", when, got, want)
	}
}

func TestRestoresAreReplicated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &datacenterPair{local: newDatacenter(t), remote: newDatacenter(t)}
		empty := storetest.Dump(t, p.remote.db)
		p.remote.put("a/changed", "good")
		p.remote.put("a/deleted", "good")
		go p.newMirror().Run(t.Context())
		good := p.remote.dumpKeys()
		p.wantSoon("at first", good)
		source, target := storetest.Dump(t, p.remote.db), storetest.Dump(t, p.local.db)

		p.remote.put("a/changed", "bad")
		p.remote.put("a/added", "bad")
		p.remote.applyChange(kv.Change{Op: kv.Delete, Key: "a/deleted"})
		bad := p.remote.dumpKeys()
		p.wantSoon("after changes", bad)
		for range 2 {
			p.local.restore(target)
			p.wantSoon("after a restore of the target", bad)
		}
		p.remote.restore(source)
		p.wantSoon("after a restore of the source", good)
		p.remote.restore(empty)
		p.wantSoon("after the source was restored to a time without keys", nil)
	})
}

func TestForeignSourceIsNotReplicated(t *testing.T) {
	for name, resume := range map[string]func(p *datacenterPair){
		"restored": func(p *datacenterPair) { p.rebuilt.Load().restore(storetest.Dump(p.local.t, p.remote.db)) },
		"accepted": func(p *datacenterPair) {
			_, _ = p.local.Apply(p.local.t.Context(), lineage.TypeChange, &lineage.Change{Pin: lineage.Pin{Datacenter: "there"}, Accept: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &datacenterPair{local: newDatacenter(t), remote: newDatacenter(t)}
				p.remote.put("a/1", "old")
				p.remote.put("a/2", "old")
				m := p.newMirror()
				go m.Run(t.Context())
				kept := p.remote.dumpKeys()
				p.wantSoon("at first", kept)

				// The index of the new cluster hides its first key from ?since, and the number of keys is the same.
				rebuilt := newDatacenter(t)
				rebuilt.put("a/1", "new")
				for i := range 5 {
					rebuilt.put("a/2", fmt.Sprint(i))
				}
				p.rebuilt.Store(rebuilt)
				p.remote.put("a/unseen", "") // wakes the blocking query at the old cluster
				kept = p.remote.dumpKeys()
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
				p.wantSoon("afterwards", rebuilt.dumpKeys())
				if s, _ := m.State(); s.Err != nil || !s.Behind.IsZero() {
					t.Errorf("state afterwards: %+v", s)
				}
			})
		})
	}
}

func TestTransactionsAreBoundedWithLongNames(t *testing.T) {
	p := &datacenterPair{local: newDatacenter(t), remote: newDatacenter(t)}
	long := strings.Repeat("x", 6<<10)
	for i := range 64 {
		p.remote.put(fmt.Sprint("a/new", i, long), "")
		p.local.put(fmt.Sprint("a/old", i, long), "")
	}
	if err := p.newMirror().Sync(t.Context()); err != nil || !maps.Equal(p.local.dumpKeys(), p.remote.dumpKeys()) {
		t.Errorf("error %v, %d keys; want those of the source", err, len(p.local.dumpKeys()))
	}
	if n := p.largest.Load(); n > 140<<10 {
		t.Errorf("a transaction of %d bytes, want at most about 128 KiB", n)
	}
}
