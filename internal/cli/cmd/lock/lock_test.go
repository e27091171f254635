package lock

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/hashicorp/consul/api"
)

const (
	ownID   = "00000000-0000-0000-0000-000000000001"
	otherID = "00000000-0000-0000-0000-000000000002"
	deadID  = "00000000-0000-0000-0000-000000000003"
)

// newContender returns a contender for the prefix job, whose agent creates sessions and passes other requests to
// handle.
func newContender(t *testing.T, limit int, handle http.HandlerFunc) contender {
	t.Helper()
	transport := &http.Transport{DialContext: clitest.ServeInMemory(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Consul-Index", "7")
		w.Header().Set("X-Consul-Lastcontact", "0")
		if r.URL.Path != "/v1/session/create" {
			handle(w, r)
			return
		}
		if body, _ := io.ReadAll(r.Body); !strings.Contains(string(body), `"NodeChecks":[]`) {
			t.Errorf("the session %s has the default health check", body)
		}
		fmt.Fprintf(w, `{"ID":%q}`, ownID)
	}))}
	t.Cleanup(transport.CloseIdleConnections)
	client, err := api.NewClient(&api.Config{Address: "agent", HttpClient: &http.Client{Transport: transport}})
	if err != nil {
		t.Fatal(err)
	}
	conn := &cli.Conn{}
	s, err := createSession(t.Context(), conn, client, "test", api.SessionBehaviorRelease)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(runInBackground(t.Context(), s.keepAlive))
	return contender{lockKeys{client.KV(), conn, "job/", s.id, limit}, s}
}

func sleepContext(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

func TestDeadline(t *testing.T) {
	const s = time.Second
	for _, c := range []struct {
		name string
		// respond returns the delay and status for a renewal that arrives at the given time.
		respond func(at time.Duration) (time.Duration, int)
		renewed time.Duration // after 9.5 s
		ended   bool
	}{
		{"renewals succeed", func(time.Duration) (time.Duration, int) { return 0, 200 }, 8 * s, false},
		{"a slow renewal counts from sending", func(time.Duration) (time.Duration, int) { return 6 * s, 200 }, 3 * s, false},
		{"a late response does not move it back", func(at time.Duration) (time.Duration, int) {
			if at == 2*s {
				return 7*s + s/4, 200
			}
			return 0, 200
		}, 9 * s, false},
		{"renewals that hang do not delay the next", func(at time.Duration) (time.Duration, int) {
			if at < 9*s {
				return time.Hour, 200
			}
			return 0, 200
		}, 9 * s, false},
		{"errors extend nothing", func(time.Duration) (time.Duration, int) { return 0, 500 }, 0, false},
		{"the session is gone", func(time.Duration) (time.Duration, int) { return 0, 404 }, 0, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start := time.Now()
				session := newContender(t, 1, func(w http.ResponseWriter, r *http.Request) {
					delay, status := c.respond(time.Since(start))
					sleepContext(r.Context(), delay)
					w.WriteHeader(status)
					fmt.Fprint(w, `[{"TTL":"15s"}]`)
				}).session
				time.Sleep(9*s + s/2)
				d := session.childDeadline()
				if term, kill := d.Term.Sub(start), d.Kill.Sub(start); term != c.renewed+10*s || kill != c.renewed+14*s {
					t.Errorf("SIGTERM at %v and SIGKILL at %v, want 10s and 14s after %v", term, kill, c.renewed)
				}
				invalidated := false
				select {
				case <-session.invalidated:
					invalidated = true
				default:
				}
				if invalidated != c.ended {
					t.Errorf("ended is %t, want %t", invalidated, c.ended)
				}
			})
		})
	}
}

// fakeKV serves fixed keys, which never change for a blocking query, and records the writes that it accepts.
type fakeKV struct {
	pairs  api.KVPairs
	status int           // of reads during the outage
	outage time.Duration // since start
	delay  time.Duration // lock-delay of job/.lock and of deadID's key, since start
	start  time.Time
	writes []string
}

func (f *fakeKV) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	key, isKV := strings.CutPrefix(r.URL.Path, "/v1/kv/")
	switch {
	case !isKV:
		fmt.Fprint(w, `[{"TTL":"15s"}]`)
	case time.Since(f.start) < f.outage:
		w.WriteHeader(f.status)
	case r.Method == http.MethodGet:
		wait, _ := time.ParseDuration(r.URL.Query().Get("wait"))
		if r.URL.Query().Has("index") {
			sleepContext(r.Context(), wait)
		}
		_ = json.NewEncoder(w).Encode(f.pairs)
	case r.URL.Query().Has("acquire") && key != "job/"+ownID && time.Since(f.start) < f.delay:
		fmt.Fprint(w, false)
	default:
		body, _ := io.ReadAll(r.Body)
		f.writes = append(f.writes, strings.TrimSpace(fmt.Sprintf("%s %s %s", r.Method, key, body)))
		fmt.Fprint(w, true)
	}
}

func mutexPairs(session string) api.KVPairs {
	return api.KVPairs{{Key: "job/.lock", Flags: api.LockFlagValue, Session: session}}
}

// semaphorePairs returns the keys of a semaphore with two slots, for which ownID and otherID contend.
func semaphorePairs(holders ...string) api.KVPairs {
	return api.KVPairs{
		{Key: "job/.lock", Flags: api.SemaphoreFlagValue, Value: []byte(holdersJSON(holders...))},
		{Key: "job/" + ownID, Session: ownID},
		{Key: "job/" + otherID, Session: otherID},
	}
}

func holdersJSON(holders ...string) string {
	return `{"Limit":2,"Holders":{"` + strings.Join(holders, `":true,"`) + `":true}}`
}

func TestAcquire(t *testing.T) {
	const s = time.Second
	taken := []string{"PUT job/.lock"}
	for _, c := range []struct {
		name      string
		limit     int
		kv        fakeKV
		try, took time.Duration
		writes    []string
		err       string
	}{
		{name: "a free lock", limit: 1, try: 1, writes: taken},
		{name: "the end of a lock-delay", limit: 1, kv: fakeKV{delay: 3 * s}, took: 3 * s, writes: taken},
		{name: "an acquisition whose response was lost", limit: 1, kv: fakeKV{pairs: mutexPairs(ownID)}},
		{name: "a held lock", limit: 1, kv: fakeKV{pairs: mutexPairs(otherID)}, try: 20 * s, took: 20 * s, err: "timed out after 20s"},
		{name: "an election", limit: 1, kv: fakeKV{status: 500, outage: 9 * s}, took: 9 * s, writes: taken},
		{name: "a long outage", limit: 1, kv: fakeKV{status: 500, outage: time.Hour}, took: outageLimit + retryInterval, err: "500"},
		{name: "no permission", limit: 1, kv: fakeKV{status: 403, outage: time.Hour}, err: "403"},
		{name: "a semaphore is no mutex", limit: 1, kv: fakeKV{pairs: semaphorePairs(otherID)[:1]}, err: api.ErrLockConflict.Error()},
		{name: "a mutex is no semaphore", limit: 2, kv: fakeKV{pairs: mutexPairs("")}, err: api.ErrSemaphoreConflict.Error()},
		{name: "another limit", limit: 3, kv: fakeKV{pairs: semaphorePairs(otherID)}, err: "limit conflict (lock: 2, local: 3)"},
		{
			name: "a dead holder keeps its slot for the lock-delay", limit: 2,
			kv: fakeKV{pairs: semaphorePairs(otherID, deadID), delay: 15 * s}, took: 15 * s,
			writes: []string{"PUT job/" + deadID, "DELETE job/" + deadID, "PUT job/.lock " + holdersJSON(ownID, otherID)},
		},
		{
			name: "a free slot beside a dead holder", limit: 2, kv: fakeKV{pairs: semaphorePairs(deadID), delay: 15 * s},
			writes: []string{"PUT job/.lock " + holdersJSON(ownID, deadID)},
		},
		{
			name: "a forged holder selects no key", limit: 2, kv: fakeKV{pairs: semaphorePairs(otherID, "../secret")},
			writes: []string{"PUT job/.lock " + holdersJSON(ownID, otherID)},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c.kv.start = time.Now()
				err := newContender(t, c.limit, c.kv.ServeHTTP).acquireLock(t.Context(), c.try)
				if took := time.Since(c.kv.start); took != c.took || (err == nil) != (c.err == "") || !strings.Contains(fmt.Sprint(err), c.err) {
					t.Errorf("ended after %v with %v, want %v and %q", took, err, c.took, c.err)
				}
				if !slices.Equal(c.kv.writes, c.writes) {
					t.Errorf("wrote %q, want %q", c.kv.writes, c.writes)
				}
			})
		})
	}
}

func TestWatch(t *testing.T) {
	const kept = -1
	for _, c := range []struct {
		name  string
		limit int
		kv    fakeKV
		grace time.Duration
	}{
		{"errors lose no lock", 1, fakeKV{pairs: mutexPairs(ownID), status: 500, outage: 30 * time.Second}, kept},
		{"a held slot", 2, fakeKV{pairs: semaphorePairs(ownID, otherID)}, kept},
		{"the key cannot be read", 1, fakeKV{status: 403, outage: time.Hour}, 5 * time.Second},
		{"the key is unlocked", 1, fakeKV{pairs: mutexPairs("")}, 5 * time.Second},
		{"the contender key is gone", 2, fakeKV{pairs: semaphorePairs(ownID)[:1]}, 5 * time.Second},
		{"a successor leaves no grace", 1, fakeKV{pairs: mutexPairs(otherID)}, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c.kv.start = time.Now()
				contender, losses := newContender(t, c.limit, c.kv.ServeHTTP), make(chan lockLoss)
				defer runInBackground(t.Context(), func(ctx context.Context) { contender.watchForLoss(ctx, losses) })()
				got := lockLoss{grace: kept}
				select {
				case got = <-losses:
				case <-time.After(time.Minute):
				}
				if got.grace != c.grace {
					t.Errorf("got %+v, want a grace of %v", got, c.grace)
				}
			})
		})
	}
}

func TestSignalInterruptsAcquire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals := make(chan os.Signal, 1)
		signals <- syscall.SIGTERM
		c := newContender(t, 1, (&fakeKV{pairs: mutexPairs(otherID)}).ServeHTTP)
		if err := (&lockOptions{}).acquireOrInterrupt(t.Context(), c, signals); !errors.Is(err, cli.ErrInterrupted) {
			t.Errorf("got %v, want an interruption", err)
		}
	})
}
