// Package server assembles the server role: the state, the Raft log that replicates it, the cluster port, and the
// leader tasks.
//
// The tables and commands of the resources are elsewhere. This package decides when a cluster is bootstrapped, how
// gossip membership changes update the catalog and the Raft peers, and in which order the components start and stop.
//
// Invariants:
//
//   - A cluster is bootstrapped once, by one server, and only after every server of its first
//     configuration has promised to join no other.
//   - Gossip can be wrong or late, so the state never depends on it directly: the leader compares it with
//     the state and writes the differences to the log.
//   - Gossip can be forged, so servers are taken from package roster, not from the pool. A server that
//     responds and has not reported that it left is never removed.
//   - Gossip changes only catalog nodes that belong to an agent, never external nodes.
package server
