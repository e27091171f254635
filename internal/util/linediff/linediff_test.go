package linediff

import (
	"math/rand/v2"
	"strings"
	"testing"
)

func TestWrite(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, a, b, want string }{
		{"equal", "a\nb\n", "a\nb\n", ""},
		{"one line without a newline", "10", "20", " -10\n +20\n"},
		{"nothing before", "", "a\nb", " +a\n +b\n"},
		{"only the last newline", "a\nb", "a\nb\n", "  a\n -b\n \\ No newline at the end\n +b\n"},
		{"a line in the middle", "a\nb\nc\n", "a\nx\nc\n", "  a\n -b\n +x\n  c\n"},
		{
			"far apart", "1\n2\n3\n4\n5\n6\n7\n8\n9\n10\n11\n12\n", "0\n2\n3\n4\n5\n6\n7\n8\n9\n10\n11\n12\n13\n",
			" @@ -1,4 +1,4 @@\n -1\n +0\n  2\n  3\n  4\n @@ -10,3 +10,4 @@\n  10\n  11\n  12\n +13\n",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var got strings.Builder
			if err := Write(&got, " ", c.a, c.b); err != nil || got.String() != c.want {
				t.Errorf("Write(%q, %q) = %q, %v, want %q", c.a, c.b, got.String(), err, c.want)
			}
		})
	}
}

// TestCompareKeepsBothTexts checks on random texts that the marked lines contain both texts in
// order, and that no line is both removed and added at the same place.
func TestCompareKeepsBothTexts(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	text := func(n int) []string {
		lines := make([]string, random.IntN(n))
		for i := range lines {
			lines[i] = string(rune('a'+random.IntN(4))) + "\n"
		}
		return lines
	}
	for i := range 2000 {
		n := 12
		if i%500 == 0 {
			n = 4000 // more changes than are searched for
		}
		a, b := text(n), text(n)
		var gotA, gotB strings.Builder
		changes := 0
		for _, l := range diffLines(a, b) {
			if l.mark != '+' {
				gotA.WriteString(l.text)
			}
			if l.mark != '-' {
				gotB.WriteString(l.text)
			}
			if l.mark != ' ' {
				changes++
			}
		}
		if gotA.String() != strings.Join(a, "") || gotB.String() != strings.Join(b, "") {
			t.Fatalf("compare(%q, %q) = %q and %q", a, b, gotA.String(), gotB.String())
		}
		if want := len(a) + len(b) - 2*lcsLength(a, b); n == 12 && changes != want {
			t.Fatalf("compare(%q, %q) has %d changes, want %d", a, b, changes, want)
		}
	}
}

// lcsLength returns the length of the longest common subsequence, by the textbook's recursion.
func lcsLength(a, b []string) int {
	row := make([]int, len(b)+1)
	for _, x := range a {
		diagonal := 0
		for j, y := range b {
			above := row[j+1]
			if x == y {
				row[j+1] = diagonal + 1
			} else {
				row[j+1] = max(row[j+1], row[j])
			}
			diagonal = above
		}
	}
	return row[len(b)]
}
