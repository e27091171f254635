//go:build !windows

package netaddr

import (
	"errors"
	"syscall"
)

// Refused reports whether err, from a dialer, means that no process listens on the port.
func Refused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }
