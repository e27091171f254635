//go:build !linux

package parking

import (
	"errors"
	"syscall"
)

// poll does not exist on this system: no connection is parked.
type poll struct{}

func newPoll() (*poll, error) { return nil, errors.ErrUnsupported }

func (*poll) run(func(uint64, bool)) {}

func (*poll) watch(syscall.Conn, uint64, bool, bool) error { return errors.ErrUnsupported }

func (*poll) close() {}
