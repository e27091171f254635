package relay

import (
	"io"
	"net"

	"golang.org/x/sys/unix"
)

// spliceAvailable splices the data already received on from, without copying it into this process, as long as at least
// a full buffer is available. It never waits for data, because package net holds a pipe (two file descriptors) during a
// copy. BenchmarkPlain measures the gain. Source: splice(2), tcp(7).
func spliceAvailable(to, from net.Conn) error {
	tcp, ok := from.(*net.TCPConn)
	if _, both := to.(*net.TCPConn); !ok || !both {
		return nil
	}
	conn, err := tcp.SyscallConn()
	if err != nil {
		return err
	}
	var available int
	queryAvailable := func(fd uintptr) {
		available, _ = unix.IoctlGetInt(int(fd), unix.SIOCINQ) // after an error it is 0, and the next read reports it
	}
	for {
		if err := conn.Control(queryAvailable); err != nil || available < bufferSize {
			return err
		}
		if _, err := io.CopyN(to, from, int64(available)); err != nil {
			return err
		}
	}
}
