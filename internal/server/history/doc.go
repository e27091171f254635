// Package history records the last hours of changes in a datacenter: health, services, members, the leader and the
// servers in the Raft configuration. It shows what happened before an alert.
//
// Every server keeps its own history in memory, limited by [MaxAge] and a maximum count per kind, and derives it from
// the applied log, gossip and Raft. A server that starts, or has restored a snapshot, requests the changes that it
// missed from another server. Nothing is written to disk: the history is lost when all servers are stopped at the same
// time.
//
// It is for operators, not for applications that must see every change: those use the change stream.
package history
