package codec

import "github.com/ctl-sh/ctl/internal/util/failure"

// An Entry is the content of a log entry: the number of a command and its
// encoded body. On disk and on the wire it is one byte Type, then Body.
type Entry struct {
	Type uint8  // the command's number; never reused
	Body []byte // may be empty
}

// EncodeEntry returns the bytes of a log entry that carries m as the command
// number typ, in one allocation. A nil m gives an entry without a body.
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

// DecodeEntry splits the bytes of a log entry. The body is a part of data, not
// a copy. It fails as Invalid when data is empty. Deterministic.
func DecodeEntry(data []byte) (Entry, error) {
	if len(data) == 0 {
		return Entry{}, failure.New(failure.Invalid, "log entry without a command type")
	}
	return Entry{Type: data[0], Body: data[1:]}, nil
}
