package keys

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

var (
	program = flag.String("program", "", "path of the ctl program to test; empty builds it")
	within  = flag.Duration("within", limit, "longest time from the end of a key to its deletion, while there is a leader")
)

const (
	servers  = 3
	patience = 2 * time.Minute // for each step
	limit    = 5 * time.Minute // for all faults together

	// Keys end one after the other, before, during and after the faults.
	firstTTL, lastTTL, stepTTL = time.Second, 9 * time.Second, 200 * time.Millisecond

	versions = 11 // the current one and ten earlier ones
	// kept is higher than needed: a write whose answer was lost is repeated, and adds a version.
	kept     = 30
	standing = 60 // keys that exist all the time
)

type site struct {
	t     *testing.T
	http  *http.Client
	specs []agentproc.Spec

	mu    sync.Mutex
	procs []*agentproc.Process
	// calm is the time since which there is a leader; zero during a fault.
	calm time.Time
}

func newSite(t *testing.T) *site {
	t.Helper()
	binary := *program
	if binary == "" {
		var err error
		if binary, err = agentproc.Build(t.Context(), t.TempDir(), ""); err != nil {
			t.Fatal(err)
		}
	}
	s := &site{t: t, http: &http.Client{Timeout: 10 * time.Second}, procs: make([]*agentproc.Process, servers)}
	at := new(agentproc.Allocator).Loopback(servers)
	if err := agentproc.CanListen(at[0]); err != nil {
		t.Fatalf("this test needs the whole loopback block 127.0.0.0/8: %v", err)
	}
	for i, address := range at {
		name := fmt.Sprint("s", i+1)
		s.specs = append(s.specs, agentproc.Spec{
			Binary: binary, Dir: filepath.Join(t.TempDir(), name), Name: name, Bind: address,
			Server: true, Expect: servers, Join: at, Extra: map[string]any{"retry_interval": "1s", "kv_history_max": kept},
		})
	}
	t.Cleanup(func() {
		s.kill(0, 1, 2)
		s.http.CloseIdleConnections()
	})
	s.start(0, 1, 2)
	return s
}

func (s *site) start(list ...int) {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range list {
		p, err := agentproc.Start(s.specs[i])
		if err != nil {
			s.t.Fatal(err)
		}
		s.procs[i] = p
	}
}

func (s *site) kill(list ...int) {
	s.disturb()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range list {
		if s.procs[i] != nil {
			s.procs[i].Kill()
			s.procs[i] = nil
		}
	}
}

// disturb records the beginning of a fault.
func (s *site) disturb() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calm = time.Time{}
}

// send sends a request to server i, and fails for other answers than 200.
func (s *site) send(ctx context.Context, i int, method, path string, body []byte) ([]byte, http.Header, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+s.specs[i].HTTPAddr()+path, bytes.NewReader(body))
	if err != nil {
		return nil, nil, err
	}
	resp, err := s.http.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: status %d: %s", method, path, resp.StatusCode, text)
	}
	return text, resp.Header, err
}

// must repeats a request until it succeeds.
func (s *site) must(i int, method, path string, body []byte) []byte {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	for {
		text, _, err := s.send(ctx, i, method, path, body)
		if err == nil {
			return text
		}
		if !backoff.Sleep(ctx, 10*time.Millisecond) {
			s.t.Fatalf("server %s: %v", s.specs[i].Name, err)
		}
	}
}

// settle waits until server i writes, so there is a leader.
func (s *site) settle(i int) {
	s.t.Helper()
	s.must(i, http.MethodPut, "/v1/kv/settled", []byte(time.Now().String()))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.calm = time.Now()
}

// awaitVersions waits until the leader of the new cluster has set that versions are kept.
func (s *site) awaitVersions() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	for {
		s.settle(0)
		if len(s.history(0, "settled")) > 1 {
			return
		}
		if !backoff.Sleep(ctx, 10*time.Millisecond) {
			s.t.Fatalf("no versions are kept after %v", patience)
		}
	}
}

// leader returns the number of the current leader.
func (s *site) leader() int {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	for {
		address := string(s.must(0, http.MethodGet, "/v1/status/leader", nil))
		for i, spec := range s.specs {
			if strings.HasPrefix(address, `"`+spec.Bind+":") {
				return i
			}
		}
		if !backoff.Sleep(ctx, 10*time.Millisecond) {
			s.t.Fatalf("the leader is %s after %v", address, patience)
		}
	}
}

// ending contains the keys below ttl/ with the time before which they must exist.
type ending map[string]time.Time

// watch asks server i for the keys until all but the last have ended. It returns the longest time from the end of
// a key to its deletion.
func (s *site) watch(ctx context.Context, i int, keys ending) (latest time.Duration) {
	for ctx.Err() == nil {
		s.mu.Lock()
		calm := s.calm
		s.mu.Unlock()
		asked := time.Now()
		text, _, err := s.send(ctx, i, http.MethodGet, "/v1/kv/ttl/?keys", nil)
		answered := time.Now()
		var names []string
		if err != nil || json.Unmarshal(text, &names) != nil {
			backoff.Sleep(ctx, 10*time.Millisecond)
			continue
		}
		ended := 0
		for key, end := range keys {
			switch exists := slices.Contains(names, key); {
			case !exists && answered.Before(end):
				s.t.Errorf("server %s: %s is missing %v before its end", s.specs[i].Name, key, end.Sub(answered))
				return latest
			case !exists:
				ended++
			case !calm.IsZero() && asked.After(end) && asked.After(calm):
				latest = max(latest, min(asked.Sub(end), asked.Sub(calm)))
			}
		}
		if ended == len(keys)-1 {
			return latest
		}
		backoff.Sleep(ctx, 10*time.Millisecond)
	}
	s.t.Errorf("server %s: keys with a TTL still exist after %v", s.specs[i].Name, limit)
	return latest
}

// readPages lists the keys below page/ until stop is closed, each page from another server. It returns the number
// of complete lists, at least one.
func (s *site) readPages(ctx context.Context, stop <-chan struct{}) (lists int) {
	for {
		seen := map[string]int{}
		for after, n := "", 0; ctx.Err() == nil; n++ {
			text, header, err := s.send(ctx, n%servers, http.MethodGet, "/v1/kv/page/?keys&limit=7&after="+after, nil)
			var names []string
			if err != nil || json.Unmarshal(text, &names) != nil {
				backoff.Sleep(ctx, 10*time.Millisecond)
				continue // the same page from the next server
			}
			for _, name := range names {
				seen[name]++
			}
			if after = header.Get("X-Ctl-Next"); after == "" {
				break
			}
		}
		if ctx.Err() != nil {
			s.t.Errorf("the list is not complete after %v", limit)
			return lists
		}
		lists++
		for i := range standing {
			if n := seen[standingKey(i)]; n != 1 {
				s.t.Errorf("a list contains %s %d times", standingKey(i), n)
			}
		}
		select {
		case <-stop:
			return lists
		default:
		}
	}
}

func standingKey(i int) string { return fmt.Sprintf("page/%03d", i) }

// change writes and deletes keys between the standing ones.
func (s *site) change(ctx context.Context) {
	for n := 0; ctx.Err() == nil; n++ {
		path := "/v1/kv/" + standingKey(n*7%standing) + "x"
		method := []string{http.MethodPut, http.MethodDelete}[n/standing%2]
		_, _, _ = s.send(ctx, n%servers, method, path, nil) // fails during faults
		backoff.Sleep(ctx, 5*time.Millisecond)
	}
}

// version is a version of a key.
type version struct {
	ModifyIndex, Flags uint64
	Value              []byte
}

// history returns the versions of a key, the newest first.
func (s *site) history(i int, key string) (all []version) {
	s.t.Helper()
	if err := json.Unmarshal(s.must(i, http.MethodGet, "/v1/kv/"+key+"?history", nil), &all); err != nil {
		s.t.Fatal(err)
	}
	return all
}

// checkHistory compares the versions that server i has.
func (s *site) checkHistory(i int, when string, want []version) {
	s.t.Helper()
	got := s.history(i, "config")
	if !slices.EqualFunc(got, want, func(a, b version) bool {
		return a.ModifyIndex == b.ModifyIndex && a.Flags == b.Flags && bytes.Equal(a.Value, b.Value)
	}) {
		s.t.Errorf("%s: history %v, want %v", when, got, want)
	}
}

// ctl runs a command against server i, again if there is no leader.
func (s *site) ctl(i int, args ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	for {
		cmd := exec.CommandContext(ctx, s.specs[i].Binary, append(args, "-http-addr=http://"+s.specs[i].HTTPAddr())...)
		cmd.Env = append(os.Environ(), "HOME="+s.specs[i].Dir)
		var out, text strings.Builder
		cmd.Stdout, cmd.Stderr = &out, &text
		err := cmd.Run()
		if err == nil {
			return out.String()
		}
		if !strings.Contains(text.String(), "No cluster leader") || !backoff.Sleep(ctx, 100*time.Millisecond) {
			s.t.Fatalf("ctl %s: %v: %s%s", strings.Join(args, " "), err, &out, &text)
		}
	}
}

func TestKeysEndAndKeepTheirPast(t *testing.T) {
	s := newSite(t)
	s.awaitVersions()
	for n := range versions {
		s.must(0, http.MethodPut, fmt.Sprint("/v1/kv/config?flags=", n), fmt.Append(nil, "value ", n))
	}
	past := s.history(0, "config")
	distinct := slices.CompactFunc(slices.Clone(past), func(a, b version) bool { return a.Flags == b.Flags })
	if len(distinct) != versions {
		t.Fatalf("%d versions, want %d", len(distinct), versions)
	}
	for i, v := range distinct {
		if n := versions - 1 - i; string(v.Value) != fmt.Sprint("value ", n) || v.Flags != uint64(n) {
			t.Errorf("version %d is %+v", i, v)
		}
	}
	for i := range standing {
		s.must(0, http.MethodPut, "/v1/kv/"+standingKey(i), nil)
	}
	keys := ending{}
	put := func(ttl time.Duration) {
		key := "ttl/" + ttl.String()
		end := time.Now().Add(ttl)
		s.must(0, http.MethodPut, "/v1/kv/"+key+"?ttl="+url.QueryEscape(ttl.String()), nil)
		keys[key] = end
	}
	put(time.Hour)
	for ttl := lastTTL; ttl >= firstTTL; ttl -= stepTTL {
		put(ttl)
	}

	ctx, cancel := context.WithTimeout(t.Context(), limit)
	changing, stop := context.WithCancel(ctx)
	latest := make([]time.Duration, servers)
	lists := 0
	var watching, reading sync.WaitGroup
	defer func() {
		cancel()
		watching.Wait()
		reading.Wait()
	}()
	for i := range servers {
		watching.Go(func() { latest[i] = s.watch(ctx, i, keys) })
	}
	reading.Go(func() { lists = s.readPages(ctx, changing.Done()) })
	reading.Go(func() { s.change(changing) })

	backup := s.must(0, http.MethodGet, "/v1/snapshot", nil)
	leader := s.leader()
	other := (leader + 1) % servers
	s.kill(leader)
	s.settle(other)
	s.checkHistory(other, "after the leader was killed", past)
	s.must(other, http.MethodPut, "/v1/kv/config", []byte("not in the backup"))
	s.disturb()
	s.must(other, http.MethodPut, "/v1/snapshot", backup)
	s.settle(other)
	s.checkHistory(other, "after a restore", past)
	s.start(leader)
	s.kill(0, 1, 2)
	s.start(0, 1, 2)
	s.settle(0)
	s.checkHistory(0, "after a restart of all servers", past)
	watching.Wait()
	stop()
	reading.Wait()
	t.Logf("deleted at most %v after their end; %d lists page by page", slices.Max(latest), lists)
	if late := slices.Max(latest); late > *within {
		t.Errorf("a key was deleted %v after its end, the limit is %v", late, *within)
	}

	for _, v := range distinct[1:] {
		index, want := fmt.Sprint(v.ModifyIndex), string(v.Value)+"\n"
		if got := s.ctl(0, "kv", "get", "-at="+index, "config"); got != want {
			t.Errorf("the value at index %s is %q, want %q", index, got, want)
		}
		s.ctl(0, "kv", "rollback", "config", index)
		if got := s.ctl(0, "kv", "get", "config"); got != want {
			t.Errorf("after a rollback to index %s: %q, want %q", index, got, want)
		}
	}
}
