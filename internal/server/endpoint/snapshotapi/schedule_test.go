package snapshotapi_test

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/server/backup"
)

// TestScheduledSnapshots saves a snapshot as the leader does, restores it, and reads the state of the schedule, also
// after a failure.
func TestScheduledSnapshots(t *testing.T) {
	s := newTestCluster(t)
	state := func() (got struct {
		Enabled           bool
		Place, Node       string
		Interval, Running float64
		Last              *backup.Snapshot
		Age               *float64
		Error             string
	}) {
		t.Helper()
		status, resp, _ := s.do("GET", "ctl/snapshots", nil)
		if err := json.Unmarshal([]byte(resp), &got); err != nil || status != 200 {
			t.Fatalf("%d %s: %v", status, resp, err)
		}
		return got
	}
	if got := state(); got.Enabled || got.Last != nil {
		t.Errorf("without a schedule: %+v", got)
	}
	s.putKey("a", "1")
	dir := filepath.Join(t.TempDir(), "snapshots")
	s.schedule.SetSettings(backup.Settings{Interval: time.Hour, Retain: 2, Storage: backup.Directory(dir)})
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	done := make(chan error, len(s.tasks))
	for _, d := range s.tasks {
		go func() { done <- d.Run(ctx) }()
	}
	defer func() {
		cancel()
		for range s.tasks {
			if err := <-done; err != nil && !errors.Is(err, context.Canceled) {
				t.Error(err)
			}
		}
	}()
	await := func(ok func(backup.Status) bool) {
		t.Helper()
		for {
			now, changed := s.schedule.Status()
			if ok(now) {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
				t.Fatalf("not within 5 minutes: %+v", now)
			}
		}
	}
	await(func(now backup.Status) bool { return now.Took > 0 })
	got := state()
	if !got.Enabled || got.Place != dir || got.Node != "s1" || got.Interval != 3600 || got.Last == nil || got.Age == nil || *got.Age < 0 || got.Error != "" {
		t.Fatalf("after the first snapshot: %+v", got)
	}
	archive, err := os.ReadFile(filepath.Join(dir, got.Last.Name))
	if err != nil {
		t.Fatal(err)
	}
	s.putKey("b", "2")
	if status, resp, _ := s.do("PUT", "snapshot", archive); status != 200 || s.listKeys() != `["a"]` {
		t.Errorf("restore: %d %s, keys %s", status, resp, s.listKeys())
	}

	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	s.schedule.SetSettings(backup.Settings{Interval: time.Hour, Retain: 2, Storage: backup.Directory(file)})
	await(func(now backup.Status) bool { return now.Err != nil })
	if got := state(); !got.Enabled || got.Last != nil || !strings.Contains(got.Error, file+": not a directory") {
		t.Errorf("with a file in place of the directory: %+v", got)
	}
}
