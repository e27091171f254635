package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/util/cpulimit"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// unread counts the bytes of large bodies that clients have not read yet, and keeps their total
// below a limit.
//
// A body with a known size and name waits for room before it is encoded, and is encoded once for
// all clients that request it at the same time. Other bodies are counted after they have been
// encoded. If there is no room, connections of clients that hardly read are closed. One body at a
// time may be larger than the limit; it is not counted, so that it need not wait for all others.
type unread struct {
	buffers sync.Pool // for large bodies; small ones use another pool, so that their buffers stay small

	mu      sync.Mutex
	limit   int64
	bytes   int64
	bodies  map[any]*largeBody
	huge    *largeBody // the body above the limit; nil if there is none
	sending map[*sending]struct{}
	looked  time.Time     // time of the last cutStalled
	room    chan struct{} // capacity one: signals that the total has decreased
}

const (
	// LargeBytes is the size from which a body is counted.
	LargeBytes = 16 << 10
	// longBytes is the size from which encoding or compressing a body counts as long work, of which
	// only a few run concurrently.
	longBytes = 512 << 10
	// While others wait for room, a client may pause for minStall, or longer if it has been reading
	// for a while, up to maxStall.
	minStall = 250 * time.Millisecond
	maxStall = time.Second
	// slow is the rate in bytes per second below which a client's connection is closed after
	// maxStall.
	slow = 256 << 10
	// makeRoom is the interval between two checks for stalled clients.
	makeRoom = 50 * time.Millisecond
	// maxKeptBuffer is the maximum size of a buffer that is kept for reuse.
	maxKeptBuffer = 64 << 20
)

// buffer returns an empty buffer with room for size bytes, and not much more.
func (u *unread) buffer(size int) *bytes.Buffer {
	b, _ := u.buffers.Get().(*bytes.Buffer)
	if b == nil || b.Cap() > 2*size {
		if b != nil {
			u.buffers.Put(b)
		}
		b = new(bytes.Buffer)
	}
	b.Reset()
	b.Grow(size)
	return b
}

// keep stores a buffer for reuse.
func (u *unread) keep(b *bytes.Buffer) {
	if b.Cap() <= maxKeptBuffer {
		u.buffers.Put(b)
	}
}

func newUnread(limit int64) *unread {
	return &unread{limit: limit, bodies: map[any]*largeBody{}, sending: map[*sending]struct{}{}, room: make(chan struct{}, 1)}
}

// largeBody is a counted body. The fields above ready are guarded by unread's mutex.
type largeBody struct {
	in    *unread
	key   any
	size  int64
	users int

	ready  chan struct{} // closed when the body has been encoded; nil if it was counted afterwards
	shared *Shared       // nil if encoding panicked
	buffer *bytes.Buffer // owner of the bytes in shared, if set
}

// sending is the transmission of a large body to one client.
type sending struct {
	rc    http.ResponseController
	begun time.Time
	last  atomic.Int64 // when the client last read, as time since begun
	taken atomic.Int64 // bytes read by the client
	cut   atomic.Bool
}

// stalled reports whether the client has stopped reading, or has hardly read since the beginning.
func (s *sending) stalled() bool {
	passed, last := time.Since(s.begun), time.Duration(s.last.Load())
	return passed-last > min(minStall+last, maxStall) || float64(s.taken.Load()) < slow*(passed-maxStall).Seconds()
}

func (u *unread) setLimit(limit int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.limit = limit
}

// encoded returns the body with the name key. The first caller encodes it into a buffer of size
// bytes. It waits for room until ctx ends.
func (u *unread) encoded(ctx context.Context, key any, size int, encode func(*bytes.Buffer) error) (*largeBody, error) {
	b, first, err := u.enter(ctx, key, int64(size))
	if err != nil {
		return nil, err
	}
	if !first {
		<-b.ready // the request that encodes ends with its client at the latest
		if b.shared == nil {
			b.leave()
			return u.encoded(ctx, key, size, encode) // that client may have given up
		}
		return b, nil
	}
	defer func() {
		if b.shared == nil {
			b.forget()
			defer b.leave()
		}
		close(b.ready)
	}()
	if size >= longBytes {
		turn, err := cpulimit.Begin(ctx)
		if err != nil {
			return nil, err
		}
		defer turn.End()
	}
	b.buffer = u.buffer(size)
	if err := encode(b.buffer); err != nil {
		return nil, err
	}
	b.resize(int64(b.buffer.Cap()))
	b.shared = NewShared(b.buffer.Bytes())
	return b, nil
}

// enter adds a user to the body with the name key. first is true if the body has not been encoded
// yet.
func (u *unread) enter(ctx context.Context, key any, size int64) (b *largeBody, first bool, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for {
		if b = u.bodies[key]; b != nil {
			b.users++
			return b, false, nil
		}
		if size > u.limit && u.huge == nil || u.bytes+size <= u.limit {
			b = &largeBody{in: u, key: key, size: size, users: 1, ready: make(chan struct{})}
			u.bodies[key] = b
			if size > u.limit {
				u.huge = b
			} else {
				u.bytes += size
			}
			return b, true, nil
		}
		u.cutStalled()
		if err := u.wait(ctx); err != nil {
			return nil, false, err
		}
	}
}

// wait waits until there may be more room, or the next check for stalled clients is due. The mutex
// must be held, and is released while waiting.
func (u *unread) wait(ctx context.Context) error {
	room := u.room
	u.mu.Unlock()
	defer u.mu.Lock()
	look := time.NewTimer(makeRoom)
	defer look.Stop()
	select {
	case <-room:
	case <-look.C:
	case <-ctx.Done():
		return failure.Newf(failure.Unavailable, "clients have not read %d bytes of other answers (limits.http_max_unread_bytes): %w", u.limit, context.Cause(ctx))
	}
	return nil
}

// cutStalled closes the connections of clients that hardly read. The mutex must be held.
func (u *unread) cutStalled() {
	if time.Since(u.looked) < makeRoom/2 {
		return // another waiting request has just checked
	}
	u.looked = time.Now()
	for s := range u.sending {
		if s.stalled() && !s.cut.Swap(true) {
			_ = s.rc.SetWriteDeadline(time.Unix(1, 0)) // fails only if the connection is closed
		}
	}
}

// add counts a body that has already been encoded; bodies with the same bytes are counted once.
func (u *unread) add(body []byte) *largeBody {
	key := any(&body[0])
	u.mu.Lock()
	defer u.mu.Unlock()
	if b := u.bodies[key]; b != nil {
		b.users++
		return b
	}
	b := found.Get().(*largeBody)
	*b = largeBody{in: u, key: key, size: int64(len(body)), users: 1}
	u.bodies[key] = b
	if u.bytes += b.size; u.bytes > u.limit {
		u.cutStalled()
	}
	return b
}

// found contains unused results of add, for reuse.
var found = sync.Pool{New: func() any { return new(largeBody) }}

// reserve reserves size bytes for a body that has not arrived yet. It waits for room until ctx ends.
func (u *unread) reserve(ctx context.Context, size int64) (*largeBody, error) {
	b, _, err := u.enter(ctx, new(byte), size)
	return b, err
}

// forget removes the body from the index by name, so that the next request encodes it again.
func (b *largeBody) forget() {
	b.in.mu.Lock()
	defer b.in.mu.Unlock()
	delete(b.in.bodies, b.key)
}

// resize corrects the size of a body after it has been encoded.
func (b *largeBody) resize(size int64) {
	b.in.mu.Lock()
	defer b.in.mu.Unlock()
	if b.in.huge != b {
		b.in.bytes += size - b.size
	}
	b.size = size
}

// giveAway removes the buffer from b, because another owner uses its bytes now.
func (b *largeBody) giveAway() {
	b.keep()
	b.leave()
}

// keep prevents that the buffer is reused.
func (b *largeBody) keep() {
	b.in.mu.Lock()
	defer b.in.mu.Unlock()
	b.buffer = nil
}

// leave removes a user from b. After the last one, its buffer is reused.
func (b *largeBody) leave() {
	u := b.in
	u.mu.Lock()
	defer u.mu.Unlock()
	if b.users--; b.users > 0 {
		return
	}
	if u.bodies[b.key] == b {
		delete(u.bodies, b.key)
	}
	if u.huge == b {
		u.huge = nil
	} else {
		u.bytes -= b.size
	}
	if b.ready == nil {
		found.Put(b)
	} else if b.buffer != nil {
		u.keep(b.buffer)
	}
	select {
	case u.room <- struct{}{}:
	default:
	}
}

// senders contains unused records of send, for reuse.
var senders = sync.Pool{New: func() any { return new(sending) }}

// send writes a large body in parts. The client must read each part within idle.
func (u *unread) send(w http.ResponseWriter, body []byte, idle time.Duration) {
	s := senders.Get().(*sending)
	s.rc, s.begun = *http.NewResponseController(w), time.Now()
	s.last.Store(0)
	s.taken.Store(0)
	s.cut.Store(false)
	u.mu.Lock()
	u.sending[s] = struct{}{}
	u.mu.Unlock()
	defer func() {
		u.mu.Lock()
		delete(u.sending, s)
		u.mu.Unlock()
		if !s.cut.Load() {
			_ = s.rc.SetWriteDeadline(time.Time{}) // fails only if the connection is closed
		}
		s.rc = http.ResponseController{}
		senders.Put(s)
	}()
	for len(body) > 0 {
		n := min(len(body), pieceBytes)
		_ = s.rc.SetWriteDeadline(time.Now().Add(idle))
		if s.cut.Load() { // cut before the deadline was set again
			_ = s.rc.SetWriteDeadline(time.Unix(1, 0))
		}
		if _, err := w.Write(body[:n]); err != nil {
			return
		}
		s.taken.Add(int64(n))
		s.last.Store(int64(time.Since(s.begun)))
		body = body[n:]
	}
}
