//go:build !windows

package netutil

import (
	"errors"
	"syscall"
)

// IsConnRefused reports whether err, from a dialer, means that no process listens on the port.
func IsConnRefused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }
