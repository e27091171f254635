package peerlink

import (
	"github.com/tinylib/msgp/msgp"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Limits on the structure of a message. An element of one byte can need a hundred bytes of memory, so the size of a
// message does not limit what decoding it costs.
const (
	// maxElements limits the elements of all arrays and maps together. It is large enough for the keys of all instances
	// that may be imported.
	maxElements = 1 << 18
	// maxInstances limits Put of all services together. A sender's message of 256 KiB has at most a third of that.
	maxInstances = 1 << 14
	maxDepth     = 16
	// smallMapSize is the size up to which the entries of a map, which is then usually a struct, are not counted.
	smallMapSize = 8
)

// maxGreetingElements returns the element limit for a Hello or Welcome of the given size. Anyone can send a Hello, so
// its cost must be proportional to its size. Real elements are addresses and certificates.
func maxGreetingElements(size int) int { return 16 + size/4 }

// checkMsgpackLimits fails if the MessagePack value in b is nested too deeply, or has more than elementLimit elements.
// It allocates nothing, and covers every field, including unknown ones and those added later.
func checkMsgpackLimits(b []byte, elementLimit int) error {
	remaining := int64(elementLimit)
	var walk func(depth int) error
	walk = func(depth int) (err error) {
		var n uint32
		values := 1
		switch msgp.NextType(b) {
		case msgp.ArrayType:
			n, b, err = msgp.ReadArrayHeaderBytes(b)
		case msgp.MapType:
			n, b, err = msgp.ReadMapHeaderBytes(b)
			values = 2
		default:
			b, err = msgp.Skip(b)
			return err
		}
		if values == 1 || n > smallMapSize {
			remaining -= int64(n)
		}
		if remaining < 0 || depth > maxDepth {
			return failure.Newf(failure.TooLarge, "more than %d elements or %d nesting levels", elementLimit, maxDepth)
		}
		for i := 0; err == nil && i < values*int(n); i++ {
			err = walk(depth + 1)
		}
		return err
	}
	if err := walk(1); err != nil {
		return failure.Newf(failure.Invalid, "the peer cluster sent an invalid message: %w", err)
	}
	return nil
}

// checkLimits fails if a decoded message has more than a sender ever puts into one.
func (m *Message) checkLimits() error {
	instances := 0
	for _, s := range m.Services {
		if s != nil {
			instances += len(s.Put)
		}
	}
	if instances > maxInstances {
		return failure.Newf(failure.Invalid, "the peer cluster sent %d instances in one message; the limit is %d", instances, maxInstances)
	}
	if m.From != nil && m.From.Msgsize() > 2*maxHelloBytes { // it is written to the log; Msgsize overestimates
		return failure.New(failure.Invalid, "the peer cluster's metadata is too large")
	}
	return nil
}
