// Package schedule plays random operations and faults on a cluster while clients read, write and lock keys, and checks
// the cluster's invariants afterward.
//
// A Site provides the cluster: in one process under fake time (package simulation) or as real processes (package
// chaos). Both play the same schedules, each without the kinds of steps that it does not support.
//
// A Schedule has at least three operations (a disk is replaced, a server is added, ...) and three faults (a process is
// killed, a link is cut, ...), which run concurrently. Then all faults are undone, and these invariants must hold:
//
//   - every server accepts writes and is a Raft peer, there are no other peers, and all but the read replicas vote;
//   - a server that only ever ran as a read replica was never a voter;
//   - no acknowledged write is lost, and the history of all clients passes the checks
//     of package workload;
//   - sessions live for their TTL and expire in time, and each lock has one holder at a time;
//   - the whole state of all servers is equal, row by row;
//   - a second cluster, which an operation may join by mistake, has only its own data.
//
// Three of four schedules also add, remove and fail read replicas. Clients use them like any other server.
//
// A schedule depends only on its seed. A correct cluster survives every step (see quorumGuard), so every violation is a
// bug in ctl or in the harness. A step that could not be performed is counted as skipped.
//
// A Recovery is a second type of schedule: it restores snapshots and rebuilds clusters in two federated datacenters and
// a peer, and checks that every replica, cache and watcher catches up. See PlayRecovery.
package schedule
