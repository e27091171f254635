package netutil

import (
	"errors"

	"golang.org/x/sys/windows"
)

// IsConnRefused reports whether err, from a dialer, means that no process listens on the port.
func IsConnRefused(err error) bool { return errors.Is(err, windows.WSAECONNREFUSED) }
