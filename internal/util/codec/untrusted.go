package codec

import (
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/tinylib/msgp/msgp"
)

// Limits of DecodeUntrusted. One byte of input can be a level of nesting, which costs a stack frame, or an element of a
// list, which costs a whole struct. Requests between agents have a few levels and at most some hundred values.
const (
	maxDepth  = 16
	maxValues = 4096
)

// DecodeUntrusted is Decode for a message whose sender is not authorized yet. It also fails, as TooLarge and before it
// allocates, if b nests more than 16 arrays or maps, or has more than 4096 values in them.
func DecodeUntrusted(b []byte, m Message) error {
	values := uint64(maxValues)
	rest, err := skipValueWithinLimits(b, maxDepth, &values)
	if failure.Is(err, failure.TooLarge) {
		return failure.Newf(failure.TooLarge, "decode %T: %w", m, err)
	}
	if err != nil {
		return failure.Newf(failure.Invalid, "decode %T: %w", m, err)
	}
	return unmarshalRejectingTrailing(b, rest, m)
}

// skipValueWithinLimits skips the first value of b, and subtracts the number of values inside it from valuesLeft.
func skipValueWithinLimits(b []byte, depthLeft int, valuesLeft *uint64) (rest []byte, err error) {
	var size uint32
	var inside uint64
	switch msgp.NextType(b) {
	case msgp.ArrayType:
		size, b, err = msgp.ReadArrayHeaderBytes(b)
		inside = uint64(size)
	case msgp.MapType:
		size, b, err = msgp.ReadMapHeaderBytes(b)
		inside = 2 * uint64(size)
	default:
		return msgp.Skip(b)
	}
	switch {
	case err != nil:
		return nil, err
	case depthLeft == 0:
		return nil, failure.Newf(failure.TooLarge, "more than %d levels of nesting", maxDepth)
	case inside > *valuesLeft:
		return nil, failure.Newf(failure.TooLarge, "more than %d values", maxValues)
	}
	*valuesLeft -= inside
	for ; inside > 0 && err == nil; inside-- {
		b, err = skipValueWithinLimits(b, depthLeft-1, valuesLeft)
	}
	return b, err
}
