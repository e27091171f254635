//go:build !unix

package relay

import "net"

// receiver reads from a connection. On this platform it holds its buffer while it waits.
type receiver struct {
	conn net.Conn
	// data is the part of buf that has been received but not consumed.
	data []byte
	buf  *buffer
}

func newReceiver(c net.Conn) receiver { return receiver{conn: c} }

// fillBuffer blocks until data arrives. It returns io.EOF at the end of the stream.
func (r *receiver) fillBuffer() error {
	r.buf = buffers.Get().(*buffer)
	n, err := r.conn.Read(r.buf[:])
	r.data = r.buf[:n]
	if n > 0 {
		return nil
	}
	r.consume(0)
	return err
}

// consume removes the first n bytes of data.
func (r *receiver) consume(n int) {
	if r.data = r.data[n:]; len(r.data) == 0 && r.buf != nil {
		buffers.Put(r.buf)
		r.buf, r.data = nil, nil
	}
}
