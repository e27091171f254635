//go:build unix

package relay

import (
	"io"
	"net"
	"syscall"
)

// receiver reads from a connection without holding a buffer while it waits.
type receiver struct {
	conn syscall.RawConn
	// try caches the method value tryRead, which would otherwise allocate on each use.
	try func(fd uintptr) bool
	// data is the part of buf that has been received but not consumed.
	data []byte
	buf  *buffer
	err  error
}

// newReceiver returns a receiver for a TCP connection or a unix socket.
func newReceiver(c net.Conn) receiver {
	conn, _ := c.(syscall.Conn).SyscallConn() // fails only for a connection that was never open
	return receiver{conn: conn}
}

// fillBuffer blocks until data arrives. It returns io.EOF at the end of the stream.
func (r *receiver) fillBuffer() error {
	if r.try == nil {
		r.try = r.tryRead
	}
	if err := r.conn.Read(r.try); err != nil {
		return err
	}
	return r.err
}

// tryRead reports whether a read is complete, with data or an error.
func (r *receiver) tryRead(fd uintptr) bool {
	buf := buffers.Get().(*buffer)
	n, err := syscall.Read(int(fd), buf[:])
	for err == syscall.EINTR {
		n, err = syscall.Read(int(fd), buf[:])
	}
	switch {
	case err == syscall.EAGAIN:
		buffers.Put(buf)
		return false
	case n > 0:
		r.buf, r.data = buf, buf[:n]
		return true
	case err == nil:
		err = io.EOF
	}
	buffers.Put(buf)
	r.err = err
	return true
}

// consume removes the first n bytes of data.
func (r *receiver) consume(n int) {
	if r.data = r.data[n:]; len(r.data) == 0 && r.buf != nil {
		buffers.Put(r.buf)
		r.buf, r.data = nil, nil
	}
}
