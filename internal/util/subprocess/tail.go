package subprocess

import "fmt"

// TailBuffer is an io.Writer that keeps the last bytes written. It is not safe for concurrent use.
type TailBuffer struct {
	limit   int
	kept    []byte // a ring buffer once it is full
	next    int
	written int
}

// NewTailBuffer returns a TailBuffer that keeps the last limit bytes.
func NewTailBuffer(limit int) *TailBuffer { return &TailBuffer{limit: limit} }

// Written returns the total number of written bytes.
func (t *TailBuffer) Written() int { return t.written }

// Write implements io.Writer.
func (t *TailBuffer) Write(p []byte) (int, error) {
	n := len(p)
	t.written += n
	if n > t.limit {
		p = p[n-t.limit:]
	}
	if free := t.limit - len(t.kept); free > 0 {
		take := min(free, len(p))
		t.kept = append(t.kept, p[:take]...)
		p = p[take:]
	}
	for len(p) > 0 {
		c := copy(t.kept[t.next:], p)
		t.next = (t.next + c) % t.limit
		p = p[c:]
	}
	return n, nil
}

// String returns the kept data, after a line with its size if some data was dropped.
func (t *TailBuffer) String() string {
	if t.written <= t.limit {
		return t.Contents()
	}
	return fmt.Sprintf("Captured %d of %d bytes\n...\n%s", t.limit, t.written, t.Contents())
}

// Contents returns only the kept data.
func (t *TailBuffer) Contents() string { return string(t.kept[t.next:]) + string(t.kept[:t.next]) }
