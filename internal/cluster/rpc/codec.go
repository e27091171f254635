package rpc

import (
	"fmt"
	"sync"

	"github.com/ctl-sh/ctl/internal/util/codec"
	"google.golang.org/grpc/mem"
)

// codecName is the content subtype: application/grpc+msgp.
const codecName = "msgp"

// Buffers for encoding are reused if they have between minPooled and maxPooled bytes. Smaller ones
// are cheaper to allocate than to reuse; larger ones are too rare to keep.
const (
	minPooled = 1 << 10
	maxPooled = 1 << 20
)

// wireCodec encodes msgp messages for gRPC. Messages copy the parts that they keep from the buffer,
// so received buffers return to gRPC's pool at once.
type wireCodec struct {
	pool      *bufferPool
	untrusted bool // the other side may be a client host
}

func newCodec() wireCodec { return wireCodec{pool: new(bufferPool)} }

// newUntrustedCodec returns a codec that decodes with codec.DecodeUntrusted.
func newUntrustedCodec() wireCodec { return wireCodec{pool: new(bufferPool), untrusted: true} }

// Name implements encoding.CodecV2.
func (wireCodec) Name() string { return codecName }

// Segmented is a message with a large part, which is sent and received without a copy.
type Segmented interface {
	// Segments returns the encoding in two parts. body must not change until sent is called,
	// which happens after body was sent or sending failed. If sent is nil, the message is
	// small and is encoded with MarshalMsg.
	Segments() (head, body []byte, sent func())
	// Take decodes the message from b. The message may keep parts of b.
	Take(b []byte) error
}

// sentPool is a buffer pool for a body that is owned by the message. gRPC returns the body to the
// pool after sending it; sentPool then calls the function.
type sentPool func()

// Get implements mem.BufferPool. gRPC does not call it.
func (sentPool) Get(n int) *[]byte { b := make([]byte, n); return &b }

// Put implements mem.BufferPool.
func (sent sentPool) Put(*[]byte) { sent() }

// Marshal implements encoding.CodecV2.
func (c wireCodec) Marshal(v any) (mem.BufferSlice, error) {
	if s, ok := v.(Segmented); ok {
		if head, body, sent := s.Segments(); sent != nil {
			return mem.BufferSlice{mem.SliceBuffer(head), mem.NewBuffer(&body, sentPool(sent))}, nil
		}
	}
	m, ok := v.(codec.Message)
	if !ok {
		return nil, fmt.Errorf("encode %T: not a message", v)
	}
	size := m.Msgsize()
	if size < minPooled {
		b, err := m.MarshalMsg(make([]byte, 0, size))
		if err != nil {
			return nil, err
		}
		return mem.BufferSlice{mem.SliceBuffer(b)}, nil
	}
	buf := c.pool.Get(size)
	b, err := m.MarshalMsg((*buf)[:0])
	if err != nil {
		c.pool.Put(buf)
		return nil, err
	}
	*buf = b // if msgp allocated a larger buffer, the pool gets that one
	return mem.BufferSlice{mem.NewBuffer(buf, c.pool)}, nil
}

// Unmarshal implements encoding.CodecV2.
func (c wireCodec) Unmarshal(data mem.BufferSlice, v any) error {
	m, ok := v.(codec.Message)
	if !ok {
		return fmt.Errorf("decode %T: not a message", v)
	}
	if s, ok := v.(Segmented); ok && !c.untrusted && data.Len() > maxPooled {
		if err := s.Take(data.Materialize()); err != nil {
			return fmt.Errorf("decode %T: %w", v, err)
		}
		return nil
	}
	buf := data.MaterializeToBuffer(c.pool)
	defer buf.Free()
	if c.untrusted {
		return codec.DecodeUntrusted(buf.ReadOnlyData(), m)
	}
	return codec.Decode(buf.ReadOnlyData(), m)
}

// bufferPool has a pool for each of six sizes, each four times the one before. Unlike gRPC's own
// pool it does not clear buffers, because the encoding overwrites every byte.
type bufferPool struct{ tiers [6]sync.Pool }

// tierForSize returns the smallest tier whose buffers have at least n bytes.
func tierForSize(n int) (tier, size int) {
	size = minPooled
	for size < n {
		size *= 4
		tier++
	}
	return tier, size
}

// Get implements mem.BufferPool.
func (p *bufferPool) Get(n int) *[]byte {
	if n > maxPooled {
		b := make([]byte, n)
		return &b
	}
	i, size := tierForSize(n)
	if b, ok := p.tiers[i].Get().(*[]byte); ok {
		*b = (*b)[:n]
		return b
	}
	b := make([]byte, n, size)
	return &b
}

// Put implements mem.BufferPool.
func (p *bufferPool) Put(b *[]byte) {
	c := cap(*b)
	if c < minPooled || c > maxPooled {
		return
	}
	i, size := tierForSize(c)
	if size > c {
		i-- // append made a buffer with a size between two tiers
	}
	p.tiers[i].Put(b)
}
