// Package backup saves snapshots of a cluster's state on a schedule, in a directory or another place, and removes old
// ones.
//
// A snapshot is written to a temporary file and verified. Only then is it stored under its name, so every file with
// such a name is complete. Old snapshots are removed only after a new one is stored. The time of the next snapshot
// follows from the newest stored one: a restart or a new leader neither repeats a snapshot nor misses one.
//
// The name contains the cluster's ID, and a cluster removes only its own snapshots. A datacenter that is rebuilt therefore
// keeps those of the lost cluster, also after one of them was restored.
//
// The package does not read the state itself. The servers run it as a duty of their leader; see package snapshotapi.
// Package bucket stores snapshots in S3. The settings follow the public documentation of Consul's snapshot agent.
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

// Pauses after a failed attempt, which are never longer than the interval.
const (
	minPause = 10 * time.Second
	maxPause = 10 * time.Minute
)

// Config are the properties of a Scheduler that never change.
type Config struct {
	// Datacenter is part of the snapshots' names, so that datacenters may share a place.
	Datacenter string
	// Node is the name of this node. It is part of the temporary file's name, so that servers may share a directory.
	Node string
	// Scratch is the directory for unfinished snapshots whose place is no directory; empty is the system's
	// directory for temporary files.
	Scratch string
	Logger  *slog.Logger
}

// Settings are the settings that may change at any time.
type Settings struct {
	Interval time.Duration // greater than 0
	Retain   int           // number of snapshots to keep, at least 1
	Place    Place         // where snapshots are stored; nil saves none
}

// Place contains snapshots. Values of its type can be compared with ==.
type Place interface {
	// String returns the place as operators know it, without secrets.
	String() string
	// List returns the files of the place, in any order. It creates a directory that does not exist.
	List(ctx context.Context) ([]File, error)
	// Put stores the complete file at path under a name. If it fails, there is no such file.
	Put(ctx context.Context, path, name string) error
	// Remove removes a file. It succeeds if there is none.
	Remove(ctx context.Context, name string) error
}

// File is a file in a place.
type File struct {
	Name string
	Size int64 // in bytes
}

// Status is the state of the schedule. The zero Status means that this process saves no snapshots.
type Status struct {
	// Place is the text of Settings.Place.
	Place    string
	Interval time.Duration
	// Since is the time at which this process began to be responsible for the snapshots.
	Since time.Time
	// Last is the newest stored snapshot of this cluster, whichever process saved it; the zero Snapshot if there is none or if it
	// is not known yet.
	Last Snapshot
	// Took is the duration of the last successful attempt of this process; 0 if there was none.
	Took time.Duration
	// Failed is the time of the last failure, and Err its reason until an attempt succeeds.
	Failed time.Time
	Err    error
}

// Save writes an archive of the current state to w.
type Save func(ctx context.Context, w io.Writer) error

// Scheduler saves snapshots on a schedule. Its methods may be called concurrently, except for Run.
type Scheduler struct {
	Config
	settings watchable.Value[Settings]
	status   watchable.Value[Status]
}

// New returns a Scheduler that saves nothing before Set enables it.
func New(c Config) *Scheduler {
	c.Logger = c.Logger.With(logging.KeyComponent, "agent.snapshots")
	return &Scheduler{Config: c}
}

// Set replaces the settings. If they differ, an unfinished snapshot is begun again with the new ones.
func (s *Scheduler) Set(n Settings) {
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
	// MinIndex is the lowest index of a snapshot that has the cluster's data. If the newest is below, the next is due at
	// once: a rebuilt cluster has saved its empty state before it was restored.
	MinIndex uint64
}

// Run saves snapshots until ctx ends. It retries after a failure, and always returns nil.
func (s *Scheduler) Run(ctx context.Context, cluster func() Cluster, save Save) error {
	defer s.status.Set(Status{})
	for ctx.Err() == nil {
		settings, changed := s.settings.Watch()
		current, cancel := context.WithCancel(ctx)
		var running sync.WaitGroup
		running.Go(func() { s.follow(current, settings, cluster, save) })
		select {
		case <-changed:
		case <-ctx.Done():
		}
		cancel()
		running.Wait()
	}
	return nil
}

// follow saves snapshots with the same settings until ctx ends.
func (s *Scheduler) follow(ctx context.Context, settings Settings, cluster func() Cluster, save Save) {
	if settings.Place == nil {
		s.status.Set(Status{})
		return
	}
	r := &run{Scheduler: s, Settings: settings, cluster: cluster, save: save}
	s.status.Set(Status{Place: r.Place.String(), Interval: settings.Interval, Since: time.Now()})
	pauses := backoff.New(min(minPause, settings.Interval), min(maxPause, settings.Interval))
	for {
		pause, err := r.next(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			pauses.Reset()
			s.status.Update(func(now Status) Status { now.Err = nil; return now })
		} else {
			pause = pauses.Next()
			s.Logger.Warn("could not save a snapshot; will retry", "place", r.Place.String(), logging.KeyError, err, "pause", pause)
			s.status.Update(func(now Status) Status { now.Err, now.Failed = err, time.Now(); return now })
		}
		if !backoff.Sleep(ctx, pause) {
			return
		}
	}
}

// run saves snapshots with fixed settings.
type run struct {
	*Scheduler
	Settings
	cluster func() Cluster
	save    Save
	// reported is set once the snapshots of other clusters have been logged.
	reported bool
}

// next saves a snapshot if one is due, and returns the time until the next one.
func (r *run) next(ctx context.Context) (time.Duration, error) {
	own := r.cluster()
	cluster := own.ID[:min(len(own.ID), clusterDigits)]
	stored, others, err := r.stored(ctx, cluster)
	if err != nil {
		return 0, err
	}
	if others > 0 && !r.reported {
		r.reported = true
		r.Logger.Warn("found snapshots that another cluster or an older version saved for this datacenter; they are kept until you delete them",
			"place", r.Place.String(), "number", others, "cluster", cluster)
	}
	begun := time.Now()
	if last := newest(stored, begun); !last.Time.IsZero() {
		r.status.Update(func(now Status) Status { now.Last = last; return now })
		if wait := last.Time.Add(r.Interval).Sub(begun); wait > 0 && last.Index >= own.MinIndex {
			return wait, nil
		}
	}
	path, index, err := r.write(ctx)
	defer os.Remove(path) // fails if Put has renamed it
	if err != nil {
		return 0, r.explained(err)
	}
	name := nameOf(r.Datacenter, cluster, begun, index)
	if err := r.Place.Put(ctx, path, name); err != nil {
		return 0, r.explained(err)
	}
	if stored, _, err = r.stored(ctx, cluster); err != nil {
		return 0, err
	}
	saved, ok := find(stored, name)
	if !ok {
		return 0, fmt.Errorf("%s does not contain %s, which was just stored there", r.Place, name)
	}
	took := time.Since(begun)
	r.status.Update(func(now Status) Status { now.Last, now.Took = saved, took; return now })
	r.Logger.Info("saved a snapshot", "place", r.Place.String(), "name", name, "index", index, "bytes", saved.Size, "duration", took)
	if cluster == "" {
		stored = nil // any cluster may have saved them
	}
	for _, old := range excess(stored, saved, r.Retain) {
		if err := r.Place.Remove(ctx, old.Name); err != nil {
			// A bucket may forbid it on purpose, and remove old snapshots itself.
			r.Logger.Warn("could not remove an old snapshot", "place", r.Place.String(), "name", old.Name, logging.KeyError, err)
			break
		}
	}
	return max(0, r.Interval-time.Since(begun)), nil
}

// write saves the state to a temporary file and verifies it. The caller removes the file.
func (r *run) write(ctx context.Context) (path string, index uint64, err error) {
	dir := cmp.Or(r.Scratch, os.TempDir())
	if d, ok := r.Place.(Directory); ok {
		dir = string(d) // so that it can be renamed
	}
	path = partial(dir, r.Datacenter, r.Node)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_TRUNC|os.O_RDWR, 0o600)
	if err != nil {
		return path, 0, err
	}
	defer f.Close() // its data is synced
	if err := r.save(ctx, ending{ctx, f}); err != nil {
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
		return path, 0, fmt.Errorf("the snapshot is damaged: %w", err)
	}
	return path, meta.Index, nil
}

// ending is a writer that fails when its context has ended.
type ending struct {
	ctx context.Context
	io.Writer
}

func (e ending) Write(b []byte) (int, error) {
	if e.ctx.Err() != nil {
		return 0, e.ctx.Err()
	}
	return e.Writer.Write(b)
}

// explained adds advice to the error of a full disk.
func (r *run) explained(err error) error {
	if disk.Full(err) {
		return fmt.Errorf("%w: free space on this disk; the earlier snapshots are kept", err)
	}
	return err
}
