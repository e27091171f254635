package netutil

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"text/template"

	"github.com/hashicorp/go-sockaddr"
	functions "github.com/hashicorp/go-sockaddr/template"
)

// SystemHost is the host this process runs on. Its zero value is ready to use and safe for concurrent use; every call
// rereads the interfaces.
type SystemHost struct{}

// Expand implements Host: go-sockaddr's functions, over all interfaces. The
// library's own Parse does the same, but its errors repeat the template, which
// the caller's error quotes already.
func (SystemHost) Expand(text string) (string, error) {
	interfaces, err := sockaddr.GetAllInterfaces()
	if err != nil {
		return "", fmt.Errorf("list network interfaces: %w", err)
	}
	t, err := template.New("address").Option("missingkey=error").
		Funcs(functions.SourceFuncs).Funcs(functions.SortFuncs).
		Funcs(functions.FilterFuncs).Funcs(functions.HelperFuncs).
		Parse(text)
	if err != nil {
		return "", err
	}
	var out strings.Builder
	if err := t.Execute(&out, interfaces); err != nil {
		return "", err
	}
	return out.String(), nil
}

// PrivateIPv4 implements Host.
func (SystemHost) PrivateIPv4() ([]netip.Addr, error) {
	all, err := interfaceAddrs()
	return privateIPv4OrLoopback(all), err
}

func privateIPv4OrLoopback(all []netip.Addr) []netip.Addr {
	if hasOnlyLoopback(all) {
		return []netip.Addr{netip.AddrFrom4([4]byte{127, 0, 0, 1})}
	}
	return slices.DeleteFunc(slices.Clone(all), func(a netip.Addr) bool {
		return !a.Is4() || !a.IsPrivate() && !cgnatPrefix().Contains(a)
	})
}

// PublicIPv6 implements Host.
func (SystemHost) PublicIPv6() ([]netip.Addr, error) {
	all, err := interfaceAddrs()
	return publicIPv6OrLoopback(all), err
}

func publicIPv6OrLoopback(all []netip.Addr) []netip.Addr {
	if hasOnlyLoopback(all) && slices.Contains(all, netip.IPv6Loopback()) {
		return []netip.Addr{netip.IPv6Loopback()}
	}
	return slices.DeleteFunc(slices.Clone(all), func(a netip.Addr) bool {
		return !a.Is6() || !a.IsGlobalUnicast() || a.IsPrivate()
	})
}

// hasOnlyLoopback reports whether a host with these addresses is reachable only from itself, as in a container without
// a network.
func hasOnlyLoopback(all []netip.Addr) bool {
	return !slices.ContainsFunc(all, func(a netip.Addr) bool { return !a.IsLoopback() && !a.IsLinkLocalUnicast() })
}

// cgnatPrefix is the carrier-grade NAT range of RFC 6598, which go-sockaddr
// and Consul count as private.
func cgnatPrefix() netip.Prefix { return netip.MustParsePrefix("100.64.0.0/10") }

// interfaceAddrs lists this host's addresses without duplicates.
func interfaceAddrs() ([]netip.Addr, error) {
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil, err
	}
	var list []netip.Addr
	for _, a := range all {
		n, ok := a.(*net.IPNet)
		if !ok {
			continue
		}
		ip, ok := netip.AddrFromSlice(n.IP)
		if ip = ip.Unmap(); ok && !slices.Contains(list, ip) {
			list = append(list, ip)
		}
	}
	return list, nil
}
