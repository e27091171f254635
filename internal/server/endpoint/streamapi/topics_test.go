package streamapi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/kvapi"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// stateTopics has the catalog and KV topics.
var stateTopics = []endpoint.Topics{
	catalogapi.New(endpoint.Deps{}, catalogapi.Config{}).Topics,
	kvapi.New(endpoint.Deps{}, kvapi.Config{}).Topics,
}

// rowRecorder stores the rows of a stream.
type rowRecorder struct {
	t  *testing.T
	mu sync.Mutex
	// rows holds each topic's rows; puts counts the put frames since ready.
	rows   map[string]map[string]string
	puts   map[string]int
	errors []string
}

func (h *rowRecorder) receiveLines(lines []byte) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for line := range strings.Lines(string(lines)) {
		var f stream.Frame
		if err := json.Unmarshal([]byte(line), &f); err != nil {
			h.t.Errorf("%q: %v", line, err)
		}
		switch f.Type {
		case stream.FrameReset:
			h.rows[f.Topic] = map[string]string{}
		case stream.FrameReady:
			h.puts[f.Topic] = 0
		case stream.FramePut:
			h.rows[f.Topic][f.Key] = string(f.Row)
			h.puts[f.Topic]++
		case stream.FrameDel:
			if _, ok := h.rows[f.Topic][f.Key]; !ok {
				h.t.Errorf("topic %s: %q is gone, but was never there", f.Topic, f.Key)
			}
			delete(h.rows[f.Topic], f.Key)
		case stream.FrameError:
			h.errors = append(h.errors, f.Topic+": "+f.Text)
		}
	}
	return nil
}

// readAllRows returns the rows of a topic read from the state.
func readAllRows(t *testing.T, db *store.DB, name string) map[string]string {
	t.Helper()
	topic, err := (&API{StateTopics: stateTopics}).lookupStateTopic(name)
	if err != nil {
		t.Fatal(err)
	}
	rows := map[string]string{}
	tx, _ := db.Read()
	err = topic.ForEachRow(t.Context(), tx, func(r stream.Row) error {
		b, err := json.Marshal(r.Value)
		rows[r.Key] = string(b)
		one, ok, rowErr := topic.Row(tx, r.Key)
		if c, _ := json.Marshal(one.Value); !ok || string(c) != string(b) {
			t.Errorf("topic %s: row %q is %s in the list and %s (%t) alone", name, r.Key, b, c, ok)
		}
		return errors.Join(err, rowErr)
	})
	if err != nil {
		t.Fatal(err)
	}
	return rows
}

// watchTopics serves the topics of the state of db until the end of the test.
func watchTopics(t *testing.T, db *store.DB, auth authz.Resolver, topics ...string) *rowRecorder {
	t.Helper()
	hub := stream.New(stream.Config{DB: db})
	api := &API{StateTopics: stateTopics, Authz: auth, Hub: hub, WaitForState: func(context.Context) error { return nil }}
	h := &rowRecorder{t: t, rows: map[string]map[string]string{}, puts: map[string]int{}}
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { _ = hub.Run(ctx, func() {}) })
	running.Go(func() {
		if err := api.Serve(ctx, &Request{Topics: topics}, h.receiveLines); !errors.Is(err, context.Canceled) && !errors.Is(err, stream.ErrStopped) {
			t.Errorf("the stream ended with %v", err)
		}
	})
	t.Cleanup(func() { cancel(); running.Wait() })
	return h
}

// randomCommand returns a random command: mostly registrations, so that there are objects to remove.
func randomCommand(rnd *rand.Rand) (uint8, codec.Message) {
	pick := func(names ...string) string { return names[rnd.IntN(len(names))] }
	node := pick("n1", "N1", "n2", "a/b")
	id := pick("web1", "web2", "x")
	check := func(id, service string) *catalog.Check {
		return &catalog.Check{Node: node, CheckID: id, Status: pick(api.Passing, api.Warning, api.Critical), Output: pick("", "text"), ServiceID: service}
	}
	switch rnd.IntN(12) {
	case 0:
		return catalog.TypeDeregister, &catalog.Removal{Node: node}
	case 1:
		return catalog.TypeDeregister, &catalog.Removal{Node: node, ServiceID: id}
	case 2:
		return catalog.TypeDeregister, &catalog.Removal{Node: node, CheckID: pick("c1", "c2", api.NodeMaintenanceCheckID)}
	case 3, 4:
		return kv.TypeChange, &kv.Change{Op: kv.Set, Key: pick("a", "a/", "a/b", "a/b/c", "a/b/d", "b/c", "z"), Value: []byte(pick("1", "2"))}
	case 5:
		return kv.TypeChange, &kv.Change{Op: kv.Delete, Key: pick("a", "a/", "a/b", "a/b/c", "a/b/d", "b/c", "z")}
	case 6:
		return kv.TypeChange, &kv.Change{Op: kv.DeleteTree, Key: pick("a/", "a/b", "b")}
	}
	r := &catalog.Registration{Node: catalog.Node{Node: node, Address: pick("10.0.0.1", "10.0.0.2")}}
	if rnd.IntN(3) > 0 {
		r.Service = &catalog.Service{Node: node, ID: id, Service: pick("web", "Web", "db"), Tags: []string{pick("a", "b")}, Port: rnd.IntN(3)}
	}
	if rnd.IntN(3) > 0 {
		r.Checks = append(r.Checks, check(pick("c1", "c2", api.NodeMaintenanceCheckID), ""))
	}
	if r.Service != nil && rnd.IntN(2) > 0 {
		r.Checks = append(r.Checks, check("s-"+id, id))
	}
	return catalog.TypeRegister, r
}

// TestTopicsMatchState applies random commands and compares the rows of a stream with the
// state.
func TestTopicsMatchState(t *testing.T) {
	topics := []string{"services", "service:web", "service:DB", "nodes", "node:n1", "node:a/b", "checks", "checks:failing", "kv:", "kv:a/", "level:", "level:a/", "level:a/b/", "key:a/b"}
	for seed := range uint64(15) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rnd := rand.New(rand.NewPCG(seed, 3))
				db := storetest.Open(t, catalog.Module(), kv.Module())
				index := uint64(10)
				for range 20 { // some objects exist before the first reader
					index++
					typ, body := randomCommand(rnd)
					_, _ = storetest.TryApply(t, db, index, typ, body) // a rejected command changes nothing
				}
				h := watchTopics(t, db, authz.Open{}, topics...)
				for range 40 {
					for range 1 + rnd.IntN(3) {
						index++
						typ, body := randomCommand(rnd)
						_, _ = storetest.TryApply(t, db, index, typ, body)
					}
					synctest.Wait()
					h.mu.Lock()
					for _, name := range topics {
						if diff := cmp.Diff(readAllRows(t, db, name), h.rows[name]); diff != "" {
							t.Fatalf("topic %s at %d (-state +stream):\n%s", name, index, diff)
						}
					}
					h.mu.Unlock()
				}
			})
		})
	}
}

// A server that has not caught up would send "ready" without any rows.
func TestIncompleteStateIsNotSent(t *testing.T) {
	api := &API{StateTopics: stateTopics, Authz: authz.Open{}, Hub: stream.New(stream.Config{DB: storetest.Open(t, catalog.Module())}), WaitForState: func(context.Context) error {
		return failure.New(failure.NoLeader, failure.TextNoLeader)
	}}
	err := api.Serve(t.Context(), &Request{Topics: []string{"services"}}, func(lines []byte) error {
		t.Errorf("sent %s", lines)
		return nil
	})
	if !failure.Is(err, failure.NoLeader) {
		t.Errorf("Serve = %v, want no leader", err)
	}
}

func TestOnlyWhatChangedIsSent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := storetest.Open(t, catalog.Module(), kv.Module())
		index := uint64(0)
		apply := func(typ uint8, body codec.Message) {
			index++
			storetest.Apply(t, db, index, typ, body)
		}
		for i := range 100 {
			name := fmt.Sprintf("s%d", i)
			apply(catalog.TypeRegister, &catalog.Registration{
				Node:    catalog.Node{Node: fmt.Sprintf("n%d", i%10), Address: "10.0.0.1"},
				Service: &catalog.Service{Node: fmt.Sprintf("n%d", i%10), ID: name, Service: name},
				Checks:  []*catalog.Check{{Node: fmt.Sprintf("n%d", i%10), CheckID: name, ServiceID: name, Status: api.Passing}},
			})
		}
		h := watchTopics(t, db, authz.Open{}, "services", "nodes", "checks", "checks:failing", "level:", "service:s1")
		synctest.Wait()
		set := func(status, output string) {
			apply(catalog.TypeRegister, &catalog.Registration{
				Node:   catalog.Node{Node: "n1", Address: "10.0.0.1"},
				Checks: []*catalog.Check{{Node: "n1", CheckID: "s1", ServiceID: "s1", Status: status, Output: output}},
			})
			synctest.Wait()
		}
		set(api.Critical, "down")
		set(api.Critical, "still down")
		apply(kv.TypeChange, &kv.Change{Op: kv.Set, Key: "k/a", Value: []byte("1")})
		apply(kv.TypeChange, &kv.Change{Op: kv.Set, Key: "k/a", Value: []byte("2")})
		apply(kv.TypeChange, &kv.Change{Op: kv.Set, Key: "k/b", Value: []byte("2")})
		synctest.Wait()
		want := map[string]int{"services": 1, "nodes": 1, "checks": 2, "checks:failing": 2, "level:": 1, "service:s1": 2}
		h.mu.Lock()
		defer h.mu.Unlock()
		if diff := cmp.Diff(want, h.puts); diff != "" {
			t.Errorf("rows sent (-want +got):\n%s", diff)
		}
	})
}

// allowList allows access only to the listed objects.
type allowList map[string]bool

func (o allowList) Resolve(context.Context, string) (authz.Authorizer, error) { return o, nil }
func (o allowList) Allow(r authz.Resource, name string, _ authz.Access) bool {
	return o[string(r)+" "+name]
}
func (o allowList) AllowPrefix(authz.Resource, string, authz.Access) bool { return false }

func (o allowList) AllowBelow(r authz.Resource, prefix string, _ authz.Access) bool {
	for name, allowed := range o {
		if allowed && strings.HasPrefix(name, string(r)+" "+prefix) {
			return true
		}
	}
	return false
}

func TestRowsAreFilteredByACLs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := storetest.Open(t, catalog.Module(), kv.Module())
		for i, name := range []string{"web", "db"} {
			storetest.Apply(t, db, uint64(10+i), catalog.TypeRegister, &catalog.Registration{
				Node:    catalog.Node{Node: "n-" + name, Address: "10.0.0.1"},
				Service: &catalog.Service{Node: "n-" + name, ID: name, Service: name},
				Checks:  []*catalog.Check{{Node: "n-" + name, CheckID: "c", ServiceID: name, Status: api.Critical}},
			})
			storetest.Apply(t, db, uint64(20+i), kv.TypeChange, &kv.Change{Op: kv.Set, Key: name, Value: []byte("1")})
		}
		for i, key := range []string{"app/secret", "app/web", "hidden/db"} {
			storetest.Apply(t, db, uint64(30+i), kv.TypeChange, &kv.Change{Op: kv.Set, Key: key, Value: []byte("1")})
		}
		topics := []string{"services", "nodes", "checks", "kv:", "level:", "level:app/", "service:db", "node:n-db", "raft"}
		h := watchTopics(t, db, allowList{"service web": true, "node n-web": true, "key web": true, "key app/web": true}, topics...)
		synctest.Wait()
		h.mu.Lock()
		defer h.mu.Unlock()
		got := map[string][]string{}
		for name, rows := range h.rows {
			for key := range rows {
				got[name] = append(got[name], key)
			}
			slices.Sort(got[name])
		}
		want := map[string][]string{"services": {"web"}, "nodes": {"n-web"}, "checks": {"n-web/c"}, "kv:": {"app/web", "web"}, "level:": {"app/", "web"}, "level:app/": {"app/web"}}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
		if len(h.errors) != 1 || !strings.Contains(h.errors[0], "raft: Permission denied") || !strings.Contains(h.errors[0], "operator:read") {
			t.Errorf("errors %q", h.errors)
		}
	})
}

func TestUnknownTopics(t *testing.T) {
	for name, want := range map[string]string{
		"sevices":    "unknown topic",
		"checks:any": "use checks or checks:failing",
		"service:":   "missing name after the colon",
		"key:":       "missing name after the colon",
		"services:x": "unknown topic",
		"":           "unknown topic",
		"log":        "unknown topic",
	} {
		if _, err := (&API{StateTopics: stateTopics}).lookupStateTopic(name); !failure.Is(err, failure.BadRequest) || !strings.Contains(err.Error(), want) {
			t.Errorf("topic %q: %v", name, err)
		}
	}
}
