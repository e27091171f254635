package dnswire

import (
	"bytes"
	"encoding/binary"

	"github.com/miekg/dns"
)

const headerBytes = 12

// Query is a parsed query. Its slices refer to the message that it was parsed from.
type Query struct {
	ID               uint16
	Opcode           uint8
	RecursionDesired bool
	Rcode            int    // not success if the query cannot be answered
	Question         []byte // question section: name, type and class
	Name             []byte // name in Question, in wire format
	Type             uint16

	EDNS     bool // the query has an OPT record, RFC 6891; the fields below are its content
	UDPSize  uint16
	DNSSECOK bool
	Subnet   []byte // data of the client-subnet option, RFC 7871, or nil
	// SubnetScope means that the response depends on the subnet.
	SubnetScope bool
}

// ParseQuery parses a message. It returns false if the message must not be answered at all, because
// it is a response or shorter than a header. The result refers to msg.
func ParseQuery(msg []byte) (q Query, ok bool) {
	if len(msg) < headerBytes || msg[2]&0x80 != 0 {
		return Query{}, false
	}
	q.ID = binary.BigEndian.Uint16(msg)
	q.Opcode = msg[2] >> 3 & 0xf
	q.RecursionDesired = msg[2]&1 != 0
	count := func(i int) int { return int(binary.BigEndian.Uint16(msg[4+2*i:])) }
	if q.Opcode != dns.OpcodeQuery {
		q.Rcode = dns.RcodeNotImplemented
		return q, true
	}
	q.Rcode = dns.RcodeFormatError
	// No valid query has more records; the limits bound the work below.
	if count(0) != 1 || count(1) > 1 || count(2) > 1 || count(3) > 2 {
		return q, true
	}
	end, ok := q.parseQuestion(msg)
	if !ok {
		return q, true
	}
	for i := range count(1) + count(2) + count(3) {
		if end, ok = q.parseRecord(msg, end, i >= count(1)+count(2)); !ok {
			return q, true
		}
	}
	if q.Rcode == dns.RcodeFormatError {
		q.Rcode = dns.RcodeSuccess
	}
	return q, true
}

// parseQuestion parses the question section and returns its end.
func (q *Query) parseQuestion(msg []byte) (int, bool) {
	end, ok := skipName(msg, headerBytes, false)
	if !ok || end+4 > len(msg) {
		return 0, false
	}
	q.Name, q.Question = msg[headerBytes:end], msg[headerBytes:end+4]
	q.Type = binary.BigEndian.Uint16(msg[end:])
	return end + 4, true
}

// parseRecord parses one record; only OPT is used.
func (q *Query) parseRecord(msg []byte, offset int, inAdditional bool) (int, bool) {
	start := offset
	offset, ok := skipName(msg, offset, true)
	if !ok || offset+10 > len(msg) {
		return 0, false
	}
	rtype, class := binary.BigEndian.Uint16(msg[offset:]), binary.BigEndian.Uint16(msg[offset+2:])
	ttl, size := binary.BigEndian.Uint32(msg[offset+4:]), int(binary.BigEndian.Uint16(msg[offset+8:]))
	data := offset + 10
	if data+size > len(msg) {
		return 0, false
	}
	if rtype != dns.TypeOPT {
		return data + size, true
	}
	if !inAdditional || q.EDNS || msg[start] != 0 {
		return 0, false
	}
	q.EDNS, q.UDPSize, q.DNSSECOK = true, class, ttl&(1<<15) != 0
	if version := ttl >> 16 & 0xff; version != 0 {
		q.Rcode = dns.RcodeBadVers
	}
	return data + size, q.parseEDNSOptions(msg[data : data+size])
}

// parseEDNSOptions parses the options of OPT.
func (q *Query) parseEDNSOptions(b []byte) bool {
	for len(b) > 0 {
		if len(b) < 4 || int(binary.BigEndian.Uint16(b[2:])) > len(b)-4 {
			return false
		}
		code, n := binary.BigEndian.Uint16(b), int(binary.BigEndian.Uint16(b[2:]))
		if code == dns.EDNS0SUBNET {
			if n < 4 || n > 4+16 {
				return false
			}
			q.Subnet = b[4 : 4+n]
		}
		b = b[4+n:]
	}
	return true
}

// PackForRecursor encodes the query for another server. Its first two bytes, the ID, are zero: the caller sets them for
// each server.
func (q *Query) PackForRecursor() []byte {
	b := make([]byte, headerBytes, headerBytes+len(q.Question)+64)
	if q.RecursionDesired {
		b[2] = 1
	}
	b[5] = 1
	b = append(b, q.Question...)
	if !q.EDNS {
		return b
	}
	b[11] = 1
	return q.appendOPT(b, dns.RcodeSuccess)
}

// appendOPT appends the OPT record for a message with this response code. It repeats the client's
// subnet, with scope 0 if the response is valid for all clients.
func (q *Query) appendOPT(to []byte, rcode int) []byte {
	to = append(to, 0)
	to = binary.BigEndian.AppendUint16(to, dns.TypeOPT)
	to = binary.BigEndian.AppendUint16(to, q.UDPSize)
	ttl := uint32(rcode>>4) << 24
	if q.DNSSECOK {
		ttl |= 1 << 15
	}
	to = binary.BigEndian.AppendUint32(to, ttl)
	if q.Subnet == nil {
		return append(to, 0, 0)
	}
	n := uint16(len(q.Subnet))
	to = binary.BigEndian.AppendUint16(to, n+4)
	to = binary.BigEndian.AppendUint16(to, dns.EDNS0SUBNET)
	to = binary.BigEndian.AppendUint16(to, n)
	to = append(to, q.Subnet...)
	scope := byte(0)
	if q.SubnetScope {
		scope = q.Subnet[2]
	}
	to[len(to)-int(n)+3] = scope
	return to
}

// QuestionKey returns the question section of an encoded query in lower case. Identical queries to recursors have the
// same key.
func QuestionKey(query []byte) string { return string(bytes.ToLower(query[headerBytes:])) }

// IsResponse reports whether msg is a response to the encoded query.
func IsResponse(msg, query []byte) bool {
	end, ok := skipName(query, headerBytes, false)
	if !ok || len(msg) < end+4 {
		return false
	}
	return msg[2]&0x80 != 0 && bytes.Equal(msg[:2], query[:2]) && msg[4] == 0 && msg[5] == 1 &&
		bytes.EqualFold(msg[headerBytes:end+4], query[headerBytes:end+4])
}

// Truncate returns the response without records and with TC set. It modifies msg.
func Truncate(msg []byte) []byte {
	end, _ := skipName(msg, headerBytes, false) // IsResponse has checked the name
	msg = msg[:end+4]
	msg[2] |= 1 << 1
	clear(msg[6:headerBytes])
	return msg
}

// RewriteForClient modifies a recursor's response in place so that it answers the query with the given ID.
func RewriteForClient(msg []byte, id uint16) {
	binary.BigEndian.PutUint16(msg, id)
	msg[3] |= 1 << 7 // recursion is available
}
