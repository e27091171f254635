package peeringapi

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/server/peerlink"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// A peer is not trusted, but this cluster's servers, proxies and applications connect to the addresses it supplies.
// This file keeps a peer from pointing them at ports that only this cluster can reach.

// Limits on a peer's addresses.
const (
	maxServers   = 64
	maxHostBytes = 255
	// lookupTimeout covers all names together. A longer timeout delays the import while a DNS server is down.
	lookupTimeout = 2 * time.Second
	// lookupInterval is how often gateway host names are resolved again.
	lookupInterval = 30 * time.Second
)

// hostLocalRanges are the ranges, besides loopback, link-local and multicast, that lead each host to itself or to the
// metadata service of its cloud.
var hostLocalRanges = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"),
	netip.MustParsePrefix("240.0.0.0/4"),        // virtual IPs of the mesh, and broadcast
	netip.MustParsePrefix("100.100.100.200/32"), // Alibaba Cloud
	netip.MustParsePrefix("168.63.129.16/32"),   // Azure
	netip.MustParsePrefix("192.0.0.192/32"),     // Oracle Cloud
	netip.MustParsePrefix("fd00:ec2::/32"),      // AWS
	netip.MustParsePrefix("fd20:ce::254/128"),   // Google Cloud
	netip.MustParsePrefix("::/96"),              // IPv4-compatible
	netip.MustParsePrefix("::ffff:0:0:0/96"),    // IPv4-translated
	netip.MustParsePrefix("2002::/16"),          // 6to4
}

// nat64 contains IPv4 addresses in its last four bytes. Source: RFC 6052.
var nat64 = netip.MustParsePrefix("64:ff9b::/96")

// canonicalIP returns the IPv4 address that an IPv6 address stands for, if there is one.
func canonicalIP(ip netip.Addr) netip.Addr {
	if nat64.Contains(ip) {
		return netip.AddrFrom4([4]byte(ip.AsSlice()[12:]))
	}
	return ip.Unmap()
}

// isHostLocalOrMetadata reports whether an address means something different on each host.
func isHostLocalOrMetadata(ip netip.Addr) bool {
	if ip.Zone() != "" {
		return true
	}
	ip = canonicalIP(ip)
	return ip.IsLoopback() || ip.IsLinkLocalUnicast() || ip.IsMulticast() ||
		slices.ContainsFunc(hostLocalRanges, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// peerAddressFilter decides which addresses a peer is allowed to supply. A nil filter allows all.
type peerAddressFilter struct {
	// ips and names are the addresses of the nodes in the catalog. Names are in lower case, without a final dot.
	ips      map[netip.Addr]bool
	names    map[string]bool
	domains  []string
	lookupIP func(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// newPeerAddressFilter returns nil if the servers have loopback addresses themselves: then all clusters are on one
// host, for a test.
func newPeerAddressFilter(a *peeringAPI) (*peerAddressFilter, error) {
	isRemote := func(host string) bool {
		ip, err := netip.ParseAddr(host)
		return err != nil || !isHostLocalOrMetadata(ip)
	}
	servers, _ := a.Servers()
	if !isRemote(a.Host) || len(servers) > 0 && !slices.ContainsFunc(servers, func(s string) bool { return isRemote(hostFromAddress(s)) }) {
		return nil, nil
	}
	tx, _ := a.DB.Read()
	nodes, _, err := catalog.Nodes(nil, tx)
	if err != nil {
		return nil, err
	}
	f := &peerAddressFilter{
		ips:      map[netip.Addr]bool{},
		names:    map[string]bool{},
		lookupIP: a.LookupIP,
	}
	for _, domain := range append([]string{"localhost", "localdomain", "metadata.google.internal"}, a.Domains...) {
		f.domains = append(f.domains, "."+canonicalDNSName(domain))
	}
	f.denyOwnClusterHost(a.Host)
	for _, n := range nodes {
		f.denyOwnClusterHost(n.Address)
		for _, address := range n.TaggedAddresses {
			f.denyOwnClusterHost(address)
		}
	}
	return f, nil
}

func (f *peerAddressFilter) denyOwnClusterHost(host string) {
	if ip, err := netip.ParseAddr(host); err == nil {
		f.ips[canonicalIP(ip)] = true
	} else {
		f.names[canonicalDNSName(host)] = true
	}
}

func canonicalDNSName(name string) string { return strings.TrimSuffix(strings.ToLower(name), ".") }

func hostFromAddress(address string) string {
	host, _, _ := net.SplitHostPort(address) // "" if it is invalid
	return host
}

func (f *peerAddressFilter) rejectsIP(ip netip.Addr) bool {
	return f != nil && (isHostLocalOrMetadata(ip) || f.ips[canonicalIP(ip)])
}

// rejectsHostWithoutLookup reports whether a host must not be passed on, as far as that is known without resolving it.
func (f *peerAddressFilter) rejectsHostWithoutLookup(host string) bool {
	if f == nil {
		return false
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return f.rejectsIP(ip)
	}
	name := canonicalDNSName(host)
	dot := strings.LastIndexByte(name, '.')
	// Names without a dot come from /etc/hosts or a search domain. A last label that does not begin with a letter is
	// another spelling of an IP address, such as 127.1 or 0x7f.0x1.
	if dot < 0 || dot == len(name)-1 || name[dot+1] < 'a' || len(name) > maxHostBytes || f.names[name] {
		return true
	}
	return strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-_.") != "" ||
		slices.ContainsFunc(f.domains, func(domain string) bool { return strings.HasSuffix("."+name, domain) })
}

// lookupHost returns the IP addresses of a host, sorted. It fails if there are none.
func (f *peerAddressFilter) lookupHost(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip.Unmap()}, nil
	}
	ips, err := f.lookupIP(ctx, "ip", host)
	for i := range ips {
		ips[i] = ips[i].Unmap()
	}
	slices.SortFunc(ips, netip.Addr.Compare)
	return ips, err
}

// resolvedHosts contains the IP addresses of hosts.
type resolvedHosts map[string][]netip.Addr

// resolveAllowedHosts returns the addresses of the hosts that resolve, and only to allowed addresses. If a lookup fails
// temporarily, the addresses in last are used. Callers pass on these addresses and never the names, which the peer
// could make resolve to others later.
func (f *peerAddressFilter) resolveAllowedHosts(ctx context.Context, hosts []string, last resolvedHosts) resolvedHosts {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	results := make([][]netip.Addr, len(hosts))
	var lookups sync.WaitGroup
	for i, host := range hosts {
		lookups.Go(func() {
			var err error
			results[i], err = f.lookupHost(ctx, host)
			if dns, ok := errors.AsType[*net.DNSError](err); err != nil && (!ok || !dns.IsNotFound) {
				results[i] = last[host]
			}
		})
	}
	lookups.Wait()
	resolved := resolvedHosts{}
	for i, host := range hosts {
		if len(results[i]) > 0 && !slices.ContainsFunc(results[i], f.rejectsIP) {
			resolved[host] = results[i]
		}
	}
	return resolved
}

// resolveAllowedGateways returns the mesh gateways that l's peer has announced, with names resolved to IP addresses,
// and the hosts that were ignored.
func (f *peerAddressFilter) resolveAllowedGateways(ctx context.Context, l *link) (_ []peering.Gateway, ignored []string) {
	announced := l.remote.UsableGateways()
	if f == nil {
		return announced, nil
	}
	var hosts []string
	for _, g := range announced {
		hosts = append(hosts, g.Host)
	}
	l.resolved = f.resolveAllowedHosts(ctx, hosts, l.resolved)
	var allowed peering.Cluster
	for _, g := range announced {
		if l.resolved[g.Host] == nil {
			ignored = append(ignored, g.Host)
		}
		for _, ip := range l.resolved[g.Host] {
			allowed.Gateways = append(allowed.Gateways, peering.Gateway{Host: ip.String(), Port: g.Port})
		}
	}
	return allowed.UsableGateways(), ignored
}

// resolveAllowedServers is like resolveAllowedGateways, for the addresses to which mesh gateways forward connections.
func (f *peerAddressFilter) resolveAllowedServers(ctx context.Context, addresses []string) []string {
	if f == nil {
		return addresses
	}
	addresses = addresses[:min(len(addresses), maxServers)]
	var hosts []string
	for _, address := range addresses {
		hosts = append(hosts, hostFromAddress(address))
	}
	resolved, allowed := f.resolveAllowedHosts(ctx, hosts, nil), []string{}
	for _, address := range addresses {
		host, port, _ := net.SplitHostPort(address)
		for _, ip := range resolved[host] {
			allowed = append(allowed, net.JoinHostPort(ip.String(), port))
		}
	}
	return allowed
}

func containsHost(addresses []string, host string) bool {
	return slices.ContainsFunc(addresses, func(address string) bool { return hostFromAddress(address) == host })
}

// filterAnnouncedServers returns the announced servers of a peer that may replace the known ones. Names are kept,
// because their addresses can change while there is no connection; dialServer checks them.
func (f *peerAddressFilter) filterAnnouncedServers(announced, known []string) (allowed []string) {
	for _, address := range announced {
		host := hostFromAddress(address)
		ip, err := netip.ParseAddr(host)
		rejected := host == "" || len(address) > maxHostBytes || err == nil && f.rejectsIP(ip) && !containsHost(known, host)
		if !rejected && len(allowed) < maxServers {
			allowed = append(allowed, address)
		}
	}
	return allowed
}

// dialServer connects to a peer's server. Host-local addresses are never dialed. The address of a node in this cluster
// is dialed only if it comes from the token, which an operator chose to use: two clusters may share a host.
func (f *peerAddressFilter) dialServer(ctx context.Context, dial peerlink.Dialer, p *peering.Peering, address string) (net.Conn, error) {
	if f == nil {
		return dial(ctx, address)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	_, notIP := netip.ParseAddr(host)
	rejects := f.rejectsIP
	if containsHost(p.Addresses, host) && (p.Given || notIP == nil) {
		rejects = isHostLocalOrMetadata
	}
	ips, err := f.lookupHost(ctx, host)
	if err != nil {
		return nil, err
	}
	if slices.ContainsFunc(ips, rejects) {
		return nil, failure.New(failure.Invalid, "the peer address is not allowed: it belongs to a node in this cluster or is "+
			"local to this host")
	}
	var errs []error
	for _, ip := range ips {
		conn, err := dial(ctx, net.JoinHostPort(ip.String(), port))
		if err == nil {
			return conn, nil
		}
		errs = append(errs, err)
	}
	return nil, failure.Newf(failure.Unavailable, "connect: %w", errors.Join(errs...))
}

// rejectedHost replaces a node's rejected address. It never resolves (RFC 6761), whereas many clients treat "" as
// localhost.
const rejectedHost = "rejected.invalid"

// clearRejectedAddresses removes addresses from an imported instance, so that DNS and the HTTP API do not send
// applications there. The instance stays: the mesh reaches it through the gateways of its cluster.
func (f *peerAddressFilter) clearRejectedAddresses(in *peering.Instance) {
	if f == nil {
		return
	}
	if f.rejectsHostWithoutLookup(in.Node.Address) {
		in.Node.Address = rejectedHost
	}
	if f.rejectsHostWithoutLookup(in.Service.Address) {
		in.Service.Address = "" // clients fall back to the node's address
	}
	in.Service.SocketPath = ""
	maps.DeleteFunc(in.Node.TaggedAddresses, func(_, host string) bool { return f.rejectsHostWithoutLookup(host) })
	maps.DeleteFunc(in.Service.TaggedAddresses, func(_ string, a catalog.Address) bool { return f.rejectsHostWithoutLookup(a.Address) })
}
