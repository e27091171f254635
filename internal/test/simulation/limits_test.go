package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/consensus/raftlog"
	"github.com/ctl-sh/ctl/internal/cluster/datadir"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// The limits that clients can reach.
const (
	maxKeyBytes       = 65535
	maxLockKeyBytes   = 65499
	maxPlaceBytes     = 4096 // node and segment of a coordinate
	defaultValueBytes = 512 << 10
	maxValueBytes     = 30 << 20
)

// maxBatchBytes is what a log entry with several items must stay below.
const maxBatchBytes = 1<<20 + 128<<10

// TestBatchesAtTheLimits makes the leader batch items whose keys and values are at their limits, or of random sizes
// below them. Each batch must make progress and be bounded in bytes, and the log on disk must be readable after a
// restart. Packages replication and peeringapi test the batches that need a second cluster.
func TestBatchesAtTheLimits(t *testing.T) {
	for _, c := range []struct {
		name     string
		command  uint8
		maxBytes int
		// play writes the items, and returns when the leader has processed all of them.
		play func(*limitsRun) error
	}{
		{"expired keys", kv.TypeExpiry, maxBatchBytes, (*limitsRun).expireKeys},
		{"lock-delays", kv.TypeExpireLockDelays, maxBatchBytes, (*limitsRun).expireLockDelays},
		{"expired sessions", session.TypeInvalidate, maxBatchBytes, (*limitsRun).expireSessions},
		{"expired tokens", acl.TypeDeleteTokens, maxBatchBytes, (*limitsRun).expireTokens},
		{"coordinates", coordinate.TypeUpdate, maxBatchBytes, (*limitsRun).updateCoordinates},
		{"virtual IPs", virtualip.TypeAssign, maxBatchBytes, (*limitsRun).assignVirtualIPs},
		{"restored rows", store.TypeStage, maxBatchBytes, (*limitsRun).restoreRows},
		{"restored history", store.TypeStage, 63 << 20, (*limitsRun).restoreHistory},
	} {
		for seed := range uint64(2) {
			t.Run(fmt.Sprintf("%s/seed=%d", c.name, seed), func(t *testing.T) {
				r := &limitsRun{testCluster: testCluster{Cluster: NewCluster(t.TempDir(), *level, seed)}}
				if seed > 0 {
					r.rand = rand.New(rand.NewPCG(seed, 0))
				}
				var err error
				runInBubble(t, func(ctx context.Context) {
					r.ctx = ctx
					err = errors.Join(r.run(c.play), r.Close())
				})
				if err != nil {
					t.Fatalf("%.1000s", err)
				}
				sizes := entrySizes(t, r.DataDir(r.servers[0]), c.command)
				if len(sizes) == 0 || slices.Max(sizes) > c.maxBytes {
					t.Errorf("got entries of %v bytes, want some, and none above %d", sizes, c.maxBytes)
				}
			})
		}
	}
}

// entrySizes reads the whole log of a stopped server, and returns the sizes of the entries with a command.
func entrySizes(t *testing.T, dataDir string, command uint8) (sizes []int) {
	t.Helper()
	log, err := raftlog.Open(raftlog.Config{
		Dir:          filepath.Join(dataDir, datadir.RaftDirName),
		SegmentBytes: 1 << 20,
		Logger:       slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	last, err := log.LastIndex()
	if err != nil {
		t.Fatal(err)
	}
	for index := uint64(1); index <= last; index++ {
		var entry raft.Log
		if err := log.GetLog(index, &entry); err != nil {
			t.Fatalf("entry %d: %v", index, err)
		}
		if entry.Type == raft.LogCommand && entry.Data[0] == command {
			sizes = append(sizes, len(entry.Data))
		}
	}
	return sizes
}

// limitsRun is a single server that never truncates its log.
type limitsRun struct {
	testCluster
	ctx  context.Context
	rand *rand.Rand // nil puts all sizes at their limits
	err  error      // from the first failed request
}

const limitsToken = "11111111-1111-4111-8111-111111111111"

func (r *limitsRun) run(play func(*limitsRun) error) error {
	r.servers = []*schedule.Server{{
		Name:   "server0",
		Addr:   hostAddr(0),
		Expect: 1,
		Settings: map[string]any{
			"raft_snapshot_threshold": 1 << 30,
			"raft_trailing_logs":      1 << 30,
			"limits":                  map[string]any{"kv_max_value_size": maxValueBytes},
			"acl": map[string]any{
				"enabled":        true,
				"default_policy": "allow",
				"tokens":         map[string]any{"initial_management": limitsToken, "default": limitsToken},
			},
		},
	}}
	if err := r.restartAfter(0); err != nil {
		return err
	}
	r.put("/v1/kv/precious", "x")
	if err := play(r); err != nil || r.err != nil {
		return errors.Join(r.err, err)
	}
	if err := r.restartAfter(0); err != nil {
		return err
	}
	_, err := r.requestUntilOK(r.ctx, 0, http.MethodGet, "/v1/kv/precious", "")
	return err
}

// restartAfter stops the server for some time, and returns when it accepts writes again.
func (r *limitsRun) restartAfter(down time.Duration) error {
	if err := r.Stop(r.servers...); err != nil {
		return err
	}
	backoff.Sleep(r.ctx, down)
	if err := r.Start(r.servers[0]); err != nil {
		return err
	}
	_, err := r.requestUntilOK(r.ctx, 0, http.MethodPut, "/v1/kv/ready", "x")
	return err
}

// put sends a request and returns the body of the response, unless an earlier request has failed.
func (r *limitsRun) put(path, body string) []byte {
	if r.err != nil {
		return nil
	}
	a, err := r.Request(r.ctx, 0, http.MethodPut, path, body)
	if err != nil || a.Status != http.StatusOK || strings.HasPrefix(string(a.Body), "false") {
		r.err = fmt.Errorf("PUT %.50s: got status %d, %.300s, %v", path, a.Status, a.Body, err)
	}
	return a.Body
}

// padString returns a string that starts with prefix and has at most limit bytes.
func (r *limitsRun) padString(prefix string, limit int) string {
	n := limit - len(prefix)
	if r.rand != nil && r.rand.IntN(2) == 0 {
		n = r.rand.IntN(n + 1)
	}
	return prefix + strings.Repeat("x", n)
}

// awaitCount waits until the response to a GET request contains a text n times.
func (r *limitsRun) awaitCount(path, text string, n int) error {
	got := -1
	for range 10 {
		a, err := r.Request(r.ctx, 0, http.MethodGet, path, "")
		if got = strings.Count(string(a.Body), text); err == nil && a.Status < http.StatusInternalServerError && got == n {
			return nil
		}
		backoff.Sleep(r.ctx, 2*time.Second)
	}
	return fmt.Errorf("GET %.50s: got %s %d times, want %d", path, text, got, n)
}

func (r *limitsRun) expireKeys() error {
	for i := range 64 {
		r.put("/v1/kv/"+r.padString(fmt.Sprint("ttl/", i, "/"), maxKeyBytes)+"?ttl=1m", "x")
	}
	return errors.Join(r.restartAfter(time.Minute), r.awaitCount("/v1/kv/ttl/?keys", "ttl/", 0))
}

func (r *limitsRun) createSession(body string) string {
	var created struct{ ID string }
	_ = json.Unmarshal(r.put("/v1/session/create", body), &created) // put records a failure
	return created.ID
}

func (r *limitsRun) expireLockDelays() error {
	var keys []string
	for i := range 64 {
		keys = append(keys, r.padString(fmt.Sprint("lock/", i, "/"), maxLockKeyBytes))
	}
	for range 2 { // the second session gets the locks only if all lock-delays have expired
		id := r.createSession(`{"NodeChecks":[],"LockDelay":"5s"}`)
		for _, key := range keys {
			r.put("/v1/kv/"+key+"?acquire="+id, "x")
		}
		r.put("/v1/session/destroy/"+id, "")
		backoff.Sleep(r.ctx, 6*time.Second)
	}
	return nil
}

func (r *limitsRun) expireSessions() error {
	for range 1100 {
		r.createSession(`{"NodeChecks":[],"TTL":"30s"}`)
	}
	err := r.restartAfter(0) // gives all sessions the same deadline
	backoff.Sleep(r.ctx, time.Minute)
	return errors.Join(err, r.awaitCount("/v1/session/list", `"ID"`, 0))
}

func (r *limitsRun) expireTokens() error {
	for range 1100 {
		r.put("/v1/acl/token", `{"Description":"temporary","ExpirationTTL":"1m"}`)
	}
	err := r.restartAfter(time.Minute)
	backoff.Sleep(r.ctx, 2*time.Minute)
	return errors.Join(err, r.awaitCount("/v1/acl/tokens", "temporary", 0))
}

func (r *limitsRun) updateCoordinates() error {
	const n = 400
	var nodes []string
	for i := range n {
		nodes = append(nodes, r.padString(fmt.Sprint("far", i, "-"), maxPlaceBytes))
		r.put("/v1/catalog/register", fmt.Sprintf(`{"Node":%q,"Address":"192.0.2.1"}`, nodes[i]))
	}
	for _, node := range nodes {
		r.put("/v1/coordinate/update", fmt.Sprintf(`{"Node":%q,"Coord":{"Vec":[0,0,0,0,0,0,0,1],"Error":1}}`, node))
	}
	return r.awaitCount("/v1/coordinate/nodes", `"far`, n)
}

func (r *limitsRun) assignVirtualIPs() error {
	for gateway := range 6 {
		var services []string
		for i := range 12 {
			services = append(services, fmt.Sprintf(`{"Name":%q}`, r.padString(fmt.Sprint("s", gateway, "-", i, "-"), maxKeyBytes)))
		}
		// No address can be stored for the last name.
		r.put("/v1/config", fmt.Sprintf(`{"Kind":"terminating-gateway","Name":"g%d","Services":[%s,{"Name":%q}]}`,
			gateway, strings.Join(services, ","), strings.Repeat("x", maxKeyBytes+1)))
	}
	backoff.Sleep(r.ctx, time.Second)
	r.put("/v1/catalog/register", `{"Node":"n","Address":"192.0.2.1",
		"Service":{"Kind":"connect-proxy","Service":"p","Port":1,"Proxy":{"DestinationServiceName":"last"}}}`)
	return r.awaitCount("/v1/catalog/service/p", `"240.0.0.73"`, 1) // addresses are assigned in order
}

// saveAndRestore saves a snapshot, deletes the keys below rows/ and restores the snapshot.
func (r *limitsRun) saveAndRestore(keys int) error {
	saved, err := r.requestUntilOK(r.ctx, 0, http.MethodGet, "/v1/snapshot", "")
	if err != nil {
		return err
	}
	if _, err := r.requestUntilOK(r.ctx, 0, http.MethodDelete, "/v1/kv/rows/?recurse", ""); err != nil {
		return err
	}
	r.put("/v1/snapshot", saved)
	return r.awaitCount("/v1/kv/rows/?keys", "rows/", keys)
}

func (r *limitsRun) restoreRows() error {
	const n = 12
	for i := range n {
		r.put("/v1/kv/"+r.padString(fmt.Sprint("rows/", i, "/"), maxKeyBytes), r.padString("", defaultValueBytes))
	}
	return r.saveAndRestore(n)
}

// restoreHistory restores a key whose versions together are larger than any log entry.
func (r *limitsRun) restoreHistory() error {
	key := r.padString("rows/", maxKeyBytes)
	for i, limit := range []int{20 << 20, 15 << 20, maxValueBytes} {
		r.put("/v1/kv/"+key, r.padString(fmt.Sprint(i), limit))
	}
	return r.saveAndRestore(1)
}
