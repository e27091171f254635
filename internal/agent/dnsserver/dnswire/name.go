package dnswire

import "strings"

// MaxNameBytes is the maximum length of a name in wire format, RFC 1035 section 2.3.4.
const MaxNameBytes = 255

// AppendLabels encodes the labels of a name given as text, without the root. It returns false and
// appends nothing if the name is not valid in DNS.
func AppendLabels(to []byte, text string) ([]byte, bool) {
	start := len(to)
	text = strings.TrimSuffix(text, ".")
	for label := range strings.SplitSeq(text, ".") {
		if len(label) == 0 || len(label) > 63 {
			return to[:start], false
		}
		to = append(append(to, byte(len(label))), label...)
	}
	return to, len(to)-start < MaxNameBytes
}

// SplitLabels appends the labels of a name in wire format. They refer to wire.
func SplitLabels(to [][]byte, wire []byte) [][]byte {
	for len(wire) > 0 && wire[0] != 0 {
		n := int(wire[0])
		to = append(to, wire[1:1+n])
		wire = wire[1+n:]
	}
	return to
}

// LowerASCII converts ASCII letters to lower case, in place.
func LowerASCII(b []byte) {
	for i, c := range b {
		if 'A' <= c && c <= 'Z' {
			b[i] = c + 'a' - 'A'
		}
	}
}

// skipName returns the offset just past the name at the given offset. Pointers are only valid if data precedes them.
func skipName(msg []byte, offset int, allowPointers bool) (int, bool) {
	start := offset
	for {
		if offset >= len(msg) || offset-start >= MaxNameBytes {
			return 0, false
		}
		n := int(msg[offset])
		switch {
		case n == 0:
			return offset + 1, true
		case n >= 0xc0 && allowPointers:
			return offset + 2, offset+2 <= len(msg)
		case n > 63:
			return 0, false
		}
		offset += 1 + n
	}
}
