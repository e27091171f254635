// Package roster lists the servers of a gossip pool as they describe themselves over RPC.
//
// Every client host has the gossip key and can forge any member, tag or status. The RPC port is different: with
// verify_server_hostname, only a server can respond there. So gossip only proposes addresses. A [Roster] requests a
// description from each, and everything that makes decisions about servers reads the roster instead of the pool.
//
// Invariants:
//
//   - A server that responds is listed with its own name, IDs, address, tags and status, whatever gossip reports. Members
//     that claim its name or one of its IDs are left out.
//   - A server is confirmed only at the address that it advertises, so a relay on another host cannot move it.
//   - A response is not a request to join. A server that is new to the roster must also be in gossip or in the Raft
//     configuration, because an unrelated server may have taken over an address.
//   - Gossip decides only whether a server that does not respond is alive, has failed or has left.
//
// Without verify_server_hostname any host can pose as a server, and the roster only protects against outdated gossip.
// Client agents are not confirmed: their members are passed through.
//
// Source: docs/decisions/0059-confirm-servers-over-rpc.md.
package roster
