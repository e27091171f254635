package jsonutil

import (
	"encoding/json"
	"strconv"
	"testing"
)

func FuzzStrings(f *testing.F) {
	f.Add("web", "a b~")
	f.Add("<a>&\"b\\", "\x00\x1f\x7f\xff\u2028é\n")
	f.Fuzz(func(t *testing.T, a, b string) {
		for _, list := range [][]string{nil, {}, {a}, {a, b}} {
			want, err := json.Marshal(list)
			if err != nil {
				t.Fatal(err)
			}
			if got := AppendStrings([]byte("x"), list); string(got) != "x"+string(want) {
				t.Errorf("Strings(%q) = %s, want x%s", list, got, want)
			}
		}
	})
}

type row struct {
	Name  string
	Tags  []string
	Count int
}

func (r *row) append(dst []byte) []byte {
	dst = AppendString(append(dst, `{"Name":`...), r.Name)
	dst = AppendStrings(append(dst, `,"Tags":`...), r.Tags)
	dst = strconv.AppendInt(append(dst, `,"Count":`...), int64(r.Count), 10)
	return append(dst, '}')
}

func BenchmarkRow(b *testing.B) {
	r := &row{Name: "service-00001", Tags: []string{"v1", "blue"}, Count: 3}
	b.Run("by=appendjson", func(b *testing.B) {
		var buf []byte
		b.ReportAllocs()
		for b.Loop() {
			buf = r.append(buf[:0])
		}
	})
	b.Run("by=library", func(b *testing.B) {
		b.ReportAllocs()
		for b.Loop() {
			if _, err := json.Marshal(r); err != nil {
				b.Fatal(err)
			}
		}
	})
}
