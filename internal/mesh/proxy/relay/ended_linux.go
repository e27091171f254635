package relay

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// PeerEnded reports whether the peer of a connection has closed it, or has ended the direction in which it sends, even if data
// before that has not been read. It does not block. raw is as in Plain.
func PeerEnded(raw net.Conn) (ended bool) {
	conn, err := raw.(syscall.Conn).SyscallConn()
	if err != nil {
		return true
	}
	err = conn.Control(func(fd uintptr) {
		p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}} //nolint:gosec // descriptors are small
		n, _ := unix.Poll(p, 0)                                     // after an error n is not 1
		ended = n == 1
	})
	return ended || err != nil
}
