package agentproc

import (
	"errors"
	"syscall"
)

// reservePort is the port that marks a block as reserved. Any would do: no agent gets
// the address.
const reservePort = 8500

// reserveBlock binds a socket to the first address of a block, and reports false if another process or allocator has
// done so. The socket is never closed, so the kernel releases the reservation when the process exits.
func reserveBlock(addr [4]byte) bool {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	if err != nil {
		return true // the agents will report what is wrong
	}
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Port: reservePort, Addr: addr}); err != nil {
		_ = syscall.Close(fd) // it was never used
		return !errors.Is(err, syscall.EADDRINUSE)
	}
	return true
}
