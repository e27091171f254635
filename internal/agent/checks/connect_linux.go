package checks

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"syscall"
	"time"
)

// tcpConnect opens TCP connections to one address and closes them at once. The system opens a
// connection to this machine immediately, so no goroutine, timer or poller is needed. For other
// connections it waits.
type tcpConnect struct {
	family int
	to     syscall.Sockaddr
	port   int
	addr   *net.TCPAddr // for errors
}

// newTCPConnect returns a tcpConnect for host:port. It returns nil if the dialer has to resolve the
// address first, because it contains a name or a zone, or is unspecified.
func newTCPConnect(address string) *tcpConnect {
	a, err := netip.ParseAddrPort(address)
	if err != nil || a.Port() == 0 || a.Addr().IsUnspecified() || a.Addr().Zone() != "" || a.Addr().Is4In6() {
		return nil
	}
	k := &tcpConnect{port: int(a.Port()), addr: net.TCPAddrFromAddrPort(a)}
	if a.Addr().Is4() {
		k.family, k.to = syscall.AF_INET, &syscall.SockaddrInet4{Port: k.port, Addr: a.Addr().As4()}
	} else {
		k.family, k.to = syscall.AF_INET6, &syscall.SockaddrInet6{Port: k.port, Addr: a.Addr().As16()}
	}
	return k
}

// errDial means that the dialer must open the connection.
var errDial = errors.New("left to the dialer")

// try opens and closes a connection without waiting. It returns nil if that succeeded, errDial, or
// the error that the dialer would return. If the connection takes time, it returns a function that
// waits for the result and must be called.
func (k *tcpConnect) try() (wait func(context.Context) error, err error) {
	fd, err := syscall.Socket(k.family, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, syscall.IPPROTO_TCP)
	if err != nil {
		return nil, errDial
	}
	err = syscall.Connect(fd, k.to)
	if errors.Is(err, syscall.EINPROGRESS) {
		// A response of this machine is available as soon as the system has released the socket,
		// which is now.
		err = syscall.Connect(fd, k.to)
	}
	if underway(err) {
		return func(ctx context.Context) error { return k.wait(ctx, fd) }, nil
	}
	err = k.opened(fd, err)
	_ = syscall.Close(fd) // no data was written
	return nil, err
}

// underway reports whether the connection is still being opened.
func underway(err error) bool {
	return errors.Is(err, syscall.EINPROGRESS) || errors.Is(err, syscall.EALREADY) || errors.Is(err, syscall.EINTR)
}

// opened returns the result of a connection.
func (k *tcpConnect) opened(fd int, err error) error {
	switch {
	case errors.Is(err, syscall.EADDRNOTAVAIL), err == nil && k.toItself(fd):
		return errDial // the dialer tries again with another local port
	case err == nil:
		return nil
	}
	return k.failed(os.NewSyscallError("connect", err))
}

// toItself reports whether the system chose the destination port as the local port. Without a
// listener, it then connects the connection with itself.
func (k *tcpConnect) toItself(fd int) bool {
	own, err := syscall.Getsockname(fd)
	switch own := own.(type) {
	case *syscall.SockaddrInet4:
		return own.Port == k.port
	case *syscall.SockaddrInet6:
		return own.Port == k.port
	}
	return err != nil
}

func (k *tcpConnect) failed(err error) error {
	return &net.OpError{Op: "dial", Net: "tcp", Addr: k.addr, Err: err}
}

// wait waits until the connection is open or ctx ends, and closes it. Another connect call returns
// the state of the connection, without starting a new one.
func (k *tcpConnect) wait(ctx context.Context, fd int) error {
	f := os.NewFile(uintptr(fd), "tcp") // the poller watches it, because it is non-blocking
	defer f.Close()
	conn, err := f.SyscallConn()
	if err != nil {
		return k.failed(err)
	}
	if deadline, ok := ctx.Deadline(); ok {
		if err := f.SetWriteDeadline(deadline); err != nil {
			return k.failed(err)
		}
	}
	stop := context.AfterFunc(ctx, func() { _ = f.SetWriteDeadline(time.Unix(1, 0)) }) // ends conn.Write
	defer stop()
	var result error
	err = conn.Write(func(fd uintptr) bool {
		err := syscall.Connect(int(fd), k.to)
		if underway(err) {
			return false
		}
		result = k.opened(int(fd), err)
		return true
	})
	switch {
	case err == nil:
		return result
	case errors.Is(ctx.Err(), context.Canceled):
		return k.failed(errCanceled)
	}
	return k.failed(errTimeout)
}

// Errors with the texts of the dialer.
var (
	errTimeout  = os.ErrDeadlineExceeded
	errCanceled = errors.New("operation was canceled")
)
