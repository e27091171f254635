// Package schedule plays random operations and faults on a cluster while clients read,
// write and lock keys, and checks the promises of the cluster afterwards.
//
// A Site provides the cluster: in one process under fake time (package simulation) or
// as real processes (package chaos). Both play the same schedules, each without the
// kinds of steps that it does not support.
//
// A Schedule has at least three operations (a disk is replaced, a server is added,
// ...) and three faults (a process is killed, a link is cut, ...), which run at the
// same time. After them all faults end, and these promises must hold:
//
//   - every server accepts writes and is a voter, and there are no other voters;
//   - no acknowledged write is lost, and the history of all clients passes the checks
//     of package workload;
//   - sessions live for their TTL and end in time, and each lock has one holder at a time;
//   - the whole state of all servers is equal, row by row;
//   - a second cluster, which an operation may join by mistake, has only its own data.
//
// Rules that keep it right: a schedule depends only on its seed; a correct cluster
// survives every step (see quorum), so that every violation is a defect of the product
// or of the harness; a step that could not be done is counted as skipped.
//
// A Recovery is a second type of schedule: it restores snapshots and rebuilds clusters
// in two federated datacenters and a peer, and checks that every replica, cache and
// watcher follows. See PlayRecovery.
package schedule
