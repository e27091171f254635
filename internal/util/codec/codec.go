// Package codec encodes and decodes commands, rows and RPC bodies.
//
// The encoding is MessagePack in map form, written by generated methods (see Message). Field names are short and stable
// and unknown fields are skipped, so old and new agents interoperate. The public JSON is handled by the HTTP endpoints
// instead. Invariants: a field name is never reused; external input is checked before anything is allocated for it;
// decoding never panics and never keeps a reference to its input.
package codec

import (
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/tinylib/msgp/msgp"
)

// Message is what tinylib/msgp generates for a struct with
// -marshal=true -io=false.
type Message interface {
	// MarshalMsg appends the encoding to b and returns the extended slice.
	MarshalMsg(b []byte) ([]byte, error)
	// UnmarshalMsg decodes from the front of b and returns the rest. It
	// overwrites only the fields it finds.
	UnmarshalMsg(b []byte) ([]byte, error)
	// Msgsize returns an upper bound of the encoding's size in bytes.
	Msgsize() int
}

// Encode returns the encoding of m, in one allocation. It fails, as Internal, only for unencodable values.
func Encode(m Message) ([]byte, error) {
	return Append(make([]byte, 0, m.Msgsize()), m)
}

// Append appends the encoding of m to dst, growing it at most once, and returns the extended slice. On error dst is
// returned unchanged.
func Append(dst []byte, m Message) ([]byte, error) {
	out, err := m.MarshalMsg(dst)
	if err != nil {
		return dst, failure.Newf(failure.Internal, "encode %T: %w", m, err)
	}
	return out, nil
}

// Decode decodes all of b into m. m should be zero: fields absent from b keep their value, and fields unknown to m are
// skipped.
//
// It fails as Invalid if b is truncated, corrupt, of the wrong type or has trailing data; m is then partly written and
// must be discarded. The lengths that b declares are checked against its size before m allocates for them. m keeps no
// reference to b.
func Decode(b []byte, m Message) error {
	rest, err := msgp.Skip(b)
	if err != nil {
		return failure.Newf(failure.Invalid, "decode %T: %w", m, err)
	}
	return unmarshalRejectingTrailing(b, rest, m)
}

// unmarshalRejectingTrailing decodes b, whose lengths were checked. rest is the data after its first value.
func unmarshalRejectingTrailing(b, rest []byte, m Message) (err error) {
	if len(rest) > 0 {
		return failure.Newf(failure.Invalid, "decode %T: %d trailing bytes after %d", m, len(rest), len(b)-len(rest))
	}
	if rest, err = m.UnmarshalMsg(b); err != nil {
		return failure.Newf(failure.Invalid, "decode %T: %w", m, err)
	}
	if len(rest) > 0 {
		return failure.Newf(failure.Invalid, "decode %T: %d unexpected bytes at the end", m, len(rest))
	}
	return nil
}
