package backup

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/api/snapshot"
)

// fakeSaver writes archives of a state. Their index is the number of calls.
type fakeSaver struct {
	calls atomic.Int64
	state string
	err   atomic.Pointer[error] // set to fail
}

func (s *fakeSaver) save(_ context.Context, w io.Writer) error {
	n := s.calls.Add(1)
	if err := s.err.Load(); err != nil {
		return *err
	}
	return snapshot.Write(w, snapshot.Meta{Version: 1, Index: uint64(n)}, func(w io.Writer) error {
		_, err := io.WriteString(w, s.state)
		return err
	})
}

func clusterA() Cluster { return Cluster{ID: "aaaaaaaa-1111-4111-8111-111111111111"} }

func newScheduler() *Scheduler {
	return New(Config{Datacenter: "dc1", Node: "s1", Logger: slog.New(slog.DiscardHandler)})
}

// runSchedulerFor runs a scheduler for d, as the leader does.
func runSchedulerFor(t *testing.T, s *Scheduler, save SaveFunc, d time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), d)
	defer cancel()
	if err := s.Run(ctx, clusterA, save); err != nil {
		t.Error(err)
	}
}

func listFileNames(t *testing.T, dir string) []string {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

func TestSchedule(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "new")
	synctest.Test(t, func(t *testing.T) { // begins at midnight on 1 January 2000
		s, state := newScheduler(), &fakeSaver{state: "x"}
		s.SetSettings(Settings{Interval: time.Hour, Retain: 3, Storage: Directory(dir)})
		runSchedulerFor(t, s, state.save, 5*time.Hour+30*time.Minute)
		want := []string{"consul-dc1-20000101T030000Z-4-aaaaaaaa.snap", "consul-dc1-20000101T040000Z-5-aaaaaaaa.snap", "consul-dc1-20000101T050000Z-6-aaaaaaaa.snap"}
		if got := listFileNames(t, dir); !slices.Equal(got, want) {
			t.Errorf("after 5.5 hours there are %q, want %q", got, want)
		}
		if got := s.status.Get(); got != (Status{}) {
			t.Errorf("a server that no longer leads reports %+v", got)
		}

		// The next leader shares the directory: it saves when the next snapshot is due, not at once.
		runSchedulerFor(t, s, state.save, 29*time.Minute)
		if n := state.calls.Load(); n != 6 {
			t.Errorf("the next leader saved %d snapshots within half an interval, want none", n-6)
		}
		time.Sleep(10 * time.Hour)
		runSchedulerFor(t, s, state.save, time.Second)
		if n := state.calls.Load(); n != 7 {
			t.Errorf("after 10 hours without a leader %d snapshots were saved at once, want 1", n-6)
		}
	})
}

// TestSnapshotsOfOtherClustersAreKept runs clusters of the same datacenter one after the other with the same storage.
func TestSnapshotsOfOtherClustersAreKept(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		var kept []string
		for _, c := range []struct {
			id    string
			added int
		}{{"", 5}, {clusterA().ID, 2}, {"bbbbbbbb-1111-4111-8111-111111111111", 2}, {"", 5}} {
			s := newScheduler()
			s.SetSettings(Settings{Interval: time.Hour, Retain: 2, Storage: Directory(dir)})
			ctx, cancel := context.WithTimeout(t.Context(), 4*time.Hour+30*time.Minute)
			_ = s.Run(ctx, func() Cluster { return Cluster{ID: c.id} }, (&fakeSaver{state: "x"}).save) // never fails
			cancel()
			got := listFileNames(t, dir)
			if len(got) != len(kept)+c.added || !slices.Equal(got[:len(kept)], kept) {
				t.Fatalf("after cluster %q: %q, want %q and %d more", c.id, got, kept, c.added)
			}
			kept = got
		}
	})
}

func TestRestoredClusterSavesAtOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s, state := newScheduler(), &fakeSaver{state: "x"}
		s.SetSettings(Settings{Interval: time.Hour, Retain: 5, Storage: Directory(dir)})
		for _, term := range []struct {
			minIndex uint64
			want     int
		}{{0, 1}, {0, 1}, {2, 2}, {2, 2}} {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			_ = s.Run(ctx, func() Cluster { return Cluster{ID: clusterA().ID, MinIndex: term.minIndex} }, state.save) // never fails
			cancel()
			if got := listFileNames(t, dir); len(got) != term.want {
				t.Fatalf("with MinIndex %d: %q, want %d snapshots", term.minIndex, got, term.want)
			}
		}
	})
}

func TestRetries(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		s, state := newScheduler(), &fakeSaver{state: "x"}
		s.SetSettings(Settings{Interval: time.Hour, Retain: 1, Storage: Directory(dir)})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- s.Run(ctx, clusterA, state.save) }()
		time.Sleep(90 * time.Minute)
		kept := listFileNames(t, dir)
		errNoLeader := errors.New("no leader")
		state.err.Store(&errNoLeader)
		time.Sleep(24 * time.Hour)
		failures := state.calls.Load() - 2
		if failures < 24*6 || failures > 1000 {
			t.Errorf("%d attempts in a day of failures, want one at least every 10 minutes, and pauses", failures)
		}
		got := s.status.Get()
		if !errors.Is(got.Err, errNoLeader) || time.Since(got.Failed) > maxBackoff || time.Since(got.Last.Time) != 24*time.Hour+30*time.Minute || got.Last.Index != 2 {
			t.Errorf("status while saving fails: %+v", got)
		}
		if got := listFileNames(t, dir); !slices.Equal(got, kept) || len(got) != 1 {
			t.Errorf("after a day of failures there are %q, want the last good one: %q", got, kept)
		}
		state.err.Store(nil)
		time.Sleep(maxBackoff)
		if got := s.status.Get(); got.Err != nil || time.Since(got.Last.Time) > maxBackoff+time.Second || got.Failed.IsZero() {
			t.Errorf("status after a success: %+v", got)
		}

		// New settings apply at once, and the same settings change nothing.
		calls := state.calls.Load()
		s.SetSettings(Settings{Interval: time.Hour, Retain: 1, Storage: Directory(dir)})
		synctest.Wait()
		if state.calls.Load() != calls {
			t.Error("the same settings caused a snapshot")
		}
		other := t.TempDir()
		s.SetSettings(Settings{Interval: time.Hour, Retain: 1, Storage: Directory(other)})
		synctest.Wait()
		if got := listFileNames(t, other); len(got) != 1 || s.status.Get().Location != other {
			t.Errorf("after a change of the directory it contains %q, and the status is %+v", got, s.status.Get())
		}
		s.SetSettings(Settings{})
		synctest.Wait()
		if got := s.status.Get(); got != (Status{}) {
			t.Errorf("status after the snapshots were disabled: %+v", got)
		}
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestCorruptSnapshotIsNotKept(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	state := &fakeSaver{state: strings.Repeat("state ", 1000)}
	r := &snapshotJob{Scheduler: newScheduler(), cluster: clusterA, Settings: Settings{Interval: time.Hour, Retain: 1, Storage: Directory(dir)}}
	r.save = func(ctx context.Context, w io.Writer) error { return state.save(ctx, &truncatingWriter{w, 100}) }
	if _, err := r.saveAndPruneIfDue(t.Context()); err == nil || !strings.HasPrefix(err.Error(), "snapshot is corrupt: ") {
		t.Errorf("got %v, want that the snapshot is damaged", err)
	}
	if got := listFileNames(t, dir); len(got) > 0 {
		t.Errorf("the directory contains %q", got)
	}
}

// truncatingWriter loses everything after some bytes, as a broken disk does.
type truncatingWriter struct {
	io.Writer
	left int
}

func (w *truncatingWriter) Write(b []byte) (int, error) {
	n := min(len(b), w.left)
	w.left -= n
	if _, err := w.Writer.Write(b[:n]); err != nil {
		return 0, err
	}
	return len(b), nil
}

func TestNames(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 23, 21, 0, 0, 0, time.UTC)
	for _, dc := range []string{"a", "a-b", "a-b-20261223T210000Z"} {
		name := formatSnapshotName(dc, "aaaaaaaa", now, 7)
		for _, other := range []string{"a", "a-b", "a-b-20261223T210000Z", "b"} {
			got, ok := parseSnapshotName(other, File{name, 5})
			if ok != (other == dc) || ok && got != (Snapshot{name, now, 7, 5, "aaaaaaaa"}) {
				t.Errorf("%s in datacenter %s: %+v, %t", name, other, got, ok)
			}
		}
	}
	for _, name := range []string{"consul-a-20261223T210000Z-7.snap.bak", "consul-a-20261223T210000Z.snap", "consul-a-yesterday-7.snap", "backup.snap", ".consul-a-s1.partial"} {
		if got, ok := parseSnapshotName("a", File{name, 5}); ok {
			t.Errorf("%s is taken for the snapshot %+v", name, got)
		}
	}
	if got := filepath.Dir(tempSnapshotPath("/backup", "dc1", "../../etc")); got != "/backup" {
		t.Errorf("the temporary file of a node is in %s", got)
	}
}

func TestWrongClocks(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 12, 23, 21, 0, 0, 0, time.UTC)
	at := func(d time.Duration) Snapshot { return Snapshot{Name: d.String(), Time: now.Add(d)} }
	list := []Snapshot{at(-2 * time.Hour), at(-time.Hour), at(0), at(1000 * time.Hour), at(2000 * time.Hour)}
	if got := newestNonFutureSnapshot(list, now); got != at(0) {
		t.Errorf("the newest snapshot is %v, want that of now", got)
	}
	if got, want := snapshotsToPrune(list, at(0), 2), list[:2]; !slices.Equal(got, want) {
		t.Errorf("to remove: %v, want %v", got, want)
	}
}
