//go:build !linux

package checks

import (
	"context"
	"errors"
)

// tcpConnect does not exist on this system: the dialer opens all connections.
type tcpConnect struct{}

var errDial = errors.New("left to the dialer")

func newTCPConnect(string) *tcpConnect { return nil }

func (*tcpConnect) try() (wait func(context.Context) error, err error) { return nil, errDial }
