package httpapi

import (
	"bytes"
	"testing"
)

func TestHugeBufferIsReusedByAnyGoroutine(t *testing.T) {
	u := newResponseBudget(1 << 30)
	first := u.getBuffer(hugeBufferBytes)
	u.putBuffer(first)
	for i := range 100 {
		got := make(chan *bytes.Buffer)
		go func() { got <- u.getBuffer(hugeBufferBytes) }()
		b := <-got
		if b != first {
			t.Fatalf("request %d got a new buffer, want the one that was returned", i)
		}
		u.putBuffer(u.getBuffer(LargeBodyBytes)) // a smaller response in between
		u.putBuffer(b)
	}
	if a, b := u.getBuffer(hugeBufferBytes), u.getBuffer(hugeBufferBytes); a == b {
		t.Error("two concurrent responses got the same buffer")
	}
	u.putBuffer(first)
	if size := first.Cap() + 1; u.getBuffer(size).Cap() > size+size/8 {
		t.Errorf("the buffer for %d bytes has grown by more than an eighth", size)
	}
}
