package subprocess

import "fmt"

// Tail is an io.Writer that keeps the end of the written data. It must not be used concurrently.
type Tail struct {
	limit   int
	kept    []byte // a ring buffer once it is full
	next    int
	written int
}

// NewTail returns a Tail that keeps the last limit bytes.
func NewTail(limit int) *Tail { return &Tail{limit: limit} }

// Written returns the total number of written bytes.
func (t *Tail) Written() int { return t.written }

// Write implements io.Writer.
func (t *Tail) Write(p []byte) (int, error) {
	n := len(p)
	t.written += n
	if n > t.limit {
		p = p[n-t.limit:]
	}
	if room := t.limit - len(t.kept); room > 0 {
		take := min(room, len(p))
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
func (t *Tail) String() string {
	if t.written <= t.limit {
		return t.End()
	}
	return fmt.Sprintf("Captured %d of %d bytes\n...\n%s", t.limit, t.written, t.End())
}

// End returns only the kept data.
func (t *Tail) End() string { return string(t.kept[t.next:]) + string(t.kept[:t.next]) }
