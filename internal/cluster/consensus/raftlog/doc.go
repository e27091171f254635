// Package raftlog stores the log, the term and the vote of a Raft server on disk, and detects
// damage.
//
// The log uses raft-wal. It flushes every batch, but does not verify what it reads, and mistakes a
// damaged end for a write that a crash interrupted. This package adds:
//
//   - a checksum for each entry, over its index, term, type and data, verified on every read;
//   - one file with a checksum for the list of segments, the current term and the vote, instead of
//     a bolt database;
//   - a mark with the last index and the current term, written after each append without a flush. If
//     the log is shorter than its mark, it has lost acknowledged entries, and Check fails.
//
// Package consensus decides how to continue with a damaged log. Its DESIGN.md describes the file
// formats.
package raftlog
