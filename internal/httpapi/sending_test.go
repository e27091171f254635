package httpapi

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"reflect"
	"runtime"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// TestSegmentsAreTheMessage decodes what is sent in two parts, in both ways.
func TestSegmentsAreTheMessage(t *testing.T) {
	for _, r := range []WireResponse{
		{Status: 200, Body: bytes.Repeat([]byte("x"), 70_000)},
		{Status: 500, Header: "A: b\n", Kind: uint8(failure.NoLeader), Body: []byte("why")},
	} {
		u := newUnread(1 << 20)
		sent := r
		sent.sending = newSendingBody(u.add(r.Body))
		head, body, done := sent.Segments()
		var decoded, taken WireResponse
		if err := codec.Decode(append(head, body...), &decoded); err != nil {
			t.Fatal(err)
		}
		if err := taken.Take(append(head, body...)); err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(decoded, r) || !reflect.DeepEqual(taken, r) {
			t.Errorf("sent status %d, decoded status %d and %d, or another body", r.Status, decoded.Status, taken.Status)
		}
		done()
		done() // as when the connection ends, too
		if u.bytes != 0 {
			t.Errorf("%d bytes are counted after the message was sent", u.bytes)
		}
	}
	if _, _, sent := (&WireResponse{Status: 200}).Segments(); sent != nil {
		t.Error("a small message comes in parts")
	}
}

// TestBodiesThatAreNeverSentAreForgotten loses a message before it is encoded.
func TestBodiesThatAreNeverSentAreForgotten(t *testing.T) {
	u := newUnread(1 << 20)
	func() { _ = &WireResponse{sending: newSendingBody(u.add(make([]byte, LargeBytes)))} }()
	counted := func() int64 { u.mu.Lock(); defer u.mu.Unlock(); return u.bytes }
	for end := time.Now().Add(time.Minute); counted() != 0 && time.Now().Before(end); runtime.Gosched() {
		runtime.GC()
	}
	if n := counted(); n != 0 {
		t.Errorf("%d bytes are counted for ever", n)
	}
}

// behind is the dispatcher of an agent that hands everything on to next, and notes for how
// much it has room.
type behind struct {
	next  *Mux
	rooms *[]int64
}

func (behind) Here(w Where, _ string) bool { return w == Local }
func (b behind) Forward(ctx context.Context, _ Where, _ string, r *WireRequest) (*WireResponse, error) {
	*b.rooms = append(*b.rooms, r.Room)
	resp := b.next.ServeWire(ctx, r)
	if resp.sending != nil {
		defer resp.sending.once.do()
		resp.Body = bytes.Clone(resp.Body)
	}
	return resp, nil
}

// TestRoomIsMadeBeforeALargeBodyComes asks an agent, over another one, for a body larger than
// agents take without asking.
func TestRoomIsMadeBeforeALargeBodyComes(t *testing.T) {
	const size = handedOnBytes + 1000
	body := bytes.Repeat([]byte("7"), size)
	for name, resp := range map[string]Response{
		"of a known size": {Append: func(dst []byte) []byte { return append(dst, body...) }, Size: size},
		"that is there":   {Raw: body},
	} {
		t.Run(name, func(t *testing.T) {
			routes := []Route{{Method: http.MethodGet, Pattern: "/v1/large", Where: Server, Handle: func(context.Context, *Request) (*Response, error) { return &resp, nil }}}
			server := newMux(t, Config{Routes: routes})
			var rooms []int64
			middle := newMux(t, Config{Routes: routes, Dispatcher: behind{server, &rooms}})
			asked := newMux(t, Config{Routes: routes, Dispatcher: behind{middle, &rooms}})
			w := httptest.NewRecorder()
			asked.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/large", nil))
			if w.Code != http.StatusOK || !bytes.Equal(w.Body.Bytes(), body) {
				t.Errorf("got %d and %d bytes, want %d", w.Code, w.Body.Len(), size)
			}
			if want := []int64{handedOnBytes, handedOnBytes, size + size/8, size + size/8}; !reflect.DeepEqual(rooms, want) {
				t.Errorf("asked with room for %v, want %v", rooms, want)
			}
			for name, m := range map[string]*Mux{"asked agent": asked, "agent between": middle, "server": server} {
				if m.unread.bytes != 0 {
					t.Errorf("the %s counts %d bytes afterwards", name, m.unread.bytes)
				}
			}
		})
	}
}
