package netutil

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// DescribePortOwner returns the name and PID of the process that is bound to address (IP:PORT), as in " (ctl, pid
// 4711)", or "". network is tcp or udp.
//
// It reads /proc, so it finds nothing on systems without it, and other users' processes only as root.
func DescribePortOwner(network, address string) string {
	want, err := netip.ParseAddrPort(address)
	if strings.HasPrefix(address, ":") {
		want, err = netip.ParseAddrPort("0.0.0.0" + address)
	}
	if err != nil {
		return ""
	}
	var sockets []string
	for _, family := range []string{"", "6"} {
		table, err := os.ReadFile("/proc/net/" + network + family)
		if err == nil {
			sockets = append(sockets, conflictingSockets(table, want)...)
		}
	}
	if len(sockets) == 0 {
		return ""
	}
	files, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is valid
	for _, f := range files {
		if target, err := os.Readlink(f); err != nil || !slices.Contains(sockets, target) {
			continue
		}
		process := filepath.Dir(filepath.Dir(f))
		if name, err := os.ReadFile(filepath.Join(process, "comm")); err == nil {
			return fmt.Sprintf(" (%s, pid %s)", bytes.TrimSpace(name), filepath.Base(process))
		}
	}
	return ""
}

// conflictingSockets returns the sockets in table, named as in the /proc/PID/fd links, that are bound to want's port
// and to its address, or where either address is a wildcard.
//
// Source: proc_net_tcp in the Linux documentation.
func conflictingSockets(table []byte, want netip.AddrPort) []string {
	const (
		local  = 1
		state  = 3
		inode  = 9
		listen = "0A"
		bound  = "07" // UDP without a peer
	)
	var sockets []string
	for line := range strings.Lines(string(table)) {
		f := strings.Fields(line)
		if len(f) <= inode || f[state] != listen && f[state] != bound {
			continue
		}
		got, ok := parseProcAddr(f[local])
		if ok && got.Port() == want.Port() &&
			(got.Addr() == want.Addr().Unmap() || got.Addr().IsUnspecified() || want.Addr().IsUnspecified()) {
			sockets = append(sockets, "socket:["+f[inode]+"]")
		}
	}
	return sockets
}

// parseProcAddr parses an address such as 0100007F:1F90, whose 32-bit words are in host byte order.
func parseProcAddr(text string) (netip.AddrPort, bool) {
	ip, port, _ := strings.Cut(text, ":")
	b, err := hex.DecodeString(ip)
	n, portErr := strconv.ParseUint(port, 16, 16)
	if err != nil || portErr != nil || len(b)%4 != 0 {
		return netip.AddrPort{}, false
	}
	for i := 0; i < len(b); i += 4 {
		binary.NativeEndian.PutUint32(b[i:], binary.BigEndian.Uint32(b[i:]))
	}
	addr, ok := netip.AddrFromSlice(b)
	return netip.AddrPortFrom(addr.Unmap(), uint16(n)), ok
}
