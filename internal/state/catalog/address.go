package catalog

import (
	"net/netip"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// NodesWithIP returns the nodes whose address is ip in any notation, sorted by name. It reads no other nodes.
func NodesWithIP(tx *store.Txn, ip netip.Addr) ([]*Node, error) {
	return listRowsWithValue(tx, TableNodes, byIP, ipIndexValue(ip), CompareNodes)
}

// ServicesWithIP returns the instances whose own address is ip in any notation, sorted by node. It reads no other
// instances.
func ServicesWithIP(tx *store.Txn, ip netip.Addr) ([]*Service, error) {
	return listRowsWithValue(tx, TableServices, byIP, ipIndexValue(ip), CompareServices)
}

// ipIndexValue returns the value of ip in the index byIP. It ignores the zone, and whether an IPv4 address is mapped.
func ipIndexValue(ip netip.Addr) string {
	raw := ip.As16()
	return string(raw[:])
}

// ipIndexValues returns the values of an address in the index byIP: none for a host name.
func ipIndexValues(address string) []string {
	if address == "" {
		return nil
	}
	ip, err := netip.ParseAddr(address)
	if err != nil {
		return nil
	}
	return []string{ipIndexValue(ip)}
}
