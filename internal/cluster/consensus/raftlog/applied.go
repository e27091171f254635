package raftlog

import "math"

// NoteApplied records that the entries up to index are committed and are about to be applied. The
// mark has this record: it costs no flush, survives the end of the process, and never exceeds the
// log on disk.
func (d *Disk) NoteApplied(index uint64) error {
	if index <= d.mark.get().Applied {
		return nil
	}
	return d.mark.set(func(m *Mark) { m.Applied = index })
}

// Applied returns the last index that NoteApplied recorded. It returns 0 if there is no record, or
// if a power cut may have lost the newest one. Call it after Check and before the first write to
// the log.
func (d *Disk) Applied() uint64 {
	m := d.mark.get()
	if last, err := d.LastIndex(); err != nil || last != m.LogIndex {
		return 0 // entries were stored after the mark was last flushed, and may have been applied
	}
	return m.Applied
}

// behind returns the difference between Index and Applied plus 1, or 0 if Applied is unknown. It
// fits the four bytes that a slot of the mark has left, and in which older versions write 0.
func (m Mark) behind() uint32 {
	distance := m.Index() - min(m.Applied, m.Index()) + 1
	if m.Applied == 0 || distance > math.MaxUint32 {
		return 0
	}
	return uint32(distance)
}

// appliedAt returns the value of Applied for a result of behind.
func (m Mark) appliedAt(behind uint32) uint64 {
	if behind == 0 || uint64(behind) > m.Index() {
		return 0
	}
	return m.Index() - uint64(behind) + 1
}

// hideApplied prepares a flush. While stored entries wait to be applied, the flushed mark must not
// contain the applied index: after a power cut it could be too low. showApplied writes the index
// again without a flush, so that it survives the end of the process. mu is held for both.
func (m *markFile) hideApplied() (applied uint64, err error) {
	if m.cur.Applied == 0 || m.cur.Applied >= m.cur.LogIndex {
		return 0, nil
	}
	applied = m.cur.Applied
	return applied, m.write(func(m *Mark) { m.Applied = 0 })
}

func (m *markFile) showApplied(applied uint64) error {
	if applied == 0 {
		return nil
	}
	return m.write(func(m *Mark) { m.Applied = applied })
}
