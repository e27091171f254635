//go:build !linux

package parking

import (
	"errors"
	"syscall"
)

// poller is not supported on this system, so no connection is parked.
type poller struct{}

func newPoller() (*poller, error) { return nil, errors.ErrUnsupported }

func (*poller) run(func(uint64, bool)) {}

func (*poller) watchSocket(syscall.Conn, uint64, bool, bool) error { return errors.ErrUnsupported }

func (*poller) close() {}
