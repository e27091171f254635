// Package raftlog stores a Raft server's log, term and vote on disk, and detects corruption.
//
// The log uses raft-wal, which fsyncs every batch but does not verify what it reads, and mistakes a corrupt tail for a
// torn write. This package adds:
//
//   - a checksum for each entry, over its index, term, type and data, verified on every read;
//   - one checksummed file for the segment list, the current term and the vote, instead of a bolt
//     database;
//   - a high-water mark with the last index and the current term, written after each append without
//     an fsync. If the log is shorter than its mark, it has lost acknowledged entries, and Check fails.
//
// Package consensus decides how to continue with a corrupt log. Its DESIGN.md describes the file formats.
package raftlog
