package httpapi

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"reflect"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// responseWithAllFields returns a response in which every exported field is set, including those added later.
func responseWithAllFields(t *testing.T) (r WireResponse) {
	t.Helper()
	for field, v := range reflect.ValueOf(&r).Elem().Fields() {
		switch {
		case !field.IsExported():
		case v.CanInt():
			v.SetInt(7)
		case v.CanUint():
			v.SetUint(7)
		case v.Kind() == reflect.String:
			v.SetString(field.Name)
		case v.Type() == reflect.TypeFor[[]byte]():
			v.SetBytes([]byte(field.Name))
		default:
			t.Fatalf("cannot set the field %s of type %s", field.Name, field.Type)
		}
	}
	return r
}

// TestSegmentsRoundTrip decodes a two-part message with both decoders.
func TestSegmentsRoundTrip(t *testing.T) {
	for _, r := range []WireResponse{
		{Status: 200, Body: bytes.Repeat([]byte("x"), 70_000)},
		{Status: 500, Header: "A: b\n", Kind: uint8(failure.NoLeader), Body: []byte("why")},
		responseWithAllFields(t),
	} {
		u := newResponseBudget(1 << 20)
		sent := r
		sent.sending = newInFlightBody(u.trackEncodedBody(r.Body))
		head, body, done := sent.Segments()
		var decoded, taken WireResponse
		if err := codec.Decode(append(head, body...), &decoded); err != nil {
			t.Fatal(err)
		}
		if err := taken.Take(append(head, body...)); err != nil {
			t.Fatal(err)
		}
		if !reflect.DeepEqual(decoded, r) || !reflect.DeepEqual(taken, r) {
			t.Errorf("sent %.200s\nDecode got %.200s\nTake got %.200s",
				fmt.Sprint(r), fmt.Sprint(decoded), fmt.Sprint(taken))
		}
		done()
		done() // as when the connection is also closed
		if u.bytes != 0 {
			t.Errorf("%d bytes are counted after the message was sent", u.bytes)
		}
	}
	if _, _, sent := (&WireResponse{Status: 200}).Segments(); sent != nil {
		t.Error("a small message comes in parts")
	}
}

// TestUnsentBodiesAreReleased drops a message before it is encoded.
func TestUnsentBodiesAreReleased(t *testing.T) {
	u := newResponseBudget(1 << 20)
	func() { _ = &WireResponse{sending: newInFlightBody(u.trackEncodedBody(make([]byte, LargeBodyBytes)))} }()
	counted := func() int64 { u.mu.Lock(); defer u.mu.Unlock(); return u.bytes }
	for end := time.Now().Add(time.Minute); counted() != 0 && time.Now().Before(end); runtime.Gosched() {
		runtime.GC()
	}
	if n := counted(); n != 0 {
		t.Errorf("%d bytes are counted for ever", n)
	}
}

// chainDispatcher forwards everything to next, and records each request's response size limit.
type chainDispatcher struct {
	next   *Mux
	limits *[]int64
}

func (chainDispatcher) CanServeLocally(w Placement, _ string) bool { return w == Local }
func (b chainDispatcher) Forward(ctx context.Context, _ Placement, _ string, r *WireRequest) (*WireResponse, error) {
	*b.limits = append(*b.limits, r.MaxResponseBytes)
	resp := b.next.ServeWire(ctx, r)
	if resp.sending != nil {
		defer resp.sending.releaser.releaseOnce()
		resp.Body = bytes.Clone(resp.Body)
	}
	return resp, nil
}

// TestMemoryIsReservedBeforeLargeBody requests, through an intermediate agent, a body larger than agents accept without
// a reservation.
func TestMemoryIsReservedBeforeLargeBody(t *testing.T) {
	const size = maxUnreservedBytes + 1000
	body := bytes.Repeat([]byte("7"), size)
	for name, resp := range map[string]Response{
		"of a known size": {Append: func(dst []byte) []byte { return append(dst, body...) }, Size: size},
		"that is there":   {Raw: body},
	} {
		t.Run(name, func(t *testing.T) {
			routes := []Route{{Method: http.MethodGet, Pattern: "/v1/large", Where: Server, Handle: func(context.Context, *Request) (*Response, error) { return &resp, nil }}}
			server := newMux(t, Config{Routes: routes})
			var limits []int64
			middle := newMux(t, Config{Routes: routes, Dispatcher: chainDispatcher{server, &limits}})
			front := newMux(t, Config{Routes: routes, Dispatcher: chainDispatcher{middle, &limits}})
			w := httptest.NewRecorder()
			front.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/large", nil))
			if w.Code != http.StatusOK || !bytes.Equal(w.Body.Bytes(), body) {
				t.Errorf("got %d and %d bytes, want %d", w.Code, w.Body.Len(), size)
			}
			if want := []int64{maxUnreservedBytes, maxUnreservedBytes, size + size/8, size + size/8}; !reflect.DeepEqual(limits, want) {
				t.Errorf("asked with room for %v, want %v", limits, want)
			}
			for name, m := range map[string]*Mux{"asked agent": front, "agent between": middle, "server": server} {
				if m.budget.bytes != 0 {
					t.Errorf("the %s counts %d bytes afterwards", name, m.budget.bytes)
				}
			}
		})
	}
}

// TestReservationIsReleasedBeforeRetry loses the leader between the response's size and its body.
func TestReservationIsReleasedBeforeRetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		servers := &scriptedDispatcher{responses: []func(context.Context) (*WireResponse, error){
			func(context.Context) (*WireResponse, error) { return &WireResponse{Size: 2 * maxUnreservedBytes}, nil },
			wireResponds(http.StatusInternalServerError, failure.NoLeader, failure.TextNoLeader),
			wireResponds(http.StatusOK, 0, "1"),
		}}
		m := newMux(t, Config{
			Routes:       []Route{constantRoute()},
			Dispatcher:   servers,
			RetryTimeout: time.Second,
		})
		if w := requestAs(m, "", http.MethodGet, "/v1/kv/a", nil); w.Code != http.StatusOK {
			t.Fatalf("got %d %q, want 200", w.Code, w.Body)
		}
		if m.budget.bytes != 0 || len(m.budget.bodies) != 0 {
			t.Errorf("%d bytes of %d bodies are still counted, want none", m.budget.bytes, len(m.budget.bodies))
		}
	})
}
