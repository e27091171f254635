package netaddr

import (
	"errors"

	"golang.org/x/sys/windows"
)

// Refused reports whether err, from a dialer, means that no process listens on the port.
func Refused(err error) bool { return errors.Is(err, windows.WSAECONNREFUSED) }
