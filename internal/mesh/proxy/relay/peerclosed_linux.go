package relay

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// PeerClosed reports whether the peer has closed or half-closed the connection, even if unread data remains. It does
// not block. raw is as in Plain.
func PeerClosed(raw net.Conn) (closed bool) {
	conn, err := raw.(syscall.Conn).SyscallConn()
	if err != nil {
		return true
	}
	err = conn.Control(func(fd uintptr) {
		p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		n, _ := unix.Poll(p, 0) // after an error n is not 1
		closed = n == 1
	})
	return closed || err != nil
}
