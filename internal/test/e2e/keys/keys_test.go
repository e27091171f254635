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
	binaryFlag     = flag.String("program", "", "path of the ctl program to test; empty builds it")
	maxExpiryDelay = flag.Duration("within", totalTimeout, "longest time from the end of a key to its deletion, while there is a leader")
)

const (
	numServers   = 3
	stepTimeout  = 2 * time.Minute // for each step
	totalTimeout = 5 * time.Minute // for all faults together

	// Keys expire one by one before, during and after the faults.
	firstTTL, lastTTL, stepTTL = time.Second, 9 * time.Second, 200 * time.Millisecond

	numVersions = 11 // the current one and ten earlier ones
	// historyMax is higher than needed: a write whose response was lost is retried, which adds a version.
	historyMax       = 30
	numPermanentKeys = 60 // keys that exist throughout the test
)

type testCluster struct {
	t     *testing.T
	http  *http.Client
	specs []agentproc.Spec

	mu    sync.Mutex
	procs []*agentproc.Process
	// stableSince is when the cluster regained a leader; zero during a fault.
	stableSince time.Time
}

func startCluster(t *testing.T) *testCluster {
	t.Helper()
	binary := *binaryFlag
	if binary == "" {
		var err error
		if binary, err = agentproc.Build(t.Context(), t.TempDir(), ""); err != nil {
			t.Fatal(err)
		}
	}
	s := &testCluster{t: t, http: &http.Client{Timeout: 10 * time.Second}, procs: make([]*agentproc.Process, numServers)}
	at := new(agentproc.Allocator).Loopback(numServers)
	if err := agentproc.CanListen(at[0]); err != nil {
		t.Fatalf("this test needs the whole loopback block 127.0.0.0/8: %v", err)
	}
	for i, address := range at {
		name := fmt.Sprint("s", i+1)
		s.specs = append(s.specs, agentproc.Spec{
			Binary: binary, Dir: filepath.Join(t.TempDir(), name), Name: name, Bind: address,
			Server: true, Expect: numServers, Join: at, Extra: map[string]any{"retry_interval": "1s", "kv_history_max": historyMax},
		})
	}
	t.Cleanup(func() {
		s.kill(0, 1, 2)
		s.http.CloseIdleConnections()
	})
	s.start(0, 1, 2)
	return s
}

func (s *testCluster) start(list ...int) {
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

func (s *testCluster) kill(list ...int) {
	s.markFault()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, i := range list {
		if s.procs[i] != nil {
			s.procs[i].Kill()
			s.procs[i] = nil
		}
	}
}

// markFault records the start of a fault.
func (s *testCluster) markFault() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stableSince = time.Time{}
}

// send sends a request to server i, and fails unless the status is 200.
func (s *testCluster) send(ctx context.Context, i int, method, path string, body []byte) ([]byte, http.Header, error) {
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

// sendUntilOK retries a request until it succeeds.
func (s *testCluster) sendUntilOK(i int, method, path string, body []byte) []byte {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), stepTimeout)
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

// awaitLeader waits until server i accepts a write, which proves that there is a leader.
func (s *testCluster) awaitLeader(i int) {
	s.t.Helper()
	s.sendUntilOK(i, http.MethodPut, "/v1/kv/settled", []byte(time.Now().String()))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stableSince = time.Now()
}

// awaitHistoryEnabled waits until the new cluster's leader has enabled KV history.
func (s *testCluster) awaitHistoryEnabled() {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), stepTimeout)
	defer cancel()
	for {
		s.awaitLeader(0)
		if len(s.keyHistory(0, "settled")) > 1 {
			return
		}
		if !backoff.Sleep(ctx, 10*time.Millisecond) {
			s.t.Fatalf("no versions are kept after %v", stepTimeout)
		}
	}
}

func (s *testCluster) leaderIndex() int {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), stepTimeout)
	defer cancel()
	for {
		address := string(s.sendUntilOK(0, http.MethodGet, "/v1/status/leader", nil))
		for i, spec := range s.specs {
			if strings.HasPrefix(address, `"`+spec.Bind+":") {
				return i
			}
		}
		if !backoff.Sleep(ctx, 10*time.Millisecond) {
			s.t.Fatalf("the leader is %s after %v", address, stepTimeout)
		}
	}
}

// expiryTimes maps the keys under ttl/ to the time until which they must exist.
type expiryTimes map[string]time.Time

// watchExpiry polls server i until all keys but the last have expired. It returns the longest delay between a key's
// expiry and its deletion.
func (s *testCluster) watchExpiry(ctx context.Context, i int, keys expiryTimes) (maxDelay time.Duration) {
	for ctx.Err() == nil {
		s.mu.Lock()
		stableSince := s.stableSince
		s.mu.Unlock()
		sentAt := time.Now()
		text, _, err := s.send(ctx, i, http.MethodGet, "/v1/kv/ttl/?keys", nil)
		receivedAt := time.Now()
		var names []string
		if err != nil || json.Unmarshal(text, &names) != nil {
			backoff.Sleep(ctx, 10*time.Millisecond)
			continue
		}
		expired := 0
		for key, expiry := range keys {
			switch exists := slices.Contains(names, key); {
			case !exists && receivedAt.Before(expiry):
				s.t.Errorf("server %s: %s is missing %v before its end", s.specs[i].Name, key, expiry.Sub(receivedAt))
				return maxDelay
			case !exists:
				expired++
			case !stableSince.IsZero() && sentAt.After(expiry) && sentAt.After(stableSince):
				maxDelay = max(maxDelay, min(sentAt.Sub(expiry), sentAt.Sub(stableSince)))
			}
		}
		if expired == len(keys)-1 {
			return maxDelay
		}
		backoff.Sleep(ctx, 10*time.Millisecond)
	}
	s.t.Errorf("server %s: keys with a TTL still exist after %v", s.specs[i].Name, totalTimeout)
	return maxDelay
}

// readPages lists the keys under page/ until stop is closed, each page from a different server. It returns the number
// of complete listings, at least one.
func (s *testCluster) readPages(ctx context.Context, stop <-chan struct{}) (lists int) {
	for {
		seen := map[string]int{}
		for after, n := "", 0; ctx.Err() == nil; n++ {
			text, header, err := s.send(ctx, n%numServers, http.MethodGet, "/v1/kv/page/?keys&limit=7&after="+after, nil)
			var names []string
			if err != nil || json.Unmarshal(text, &names) != nil {
				backoff.Sleep(ctx, 10*time.Millisecond)
				continue // retry the page on the next server
			}
			for _, name := range names {
				seen[name]++
			}
			if after = header.Get("X-Ctl-Next"); after == "" {
				break
			}
		}
		if ctx.Err() != nil {
			s.t.Errorf("the list is not complete after %v", totalTimeout)
			return lists
		}
		lists++
		for i := range numPermanentKeys {
			if n := seen[permanentKey(i)]; n != 1 {
				s.t.Errorf("a list contains %s %d times", permanentKey(i), n)
			}
		}
		select {
		case <-stop:
			return lists
		default:
		}
	}
}

func permanentKey(i int) string { return fmt.Sprintf("page/%03d", i) }

// churnKeys writes and deletes keys between the permanent ones.
func (s *testCluster) churnKeys(ctx context.Context) {
	for n := 0; ctx.Err() == nil; n++ {
		path := "/v1/kv/" + permanentKey(n*7%numPermanentKeys) + "x"
		method := []string{http.MethodPut, http.MethodDelete}[n/numPermanentKeys%2]
		_, _, _ = s.send(ctx, n%numServers, method, path, nil) // fails during faults
		backoff.Sleep(ctx, 5*time.Millisecond)
	}
}

// version is a version of a key.
type version struct {
	ModifyIndex, Flags uint64
	Value              []byte
}

// keyHistory returns the versions of a key, the newest first.
func (s *testCluster) keyHistory(i int, key string) (all []version) {
	s.t.Helper()
	if err := json.Unmarshal(s.sendUntilOK(i, http.MethodGet, "/v1/kv/"+key+"?history", nil), &all); err != nil {
		s.t.Fatal(err)
	}
	return all
}

// checkHistory compares the key history on server i with want.
func (s *testCluster) checkHistory(i int, when string, want []version) {
	s.t.Helper()
	got := s.keyHistory(i, "config")
	if !slices.EqualFunc(got, want, func(a, b version) bool {
		return a.ModifyIndex == b.ModifyIndex && a.Flags == b.Flags && bytes.Equal(a.Value, b.Value)
	}) {
		s.t.Errorf("%s: history %v, want %v", when, got, want)
	}
}

// runCtl runs a command against server i, and retries while there is no leader.
func (s *testCluster) runCtl(i int, args ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), stepTimeout)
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

func TestKeyExpiryAndHistory(t *testing.T) {
	s := startCluster(t)
	s.awaitHistoryEnabled()
	for n := range numVersions {
		s.sendUntilOK(0, http.MethodPut, fmt.Sprint("/v1/kv/config?flags=", n), fmt.Append(nil, "value ", n))
	}
	history := s.keyHistory(0, "config")
	distinct := slices.CompactFunc(slices.Clone(history), func(a, b version) bool { return a.Flags == b.Flags })
	if len(distinct) != numVersions {
		t.Fatalf("%d versions, want %d", len(distinct), numVersions)
	}
	for i, v := range distinct {
		if n := numVersions - 1 - i; string(v.Value) != fmt.Sprint("value ", n) || v.Flags != uint64(n) {
			t.Errorf("version %d is %+v", i, v)
		}
	}
	for i := range numPermanentKeys {
		s.sendUntilOK(0, http.MethodPut, "/v1/kv/"+permanentKey(i), nil)
	}
	keys := expiryTimes{}
	put := func(ttl time.Duration) {
		key := "ttl/" + ttl.String()
		expiry := time.Now().Add(ttl)
		s.sendUntilOK(0, http.MethodPut, "/v1/kv/"+key+"?ttl="+url.QueryEscape(ttl.String()), nil)
		keys[key] = expiry
	}
	put(time.Hour)
	for ttl := lastTTL; ttl >= firstTTL; ttl -= stepTTL {
		put(ttl)
	}

	ctx, cancel := context.WithTimeout(t.Context(), totalTimeout)
	changing, stop := context.WithCancel(ctx)
	latest := make([]time.Duration, numServers)
	lists := 0
	var watching, reading sync.WaitGroup
	defer func() {
		cancel()
		watching.Wait()
		reading.Wait()
	}()
	for i := range numServers {
		watching.Go(func() { latest[i] = s.watchExpiry(ctx, i, keys) })
	}
	reading.Go(func() { lists = s.readPages(ctx, changing.Done()) })
	reading.Go(func() { s.churnKeys(changing) })

	backup := s.sendUntilOK(0, http.MethodGet, "/v1/snapshot", nil)
	leader := s.leaderIndex()
	other := (leader + 1) % numServers
	s.kill(leader)
	s.awaitLeader(other)
	s.checkHistory(other, "after the leader was killed", history)
	s.sendUntilOK(other, http.MethodPut, "/v1/kv/config", []byte("not in the backup"))
	s.markFault()
	s.sendUntilOK(other, http.MethodPut, "/v1/snapshot", backup)
	s.awaitLeader(other)
	s.checkHistory(other, "after a restore", history)
	s.start(leader)
	s.kill(0, 1, 2)
	s.start(0, 1, 2)
	s.awaitLeader(0)
	s.checkHistory(0, "after a restart of all servers", history)
	watching.Wait()
	stop()
	reading.Wait()
	t.Logf("deleted at most %v after their end; %d lists page by page", slices.Max(latest), lists)
	if late := slices.Max(latest); late > *maxExpiryDelay {
		t.Errorf("a key was deleted %v after its end, the limit is %v", late, *maxExpiryDelay)
	}

	for _, v := range distinct[1:] {
		index, want := fmt.Sprint(v.ModifyIndex), string(v.Value)+"\n"
		if got := s.runCtl(0, "kv", "get", "-at="+index, "config"); got != want {
			t.Errorf("the value at index %s is %q, want %q", index, got, want)
		}
		s.runCtl(0, "kv", "rollback", "config", index)
		if got := s.runCtl(0, "kv", "get", "config"); got != want {
			t.Errorf("after a rollback to index %s: %q, want %q", index, got, want)
		}
	}
}
