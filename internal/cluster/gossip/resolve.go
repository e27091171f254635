package gossip

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// lookupTimeout limits the name resolution of one address.
const lookupTimeout = 5 * time.Second

// LookupIP resolves a host name to its addresses.
type LookupIP func(ctx context.Context, host string) ([]netip.Addr, error)

// resolver resolves the addresses to join.
type resolver struct {
	members *membership
	lookup  LookupIP
	port    int // port of addresses without one; 0 is the port of this agent
}

// joinTarget is one resolved address.
type joinTarget struct {
	given string // the address before its resolution
	addr  netip.AddrPort
}

// String returns both addresses if they differ.
func (t joinTarget) String() string {
	if s := t.addr.String(); s != t.given && t.addr.Addr().String() != t.given {
		return t.given + " (" + s + ")"
	}
	return t.addr.String()
}

// resolveTargets returns each address once, without those of this agent. The report has whether there
// were any, and the names that could not be resolved.
func (r *resolver) resolveTargets(ctx context.Context, addrs []string) ([]joinTarget, joinReport) {
	var (
		wg       sync.WaitGroup
		resolved = make([][]netip.AddrPort, len(addrs))
		errs     = make([]error, len(addrs))
	)
	for i, a := range addrs {
		wg.Go(func() { resolved[i], errs[i] = r.resolveAddress(ctx, a) })
	}
	wg.Wait()
	var (
		report  joinReport
		targets []joinTarget
		seen    = make(map[netip.AddrPort]bool)
		local   = r.ownGossipAddrs()
	)
	for i, given := range addrs {
		if errs[i] != nil {
			report.failures = append(report.failures, AddressError{Addr: given, Err: errs[i]})
		}
		for _, ap := range resolved[i] {
			switch {
			case slices.Contains(local, ap):
				report.self = true
			case !seen[ap]:
				seen[ap] = true
				targets = append(targets, joinTarget{given: given, addr: ap})
			}
		}
	}
	return targets, report
}

func (r *resolver) resolveAddress(ctx context.Context, given string) ([]netip.AddrPort, error) {
	host, port, err := netutil.SplitHostPort(strings.TrimSpace(given), r.defaultPort())
	if err != nil {
		return nil, err
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.AddrPort{netip.AddrPortFrom(ip.Unmap(), port)}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	lookup := r.lookup
	if lookup == nil {
		lookup = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		}
	}
	ips, err := lookup(ctx, host)
	if err != nil {
		return nil, fmt.Errorf("resolve name: %w", err)
	}
	aps := make([]netip.AddrPort, len(ips))
	for i, ip := range ips {
		aps[i] = netip.AddrPortFrom(ip.Unmap(), port)
	}
	return aps, nil
}

// defaultPort returns the port of addresses without one.
func (r *resolver) defaultPort() uint16 {
	if r.port != 0 {
		return uint16(r.port)
	}
	return r.members.localMember().Port
}

// ownGossipAddrs returns the addresses at which this agent would reach itself.
func (r *resolver) ownGossipAddrs() []netip.AddrPort {
	s := r.members.session.Load()
	if s == nil {
		return nil
	}
	local := s.transport.Addresses()
	me := r.members.localMember()
	if ip, err := netip.ParseAddr(me.Addr); err == nil {
		local = append(local, netip.AddrPortFrom(ip.Unmap(), me.Port))
	}
	return local
}
