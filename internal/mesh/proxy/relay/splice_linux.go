package relay

import (
	"io"
	"net"

	"golang.org/x/sys/unix"
)

// spliceArrived passes the data that has arrived at from without copying it into this process, as long as it is at least a
// buffer full. It never waits for data: package net holds a pipe, which is two file descriptors, during a copy.
// BenchmarkPlain measures the gain. Source: splice(2), tcp(7).
func spliceArrived(to, from net.Conn) error {
	tcp, ok := from.(*net.TCPConn)
	if _, both := to.(*net.TCPConn); !ok || !both {
		return nil
	}
	conn, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var arrived int
	ask := func(fd uintptr) {
		arrived, _ = unix.IoctlGetInt(int(fd), unix.SIOCINQ) // after an error it is 0, and the next read reports it
	}
	for {
		if err := conn.Control(ask); err != nil || arrived < bufferSize {
			return err
		}
		if _, err := io.CopyN(to, from, int64(arrived)); err != nil {
			return err
		}
	}
}
