//go:build !linux

package bench

import "testing"

// raiseFileLimit does nothing. If the limit is too low, connecting fails.
func raiseFileLimit(*testing.T, uint64) {}
