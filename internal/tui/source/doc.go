// Package source defines the dashboard's data and actions: the [State] of a cluster at a point in time, the [Feed] that
// provides states, and the actions that the operator can request.
//
// It does no I/O. Package watcher implements Feed for production, and tuitest for tests. Invariants:
//
//   - [Feed.Current] returns complete states, not diffs, so a missed notification has no lasting
//     effect. States and everything in them are immutable. A changed row is a new row, so equal
//     pointers mean that nothing has changed.
//   - If the connection is lost, the last state remains available, with its timestamp.
//   - Only visible data is read: see [Feed.SetInterest].
package source
