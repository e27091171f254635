package dnswire

import (
	"encoding/binary"
	"net/netip"

	"github.com/miekg/dns"
)

// Name refers to a name in a Message. It is valid until the next Reset.
type Name int32

// Root is the empty name.
const Root Name = -1

// nameEntry consists of labels and a reference to the name that follows them.
type nameEntry struct {
	off, size    int32 // position of the labels in the message's arena
	suffix       Name
	packedOffset int32 // offset in the packed message; 0 if not written yet
}

// Text refers to the data of a TXT record in a Message.
type Text struct{ off, size int32 }

// Record is a resource record of class IN. Its type determines which fields are used.
type Record struct {
	Owner        Name
	Target       Name // CNAME, NS, PTR and SRV
	Type         uint16
	Port, Weight uint16 // SRV
	TTL          uint32
	IP           netip.Addr // A and AAAA
	Text         Text       // TXT
	// AnswerIndex is the index of the answer that a record in the additional section belongs to. Both are
	// omitted together.
	AnswerIndex int32
}

// SOA is the data of SOA records: a serial number, and times in seconds.
type SOA struct{ Serial, Refresh, Retry, Expire, MinTTL uint32 }

// Message is a response under construction. Call Reset, add names and records, then call Pack.
// It may be reused, but not concurrently.
type Message struct {
	Rcode              int
	Authoritative      bool
	RecursionAvailable bool
	// Uncompressed disables compression pointers.
	Uncompressed bool
	// Incomplete means that records are missing. Pack sets it when it omits answers.
	Incomplete bool
	// ReportIncomplete sets the TC flag of incomplete messages.
	ReportIncomplete bool
	// Zone is the zone of the response; names in SOA records end with it.
	Zone Name
	SOA  SOA
	// Question is the name in the query, or Root if no record refers to it.
	Question Name

	Answer, Authority, Additional []Record

	names []nameEntry
	arena []byte // labels and TXT data
	out   []byte
}

// Reset removes all content and keeps the buffers.
func (m *Message) Reset() {
	*m = Message{
		Zone: Root, Question: Root, Answer: m.Answer[:0], Authority: m.Authority[:0], Additional: m.Additional[:0],
		names: m.names[:0], arena: m.arena[:0], out: m.out[:0],
	}
}

// ClearRecords removes all records.
func (m *Message) ClearRecords() {
	m.Answer, m.Authority, m.Additional = m.Answer[:0], m.Authority[:0], m.Additional[:0]
}

// AddName adds a name given as text before suffix. It returns false if the name is not valid in
// DNS.
func (m *Message) AddName(text string, suffix Name) (Name, bool) {
	off := len(m.arena)
	arena, ok := AppendLabels(m.arena, text)
	m.arena = arena
	if !ok || len(arena)-off+m.nameSize(suffix) > MaxNameBytes {
		m.arena = m.arena[:off]
		return Root, false
	}
	return m.commitName(off, suffix), true
}

// AddLabels adds a name whose labels are in wire format, without the root, before suffix.
func (m *Message) AddLabels(wire []byte, suffix Name) Name {
	off := len(m.arena)
	m.arena = append(m.arena, wire...)
	return m.commitName(off, suffix)
}

// commitName adds a name whose labels are in the arena from off.
func (m *Message) commitName(off int, suffix Name) Name {
	m.names = append(m.names, nameEntry{off: int32(off), size: int32(len(m.arena) - off), suffix: suffix}) // the arena has a few kilobytes
	return Name(len(m.names) - 1)
}

// nameSize returns the length of a name in wire format without compression.
func (m *Message) nameSize(r Name) int {
	n := 1
	for ; r != Root; r = m.names[r].suffix {
		n += int(m.names[r].size)
	}
	return n
}

// SameLabels reports whether two names with the same suffix are equal.
func (m *Message) SameLabels(a, b Name) bool {
	na, nb := m.names[a], m.names[b]
	return na.suffix == nb.suffix && string(m.arena[na.off:na.off+na.size]) == string(m.arena[nb.off:nb.off+nb.size])
}

// AddText copies the data of a TXT record.
func (m *Message) AddText(b []byte) Text {
	off := len(m.arena)
	m.arena = append(m.arena, b...)
	return Text{int32(off), int32(len(b))} // the arena has a few kilobytes
}

// Pack encodes the message as the response to q, in at most limit bytes; only the question and the
// OPT record may exceed them. If it does not fit, Pack omits the authority section first, then
// answers from the end, together with their additional records. The result is valid until the next
// Pack or Reset.
func (m *Message) Pack(q *Query, limit int) []byte {
	all := len(m.Answer)
	if m.writeMessage(q, all, len(m.Additional), true); len(m.out) <= limit {
		return m.out
	}
	if m.writeMessage(q, all, len(m.Additional), false); len(m.out) <= limit {
		return m.out
	}
	m.Incomplete = true
	const minRecordBytes = 12 // minimum size of a record whose name is compressed
	answers := largestThatFits(min(all, limit/minRecordBytes), func(k int) bool {
		m.writeMessage(q, k, len(m.Additional), false)
		return len(m.out) <= limit
	})
	if answers == 0 && all > 0 { // an answer is more important than its additional records
		m.writeMessage(q, 1, 0, false)
		if len(m.out) <= limit {
			answers = 1
		}
	}
	extra := largestThatFits(min(len(m.Additional), limit/minRecordBytes), func(k int) bool {
		m.writeMessage(q, answers, k, false)
		return len(m.out) <= limit
	})
	m.writeMessage(q, answers, extra, false)
	return m.out
}

// largestThatFits returns the largest k up to n for which fits returns true; fits must be monotonic, and
// true for 0.
func largestThatFits(n int, fits func(k int) bool) int {
	low := 0
	for low < n {
		if mid := (low + n + 1) / 2; fits(mid) {
			low = mid
		} else {
			n = mid - 1
		}
	}
	return low
}

// writeMessage encodes the message with the given number of answers, and those of the first additional
// records that belong to them.
func (m *Message) writeMessage(q *Query, answerCount, additionalCount int, withAuthority bool) {
	for i := range m.names {
		m.names[i].packedOffset = 0
	}
	m.writeHeaderAndQuestion(q)
	if m.Question != Root {
		m.names[m.Question].packedOffset = headerBytes
		if suffix := m.names[m.Question].suffix; suffix != Root {
			m.names[suffix].packedOffset = headerBytes + m.names[m.Question].size
		}
	}
	for i := range m.Answer[:answerCount] {
		m.writeRecord(&m.Answer[i])
	}
	m.setSectionCount(6, answerCount)
	if withAuthority {
		for i := range m.Authority {
			m.writeRecord(&m.Authority[i])
		}
		m.setSectionCount(8, len(m.Authority))
	}
	n := 0
	for i := range m.Additional[:additionalCount] {
		if r := &m.Additional[i]; int(r.AnswerIndex) < max(answerCount, 1) {
			m.writeRecord(r)
			n++
		}
	}
	if q.EDNS {
		m.out = q.appendOPT(m.out, m.Rcode)
		n++
	}
	m.setSectionCount(10, n)
}

func (m *Message) setSectionCount(offset, n int) {
	binary.BigEndian.PutUint16(m.out[offset:], uint16(n))
}

// writeHeaderAndQuestion writes the header and the question.
func (m *Message) writeHeaderAndQuestion(q *Query) {
	flags := uint16(1)<<15 | uint16(q.Opcode)<<11 | uint16(m.Rcode&0xf)
	if m.Authoritative {
		flags |= 1 << 10
	}
	if m.Incomplete && m.ReportIncomplete {
		flags |= 1 << 9
	}
	if q.RecursionDesired {
		flags |= 1 << 8
	}
	if m.RecursionAvailable {
		flags |= 1 << 7
	}
	m.out = binary.BigEndian.AppendUint16(m.out[:0], q.ID)
	m.out = binary.BigEndian.AppendUint16(m.out, flags)
	m.out = append(m.out, 0, 0, 0, 0, 0, 0, 0, 0)
	if len(q.Question) > 0 {
		m.setSectionCount(4, 1)
		m.out = append(m.out, q.Question...)
	}
}

// writeRecord writes one record.
func (m *Message) writeRecord(r *Record) {
	m.writeName(r.Owner, true)
	m.out = binary.BigEndian.AppendUint16(m.out, r.Type)
	m.out = binary.BigEndian.AppendUint16(m.out, dns.ClassINET)
	m.out = binary.BigEndian.AppendUint32(m.out, r.TTL)
	at := len(m.out)
	m.out = append(m.out, 0, 0)
	switch r.Type {
	case dns.TypeA:
		ip := r.IP.As4()
		m.out = append(m.out, ip[:]...)
	case dns.TypeAAAA:
		ip := r.IP.As16()
		m.out = append(m.out, ip[:]...)
	case dns.TypeSRV:
		m.out = binary.BigEndian.AppendUint16(m.out, 1)
		m.out = binary.BigEndian.AppendUint16(m.out, r.Weight)
		m.out = binary.BigEndian.AppendUint16(m.out, r.Port)
		m.writeName(r.Target, false) // RFC 2782: the target must not be compressed
	case dns.TypeTXT:
		m.writeTXTData(m.arena[r.Text.off : r.Text.off+r.Text.size])
	case dns.TypeSOA:
		m.writeSOAData()
	default: // CNAME, NS, PTR
		m.writeName(r.Target, true)
	}
	binary.BigEndian.PutUint16(m.out[at:], uint16(len(m.out)-at-2))
}

// writeName writes a name, ending with a compression pointer if its suffix was already written.
func (m *Message) writeName(r Name, compress bool) {
	for r != Root {
		n := &m.names[r]
		if n.packedOffset != 0 && compress && !m.Uncompressed {
			m.out = binary.BigEndian.AppendUint16(m.out, 0xc000|uint16(n.packedOffset))
			return
		}
		if n.packedOffset == 0 && len(m.out) < 1<<14 && n.size > 0 {
			n.packedOffset = int32(len(m.out))
		}
		m.out = append(m.out, m.arena[n.off:n.off+n.size]...)
		r = n.suffix
	}
	m.out = append(m.out, 0)
}

// writeTXTData writes the data of a TXT record as strings of at most 255 bytes.
func (m *Message) writeTXTData(b []byte) {
	for {
		n := min(len(b), 255)
		m.out = append(append(m.out, byte(n)), b[:n]...)
		if b = b[n:]; len(b) == 0 {
			return
		}
	}
}

func (m *Message) writeSOAData() {
	m.writeSOAName("ns")
	m.writeSOAName("hostmaster")
	for _, v := range [...]uint32{m.SOA.Serial, m.SOA.Refresh, m.SOA.Retry, m.SOA.Expire, m.SOA.MinTTL} {
		m.out = binary.BigEndian.AppendUint32(m.out, v)
	}
}

// writeSOAName writes a name that consists of one label and the zone.
func (m *Message) writeSOAName(label string) {
	m.out = append(append(m.out, byte(len(label))), label...)
	m.writeName(m.Zone, true)
}
