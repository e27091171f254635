// Package history keeps the last hours of a datacenter: changes of health, services, members, the
// leader and the servers in the Raft configuration. It answers "what happened before the alarm".
//
// Every server keeps its own history in memory, within the limits of [MaxAge] and of each kind, and
// derives it from the applied log, gossip and Raft. A server that starts, or has replaced its state
// by a snapshot, requests the changes that it missed from another server. Nothing is written to
// disk: the history is lost when all servers are stopped at the same time.
//
// It is for operators, not for programs that must see every change: those use the change stream.
package history
