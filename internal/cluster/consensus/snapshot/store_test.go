package snapshot

import (
	"bytes"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/durable"
)

var servers = raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a:1"}, {ID: "b", Address: "b:1"}}}

func openStore(t *testing.T, dir string, corrupt *[]*durable.CorruptionError) *Store {
	t.Helper()
	var mu sync.Mutex
	s, err := Open(Config{Dir: dir, Retain: 2, Logger: slog.New(slog.DiscardHandler), OnCorrupt: func(d *durable.CorruptionError) {
		mu.Lock()
		defer mu.Unlock()
		if corrupt != nil {
			*corrupt = append(*corrupt, d)
		}
	}})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func newTransport() raft.Transport {
	_, t := raft.NewInmemTransport("")
	return t
}

func mustSaveSnapshot(t *testing.T, s raft.SnapshotStore, index uint64, content string) string {
	t.Helper()
	sink, err := s.Create(1, index, 2, servers, 1, newTransport())
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range strings.SplitAfter(content, "\n") {
		if _, err := io.WriteString(sink, part); err != nil {
			t.Fatal(err)
		}
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	return sink.ID()
}

// loadSnapshot returns the header and the state of a snapshot.
func loadSnapshot(s raft.SnapshotStore, id string) (Header, string, error) {
	_, rc, err := s.Open(id)
	if err != nil {
		return Header{}, "", err
	}
	defer rc.Close()
	h, r, err := NewReader(rc)
	if err != nil {
		return h, "", err
	}
	b, err := io.ReadAll(r)
	return h, string(b), err
}

func TestRoundTrip(t *testing.T) {
	t.Parallel()
	for name, s := range map[string]raft.SnapshotStore{"disk": openStore(t, t.TempDir(), nil), "memory": NewMemory()} {
		for i, content := range []string{"", "x", "short\nlines\n", strings.Repeat("a longer state\n", 20_000)} {
			index := uint64(10 + i)
			id := mustSaveSnapshot(t, s, index, content)
			h, got, err := loadSnapshot(s, id)
			if err != nil || got != content || h.Index != index || h.Term != 2 || !h.equal(Header{1, index, 2, servers, 1}) {
				t.Errorf("%s: %d bytes came back as %d, %+v, %v", name, len(content), len(got), h, err)
			}
		}
	}
}

// A server must store the same bytes that another one has sent, and the size in the metadata must
// be their number.
func TestInstall(t *testing.T) {
	t.Parallel()
	state := strings.Repeat("state\n", 10_000)
	from := openStore(t, t.TempDir(), nil)
	id := mustSaveSnapshot(t, from, 10, state)
	meta, rc, err := from.Open(id)
	if err != nil {
		t.Fatal(err)
	}
	frame, err := io.ReadAll(rc)
	if err != nil || rc.Close() != nil || int64(len(frame)) != meta.Size {
		t.Fatalf("%d bytes, size %d, %v", len(frame), meta.Size, err)
	}
	for _, c := range []struct {
		name   string
		index  uint64
		change func(b []byte) []byte
		ok     bool
	}{
		{"as it was sent", 10, func(b []byte) []byte { return b }, true},
		{"under another index", 11, func(b []byte) []byte { return b }, false},
		{"a bit flipped on the way", 10, func(b []byte) []byte { b[len(b)/2] ^= 4; return b }, false},
		{"a bit of the hash flipped", 10, func(b []byte) []byte { b[len(b)-1] ^= 4; return b }, false},
		{"cut short", 10, func(b []byte) []byte { return b[:len(b)-1] }, false},
		{"cut in the header", 10, func(b []byte) []byte { return b[:20] }, false},
		{"too long", 10, func(b []byte) []byte { return append(b, 0) }, false},
	} {
		for name, s := range map[string]raft.SnapshotStore{"disk": openStore(t, t.TempDir(), nil), "memory": NewMemory()} {
			sink, err := s.Create(1, c.index, 2, servers, 1, newTransport())
			if err != nil {
				t.Fatal(err)
			}
			_, err = io.Copy(sink, bytes.NewReader(c.change(bytes.Clone(frame))))
			if err == nil {
				err = sink.Close()
			} else if e := sink.Cancel(); e != nil {
				t.Error(e)
			}
			if (err == nil) != c.ok {
				t.Errorf("%s, %s: %v", name, c.name, err)
			}
			kept, e := s.List()
			if e != nil || (len(kept) == 1) != c.ok {
				t.Errorf("%s, %s: %d kept, %v", name, c.name, len(kept), e)
			}
			if c.ok {
				if _, got, err := loadSnapshot(s, sink.ID()); got != state || err != nil {
					t.Errorf("%s, %s: another state, %v", name, c.name, err)
				}
			}
		}
	}
}

// TestCorruptSnapshotIsQuarantined flips every fifth bit of meta.json and of the state. Each flip must be
// detected, so that the older snapshot is used, or must change nothing.
func TestCorruptSnapshotIsQuarantined(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	old := openStore(t, dir, nil)
	older := mustSaveSnapshot(t, old, 10, "older state")
	newest := mustSaveSnapshot(t, old, 20, "newest state")
	found := 0
	for _, name := range []string{metaName, stateName} {
		path := filepath.Join(dir, snapshotsDir, newest, name)
		whole, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for bit := 0; bit < len(whole)*8; bit += 5 { // over time every bit of a byte
			b := bytes.Clone(whole)
			b[bit/8] ^= 1 << (bit % 8)
			if err := os.WriteFile(path, b, 0o600); err != nil {
				t.Fatal(err)
			}
			var corrupt []*durable.CorruptionError
			s := openStore(t, dir, &corrupt)
			meta, err := s.Verify()
			if err != nil || meta == nil {
				t.Fatalf("%s bit %d: %v, %v", name, bit, meta, err)
			}
			h, got, err := loadSnapshot(s, meta.ID)
			switch {
			case err != nil:
				t.Errorf("%s bit %d: %v", name, bit, err)
			case meta.ID == older && got == "older state" && h.Index == 10 && len(corrupt) == 1:
				found++
				if message := corrupt[0].Error(); !strings.Contains(message, name) {
					t.Errorf("%s bit %d: %q does not name the file", name, bit, message)
				}
			case meta.ID != newest || got != "newest state" || meta.Index != 20 || meta.Term != 2 || meta.Configuration.Servers[1].Address != "b:1":
				t.Errorf("%s bit %d: served %+v %q", name, bit, meta, got)
			}
			if meta.ID == older { // move the corrupt one back
				quarantined := filepath.Join(dir, quarantineDir, newest)
				if err := os.Rename(quarantined, filepath.Join(dir, snapshotsDir, newest)); err != nil {
					t.Fatal(err)
				}
			}
			if err := os.WriteFile(path, whole, 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
	if found < 100 {
		t.Errorf("only %d flips were found", found)
	}
}

func TestCorruptionFoundWhileRunning(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var corrupt []*durable.CorruptionError
	s := openStore(t, dir, &corrupt)
	mustSaveSnapshot(t, s, 10, "older state")
	newest := mustSaveSnapshot(t, s, 20, "newest state")
	corruptState(t, dir, newest)
	if _, _, err := s.Open(newest); !durable.IsCorruption(err) || len(corrupt) != 1 {
		t.Errorf("Open = %v, reported %v", err, corrupt)
	}
	kept, err := s.List()
	if err != nil || len(kept) != 1 || kept[0].Index != 10 {
		t.Errorf("kept %v, %v", kept, err)
	}
}

// corruptState changes a bit near the end of the state in a snapshot.
func corruptState(t *testing.T, dir, id string) {
	t.Helper()
	path := filepath.Join(dir, snapshotsDir, id, stateName)
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	b[len(b)-40] ^= 1
	if err := os.WriteFile(path, b, 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestVerifyFindsTwoCorruptSnapshots(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var corrupt []*durable.CorruptionError
	s := openStore(t, dir, &corrupt)
	corruptState(t, dir, mustSaveSnapshot(t, s, 10, "older state"))
	corruptState(t, dir, mustSaveSnapshot(t, s, 20, "newest state"))
	if newest, err := s.Verify(); newest != nil || err != nil || len(corrupt) != 2 {
		t.Errorf("Verify = %v, %v, and reported %v; want no snapshot and two reports", newest, err, corrupt)
	}
}

func TestCorruptionAfterVerifyIsFoundByTheReader(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := openStore(t, dir, nil)
	id := mustSaveSnapshot(t, s, 10, "a state of the server")
	if _, err := s.Verify(); err != nil {
		t.Fatal(err)
	}
	corruptState(t, dir, id)
	frame, err := s.OpenVerified(id)
	if err != nil {
		t.Fatal(err)
	}
	defer frame.Close()
	_, state, err := NewReader(frame)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(state); err == nil {
		t.Errorf("read %q from a damaged snapshot without an error", got)
	}
}

func TestLeftoversAndFailures(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := openStore(t, dir, nil)
	sink, err := s.Create(1, 5, 2, servers, 1, newTransport())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(sink, "half"); err != nil {
		t.Fatal(err)
	}
	openStore(t, dir, nil) // as after a crash
	if left, _ := filepath.Glob(filepath.Join(dir, snapshotsDir, "*"+tmpSuffix)); len(left) != 0 {
		t.Errorf("left over: %v", left)
	}
	failed := errors.New("mark not written")
	s, err = Open(Config{Dir: dir, Retain: 2, Logger: slog.New(slog.DiscardHandler), OnStored: func(uint64, uint64) error { return failed }})
	if err != nil {
		t.Fatal(err)
	}
	sink, err = s.Create(1, 5, 2, servers, 1, newTransport())
	if err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); !errors.Is(err, failed) {
		t.Errorf("Close = %v", err)
	}
}

// A single server keeps no snapshot in memory.
func TestMemoryKeepsNoSnapshotForOneServer(t *testing.T) {
	t.Parallel()
	m := NewMemory()
	sink, err := m.Create(1, 5, 2, raft.Configuration{Servers: servers.Servers[:1]}, 1, newTransport())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(sink, "some state"); err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	if kept, _ := m.List(); len(kept) != 0 {
		t.Errorf("kept %v", kept)
	}
}
