// Package backup saves snapshots of a cluster's state on a schedule, to a directory or other storage, and prunes old
// ones.
//
// A snapshot is written to a temporary file and verified. Only then is it stored under its name, so every file with
// such a name is complete. Old snapshots are removed only after a new one is stored. The time of the next snapshot is
// derived from the newest stored one: a restart or a new leader neither repeats a snapshot nor misses one.
//
// The name contains the cluster's ID, and a cluster removes only its own snapshots. A datacenter that is rebuilt
// therefore keeps those of the lost cluster, even after one of them was restored.
//
// The package does not read the state itself. The servers run it as a leader task; see package snapshotapi. Package
// bucket stores snapshots in S3. The settings are based on the public documentation of Consul's snapshot agent.
package backup

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Backoff bounds after a failed attempt. The delay never exceeds the interval.
const (
	minBackoff = 10 * time.Second
	maxBackoff = 10 * time.Minute
)

// Config holds the properties of a Scheduler that never change.
type Config struct {
	// Datacenter is part of the snapshots' names, so that datacenters may share storage.
	Datacenter string
	// Node is the name of this node. It is part of the temporary file's name, so that servers may share a directory.
	Node string
	// TempDir is the directory for unfinished snapshots if the storage is not a directory; empty means the system's
	// temporary directory.
	TempDir string
	Logger  *slog.Logger
}

// Settings are the settings that may change at any time.
type Settings struct {
	Interval time.Duration // greater than 0
	Retain   int           // number of snapshots to keep, at least 1
	Storage  Storage       // where snapshots are stored; nil saves none
}

// Storage holds snapshots. Its values can be compared with ==.
type Storage interface {
	// String returns the location as operators know it, without secrets.
	String() string
	// List returns the stored files, in any order. It creates a directory that does not exist.
	List(ctx context.Context) ([]File, error)
	// Put stores the complete file at path under a name. If it fails, there is no such file.
	Put(ctx context.Context, path, name string) error
	// Remove removes a file. It succeeds if there is none.
	Remove(ctx context.Context, name string) error
}

// File is a file in a Storage.
type File struct {
	Name string
	Size int64 // in bytes
}

// Status is the state of the schedule. The zero Status means that this process saves no snapshots.
type Status struct {
	// Location is Settings.Storage as a string.
	Location string
	Interval time.Duration
	// Since is the time at which this process became responsible for the snapshots.
	Since time.Time
	// Last is the newest stored snapshot of this cluster, whichever process saved it; the zero Snapshot if there is
	// none or if it is not known yet.
	Last Snapshot
	// Took is the duration of this process's last successful attempt; 0 if there was none.
	Took time.Duration
	// Failed is the time of the last failure, and Err its reason until an attempt succeeds.
	Failed time.Time
	Err    error
}

// SaveFunc writes an archive of the current state to w.
type SaveFunc func(ctx context.Context, w io.Writer) error

// Scheduler saves snapshots on a schedule. Its methods may be called concurrently, except for Run.
type Scheduler struct {
	Config
	settings watchable.Value[Settings]
	status   watchable.Value[Status]
}

// New returns a Scheduler that saves nothing until SetSettings enables it.
func New(c Config) *Scheduler {
	c.Logger = c.Logger.With(logging.KeyComponent, "agent.snapshots")
	return &Scheduler{Config: c}
}

// SetSettings replaces the settings. If they differ, an unfinished snapshot is restarted with the new ones.
func (s *Scheduler) SetSettings(n Settings) {
	if s.settings.Get() != n {
		s.settings.Set(n)
	}
}

// Status returns the current state, and a channel that is closed when it changes.
func (s *Scheduler) Status() (Status, <-chan struct{}) { return s.status.Watch() }

// Cluster describes the cluster whose snapshots are saved.
type Cluster struct {
	// ID is its UUID, or "" while it has none; until then no snapshot is removed.
	ID string
	// MinIndex is the lowest index of a snapshot that has the cluster's data. If the newest is below it, the next is
	// due immediately: a rebuilt cluster has saved its empty state before it was restored.
	MinIndex uint64
}

// Run saves snapshots until ctx is canceled. It retries after a failure, and always returns nil.
func (s *Scheduler) Run(ctx context.Context, cluster func() Cluster, save SaveFunc) error {
	defer s.status.Set(Status{})
	for ctx.Err() == nil {
		settings, changed := s.settings.Watch()
		current, cancel := context.WithCancel(ctx)
		var running sync.WaitGroup
		running.Go(func() { s.runSchedule(current, settings, cluster, save) })
		select {
		case <-changed:
		case <-ctx.Done():
		}
		cancel()
		running.Wait()
	}
	return nil
}

// runSchedule saves snapshots with fixed settings until ctx is canceled.
func (s *Scheduler) runSchedule(ctx context.Context, settings Settings, cluster func() Cluster, save SaveFunc) {
	if settings.Storage == nil {
		s.status.Set(Status{})
		return
	}
	r := &snapshotJob{Scheduler: s, Settings: settings, cluster: cluster, save: save}
	s.status.Set(Status{Location: r.Storage.String(), Interval: settings.Interval, Since: time.Now()})
	retry := backoff.New(min(minBackoff, settings.Interval), min(maxBackoff, settings.Interval))
	for {
		delay, err := r.saveAndPruneIfDue(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			retry.Reset()
			s.status.Update(func(status Status) Status { status.Err = nil; return status })
		} else {
			delay = retry.Next()
			s.Logger.Warn("failed to save snapshot, will retry", "location", r.Storage.String(), logging.KeyError, err, "retry_in", delay)
			s.status.Update(func(status Status) Status { status.Err, status.Failed = err, time.Now(); return status })
		}
		if !backoff.Sleep(ctx, delay) {
			return
		}
	}
}

// snapshotJob saves snapshots with fixed settings.
type snapshotJob struct {
	*Scheduler
	Settings
	cluster func() Cluster
	save    SaveFunc
	// foreignLogged is set once the snapshots of other clusters have been logged.
	foreignLogged bool
}

// saveAndPruneIfDue saves a snapshot if one is due, and returns the time until the next one.
func (r *snapshotJob) saveAndPruneIfDue(ctx context.Context) (time.Duration, error) {
	info := r.cluster()
	cluster := info.ID[:min(len(info.ID), clusterDigits)]
	stored, others, err := r.listSnapshots(ctx, cluster)
	if err != nil {
		return 0, err
	}
	if others > 0 && !r.foreignLogged {
		r.foreignLogged = true
		r.Logger.Warn("found snapshots for this datacenter from another cluster or an older version; they will "+
			"not be deleted automatically",
			"location", r.Storage.String(), "count", others, "cluster", cluster)
	}
	start := time.Now()
	if last := newestNonFutureSnapshot(stored, start); !last.Time.IsZero() {
		r.status.Update(func(status Status) Status { status.Last = last; return status })
		if wait := last.Time.Add(r.Interval).Sub(start); wait > 0 && last.Index >= info.MinIndex {
			return wait, nil
		}
	}
	path, index, err := r.writeVerifiedTempSnapshot(ctx)
	defer os.Remove(path) // fails if Put has renamed it
	if err != nil {
		return 0, r.addDiskFullHint(err)
	}
	name := formatSnapshotName(r.Datacenter, cluster, start, index)
	if err := r.Storage.Put(ctx, path, name); err != nil {
		return 0, r.addDiskFullHint(err)
	}
	if stored, _, err = r.listSnapshots(ctx, cluster); err != nil {
		return 0, err
	}
	saved, ok := findSnapshot(stored, name)
	if !ok {
		return 0, fmt.Errorf("cannot verify the saved snapshot: %s does not list %s", r.Storage, name)
	}
	took := time.Since(start)
	r.status.Update(func(status Status) Status { status.Last, status.Took = saved, took; return status })
	r.Logger.Info("saved snapshot", "location", r.Storage.String(), "name", name, "index", index, "bytes", saved.Size, "duration", took)
	if cluster == "" {
		stored = nil // any cluster may have saved them
	}
	for _, old := range snapshotsToPrune(stored, saved, r.Retain) {
		if err := r.Storage.Remove(ctx, old.Name); err != nil {
			// A bucket may forbid it on purpose, and remove old snapshots itself.
			r.Logger.Warn("failed to delete old snapshot", "location", r.Storage.String(), "name", old.Name, logging.KeyError, err)
			break
		}
	}
	return max(0, r.Interval-time.Since(start)), nil
}

// writeVerifiedTempSnapshot saves the state to a temporary file and verifies it. The caller removes the file.
func (r *snapshotJob) writeVerifiedTempSnapshot(ctx context.Context) (path string, index uint64, err error) {
	dir := cmp.Or(r.TempDir, os.TempDir())
	if d, ok := r.Storage.(Directory); ok {
		dir = string(d) // so that it can be renamed
	}
	path = tempSnapshotPath(dir, r.Datacenter, r.Node)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return path, 0, err
	}
	defer f.Close() // its data is synced
	if err := r.save(ctx, contextWriter{ctx, f}); err != nil {
		return path, 0, err
	}
	if err := f.Sync(); err != nil {
		return path, 0, err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return path, 0, err
	}
	meta, err := snapshot.Read(f, func(state io.Reader) error { _, err := io.Copy(io.Discard, state); return err })
	if err != nil {
		return path, 0, fmt.Errorf("snapshot is corrupt: %w", err)
	}
	return path, meta.Index, nil
}

// contextWriter is a writer that fails once its context is canceled.
type contextWriter struct {
	ctx context.Context
	io.Writer
}

func (e contextWriter) Write(b []byte) (int, error) {
	if e.ctx.Err() != nil {
		return 0, e.ctx.Err()
	}
	return e.Writer.Write(b)
}

// addDiskFullHint adds advice to a disk-full error.
func (r *snapshotJob) addDiskFullHint(err error) error {
	if disk.IsFull(err) {
		return fmt.Errorf("%w; free up space on this disk (earlier snapshots were retained)", err)
	}
	return err
}
