package parking

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// poll notices disconnected clients of many connections with one goroutine.
type poll struct {
	fd   int
	file *os.File // owns fd
}

func newPoll() (*poll, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	// If it does not block, the runtime waits for it as for a socket, without a thread.
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return &poll{fd, os.NewFile(uintptr(fd), "epoll")}, nil
}

// run calls event with the number of each watched connection that has data or whose client has disconnected, until close is
// called.
func (p *poll) run(event func(number uint64, data bool)) {
	raw, err := p.file.SyscallConn()
	if err != nil {
		return
	}
	events := make([]unix.EpollEvent, 64)
	for {
		n := 0
		err := raw.Read(func(fd uintptr) bool {
			n, _ = unix.EpollWait(int(fd), events, 0) // an interrupted call is repeated
			return n > 0
		})
		if err != nil {
			return
		}
		for _, e := range events[:n] {
			event(uint64(uint32(e.Fd))|uint64(uint32(e.Pad))<<32, e.Events&unix.EPOLLIN != 0)
		}
	}
}

// watch reports the next event of a connection, with a number: the end of the connection or, if data is true, also that data
// has arrived. again must be true if the connection has been watched before. It must not be called after close.
func (p *poll) watch(socket syscall.Conn, number uint64, data, again bool) error {
	operation := unix.EPOLL_CTL_ADD
	if again {
		operation = unix.EPOLL_CTL_MOD
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	event := &unix.EpollEvent{Events: unix.EPOLLRDHUP | unix.EPOLLONESHOT, Fd: int32(uint32(number)), Pad: int32(uint32(number >> 32))}
	if data {
		event.Events |= unix.EPOLLIN
	}
	var failed error
	err = raw.Control(func(fd uintptr) { failed = unix.EpollCtl(p.fd, operation, int(fd), event) })
	return errors.Join(err, failed)
}

func (p *poll) close() { _ = p.file.Close() }
