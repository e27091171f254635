//go:build !linux

package chaos

import "time"

// NewWAN works only on Linux.
func NewWAN(sites, servers int, delay time.Duration) (WAN, error) { return nil, ErrNoIsolation }
