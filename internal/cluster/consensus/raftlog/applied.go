package raftlog

import "math"

// RecordApplied records that the entries up to index are committed and about to be applied. The record is kept in the
// mark: it costs no fsync, survives a process crash, and never exceeds the log on disk.
func (d *Disk) RecordApplied(index uint64) error {
	if index <= d.mark.get().Applied {
		return nil
	}
	return d.mark.update(func(m *Mark) { m.Applied = index })
}

// AppliedIndex returns the last index passed to RecordApplied. It returns 0 if there is no record, or if a power
// failure may have lost the latest one. Call it after Check and before the first write to the log.
func (d *Disk) AppliedIndex() uint64 {
	m := d.mark.get()
	if last, err := d.LastIndex(); err != nil || last != m.LogIndex {
		return 0 // entries were stored after the mark was last fsynced, and may have been applied
	}
	return m.Applied
}

// encodeAppliedLag returns the difference between Index and Applied plus 1, or 0 if Applied is unknown. It fits in the
// four spare bytes of a mark slot, in which older versions write 0.
func (m Mark) encodeAppliedLag() uint32 {
	distance := m.Index() - min(m.Applied, m.Index()) + 1
	if m.Applied == 0 || distance > math.MaxUint32 {
		return 0
	}
	return uint32(distance)
}

// decodeAppliedLag returns the value of Applied for a result of encodeAppliedLag.
func (m Mark) decodeAppliedLag(lag uint32) uint64 {
	if lag == 0 || uint64(lag) > m.Index() {
		return 0
	}
	return m.Index() - uint64(lag) + 1
}

// clearAppliedBeforeSync prepares for an fsync. While stored entries wait to be applied, the fsynced mark must not
// contain the applied index, because after a power failure it could be too low. rewriteAppliedAfterSync writes the
// index again without an fsync, so that it survives a process crash. mu must be held for both.
func (m *markFile) clearAppliedBeforeSync() (applied uint64, err error) {
	if m.cur.Applied == 0 || m.cur.Applied >= m.cur.LogIndex {
		return 0, nil
	}
	applied = m.cur.Applied
	return applied, m.writeSlotLocked(func(m *Mark) { m.Applied = 0 })
}

func (m *markFile) rewriteAppliedAfterSync(applied uint64) error {
	if applied == 0 {
		return nil
	}
	return m.writeSlotLocked(func(m *Mark) { m.Applied = applied })
}
