package transport

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"syscall"

	"github.com/hashicorp/memberlist"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// socketCarrier is memberlist's UDP and TCP transport, with a dial that honors its context.
type socketCarrier struct {
	*memberlist.NetTransport
}

func listenSockets(cfg Config) (Carrier, error) {
	t, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{
		BindAddrs:    []string{cfg.BindAddr},
		BindPort:     cfg.BindPort,
		Logger:       cfg.LibraryLog,
		MetricLabels: cfg.MetricLabels,
	})
	if err != nil {
		return nil, explainListenError(cfg, err)
	}
	return socketCarrier{t}, nil
}

// explainListenError returns why the transport cannot listen and what to do. memberlist does not wrap
// the cause, so this function tries to listen again to find it.
func explainListenError(cfg Config, err error) error {
	addr := net.JoinHostPort(cfg.BindAddr, strconv.Itoa(cfg.BindPort))
	cause := probePortAvailable(addr)
	switch {
	case errors.Is(cause, syscall.EADDRINUSE):
		return failure.Newf(failure.Invalid, "gossip address %s is in use%s; stop the other process, or change `bind_addr` or `%s`", addr, cmp.Or(netutil.DescribePortOwner("tcp", addr), netutil.DescribePortOwner("udp", addr)), cfg.PortKey)
	case errors.Is(cause, syscall.EADDRNOTAVAIL):
		return failure.Newf(failure.Invalid, "gossip address %s does not belong to this host; check `bind_addr`", addr)
	default:
		return fmt.Errorf("listen on gossip address %s: %w", addr, err)
	}
}

func probePortAvailable(addr string) error {
	tcp, err := net.Listen("tcp", addr)
	if err != nil {
		return err
	}
	udp, err := net.ListenPacket("udp", addr)
	if err != nil {
		return errors.Join(err, tcp.Close())
	}
	return errors.Join(tcp.Close(), udp.Close())
}

// DialContext implements Carrier.
func (socketCarrier) DialContext(ctx context.Context, addr string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", addr)
}

// localAddresses returns bindAddr with the port of the sockets. An unspecified address such as 0.0.0.0
// also stands for those of all interfaces.
func (s socketCarrier) localAddresses(bindAddr string) []netip.AddrPort {
	port := uint16(s.GetAutoBindPort())
	var all []netip.AddrPort
	bind, err := netip.ParseAddr(bindAddr)
	if err == nil {
		all = append(all, netip.AddrPortFrom(bind.Unmap(), port))
	}
	if !bind.IsUnspecified() {
		return all
	}
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return all // a join of this agent itself does no harm, and is noticed afterwards
	}
	for _, a := range addrs {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			all = append(all, netip.AddrPortFrom(prefix.Addr().Unmap(), port))
		}
	}
	return all
}
