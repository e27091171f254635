package stream

import (
	"context"
	"errors"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// ErrStopped is returned by Read when the agent stops.
var ErrStopped = errors.New("the agent is stopping")

// Want is a topic that a reader requests.
type Want struct {
	Topic Topic
	// Have means that the reader already has all rows of the topic as of its position, so that only
	// later changes are sent.
	Have bool
	// Hidden is set if the reader may see no row, so that none has to be read.
	Hidden bool
}

// Sink receives the output of a read. Its methods are called from the goroutine of Read and may
// block; this delays only this reader. An error ends Read.
type Sink interface {
	// See reports whether the reader may see a row with this guard.
	See(guard any) bool
	// Rights identifies what See allows. A reader whose rights have changed since its position gets all rows again: it may
	// still have some that it may no longer see, and lack others.
	Rights() uint64
	// Write receives whole lines. It must not modify or keep them.
	Write(lines []byte) error
	// Flush is called when there is no more output for now.
	Flush() error
}

// chunkBytes is the number of bytes that are buffered before they are written.
const chunkBytes = 32 << 10

// Read sends the topics, starting at position, or "" for none, until ctx ends or sink fails.
// Changes of a topic are sent in the order of the log. For each topic it sends a reset, all rows
// and a ready or, if position is known, only later changes; and after each batch the new position.
// It returns the error of ctx or sink, or ErrStopped if the hub has stopped.
func (h *Hub) Read(ctx context.Context, position string, want []Want, sink Sink) error {
	r := &reader{h: h, sink: sink, wake: make(chan struct{}, 1)}
	topics := h.join(r, want)
	defer h.leave(r, topics)
	from, known := h.parse(position, sink.Rights())
	h.mu.Lock()
	for i, t := range topics {
		p := place{t: t, reason: ReasonStart, hidden: want[i].Hidden}
		switch {
		case want[i].Have && known && from >= t.floor && from <= h.index:
			p.reason, p.next = "", t.after(from)
		case want[i].Have:
			p.reason = ReasonPosition
		}
		r.places = append(r.places, p)
	}
	h.mu.Unlock()
	return r.run(ctx)
}

// after returns the position of the first event above index.
func (t *topic) after(index store.Index) uint64 {
	i := len(t.events)
	for i > 0 && t.events[i-1].index > index {
		i--
	}
	return t.first + uint64(i)
}

// place is the position of a reader in a topic.
type place struct {
	t      *topic
	next   uint64
	reason string // why the whole topic must be sent; "" if it need not be
	hidden bool   // see Want.Hidden
}

type reader struct {
	h      *Hub
	sink   Sink
	places []place
	wake   chan struct{} // signals new events in one of the topics
	buf    []byte
	said   bool // an at frame has been sent
}

func (r *reader) poke() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

func (r *reader) run(ctx context.Context) error {
	for {
		wrote, err := r.step(ctx)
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

// step writes all available events and reports whether there were any.
func (r *reader) step(ctx context.Context) (wrote bool, err error) {
	h := r.h
	h.mu.Lock()
	tx, index := h.tx, h.index
	var events []event
	var whole []int
	for i := range r.places {
		p := &r.places[i]
		if p.reason == "" && p.next < p.t.first {
			p.reason = p.t.reason
		}
		if p.reason == "" {
			events = append(events, p.t.events[p.next-p.t.first:]...)
		} else {
			whole = append(whole, i)
		}
		p.next = p.t.end()
	}
	h.mu.Unlock()
	if len(events) == 0 && len(whole) == 0 && r.said {
		return false, nil
	}
	for _, e := range events {
		if r.sink.See(e.guard) {
			if err := r.add(e.line); err != nil {
				return true, err
			}
		}
	}
	for _, i := range whole {
		if err := r.whole(ctx, &r.places[i], tx, index); err != nil {
			return true, err
		}
	}
	r.said = true
	f := Frame{Type: FrameAt, Position: h.position(index, r.sink.Rights())}
	r.buf = f.Append(r.buf)
	return true, r.write()
}

// whole writes all rows of a topic as of tx.
func (r *reader) whole(ctx context.Context, p *place, tx *store.Txn, index store.Index) error {
	f := Frame{Type: FrameReset, Topic: p.t.Name, Reason: p.reason}
	r.buf = f.Append(r.buf)
	p.reason = ""
	var value []byte
	put := func(row Row) error {
		if !r.sink.See(row.Guard) {
			return nil
		}
		var err error
		if value, err = appendRow(value[:0], p.t.Name, row); err != nil {
			return err
		}
		f := Frame{Type: FramePut, Topic: p.t.Name, Key: row.Key, Index: index, Row: value}
		r.buf = f.Append(r.buf)
		return r.full()
	}
	if !p.hidden {
		if err := p.t.Each(ctx, tx, put); err != nil {
			return err
		}
	}
	f = Frame{Type: FrameReady, Topic: p.t.Name}
	r.buf = f.Append(r.buf)
	return r.full()
}

func (r *reader) add(line []byte) error {
	r.buf = append(r.buf, line...)
	return r.full()
}

// full writes the buffer if it has reached chunkBytes.
func (r *reader) full() error {
	if len(r.buf) < chunkBytes {
		return nil
	}
	return r.write()
}

func (r *reader) write() error {
	err := r.sink.Write(r.buf)
	r.buf = r.buf[:0]
	return err
}
