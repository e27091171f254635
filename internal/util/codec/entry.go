package codec

import "github.com/ctl-sh/ctl/internal/util/failure"

// An Entry is the payload of a log entry: a command type and its encoded body. On disk and on the wire it is one byte
// Type, then Body.
type Entry struct {
	Type uint8  // command type; never reused
	Body []byte // may be empty
}

// EncodeEntry encodes m as a log entry of command type typ, in one allocation. A nil m gives an entry without a body.
func EncodeEntry(typ uint8, m Message) ([]byte, error) {
	if m == nil {
		return []byte{typ}, nil
	}
	b, err := Append(append(make([]byte, 0, 1+m.Msgsize()), typ), m)
	if err != nil {
		return nil, err
	}
	return b, nil
}

// DecodeEntry splits a log entry into type and body. The body aliases data. It fails as Invalid if data is empty. It is
// deterministic.
func DecodeEntry(data []byte) (Entry, error) {
	if len(data) == 0 {
		return Entry{}, failure.New(failure.Invalid, "log entry is missing its command type")
	}
	return Entry{Type: data[0], Body: data[1:]}, nil
}
