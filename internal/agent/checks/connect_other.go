//go:build !linux

package checks

import (
	"context"
	"errors"
)

// tcpConnector is not implemented on this OS: the dialer opens all connections.
type tcpConnector struct{}

var errUseDialer = errors.New("left to the dialer")

func newTCPConnector(string) *tcpConnector { return nil }

func (*tcpConnector) tryConnect() (wait func(context.Context) error, err error) {
	return nil, errUseDialer
}
