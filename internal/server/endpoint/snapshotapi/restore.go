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

// finishTimeout is the maximum duration of a request that waits for a restore to finish.
const finishTimeout = 10 * time.Second

// handleStartOrPollRestore restores an uploaded archive. It responds with whether the restore has finished; if not, the
// request must be repeated.
func (a *snapshotAPI) handleStartOrPollRestore(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireManagementAccess(ctx, r); err != nil {
		return nil, err
	}
	t, err := a.transfers.getAndLock(r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	defer t.mu.Unlock()
	if t.upload == nil {
		return nil, failure.New(failure.BadRequest, "invalid request: this snapshot transfer was started as a save, not a restore")
	}
	if t.result == nil {
		if err := a.tryAcquireRestoreLock(); err != nil {
			return nil, err
		}
		t.result = make(chan error, 1)
		// The restore continues if the client disconnects, because the client could not know how far it got.
		go func() {
			err := a.restoreFromUpload(context.WithoutCancel(ctx), t.upload)
			a.releaseRestoreLock()
			t.upload.close()
			t.result <- err
		}()
	}
	timer := time.NewTimer(finishTimeout)
	defer timer.Stop()
	select {
	case err := <-t.result:
		t.result <- err // in case this response is lost
		a.transfers.markComplete(t)
		return &httpapi.Response{Body: true}, err
	case <-timer.C:
		return &httpapi.Response{Body: false}, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

func (a *snapshotAPI) tryAcquireRestoreLock() error {
	a.transfers.mu.Lock()
	defer a.transfers.mu.Unlock()
	if a.transfers.restoring {
		return failure.New(failure.Conflict, "another snapshot restore is in progress; nothing was changed")
	}
	a.transfers.restoring = true
	return nil
}

func (a *snapshotAPI) releaseRestoreLock() {
	a.transfers.mu.Lock()
	defer a.transfers.mu.Unlock()
	a.transfers.restoring = false
}

// maxInFlightEntries is the number of entries that are written to the log concurrently, so that no server waits for
// another. A higher number takes more memory.
const maxInFlightEntries = 4

// restoreFromUpload validates the whole archive, and then replaces the state of all servers with its content.
func (a *snapshotAPI) restoreFromUpload(ctx context.Context, from *upload) error {
	start := time.Now()
	meta, err := from.finish()
	if err != nil {
		return err
	}
	restore, entries := uuid.NewString(), uint64(0)
	var pending [maxInFlightEntries]chan error
	write := func(table string, rows []store.Row) error {
		slot := &pending[entries%maxInFlightEntries]
		if before := *slot; before != nil {
			*slot = nil
			if err := <-before; err != nil {
				return err
			}
		}
		done := make(chan error, 1)
		s := &store.Stage{Restore: restore, Seq: entries, Table: table, Rows: rows}
		go func() { done <- a.applyStageEntry(ctx, s) }() // received by a later call, or below
		*slot = done
		entries++
		return nil
	}
	err = a.applyStageEntry(ctx, &store.Stage{Restore: restore}) // begins the restore, and must be the first in the log
	entries++
	if err == nil {
		err = store.StageRows(from.file, maxInFlightEntries, write)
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
		_ = a.applyStageEntry(ctx, &store.Stage{}) // see discardAbandonedRestores
		return err
	}
	replace := &store.Replace{Restore: restore, Entries: entries, Jump: indexJump, MinIndex: minRestoreIndexAt(time.Now())}
	if err := a.applyRetryingIfRateLimited(ctx, store.TypeReplace, replace); err != nil {
		return fmt.Errorf("restore the snapshot: %w", err)
	}
	a.Logger.Info("restored snapshot", "id", meta.ID, "index", meta.Index, "duration", time.Since(start).Round(time.Millisecond))
	return nil
}

// indexJump is the minimum distance between a restore's index and all indexes of this cluster and the snapshot. It
// covers the writes that a lost cluster accepted after it saved the snapshot.
const indexJump = 1_000_000_000

// minRestoreIndexAt returns a lower bound for the index of a restore at the given time: 100,000 for each second since
// 2026. The jump alone is too short if the lost cluster had itself been restored after it saved the snapshot. The limit
// keeps a wrong clock from using up the indexes.
func minRestoreIndexAt(now time.Time) store.Index {
	const perSecond, limit = 100_000, 1 << 52
	seconds := now.Unix() - time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC).Unix()
	return store.Index(min(max(seconds, 0), limit/perSecond) * perSecond)
}

// raiseIndexesAfterRecovery is the leader task that treats a recovery from raft/peers.json as a restore. The surviving
// servers may lack writes that clients have seen, so their indexes must not be used again, and agents must
// resynchronize.
func (a *snapshotAPI) raiseIndexesAfterRecovery(ctx context.Context) error {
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
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	replace := &store.Replace{InPlace: true, Jump: indexJump, MinIndex: minRestoreIndexAt(time.Now())}
	if _, err := a.Applier.Apply(ctx, store.TypeReplace, replace); err != nil {
		return fmt.Errorf("advance indexes after recovery from raft/peers.json: %w", err)
	}
	tx, _ = a.DB.Read() // the cluster may have got its ID meanwhile
	if info, err = clusterinfo.Get(nil, tx); err == nil {
		_, err = a.Applier.Apply(ctx, clusterinfo.TypeChange, &clusterinfo.Change{ID: info.ID, Recovery: generation})
	}
	return err
}

// busyTimeout is how long a restore entry waits for capacity among the writes in flight.
const busyTimeout = time.Minute

// applyRetryingIfRateLimited applies an entry, and retries while too many bytes are waiting for the log. A few large
// rows are enough for that.
func (a *snapshotAPI) applyRetryingIfRateLimited(ctx context.Context, typ uint8, body codec.Message) error {
	retry, deadline := backoff.New(10*time.Millisecond, 200*time.Millisecond), time.Now().Add(busyTimeout)
	for {
		_, err := a.Applier.Apply(ctx, typ, body)
		if !failure.Is(err, failure.RateLimited) || time.Now().After(deadline) || retry.Wait(ctx) != nil {
			return err
		}
	}
}

func (a *snapshotAPI) applyStageEntry(ctx context.Context, s *store.Stage) error {
	err := a.applyRetryingIfRateLimited(ctx, store.TypeStage, s)
	if err == nil {
		return nil
	}
	kind := failure.KindOf(err)
	if kind == failure.OutcomeUnknown {
		kind = failure.Unavailable // the entry may be in the log, but changes nothing by itself
	}
	return failure.Newf(kind, "failed to prepare the restore, nothing was changed: %w", err)
}

// discardInterval is the interval at which the leader discards abandoned restores.
const discardInterval = time.Minute

// discardAbandonedRestores is the leader task that frees the memory of a restore that failed here or on a previous
// leader.
func (a *snapshotAPI) discardAbandonedRestores(ctx context.Context) error {
	for {
		if a.DB.PendingRestoreID() != "" && a.tryAcquireRestoreLock() == nil {
			err := a.applyStageEntry(ctx, &store.Stage{})
			a.releaseRestoreLock()
			if err != nil && !failure.Is(err, failure.Unsupported) { // it is repeated after the upgrade
				return err
			}
		}
		if !backoff.Sleep(ctx, discardInterval) {
			return nil
		}
	}
}
