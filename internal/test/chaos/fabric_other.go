//go:build !linux

package chaos

import "errors"

// ErrNoIsolation is returned by a fabric that cannot isolate servers.
var ErrNoIsolation = errors.New("this network cannot isolate a server: it takes Linux, root and iproute2")

// NewFabric returns a fabric for n servers with loopback addresses.
func NewFabric(n int) (Fabric, error) { return NewLoopback(n) }
