// Package query performs reads: it ensures the freshness that the mode of a read requires, and
// implements the blocking loop for the reads of all nouns.
//
// It does not know nouns or transports. The contract of the modes:
//
//   - Default (and Consistent): linearizable. The result includes every write acknowledged anywhere
//     in the cluster before the read began. Any server can answer from its own state, after it has
//     confirmed with a quorum up to which index it must have applied the log.
//   - Stale: the current state of this server, immediately. It never goes backwards on the same
//     server. If the server's state is incomplete, because it is starting or catching up for the
//     first time, the read fails: otherwise the server would report that an object does not exist
//     although other servers have it.
//
// A blocking read confirms freshness once, at its start; after that the local state only moves
// forward. Its watch channels come from the snapshot that was read, so no change is missed. It
// ends if the server stays without a leader; see [Engine.WatchLeader].
//
// Source: the public documentation of blocking queries and consistency modes.
package query
