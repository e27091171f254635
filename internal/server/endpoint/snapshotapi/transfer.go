package snapshotapi

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	// maxTransfers is the maximum number of archives that are transferred at the same time.
	maxTransfers = 8
	// transferIdleTimeout is the time after which an unfinished transfer is aborted, because the other agent has
	// failed.
	transferIdleTimeout = time.Minute
)

// transferSet contains a server's snapshot transfers.
type transferSet struct {
	mu        sync.Mutex
	open      map[string]*transfer
	active    int  // number of incomplete transfers
	restoring bool // a restore is in progress
}

// transfer is an archive that is sent or received.
type transfer struct {
	mu     sync.Mutex
	timer  *time.Timer // aborts the transfer when idle
	done   bool        // it is complete, and only kept to resend a lost response
	offset int64       // of the next chunk

	// To send an archive:
	chunks    *io.PipeReader
	lastChunk []byte // kept in case its response was lost

	// To receive one:
	upload *upload
	result chan error // set while the archive is restored
}

// close releases the transfer's resources.
func (t *transfer) close() {
	t.timer.Stop()
	if t.chunks != nil {
		_ = t.chunks.CloseWithError(errors.New("the transfer was closed"))
	}
	if t.upload != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.result == nil { // otherwise the restore continues, and removes it
			t.upload.close()
		}
	}
}

// add starts a transfer and returns its ID.
func (s *transferSet) add(t *transfer) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.active >= maxTransfers {
		return "", failure.Newf(failure.RateLimited, "%d snapshot saves or restores are already in progress on this server", s.active)
	}
	s.active++
	id := uuid.NewString()
	t.timer = time.AfterFunc(transferIdleTimeout, func() { s.remove(id) })
	if s.open == nil {
		s.open = map[string]*transfer{}
	}
	s.open[id] = t
	return id, nil
}

// getAndLock returns a transfer with its mutex held. It fails if there is none, for example after a leader change.
func (s *transferSet) getAndLock(id string) (*transfer, error) {
	s.mu.Lock()
	t := s.open[id]
	s.mu.Unlock()
	if t == nil {
		return nil, failure.New(failure.Conflict, "the snapshot transfer was interrupted because the leader changed or the "+
			"agent stalled; try again")
	}
	t.mu.Lock()
	t.timer.Reset(transferIdleTimeout)
	return t, nil
}

func (s *transferSet) remove(id string) {
	s.mu.Lock()
	t := s.open[id]
	delete(s.open, id)
	s.mu.Unlock()
	if t != nil {
		s.markComplete(t)
		t.close()
	}
}

// markComplete frees t's slot for another transfer.
func (s *transferSet) markComplete(t *transfer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !t.done {
		t.done = true
		s.active--
	}
}

// requireManagementAccess fails unless the token has acl:write, because an archive contains all secrets.
func (a *snapshotAPI) requireManagementAccess(ctx context.Context, r *httpapi.Request) error {
	return authz.Require(ctx, a.Authz, r.Options.Token, authz.ACL, "", authz.Write)
}

// openSnapshotTxn returns the state to save, with its index.
func (a *snapshotAPI) openSnapshotTxn(ctx context.Context, o query.Options) (state *store.Txn, meta query.Meta, err error) {
	meta, err = a.Reader.Read(ctx, o, func(_ store.WatchSet, tx *store.Txn) (query.Result, error) {
		state = tx
		return query.Result{Index: store.LatestIndex(tx)}, nil
	})
	return state, meta, err
}

// newArchiveWriter returns a function that writes an archive of a state.
func (a *snapshotAPI) newArchiveWriter(state *store.Txn, index uint64) func(io.Writer) error {
	description := snapshot.Meta{Version: 1, Index: index}
	a.Describe(&description)
	return func(w io.Writer) error {
		return snapshot.Write(w, description, func(w io.Writer) error { return a.DB.Persist(state, w) })
	}
}

func (a *snapshotAPI) handleBeginDownload(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireManagementAccess(ctx, r); err != nil {
		return nil, err
	}
	o := query.Options{}
	if r.Has("any") {
		o.Mode = query.Stale
	}
	state, meta, err := a.openSnapshotTxn(ctx, o)
	if err != nil {
		return nil, err
	}
	from, to := io.Pipe()
	t := &transfer{chunks: from}
	id, err := a.transfers.add(t)
	if err != nil {
		return nil, err
	}
	write := a.newArchiveWriter(state, meta.Index)
	go func() { // exits when the archive was read or the transfer is closed
		_ = to.CloseWithError(write(to))
	}()
	return &httpapi.Response{Body: beginResponse{ID: id, Index: meta.Index, KnownLeader: meta.KnownLeader, LastContact: meta.LastContact}}, nil
}

// handleReadChunk returns the next chunk of an archive, or the previous one again. An empty chunk marks the end.
func (a *snapshotAPI) handleReadChunk(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	at, err := parseOffsetParam(r)
	if err == nil {
		err = a.requireManagementAccess(ctx, r)
	}
	if err != nil {
		return nil, err
	}
	t, err := a.transfers.getAndLock(r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	defer t.mu.Unlock()
	if t.chunks == nil {
		return nil, failure.New(failure.BadRequest, "invalid request: this snapshot transfer was started as a restore, not a save")
	}
	switch at {
	case t.offset - int64(len(t.lastChunk)):
		if len(t.lastChunk) > 0 {
			return newChunkResponse(t.lastChunk), nil
		}
	case t.offset:
	default:
		return nil, failure.Newf(failure.BadRequest, "expected the next snapshot chunk at offset %d, got %d", t.offset, at)
	}
	next := make([]byte, chunkBytes)
	n, err := io.ReadFull(t.chunks, next)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, err
	}
	t.lastChunk = next[:n]
	t.offset += int64(n)
	if n == 0 {
		a.transfers.markComplete(t)
	}
	return newChunkResponse(t.lastChunk), nil
}

func newChunkResponse(b []byte) *httpapi.Response {
	return &httpapi.Response{ContentType: httpapi.GzipType, Raw: b}
}

func (a *snapshotAPI) handleBeginUpload(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requireManagementAccess(ctx, r); err != nil {
		return nil, err
	}
	from, err := a.newUpload()
	if err != nil {
		return nil, err
	}
	t := &transfer{upload: from}
	id, err := a.transfers.add(t)
	if err != nil {
		from.close()
		return nil, err
	}
	return &httpapi.Response{Body: beginResponse{ID: id}}, nil
}

// handleWriteChunk appends a chunk to an archive. A duplicate chunk is ignored.
func (a *snapshotAPI) handleWriteChunk(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	at, err := parseOffsetParam(r)
	if err == nil {
		err = a.requireManagementAccess(ctx, r)
	}
	if err != nil {
		return nil, err
	}
	t, err := a.transfers.getAndLock(r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	defer t.mu.Unlock()
	if t.result != nil || at > t.offset || t.upload == nil {
		return nil, failure.Newf(failure.BadRequest, "expected the next snapshot chunk at offset %d, got %d", t.offset, at)
	}
	if known := t.offset - at; known < int64(len(r.Body)) {
		t.upload.writeChunk(r.Body[known:])
		t.offset = at + int64(len(r.Body))
	}
	return &httpapi.Response{}, nil
}
