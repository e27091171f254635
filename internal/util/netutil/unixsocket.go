package netutil

import (
	"errors"
	"fmt"
	"net"
	"os"
)

// ListenUnix listens for connections at path, in an existing directory. It replaces the socket of a process that was
// killed, and fails for any other existing file. Errors contain path.
//
// Two processes that start at the same time with the same path are not protected from each other.
func ListenUnix(path string) (net.Listener, error) {
	if err := removeStaleSocket(path); err != nil {
		return nil, err
	}
	return net.Listen("unix", path)
}

func removeStaleSocket(path string) error {
	f, err := os.Lstat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil
	case err != nil:
		return err
	case f.Mode()&os.ModeSocket == 0:
		return fmt.Errorf("%s exists and is not a socket; remove it, or choose another path", path)
	}
	c, err := net.Dial("unix", path)
	switch {
	case err == nil:
		_ = c.Close()
		return fmt.Errorf("socket %s is in use by another process; stop that process, or choose another path", path)
	case !IsConnRefused(err): // for example, it receives datagrams
		return fmt.Errorf("socket %s may be in use by another process; stop that process, or choose another path: %w", path, err)
	}
	return os.Remove(path)
}
