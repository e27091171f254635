package chaos

import "net/netip"

// WAN connects the networks of several datacenters, which are numbered from 0. Packets between two
// datacenters arrive after a delay. All methods except Close are safe for concurrent use.
type WAN interface {
	// Site returns the network of a datacenter.
	Site(i int) Fabric
	// Network returns the addresses of a datacenter.
	Network(i int) netip.Prefix
	// Cut drops the packets from one network to another until Heal. The other direction stays open, and so
	// do connections within a datacenter.
	Cut(from, to netip.Prefix)
	// Heal undoes all cuts.
	Heal()
	// Close deletes all networks. The processes in them must have exited.
	Close() error
}
