package linediff

import (
	"strings"
	"testing"
)

func TestWrite(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, a, b, want string }{
		{"equal", "a\nb\n", "a\nb\n", ""},
		{"one line without a newline", "10", "20", " -10\n +20\n"},
		{"nothing before", "", "a\nb", " +a\n +b\n"},
		{"nothing after", "a\n", "", " -a\n"},
		{"lines like those of a diff", "\\ a\n@@ b\n", "--- a\n@@ b\n", " -\\ a\n +--- a\n  @@ b\n"},
		{"not text", "\xff\x00", "\xfe\r", " -\xff\x00\n +\xfe\r\n"},
		{
			"a long value", strings.Repeat("a\n", 100_000) + "b\n", strings.Repeat("a\n", 100_000) + "c\n",
			" @@ -99998,4 +99998,4 @@\n  a\n  a\n  a\n -b\n +c\n",
		},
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
