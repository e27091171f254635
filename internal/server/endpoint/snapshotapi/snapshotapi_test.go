package snapshotapi_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/backup"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/kvapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/snapshotapi"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"

	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/session"
)

// testCluster is a single-server cluster.
type testCluster struct {
	t    testing.TB
	db   *store.DB
	mux  *httpapi.Mux
	http *httptest.Server
	dir  string

	schedule *backup.Scheduler
	tasks    []leader.Task

	mu          sync.Mutex
	index       uint64
	beforeApply func(typ uint8) error
}

func (s *testCluster) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.beforeApply != nil {
		if err := s.beforeApply(typ); err != nil {
			return nil, err
		}
	}
	s.index++
	return storetest.TryApply(s.t, s.db, s.index, typ, body)
}

func (*testCluster) CanServeLocally(httpapi.Placement, string) bool { return true }
func (*testCluster) Forward(context.Context, httpapi.Placement, string, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	panic("nothing is elsewhere")
}
func (*testCluster) ReadBarrier(context.Context) error { return nil }
func (*testCluster) Contact() (bool, time.Duration)    { return true, 0 }
func (*testCluster) Complete() bool                    { return true }

func newTestCluster(t testing.TB) *testCluster {
	t.Helper()
	s := &testCluster{t: t, dir: t.TempDir(), db: storetest.Open(t, catalog.Module(), kv.Module(), session.Module())}
	d := endpoint.Deps{DB: s.db, Reader: query.New(query.Config{DB: s.db, Freshness: s}), Applier: s, Authz: authz.Open{}, Logger: slog.New(slog.DiscardHandler)}
	s.schedule = backup.New(backup.Config{Datacenter: "dc1", Node: "s1", Logger: d.Logger})
	own := inprocess.Transport(func(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse { return s.mux.Do(ctx, r) })
	e := snapshotapi.New(d, snapshotapi.Config{Recovery: func() uint64 { return 0 }, LocalAPI: own, Dir: s.dir, Describe: func(m *snapshot.Meta) { m.ID, m.Term = "2-9-1", 2 }, Schedule: s.schedule})
	s.tasks = e.Tasks
	var err error
	s.mux, err = httpapi.NewMux(httpapi.Config{Routes: append(e.Routes, kvapi.New(d, kvapi.Config{MaxValueBytes: 8 << 20}).Routes...), Dispatcher: s})
	if err != nil {
		t.Fatal(err)
	}
	s.http = httptest.NewServer(s.mux)
	t.Cleanup(s.http.Close)
	return s
}

func (s *testCluster) do(method, path string, body []byte) (status int, respBody string, header http.Header) {
	s.t.Helper()
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.http.URL+"/v1/"+path, bytes.NewReader(body))
	if err != nil {
		s.t.Fatal(err)
	}
	resp, err := s.http.Client().Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		s.t.Fatal(err)
	}
	return resp.StatusCode, string(b), resp.Header
}

func (s *testCluster) putKey(key, value string) {
	s.t.Helper()
	if status, resp, _ := s.do("PUT", "kv/"+key, []byte(value)); status != 200 {
		s.t.Fatal(status, resp)
	}
}

func (s *testCluster) saveSnapshot() []byte {
	s.t.Helper()
	status, resp, h := s.do("GET", "snapshot", nil)
	if status != 200 || h.Get("Content-Type") != "application/x-gzip" || h.Get("X-Consul-Index") == "" || h.Get("X-Consul-KnownLeader") != "true" {
		s.t.Fatalf("save: %d %v %.100s", status, h, resp)
	}
	return []byte(resp)
}

func (s *testCluster) listKeys() string {
	s.t.Helper()
	_, resp, _ := s.do("GET", "kv/?keys", nil)
	return resp
}

func TestSaveAndRestore(t *testing.T) {
	s := newTestCluster(t)
	s.putKey("a", "1")
	s.putKey("big", strings.Repeat("0123456789", 500_000))
	saved := s.saveSnapshot()
	before, _, _ := s.do("GET", "kv/a", nil)
	s.putKey("a", "2")
	s.putKey("late", "x")
	_, _, h := s.do("GET", "kv/a", nil)

	// A reader waits for a change of the key.
	woken := make(chan string, 1)
	go func() {
		_, resp, now := s.do("GET", "kv/a?raw&wait=1m&index="+h.Get("X-Consul-Index"), nil)
		woken <- resp + " " + now.Get("X-Consul-Index")
	}()
	// Its request may also arrive after the restore.
	if status, resp, _ := s.do("PUT", "snapshot", saved); status != 200 || resp != "" || before != 200 {
		t.Fatalf("restore: %d %s", status, resp)
	}
	tx, _ := s.db.Read()
	restored := store.RestoreIndex(tx)
	if restored < 1_000_000_000 {
		t.Errorf("restored at index %d, want a jump of at least 1,000,000,000", restored)
	}
	index := fmt.Sprint(restored)
	if got := <-woken; got != "1 "+index {
		t.Errorf("the reader got %q, want the restored value at %s", got, index)
	}
	if got := s.listKeys(); got != `["a","big"]` {
		t.Errorf("keys %s", got)
	}
	if _, resp, now := s.do("GET", "kv/a", nil); now.Get("X-Consul-Index") != index || !strings.Contains(resp, `"ModifyIndex":1}`) {
		t.Errorf("read at %s: %s", now.Get("X-Consul-Index"), resp)
	}
	s.putKey("a", "3")
	if _, _, now := s.do("GET", "kv/a", nil); now.Get("X-Consul-Index") != fmt.Sprint(restored+1) || now.Get("X-Ctl-Restore-Index") != index {
		t.Errorf("the next write has index %s after %s", now.Get("X-Consul-Index"), index)
	}
	if left, _ := os.ReadDir(s.dir); len(left) != 0 {
		t.Errorf("files are left: %v", left)
	}
}

func TestRejectedArchivesChangeNothing(t *testing.T) {
	s := newTestCluster(t)
	s.putKey("a", "1")
	saved := s.saveSnapshot()
	s.putKey("b", "1")
	before := s.index
	for n := range saved {
		if status, resp, _ := s.do("PUT", "snapshot", saved[:n]); status != 500 {
			t.Fatalf("%d of %d bytes: %d %s", n, len(saved), status, resp)
		}
	}
	if status, resp, _ := s.do("PUT", "snapshot", nil); status != 500 || resp != "failed to decompress snapshot: EOF" {
		t.Errorf("no archive: %d %s", status, resp)
	}
	if status, resp, _ := s.do("PUT", "snapshot", archiveWithState(t, "\x83\xa9LastIndex")); status != 500 || !strings.Contains(resp, "cannot restore a Consul snapshot") {
		t.Errorf("an archive of Consul: %d %s", status, resp)
	}
	if status, resp, _ := s.do("PUT", "snapshot", archiveWithState(t, "T\x07unknownE\x01\x00")); status != 501 || !strings.Contains(resp, `"unknown"`) || !strings.HasPrefix(resp, "nothing was changed because the snapshot was saved by ctl v9") {
		t.Errorf("an archive of a newer version: %d %s", status, resp)
	}
	if s.index != before || s.listKeys() != `["a","b"]` {
		t.Errorf("%d log entries, keys %s", s.index-before, s.listKeys())
	}
}

// TestRejectedArchiveErrorTexts compares the responses with Consul's.
func TestRejectedArchiveErrorTexts(t *testing.T) {
	s := newTestCluster(t)
	// The error names the file in which an archive ends. This value does not compress, so the middle is in state.bin.
	random := make([]byte, 64<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(random) // never fails
	s.putKey("a", string(random))
	good := s.saveSnapshot()
	sum := func(b string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(b))) }
	const meta, state = `{"Version":1,"Size":5}`, "state"
	sums := sum(meta) + "  meta.json\n" + sum(state) + "  state.bin\n"
	for _, c := range []struct {
		name    string
		archive []byte
		want    string
	}{
		{"nothing", nil, "failed to decompress snapshot: EOF"},
		{"text", []byte("text"), "failed to decompress snapshot: unexpected EOF"},
		{"half an archive", good[:len(good)/2], "failed to read snapshot file: failed to read or write snapshot data: unexpected EOF"},
		{"meta.json changed", archiveWithFiles(t, "meta.json", meta+" ", "state.bin", state, "SHA256SUMS", sums),
			`failed to read snapshot file: failed checking integrity of snapshot: hash check failed for "meta.json"`},
		{"a fourth file", archiveWithFiles(t, "meta.json", meta, "extra", ""), `failed to read snapshot file: unexpected file "extra" in snapshot`},
	} {
		t.Run(c.name, func(t *testing.T) {
			if status, resp, _ := s.do("PUT", "snapshot", c.archive); status != 500 || resp != c.want {
				t.Errorf("got %d %s, want 500 %s", status, resp, c.want)
			}
		})
	}
}

// archiveWithState returns an archive with any state.
func archiveWithState(t *testing.T, state string) []byte {
	t.Helper()
	meta := fmt.Sprintf(`{"Version":1,"ID":"1-1-1","Index":1,"Size":%d,"Program":"ctl v9"}`, len(state))
	sums := fmt.Sprintf("%x  meta.json\n%x  state.bin\n", sha256.Sum256([]byte(meta)), sha256.Sum256([]byte(state)))
	return archiveWithFiles(t, "meta.json", meta, "state.bin", state, "SHA256SUMS", sums)
}

// archiveWithFiles returns an archive with the given pairs of file name and content.
func archiveWithFiles(t *testing.T, files ...string) []byte {
	t.Helper()
	var out bytes.Buffer
	zip := gzip.NewWriter(&out)
	w := tar.NewWriter(zip)
	for m := range slices.Chunk(files, 2) {
		if err := w.WriteHeader(&tar.Header{Name: m[0], Mode: 0o600, Size: int64(len(m[1]))}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, m[1]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := zip.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func TestInterruptedRestore(t *testing.T) {
	s := newTestCluster(t)
	s.putKey("a", "1")
	saved := s.saveSnapshot()
	s.putKey("a", "2")
	staged := 0
	s.beforeApply = func(typ uint8) error {
		if typ == store.TypeStage {
			staged++
		}
		if staged == 2 {
			return failure.New(failure.NoLeader, failure.TextNoLeader)
		}
		return nil
	}
	if status, resp, _ := s.do("PUT", "snapshot", saved); status != 500 || !strings.Contains(resp, "nothing was changed") {
		t.Errorf("%d %s", status, resp)
	}
	if _, resp, _ := s.do("GET", "kv/a?raw", nil); resp != "2" || s.db.PendingRestoreID() != "" {
		t.Errorf("value %q, restoring %q", resp, s.db.PendingRestoreID())
	}
	s.beforeApply = nil
	if status, resp, _ := s.do("PUT", "snapshot", saved); status != 200 {
		t.Errorf("the next restore: %d %s", status, resp)
	}
}

func TestTwoRestoresAtOnce(t *testing.T) {
	s := newTestCluster(t)
	s.putKey("a", "1")
	saved := s.saveSnapshot()
	begun, goOn := make(chan struct{}), make(chan struct{})
	var once sync.Once
	s.beforeApply = func(typ uint8) error {
		once.Do(func() { close(begun); <-goOn })
		return nil
	}
	first := make(chan int, 1)
	go func() { status, _, _ := s.do("PUT", "snapshot", saved); first <- status }()
	<-begun
	if status, resp, _ := s.do("PUT", "snapshot", saved); status != 409 || !strings.Contains(resp, "another snapshot restore is in progress") {
		t.Errorf("%d %s", status, resp)
	}
	close(goOn)
	if status := <-first; status != 200 {
		t.Errorf("the first restore: %d", status)
	}
}

func TestRestoreWaitsForABusyLog(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	s.putKey("saved", "1")
	_, saved, _ := s.do("GET", "snapshot", nil)
	s.putKey("late", "1")
	calls := 0
	s.beforeApply = func(uint8) error {
		if calls++; calls%2 == 1 {
			return failure.New(failure.RateLimited, "too many bytes are waiting for the log")
		}
		return nil
	}
	if status, body, _ := s.do("PUT", "snapshot", []byte(saved)); status != 200 || s.listKeys() != `["saved"]` {
		t.Errorf("restore: %d %s, keys %s; want 200 and the saved key", status, body, s.listKeys())
	}
}

// A save and a restore have IDs of the same form, and any agent with acl:write can send either to the other's routes.
func TestTransferOfTheOtherKindIsRejected(t *testing.T) {
	t.Parallel()
	s := newTestCluster(t)
	send := func(method, path string) *httpapi.WireResponse {
		return s.mux.Do(t.Context(), &httpapi.WireRequest{
			Method:   method,
			Path:     "/v1/internal/snapshot/" + path,
			RawQuery: "offset=0",
		})
	}
	begin := func(kind string) string {
		var transfer struct{ ID string }
		if resp := send("PUT", kind); json.Unmarshal(resp.Body, &transfer) != nil || transfer.ID == "" {
			t.Fatalf("begin %s: got %d %s, want an ID", kind, resp.Status, resp.Body)
		}
		return transfer.ID
	}
	save, restore := begin("save"), begin("restore")
	for _, r := range [][2]string{{"GET", "save/" + restore}, {"PUT", "restore/" + save + "/finish"}} {
		if resp := send(r[0], r[1]); resp.Status != 400 || !bytes.Contains(resp.Body, []byte("this snapshot transfer was started as a")) {
			t.Errorf("%s: got %d %s, want 400", r, resp.Status, resp.Body)
		}
	}
	send("GET", "save/"+save) // lets the writer of the archive exit
}
