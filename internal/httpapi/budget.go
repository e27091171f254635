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

// responseBudget counts the bytes of large response bodies that clients have not read yet, and keeps their total below
// a limit.
//
// A body with a known size and key waits for capacity before it is encoded, and is encoded once for all clients that
// request it concurrently. Other bodies are counted after encoding. If the budget is exhausted, the connections of
// stalled clients are closed. One body at a time may exceed the limit; it is not counted, so that it need not wait for
// all others.
type responseBudget struct {
	buffers sync.Pool // for large bodies; small ones use another pool, so that their buffers stay small

	mu             sync.Mutex
	limit          int64
	bytes          int64
	bodies         map[any]*largeBody
	oversized      *largeBody // the body above the limit; nil if there is none
	transfers      map[*bodyTransfer]struct{}
	lastStallCheck time.Time     // time of the last abortStalledTransfers
	freed          chan struct{} // capacity one: signals that the total has decreased
}

const (
	// LargeBodyBytes is the minimum size of a body that counts against the response budget.
	LargeBodyBytes = 16 << 10
	// cpuIntensiveBytes is the size at which encoding or compressing a body becomes subject to the CPU concurrency
	// limit.
	cpuIntensiveBytes = 512 << 10
	// While others wait for capacity, a client may stall for minStall, or up to maxStall if it has been reading for a
	// while.
	minStall = 250 * time.Millisecond
	maxStall = time.Second
	// minReadRate is the rate in bytes per second below which a client's connection is closed after
	// maxStall.
	minReadRate = 256 << 10
	// stallCheckInterval is the interval between two checks for stalled clients.
	stallCheckInterval   = 50 * time.Millisecond
	maxPooledLargeBuffer = 128 << 20
)

// getBuffer returns an empty buffer with a capacity of at least size bytes, and not much more.
func (u *responseBudget) getBuffer(size int) *bytes.Buffer {
	b, _ := u.buffers.Get().(*bytes.Buffer)
	if b != nil && b.Cap() > 2*size {
		u.buffers.Put(b)
		b = nil
	}
	if b == nil || b.Cap() < size { // growing it would double its capacity
		b = new(bytes.Buffer)
	}
	b.Reset()
	b.Grow(size)
	return b
}

// putBuffer returns b to the pool.
func (u *responseBudget) putBuffer(b *bytes.Buffer) {
	if b.Cap() <= maxPooledLargeBuffer {
		u.buffers.Put(b)
	}
}

func newResponseBudget(limit int64) *responseBudget {
	return &responseBudget{limit: limit, bodies: map[any]*largeBody{}, transfers: map[*bodyTransfer]struct{}{}, freed: make(chan struct{}, 1)}
}

// largeBody is a reference-counted body in the budget. The fields above ready are guarded by the budget's mutex.
type largeBody struct {
	budget *responseBudget
	key    any
	size   int64
	refs   int

	ready  chan struct{} // closed when the body has been encoded; nil if it was counted afterwards
	shared *SharedBody   // nil if encoding panicked
	buffer *bytes.Buffer // owner of the bytes in shared, if set
}

// bodyTransfer is the transmission of a large body to one client.
type bodyTransfer struct {
	rc        http.ResponseController
	start     time.Time
	lastRead  atomic.Int64 // when the client last read, as an offset from start
	bytesRead atomic.Int64 // bytes read by the client
	aborted   atomic.Bool
}

// isStalled reports whether the client has stopped reading, or has read too slowly since the start.
func (s *bodyTransfer) isStalled() bool {
	elapsed, last := time.Since(s.start), time.Duration(s.lastRead.Load())
	return elapsed-last > min(minStall+last, maxStall) || float64(s.bytesRead.Load()) < minReadRate*(elapsed-maxStall).Seconds()
}

func (u *responseBudget) setLimit(limit int64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.limit = limit
}

// getOrEncodeBody returns the body for key. The first caller encodes it into a buffer of size bytes. It waits for
// capacity until ctx is done.
func (u *responseBudget) getOrEncodeBody(ctx context.Context, key any, size int, encode func(*bytes.Buffer) error) (*largeBody, error) {
	b, first, err := u.acquireBody(ctx, key, int64(size))
	if err != nil {
		return nil, err
	}
	if !first {
		<-b.ready // the encoding request finishes at the latest when its client disconnects
		if b.shared == nil {
			b.release()
			return u.getOrEncodeBody(ctx, key, size, encode) // that client may have given up
		}
		return b, nil
	}
	defer func() {
		if b.shared == nil {
			b.stopSharing()
			defer b.release()
		}
		close(b.ready)
	}()
	if size >= cpuIntensiveBytes {
		turn, err := cpulimit.Acquire(ctx)
		if err != nil {
			return nil, err
		}
		defer turn.Release()
	}
	b.buffer = u.getBuffer(size)
	if err := encode(b.buffer); err != nil {
		return nil, err
	}
	b.setAccountedSize(int64(b.buffer.Cap()))
	b.shared = NewSharedBody(b.buffer.Bytes())
	return b, nil
}

// acquireBody adds a reference to the body for key. first is true if the body has not been encoded yet.
func (u *responseBudget) acquireBody(ctx context.Context, key any, size int64) (b *largeBody, first bool, err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for {
		if b = u.bodies[key]; b != nil {
			b.refs++
			return b, false, nil
		}
		if size > u.limit && u.oversized == nil || u.bytes+size <= u.limit {
			b = &largeBody{budget: u, key: key, size: size, refs: 1, ready: make(chan struct{})}
			u.bodies[key] = b
			if size > u.limit {
				u.oversized = b
			} else {
				u.bytes += size
			}
			return b, true, nil
		}
		u.abortStalledTransfers()
		if err := u.waitForCapacity(ctx); err != nil {
			return nil, false, err
		}
	}
}

// waitForCapacity blocks until capacity may have been freed or the next stall check is due. The mutex must be held, and
// is released while waiting.
func (u *responseBudget) waitForCapacity(ctx context.Context) error {
	freed := u.freed
	u.mu.Unlock()
	defer u.mu.Lock()
	recheck := time.NewTimer(stallCheckInterval)
	defer recheck.Stop()
	select {
	case <-freed:
	case <-recheck.C:
	case <-ctx.Done():
		return failure.Newf(failure.Unavailable, "unread responses to other requests have reached the limit of %d bytes "+
			"(limits.http_max_unread_bytes): %w", u.limit, context.Cause(ctx))
	}
	return nil
}

// abortStalledTransfers closes the connections of stalled clients. The mutex must be held.
func (u *responseBudget) abortStalledTransfers() {
	if time.Since(u.lastStallCheck) < stallCheckInterval/2 {
		return // another waiting request has just checked
	}
	u.lastStallCheck = time.Now()
	for s := range u.transfers {
		if s.isStalled() && !s.aborted.Swap(true) {
			_ = s.rc.SetWriteDeadline(time.Unix(1, 0)) // fails only if the connection is closed
		}
	}
}

// trackEncodedBody counts an already encoded body; bodies that share the same bytes are counted once.
func (u *responseBudget) trackEncodedBody(body []byte) *largeBody {
	key := any(&body[0])
	u.mu.Lock()
	defer u.mu.Unlock()
	if b := u.bodies[key]; b != nil {
		b.refs++
		return b
	}
	b := largeBodyPool.Get().(*largeBody)
	*b = largeBody{budget: u, key: key, size: int64(len(body)), refs: 1}
	u.bodies[key] = b
	if u.bytes += b.size; u.bytes > u.limit {
		u.abortStalledTransfers()
	}
	return b
}

// largeBodyPool recycles the results of trackEncodedBody.
var largeBodyPool = sync.Pool{New: func() any { return new(largeBody) }}

// reserveBytes reserves size bytes for a body that has not arrived yet. It waits for capacity until ctx is done.
func (u *responseBudget) reserveBytes(ctx context.Context, size int64) (*largeBody, error) {
	b, _, err := u.acquireBody(ctx, new(byte), size)
	return b, err
}

// stopSharing removes the body's key from the index, so that the next request encodes it again.
func (b *largeBody) stopSharing() {
	b.budget.mu.Lock()
	defer b.budget.mu.Unlock()
	delete(b.budget.bodies, b.key)
}

// setAccountedSize corrects the size of a body after it has been encoded.
func (b *largeBody) setAccountedSize(size int64) {
	b.budget.mu.Lock()
	defer b.budget.mu.Unlock()
	if b.budget.oversized != b {
		b.budget.bytes += size - b.size
	}
	b.size = size
}

// detachAndRelease releases b without recycling its buffer, because its bytes have a new owner.
func (b *largeBody) detachAndRelease() {
	b.detachBuffer()
	b.release()
}

// detachBuffer prevents the buffer from being reused.
func (b *largeBody) detachBuffer() {
	b.budget.mu.Lock()
	defer b.budget.mu.Unlock()
	b.buffer = nil
}

// release drops a reference to b. After the last one, its buffer is reused.
func (b *largeBody) release() {
	u := b.budget
	u.mu.Lock()
	defer u.mu.Unlock()
	if b.refs--; b.refs > 0 {
		return
	}
	if u.bodies[b.key] == b {
		delete(u.bodies, b.key)
	}
	if u.oversized == b {
		u.oversized = nil
	} else {
		u.bytes -= b.size
	}
	if b.ready == nil {
		largeBodyPool.Put(b)
	} else if b.buffer != nil {
		u.putBuffer(b.buffer)
	}
	select {
	case u.freed <- struct{}{}:
	default:
	}
}

var transferPool = sync.Pool{New: func() any { return new(bodyTransfer) }}

// writeInChunks writes a large body in chunks. The client must read each chunk within idleTimeout.
func (u *responseBudget) writeInChunks(w http.ResponseWriter, body []byte, idleTimeout time.Duration) {
	s := transferPool.Get().(*bodyTransfer)
	s.rc, s.start = *http.NewResponseController(w), time.Now()
	s.lastRead.Store(0)
	s.bytesRead.Store(0)
	s.aborted.Store(false)
	u.mu.Lock()
	u.transfers[s] = struct{}{}
	u.mu.Unlock()
	defer func() {
		u.mu.Lock()
		delete(u.transfers, s)
		u.mu.Unlock()
		if !s.aborted.Load() {
			_ = s.rc.SetWriteDeadline(time.Time{}) // fails only if the connection is closed
		}
		s.rc = http.ResponseController{}
		transferPool.Put(s)
	}()
	for len(body) > 0 {
		n := min(len(body), writeChunkBytes)
		_ = s.rc.SetWriteDeadline(time.Now().Add(idleTimeout))
		if s.aborted.Load() { // aborted before the deadline was reset
			_ = s.rc.SetWriteDeadline(time.Unix(1, 0))
		}
		if _, err := w.Write(body[:n]); err != nil {
			return
		}
		s.bytesRead.Add(int64(n))
		s.lastRead.Store(int64(time.Since(s.start)))
		body = body[n:]
	}
}
