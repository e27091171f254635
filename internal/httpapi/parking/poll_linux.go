package parking

import (
	"errors"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// poller detects client disconnects on many connections with one goroutine.
type poller struct {
	fd   int
	file *os.File // owns fd
}

func newPoller() (*poller, error) {
	fd, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, err
	}
	// In nonblocking mode the runtime polls the fd like a socket, without tying up a thread.
	if err := unix.SetNonblock(fd, true); err != nil {
		return nil, errors.Join(err, unix.Close(fd))
	}
	return &poller{fd, os.NewFile(uintptr(fd), "epoll")}, nil
}

// run calls event with the ID of each watched connection that has data or whose client has disconnected, until close is
// called.
func (p *poller) run(event func(id uint64, data bool)) {
	raw, err := p.file.SyscallConn()
	if err != nil {
		return
	}
	events := make([]unix.EpollEvent, 64)
	for {
		n := 0
		err := raw.Read(func(fd uintptr) bool {
			n, _ = unix.EpollWait(int(fd), events, 0) // an interrupted call is retried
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

// watchSocket arms a one-shot event with the given ID: the connection closing or, if wantData is true, also data
// arriving. registered must be true if the connection has been watched before. It must not be called after close.
func (p *poller) watchSocket(socket syscall.Conn, id uint64, wantData, registered bool) error {
	operation := unix.EPOLL_CTL_ADD
	if registered {
		operation = unix.EPOLL_CTL_MOD
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return err
	}
	event := &unix.EpollEvent{Events: unix.EPOLLRDHUP | unix.EPOLLONESHOT, Fd: int32(uint32(id)), Pad: int32(uint32(id >> 32))}
	if wantData {
		event.Events |= unix.EPOLLIN
	}
	var failed error
	err = raw.Control(func(fd uintptr) { failed = unix.EpollCtl(p.fd, operation, int(fd), event) })
	return errors.Join(err, failed)
}

func (p *poller) close() { _ = p.file.Close() }
