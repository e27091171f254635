package httpapi

import (
	"bytes"
	"sync"
	"sync/atomic"
)

// SharedBody is a body shared by many responses, such as those to a thousand watchers that wake together. Its bytes and
// its compressed form are held in memory once. It is safe for concurrent use.
type SharedBody struct {
	raw  []byte
	gzip atomic.Pointer[[]byte]
	mu   sync.Mutex // held while the body is compressed
}

// NewSharedBody returns a body with the content raw, which must not be modified afterwards.
func NewSharedBody(raw []byte) *SharedBody { return &SharedBody{raw: raw} }

// Bytes returns the body. It must not be modified.
func (s *SharedBody) Bytes() []byte { return s.raw }

// Size returns the number of bytes in memory, including the compressed form once it has been created.
func (s *SharedBody) Size() int {
	size := cap(s.raw)
	if gzip := s.gzip.Load(); gzip != nil && len(*gzip) < len(s.raw) {
		size += cap(*gzip)
	}
	return size
}

// gzipOnceOrRaw returns the compressed body, or the body itself if all compressors are busy or
// compression does not make it smaller. It is compressed once; concurrent callers wait for the
// result.
func (s *SharedBody) gzipOnceOrRaw(p gzipPool) []byte {
	if done := s.gzip.Load(); done != nil {
		return *done
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if done := s.gzip.Load(); done != nil {
		return *done
	}
	gz := p.tryCompress(s.raw)
	if gz == nil {
		return s.raw
	}
	out := bytes.Clone(gz.out.Bytes())
	p.release(gz)
	if len(out) >= len(s.raw) {
		out = s.raw
	}
	s.gzip.Store(&out)
	return out
}
