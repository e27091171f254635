package stream

import (
	"context"
	"errors"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// ErrStopped is returned by Read when the agent stops.
var ErrStopped = errors.New("the agent is shutting down")

// Subscription is a topic that a reader requests.
type Subscription struct {
	Topic Topic
	// HasRows means that the reader already has all rows of the topic as of its position, so that only
	// later changes are sent.
	HasRows bool
	// Hidden is set if the reader is not allowed to see any row, so that none has to be read.
	Hidden bool
}

// Sink receives the output of a read. Its methods are called from the goroutine of Read and may block; this delays only
// this reader. An error makes Read return.
type Sink interface {
	// CanSee reports whether the reader is allowed to see a row with this guard.
	CanSee(guard any) bool
	// PermissionsID identifies what CanSee allows. A reader whose permissions have changed since its position gets all
	// rows again: it may still have some that it is no longer allowed to see, and lack others.
	PermissionsID() uint64
	// Write receives whole lines. It must not modify or keep them.
	Write(lines []byte) error
	// Flush is called when there is no more output for now.
	Flush() error
}

// chunkBytes is the number of bytes that are buffered before they are written.
const chunkBytes = 32 << 10

// Read sends the topics, starting at position, or "" for none, until ctx is canceled or sink fails. Changes of a topic
// are sent in log order. For each topic it sends a reset, all rows and a ready or, if position is known, only later
// changes; and after each batch the new position. It returns the error of ctx or sink, or ErrStopped if the hub has
// stopped.
func (h *Hub) Read(ctx context.Context, position string, subs []Subscription, sink Sink) error {
	r := &reader{h: h, sink: sink, wake: make(chan struct{}, 1)}
	topics := h.addReader(r, subs)
	defer h.removeReader(r, topics)
	from, known := h.parseResumePosition(position, sink.PermissionsID())
	h.mu.Lock()
	for i, t := range topics {
		p := cursor{t: t, reason: ReasonStart, hidden: subs[i].Hidden}
		switch {
		case subs[i].HasRows && known && from >= t.floor && from <= h.index:
			p.reason, p.next = "", t.firstSeqAfter(from)
		case subs[i].HasRows:
			p.reason = ReasonPosition
		}
		r.cursors = append(r.cursors, p)
	}
	h.mu.Unlock()
	return r.run(ctx)
}

// firstSeqAfter returns the sequence number of the first event above index.
func (t *topic) firstSeqAfter(index store.Index) uint64 {
	i := len(t.events)
	for i > 0 && t.events[i-1].index > index {
		i--
	}
	return t.first + uint64(i)
}

// cursor is the position of a reader in a topic.
type cursor struct {
	t      *topic
	next   uint64
	reason string // why the whole topic must be sent; "" if it need not be
	hidden bool   // see Subscription.Hidden
}

type reader struct {
	h            *Hub
	sink         Sink
	cursors      []cursor
	wake         chan struct{} // signals new events in one of the topics
	buf          []byte
	sentPosition bool // an at frame has been sent
}

func (r *reader) notify() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *reader) run(ctx context.Context) error {
	for {
		wrote, err := r.writePendingEvents(ctx)
		if err != nil {
			return err
		}
		if wrote {
			continue // there may be new events
		}
		if err := r.sink.Flush(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-r.h.done:
			return ErrStopped
		case <-r.wake:
		}
	}
}

// writePendingEvents writes all available events and reports whether there were any.
func (r *reader) writePendingEvents(ctx context.Context) (wrote bool, err error) {
	h := r.h
	h.mu.Lock()
	tx, index := h.tx, h.index
	var events []event
	var resync []int
	for i := range r.cursors {
		p := &r.cursors[i]
		if p.reason == "" && p.next < p.t.first {
			p.reason = p.t.reason
		}
		if p.reason == "" {
			events = append(events, p.t.events[p.next-p.t.first:]...)
		} else {
			resync = append(resync, i)
		}
		p.next = p.t.nextSeq()
	}
	h.mu.Unlock()
	if len(events) == 0 && len(resync) == 0 && r.sentPosition {
		return false, nil
	}
	for _, e := range events {
		if r.sink.CanSee(e.guard) {
			if err := r.bufferLine(e.line); err != nil {
				return true, err
			}
		}
	}
	for _, i := range resync {
		if err := r.writeAllRows(ctx, &r.cursors[i], tx, index); err != nil {
			return true, err
		}
	}
	r.sentPosition = true
	f := Frame{Type: FrameAt, Position: h.formatResumePosition(index, r.sink.PermissionsID())}
	r.buf = f.Append(r.buf)
	return true, r.flushBuffer()
}

// writeAllRows writes all rows of a topic as of tx.
func (r *reader) writeAllRows(ctx context.Context, p *cursor, tx *store.Txn, index store.Index) error {
	f := Frame{Type: FrameReset, Topic: p.t.Name, Reason: p.reason}
	r.buf = f.Append(r.buf)
	p.reason = ""
	var value []byte
	put := func(row Row) error {
		if !r.sink.CanSee(row.Guard) {
			return nil
		}
		var err error
		if value, err = appendRowJSON(value[:0], p.t.Name, row); err != nil {
			return err
		}
		f := Frame{Type: FramePut, Topic: p.t.Name, Key: row.Key, Index: index, Row: value}
		r.buf = f.Append(r.buf)
		return r.flushIfFull()
	}
	if !p.hidden {
		if err := p.t.ForEachRow(ctx, tx, put); err != nil {
			return err
		}
	}
	f = Frame{Type: FrameReady, Topic: p.t.Name}
	r.buf = f.Append(r.buf)
	return r.flushIfFull()
}

func (r *reader) bufferLine(line []byte) error {
	r.buf = append(r.buf, line...)
	return r.flushIfFull()
}

// flushIfFull writes the buffer if it has reached chunkBytes.
func (r *reader) flushIfFull() error {
	if len(r.buf) < chunkBytes {
		return nil
	}
	return r.flushBuffer()
}

func (r *reader) flushBuffer() error {
	err := r.sink.Write(r.buf)
	r.buf = r.buf[:0]
	return err
}
