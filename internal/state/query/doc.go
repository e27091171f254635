// Package query executes reads: it enforces each read's consistency mode and implements the blocking query loop for all
// resources.
//
// It is independent of resources and transports. The modes guarantee:
//
//   - Default (and Consistent): linearizable. The result includes every write acknowledged anywhere
//     in the cluster before the read began. Any server can serve it from local state, after it has
//     confirmed with a quorum up to which index it must have applied the log.
//   - Stale: this server's current state, immediately. It never goes backwards on the same
//     server. If the state is incomplete, because the server is starting or catching up for the
//     first time, the read fails: otherwise the server would report that an object does not exist
//     although other servers have it.
//
// A blocking read confirms freshness once, at its start; after that the local state only moves forward. Its watch
// channels come from the snapshot that was read, so no change is missed. It is interrupted if the server stays without
// a leader; see [Engine.WatchLeader].
//
// Source: the public documentation of blocking queries and consistency modes.
package query
