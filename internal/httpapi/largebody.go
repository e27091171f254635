package httpapi

import (
	"runtime"
	"sync"

	"github.com/tinylib/msgp/msgp"
)

// Large bodies use memory on every agent that forwards them, so a forwarded request carries the maximum response size
// that the sender accepts. If the body is larger, the other agent responds with only its size; the sender then reserves
// memory and repeats the request. A server counts a body against its budget until it has been sent.

// maxUnreservedBytes is the largest body that an agent accepts without reserving memory for it.
const maxUnreservedBytes = 512 << 10

// inFlightBody counts a body against the budget until it is sent.
type inFlightBody struct{ releaser *bodyReleaser }

// bodyReleaser releases a body at most once.
type bodyReleaser struct {
	sync.Once
	body *largeBody
}

func (r *bodyReleaser) releaseOnce() { r.Do(r.body.release) }

func newInFlightBody(b *largeBody) *inFlightBody {
	s := &inFlightBody{&bodyReleaser{body: b}}
	// If a connection breaks, its queued messages are never reported as sent.
	runtime.AddCleanup(s, (*bodyReleaser).releaseOnce, s.releaser)
	return s
}

// Segments returns the msgp-encoded message in two parts, to avoid copying a large body. body is shared, and the caller
// must call sent when it no longer needs it. If sent is nil, the message is small and must be encoded with its own
// method.
func (r *WireResponse) Segments() (head, body []byte, sent func()) {
	if r.sending == nil {
		return nil, nil, nil
	}
	rest := *r
	rest.Body = nil
	head, _ = rest.MarshalMsg(nil) // none of the fields can fail
	head[0]++                      // one more field, the body; the first byte counts up to 15
	head = msgp.AppendBytesHeader(msgp.AppendString(head, "b"), uint32(len(r.Body)))
	s := r.sending
	return head, r.Body, func() { s.releaser.releaseOnce() }
}

// Take decodes the message from b without copying the body, which aliases b.
func (r *WireResponse) Take(b []byte) error {
	fields, b, err := msgp.ReadMapHeaderBytes(b)
	for ; fields > 0 && err == nil; fields-- {
		var name string
		if name, b, err = msgp.ReadStringBytes(b); err != nil {
			break
		}
		switch name {
		case "s":
			r.Status, b, err = msgp.ReadIntBytes(b)
		case "h":
			r.Header, b, err = msgp.ReadStringBytes(b)
		case "b":
			r.Body, b, err = msgp.ReadBytesZC(b)
		case "k":
			r.Kind, b, err = msgp.ReadUint8Bytes(b)
		case "z":
			r.Size, b, err = msgp.ReadInt64Bytes(b)
		case "ob":
			r.Object, b, err = msgp.ReadStringBytes(b)
		default:
			b, err = msgp.Skip(b)
		}
	}
	return err
}
