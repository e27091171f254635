package ui

import (
	"math/rand/v2"
	"testing"

	"github.com/charmbracelet/x/ansi"
)

// TestWidthOfSymbols compares the fast path with the general width calculation.
func TestWidthOfSymbols(t *testing.T) {
	var symbols []string
	for r := rune(0x2000); r < 0x2800; r++ {
		if isSingleCellSymbol(r) {
			symbols = append(symbols, string(r))
			if w := ansi.StringWidth(string(r)); w != 1 {
				t.Errorf("%U %c takes %d cells", r, r, w)
			}
		}
	}
	parts := append(symbols, "abc", " ", "\x1b[1m", "\x1b[38;5;111m", "\x1b[m", "\x1b[2J", "\x1b]8;;x\x07", "\u0301", "\ufe0f", "\u200d", "日", "é", "\t", "\x1b", "❌")
	r := rand.New(rand.NewPCG(1, 2))
	quick := 0
	for range 20_000 {
		s := ""
		for range r.IntN(6) {
			i := r.IntN(len(parts))
			if r.IntN(2) == 0 {
				i = len(symbols) + r.IntN(len(parts)-len(symbols))
			}
			s += parts[i]
		}
		w, ok := fastPathWidth(s)
		if want := ansi.StringWidth(s); ok && w != want {
			t.Fatalf("%q takes %d cells, want %d", s, w, want)
		}
		if ok {
			quick++
		}
	}
	if quick < 1000 {
		t.Errorf("only %d texts are simple", quick)
	}
}

func BenchmarkWidth(b *testing.B) {
	line := "\x1b[38;5;77m✓ passing\x1b[39m  svc-00001    3 of 3  \x1b[38;5;145mtag, tag, tag\x1b[39m                                                "
	for b.Loop() {
		Width(line)
	}
}
