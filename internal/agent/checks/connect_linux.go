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

// tcpConnector opens TCP connections to one address and closes them immediately. The kernel completes a connection to
// the local host synchronously, so no goroutine, timer or poller is needed. For other connections it waits.
type tcpConnector struct {
	family   int
	sockaddr syscall.Sockaddr
	port     int
	addr     *net.TCPAddr // for errors
}

// newTCPConnector returns a tcpConnector for host:port. It returns nil if the dialer has to resolve the
// address first, because it contains a name or a zone, or is unspecified.
func newTCPConnector(address string) *tcpConnector {
	a, err := netip.ParseAddrPort(address)
	if err != nil || a.Port() == 0 || a.Addr().IsUnspecified() || a.Addr().Zone() != "" || a.Addr().Is4In6() {
		return nil
	}
	k := &tcpConnector{port: int(a.Port()), addr: net.TCPAddrFromAddrPort(a)}
	if a.Addr().Is4() {
		k.family, k.sockaddr = syscall.AF_INET, &syscall.SockaddrInet4{Port: k.port, Addr: a.Addr().As4()}
	} else {
		k.family, k.sockaddr = syscall.AF_INET6, &syscall.SockaddrInet6{Port: k.port, Addr: a.Addr().As16()}
	}
	return k
}

// errUseDialer means that the caller must fall back to net.Dialer.
var errUseDialer = errors.New("left to the dialer")

// tryConnect opens and closes a connection without blocking. It returns nil on success, errUseDialer, or the error that
// the dialer would return. If the connection is still in progress, it returns a function that waits for the result and
// must be called.
func (k *tcpConnector) tryConnect() (wait func(context.Context) error, err error) {
	fd, err := syscall.Socket(k.family, syscall.SOCK_STREAM|syscall.SOCK_NONBLOCK|syscall.SOCK_CLOEXEC, syscall.IPPROTO_TCP)
	if err != nil {
		return nil, errUseDialer
	}
	err = syscall.Connect(fd, k.sockaddr)
	if errors.Is(err, syscall.EINPROGRESS) {
		// For the local host, the result is available as soon as the kernel has released the socket, which is now.
		err = syscall.Connect(fd, k.sockaddr)
	}
	if isConnectInProgress(err) {
		return func(ctx context.Context) error { return k.waitConnected(ctx, fd) }, nil
	}
	err = k.connectResult(fd, err)
	_ = syscall.Close(fd) // no data was written
	return nil, err
}

func isConnectInProgress(err error) bool {
	return errors.Is(err, syscall.EINPROGRESS) || errors.Is(err, syscall.EALREADY) || errors.Is(err, syscall.EINTR)
}

// connectResult converts the result of connect(2) to the error that the dialer would return.
func (k *tcpConnector) connectResult(fd int, err error) error {
	switch {
	case errors.Is(err, syscall.EADDRNOTAVAIL), err == nil && k.isSelfConnect(fd):
		return errUseDialer // the dialer tries again with another local port
	case err == nil:
		return nil
	}
	return k.dialError(os.NewSyscallError("connect", err))
}

// isSelfConnect reports whether the kernel chose the destination port as the local port. Without a listener, the socket
// then connects to itself.
func (k *tcpConnector) isSelfConnect(fd int) bool {
	local, err := syscall.Getsockname(fd)
	switch local := local.(type) {
	case *syscall.SockaddrInet4:
		return local.Port == k.port
	case *syscall.SockaddrInet6:
		return local.Port == k.port
	}
	return err != nil
}

func (k *tcpConnector) dialError(err error) error {
	return &net.OpError{Op: "dial", Net: "tcp", Addr: k.addr, Err: err}
}

// waitConnected waits until the connection is open or ctx is done, and closes it. A repeated connect call returns the
// state of the connection without starting a new one.
func (k *tcpConnector) waitConnected(ctx context.Context, fd int) error {
	f := os.NewFile(uintptr(fd), "tcp") // the poller watches it, because it is non-blocking
	defer f.Close()
	conn, err := f.SyscallConn()
	if err != nil {
		return k.dialError(err)
	}
	if deadline, ok := ctx.Deadline(); ok {
		if err := f.SetWriteDeadline(deadline); err != nil {
			return k.dialError(err)
		}
	}
	stop := context.AfterFunc(ctx, func() { _ = f.SetWriteDeadline(time.Unix(1, 0)) }) // unblocks conn.Write
	defer stop()
	var result error
	err = conn.Write(func(fd uintptr) bool {
		err := syscall.Connect(int(fd), k.sockaddr)
		if isConnectInProgress(err) {
			return false
		}
		result = k.connectResult(int(fd), err)
		return true
	})
	switch {
	case err == nil:
		return result
	case errors.Is(ctx.Err(), context.Canceled):
		return k.dialError(errCanceled)
	}
	return k.dialError(errTimeout)
}

// Errors with the same messages as the dialer's.
var (
	errTimeout  = os.ErrDeadlineExceeded
	errCanceled = errors.New("operation was canceled")
)
