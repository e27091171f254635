package codec

import (
	"bytes"
	"runtime"
	"slices"
	"testing"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/tinylib/msgp/msgp"
)

func TestDecodeUntrusted(t *testing.T) {
	field := func(name string, value ...[]byte) []byte {
		return append(msgp.AppendString(msgp.AppendMapHeader(nil, 1), name), slices.Concat(value...)...)
	}
	const emptyString, emptyMap, arrayOfOne = "\xa0", "\x80", "\x91"
	repeat := func(value string, n int) []byte { return bytes.Repeat([]byte(value), n) }
	list := func(n int, value string) []byte {
		return append(msgp.AppendArrayHeader(nil, uint32(n)), repeat(value, n)...)
	}
	for _, c := range []struct {
		name  string
		input []byte
		want  failure.Kind // Internal means success
	}{
		{"the most values", field("t", list(maxValues-2, emptyString)), failure.Internal},
		{"one value too many", field("t", list(maxValues-1, emptyString)), failure.TooLarge},
		{"a million empty structs", field("c", list(1<<20, emptyMap)), failure.TooLarge},
		{"many short lists", field("x", list(100, string(list(100, emptyString)))), failure.TooLarge},
		{"a huge array is only announced", field("t", msgp.AppendArrayHeader(nil, 1<<32-1)), failure.TooLarge},
		{"a huge map is only announced", field("m", msgp.AppendMapHeader(nil, 1<<31)), failure.TooLarge},
		{"a huge value is only announced", field("v", msgp.AppendBytesHeader(nil, 1<<32-1)), failure.Invalid},
		{"the deepest nesting", field("x", repeat(arrayOfOne, maxDepth-1), []byte(emptyString)), failure.Internal},
		{"nesting in an unknown field", field("x", repeat(arrayOfOne, 90000), []byte(emptyString)), failure.TooLarge},
		{"a truncated list", field("t", msgp.AppendArrayHeader(nil, 3)), failure.Invalid},
		{"trailing bytes", field("k", repeat(emptyString, 2)), failure.Invalid},
		{"no input", nil, failure.Invalid},
	} {
		t.Run(c.name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := DecodeUntrusted(c.input, new(sample))
			runtime.ReadMemStats(&after)
			if (err == nil) != (c.want == failure.Internal) || failure.KindOf(err) != c.want {
				t.Errorf("got %v, want the kind %v", err, c.want)
			}
			if got := after.TotalAlloc - before.TotalAlloc; got > 256<<10 {
				t.Errorf("allocated %d bytes for %d bytes of input, want at most 256 KiB", got, len(c.input))
			}
		})
	}
}
