package raftlog

import (
	"encoding/binary"
	"hash/crc32"

	"github.com/hashicorp/raft"
	"github.com/hashicorp/raft-wal/segment"

	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// MaxEntryBytes is the largest total size of Data and Extensions of an entry. raft-wal writes records of any size, but
// reads those above its own limit as corrupt. The margin covers the checksum and raft-wal's encoding of the other
// fields, which take less than 100 bytes.
const MaxEntryBytes = segment.MaxEntrySize - 1<<10

// CheckEntrySize fails with failure.TooLarge if an entry of this size could not be read back.
func CheckEntrySize(bytes int) error {
	if bytes > MaxEntryBytes {
		return failure.Newf(failure.TooLarge, "log entry of %d bytes exceeds the limit of %d", bytes, MaxEntryBytes)
	}
	return nil
}

// checksumSize is the size of the checksum in the Extensions of a stored entry.
const checksumSize = 4

// entryChecksum returns the CRC-32C of an entry. It covers the lengths of Data and Extensions, so that no
// byte can move from one to the other, and index and term, so that an entry in the wrong place is
// detected.
func entryChecksum(l *raft.Log) uint32 {
	var h [8 + 8 + 1 + 8 + 8 + 4]byte
	binary.LittleEndian.PutUint64(h[0:], l.Index)
	binary.LittleEndian.PutUint64(h[8:], l.Term)
	h[16] = byte(l.Type)
	binary.LittleEndian.PutUint64(h[17:], uint64(len(l.Data)))
	binary.LittleEndian.PutUint64(h[25:], uint64(l.AppendedAt.Unix()))
	binary.LittleEndian.PutUint32(h[33:], uint32(l.AppendedAt.Nanosecond()))
	s := crc32.Update(0, durable.CRC32CTable(), h[:])
	s = crc32.Update(s, durable.CRC32CTable(), l.Data)
	return crc32.Update(s, durable.CRC32CTable(), l.Extensions)
}

// checksummer adds checksums to copies of entries. It does not change the originals, because the leader is sending them
// to followers at the same time. It is not safe for concurrent use, because it reuses its buffers.
type checksummer struct {
	logs  []raft.Log
	ptrs  []*raft.Log
	tails []byte
}

// copyWithChecksums returns the entries with their checksums and the last entry's checksum.
// The result is valid until the next call.
func (s *checksummer) copyWithChecksums(logs []*raft.Log) ([]*raft.Log, uint32) {
	s.logs, s.ptrs, s.tails = s.logs[:0], s.ptrs[:0], s.tails[:0]
	var last uint32
	for _, l := range logs {
		last = entryChecksum(l)
		at := len(s.tails)
		s.tails = append(s.tails, l.Extensions...)
		s.tails = binary.LittleEndian.AppendUint32(s.tails, last)
		s.logs = append(s.logs, *l)
		s.logs[len(s.logs)-1].Extensions = s.tails[at:len(s.tails):len(s.tails)]
	}
	for i := range s.logs {
		s.ptrs = append(s.ptrs, &s.logs[i])
	}
	return s.ptrs, last
}

// releaseEntries removes the references to the entries' data.
func (s *checksummer) releaseEntries() { clear(s.logs) }

// verifyAndStripChecksum verifies a stored entry and removes the checksum from its Extensions. It returns the checksum
// and a description of the corruption, or "" if there is none.
func verifyAndStripChecksum(wantIndex uint64, l *raft.Log) (uint32, string) {
	n := len(l.Extensions) - checksumSize
	if n < 0 {
		return 0, "entry checksum is missing"
	}
	stored := binary.LittleEndian.Uint32(l.Extensions[n:])
	l.Extensions = l.Extensions[:n:n]
	if n == 0 {
		l.Extensions = nil
	}
	switch {
	case l.Index != wantIndex:
		return 0, "entry has the wrong index"
	case entryChecksum(l) != stored:
		return 0, "entry checksum mismatch"
	}
	return stored, ""
}
