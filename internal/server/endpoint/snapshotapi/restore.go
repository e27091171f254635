package snapshotapi

import (
	"context"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// finishTime is the maximum duration of a request that waits for the end of a restore.
const finishTime = 10 * time.Second

// finish restores a received archive. Its response is whether the restore has ended; if not, the request must be
// repeated.
func (a *api) finish(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.mayAll(ctx, r); err != nil {
		return nil, err
	}
	t, err := a.archives.get(r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	defer t.mu.Unlock()
	if t.result == nil {
		if err := a.begin(); err != nil {
			return nil, err
		}
		t.result = make(chan error, 1)
		// The restore continues if the client disconnects, because it could not know how far it is.
		go func() {
			err := a.load(context.WithoutCancel(ctx), t.received)
			a.end()
			t.received.remove()
			t.result <- err
		}()
	}
	timer := time.NewTimer(finishTime)
	defer timer.Stop()
	select {
	case err := <-t.result:
		t.result <- err // in case that this response is lost
		a.archives.complete(t)
		return &httpapi.Response{Body: true}, err
	case <-timer.C:
		return &httpapi.Response{Body: false}, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (a *api) begin() error {
	a.archives.mu.Lock()
	defer a.archives.mu.Unlock()
	if a.archives.restore {
		return failure.New(failure.Conflict, "another snapshot is being restored; nothing was done")
	}
	a.archives.restore = true
	return nil
}

func (a *api) end() {
	a.archives.mu.Lock()
	defer a.archives.mu.Unlock()
	a.archives.restore = false
}

// inFlight is the number of entries that are written to the log at the same time, so that no server waits for another.
// More take more memory.
const inFlight = 4

// load checks an archive completely, and then replaces the state of all servers by that in the archive.
func (a *api) load(ctx context.Context, from *received) error {
	begun := time.Now()
	meta, err := from.end()
	if err != nil {
		return err
	}
	restore, entries := uuid.NewString(), uint64(0)
	var pending [inFlight]chan error
	write := func(table string, rows []store.Row) error {
		slot := &pending[entries%inFlight]
		if before := *slot; before != nil {
			*slot = nil
			if err := <-before; err != nil {
				return err
			}
		}
		done := make(chan error, 1)
		s := &store.Stage{Restore: restore, Seq: entries, Table: table, Rows: rows}
		go func() { done <- a.stage(ctx, s) }() // received by a later call, or below
		*slot = done
		entries++
		return nil
	}
	err = a.stage(ctx, &store.Stage{Restore: restore}) // begins the restore, and must be the first in the log
	entries++
	if err == nil {
		err = store.StageRows(from.file, inFlight, write)
	}
	for _, done := range pending {
		if done == nil {
			continue
		}
		if last := <-done; err == nil {
			err = last
		}
	}
	if err != nil {
		_ = a.stage(ctx, &store.Stage{}) // see discard
		return err
	}
	replace := &store.Replace{Restore: restore, Entries: entries, Jump: indexJump, MinIndex: clockIndex(time.Now())}
	if err := a.applyPatiently(ctx, store.TypeReplace, replace); err != nil {
		return fmt.Errorf("restore the snapshot: %w", err)
	}
	a.Logger.Info("a snapshot was restored", "id", meta.ID, "index", meta.Index, "took", time.Since(begun).Round(time.Millisecond))
	return nil
}

// indexJump is the least distance between the index of a restore and all indexes of this cluster and the snapshot. It
// covers the writes that a lost cluster accepted after it saved the snapshot.
const indexJump = 1_000_000_000

// clockIndex returns a lower bound for the index of a restore at the given time: 100,000 for each second since 2026. The
// jump alone is too short if the lost cluster had itself been restored after it saved the snapshot. The limit keeps a wrong
// clock from using up the indexes.
func clockIndex(now time.Time) store.Index {
	const perSecond, limit = 100_000, 1 << 52
	seconds := now.Unix() - time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC).Unix()
	return store.Index(min(max(seconds, 0), limit/perSecond) * perSecond)
}

// followRecovery is the leader task that treats a recovery from raft/peers.json as a restore. The surviving servers may lack
// writes that clients have seen, so their indexes must not be used again, and agents must resynchronize.
func (a *api) followRecovery(ctx context.Context) error {
	generation := a.Recovery()
	if generation == 0 {
		return nil
	}
	tx, _ := a.DB.Read()
	info, err := clusterinfo.Get(nil, tx)
	if err != nil || generation <= info.Recovery {
		return err
	}
	// The first entry restarts all leader tasks, including this one.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTime)
	defer cancel()
	replace := &store.Replace{InPlace: true, Jump: indexJump, MinIndex: clockIndex(time.Now())}
	if _, err := a.Applier.Apply(ctx, store.TypeReplace, replace); err != nil {
		return fmt.Errorf("raise the indexes after the recovery from raft/peers.json: %w", err)
	}
	tx, _ = a.DB.Read() // the cluster may have got its ID meanwhile
	if info, err = clusterinfo.Get(nil, tx); err == nil {
		_, err = a.Applier.Apply(ctx, clusterinfo.TypeChange, &clusterinfo.Change{ID: info.ID, Recovery: generation})
	}
	return err
}

// busyTimeout is how long an entry of a restore waits for room among the writes in flight.
const busyTimeout = time.Minute

// applyPatiently applies an entry, and retries while too many bytes are waiting for the log. A few large rows are enough
// for that.
func (a *api) applyPatiently(ctx context.Context, typ uint8, body codec.Message) error {
	retry, deadline := backoff.New(10*time.Millisecond, 200*time.Millisecond), time.Now().Add(busyTimeout)
	for {
		_, err := a.Applier.Apply(ctx, typ, body)
		if !failure.Is(err, failure.RateLimited) || time.Now().After(deadline) || retry.Wait(ctx) != nil {
			return err
		}
	}
}

func (a *api) stage(ctx context.Context, s *store.Stage) error {
	err := a.applyPatiently(ctx, store.TypeStage, s)
	if err == nil {
		return nil
	}
	kind := failure.KindOf(err)
	if kind == failure.OutcomeUnknown {
		kind = failure.Unavailable // the entry may be in the log, but changes nothing by itself
	}
	return failure.Newf(kind, "prepare the restore, nothing was changed: %w", err)
}

// discardEvery is the interval at which the leader discards abandoned restores.
const discardEvery = time.Minute

// discard is the leader's duty to release the memory of a restore that has failed, here or at an earlier leader.
func (a *api) discard(ctx context.Context) error {
	for {
		if a.DB.PendingRestoreID() != "" && a.begin() == nil {
			err := a.stage(ctx, &store.Stage{})
			a.end()
			if err != nil && !failure.Is(err, failure.Unsupported) { // it is repeated after the upgrade
				return err
			}
		}
		if !backoff.Sleep(ctx, discardEvery) {
			return nil
		}
	}
}
