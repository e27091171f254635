package subprocess_test

import (
	"fmt"
	"testing"

	"github.com/ctl-sh/ctl/internal/util/subprocess"
)

func TestTail(t *testing.T) {
	w := subprocess.NewTailBuffer(5)
	for _, s := range []string{"ab", "cdef", "g", "0123456789abc"} {
		fmt.Fprint(w, s)
	}
	if got, want := w.Contents(), "89abc"; got != want {
		t.Errorf("end: got %q, want %q", got, want)
	}
	if got, want := w.String(), "Captured 5 of 20 bytes\n...\n89abc"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	short := subprocess.NewTailBuffer(5)
	fmt.Fprint(short, "ab")
	fmt.Fprint(short, "cde")
	if got := short.String(); got != "abcde" {
		t.Errorf("got %q", got)
	}
}
