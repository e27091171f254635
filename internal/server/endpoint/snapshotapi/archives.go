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
	// maxArchives is the maximum number of archives that are transferred at the same time.
	maxArchives = 8
	// idle is the time after which an unfinished transfer ends, because the other agent has failed.
	idle = time.Minute
)

// archives contains the transfers of a server.
type archives struct {
	mu      sync.Mutex
	open    map[string]*transfer
	busy    int  // number of those that are not complete
	restore bool // a restore is in progress
}

// transfer is an archive that is sent or received.
type transfer struct {
	mu     sync.Mutex
	timer  *time.Timer // ends the transfer
	done   bool        // it is complete, and only kept to repeat a response that was lost
	offset int64       // of the next piece

	// To send an archive:
	pieces *io.PipeReader
	last   []byte // the last piece, in case that its response was lost

	// To receive one:
	received *received
	result   chan error // set while the archive is restored
}

// end releases what the transfer uses.
func (t *transfer) end() {
	t.timer.Stop()
	if t.pieces != nil {
		_ = t.pieces.CloseWithError(errors.New("the transfer has ended"))
	}
	if t.received != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		if t.result == nil { // otherwise the restore continues, and removes it
			t.received.remove()
		}
	}
}

// add starts a transfer and returns its id.
func (s *archives) add(t *transfer) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.busy >= maxArchives {
		return "", failure.Newf(failure.RateLimited, "%d snapshots are saved or restored at this server already", s.busy)
	}
	s.busy++
	id := uuid.NewString()
	t.timer = time.AfterFunc(idle, func() { s.remove(id) })
	if s.open == nil {
		s.open = map[string]*transfer{}
	}
	s.open[id] = t
	return id, nil
}

// get returns a transfer and locks it. It fails if there is none, for example after a change of the leader.
func (s *archives) get(id string) (*transfer, error) {
	s.mu.Lock()
	t := s.open[id]
	s.mu.Unlock()
	if t == nil {
		return nil, failure.New(failure.Conflict, "the transfer of the snapshot was interrupted, because another server leads now or the agent paused; repeat it")
	}
	t.mu.Lock()
	t.timer.Reset(idle)
	return t, nil
}

func (s *archives) remove(id string) {
	s.mu.Lock()
	t := s.open[id]
	delete(s.open, id)
	s.mu.Unlock()
	if t != nil {
		s.complete(t)
		t.end()
	}
}

// complete makes room for another transfer.
func (s *archives) complete(t *transfer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !t.done {
		t.done = true
		s.busy--
	}
}

// mayAll fails unless the token may do everything, because an archive contains all secrets.
func (a *api) mayAll(ctx context.Context, r *httpapi.Request) error {
	return authz.Require(ctx, a.Authz, r.Options.Token, authz.ACL, "", authz.Write)
}

// state returns the state to save, with its index.
func (a *api) state(ctx context.Context, o query.Options) (state *store.Txn, meta query.Meta, err error) {
	meta, err = a.Reader.Read(ctx, o, func(_ store.WatchSet, tx *store.Txn) (query.Result, error) {
		state = tx
		return query.Result{Index: store.LatestIndex(tx)}, nil
	})
	return state, meta, err
}

// archive returns a function that writes an archive of a state.
func (a *api) archive(state *store.Txn, index uint64) func(io.Writer) error {
	description := snapshot.Meta{Version: 1, Index: index}
	a.Describe(&description)
	return func(w io.Writer) error {
		return snapshot.Write(w, description, func(w io.Writer) error { return a.DB.Persist(state, w) })
	}
}

func (a *api) beginSave(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.mayAll(ctx, r); err != nil {
		return nil, err
	}
	o := query.Options{}
	if r.Has("any") {
		o.Mode = query.Stale
	}
	state, meta, err := a.state(ctx, o)
	if err != nil {
		return nil, err
	}
	from, to := io.Pipe()
	t := &transfer{pieces: from}
	id, err := a.archives.add(t)
	if err != nil {
		return nil, err
	}
	write := a.archive(state, meta.Index)
	go func() { // ends when the archive was read, or with the transfer
		_ = to.CloseWithError(write(to))
	}()
	return &httpapi.Response{Body: begun{ID: id, Index: meta.Index, KnownLeader: meta.KnownLeader, LastContact: meta.LastContact}}, nil
}

// read returns the next piece of an archive, or the last one again. The piece after the last one is empty.
func (a *api) read(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	at, err := offset(r)
	if err == nil {
		err = a.mayAll(ctx, r)
	}
	if err != nil {
		return nil, err
	}
	t, err := a.archives.get(r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	defer t.mu.Unlock()
	switch at {
	case t.offset - int64(len(t.last)):
		if len(t.last) > 0 {
			return piece(t.last), nil
		}
	case t.offset:
	default:
		return nil, failure.Newf(failure.BadRequest, "the next piece of the snapshot begins at %d, not at %d", t.offset, at)
	}
	next := make([]byte, pieceBytes)
	n, err := io.ReadFull(t.pieces, next)
	if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, io.ErrUnexpectedEOF) {
		return nil, err
	}
	t.last = next[:n]
	t.offset += int64(n)
	if n == 0 {
		a.archives.complete(t)
	}
	return piece(t.last), nil
}

func piece(b []byte) *httpapi.Response {
	return &httpapi.Response{ContentType: httpapi.GzipType, Raw: b}
}

func (a *api) beginRestore(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.mayAll(ctx, r); err != nil {
		return nil, err
	}
	from, err := a.receive()
	if err != nil {
		return nil, err
	}
	t := &transfer{received: from}
	id, err := a.archives.add(t)
	if err != nil {
		from.remove()
		return nil, err
	}
	return &httpapi.Response{Body: begun{ID: id}}, nil
}

// write adds a piece to an archive. A piece that was received already is ignored.
func (a *api) write(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	at, err := offset(r)
	if err == nil {
		err = a.mayAll(ctx, r)
	}
	if err != nil {
		return nil, err
	}
	t, err := a.archives.get(r.PathValue("id"))
	if err != nil {
		return nil, err
	}
	defer t.mu.Unlock()
	if t.result != nil || at > t.offset || t.received == nil {
		return nil, failure.Newf(failure.BadRequest, "the next piece of the snapshot begins at %d, not at %d", t.offset, at)
	}
	if known := t.offset - at; known < int64(len(r.Body)) {
		t.received.write(r.Body[known:])
		t.offset = at + int64(len(r.Body))
	}
	return &httpapi.Response{}, nil
}
