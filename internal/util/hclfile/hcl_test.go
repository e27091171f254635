package hclfile

import (
	"fmt"
	"strings"
	"testing"
)

func TestHCLDepthIsLimited(t *testing.T) {
	t.Parallel()
	for name, text := range map[string]string{
		"labels":           "Config { " + strings.Repeat("a ", 100) + "{} }",
		"labels in blocks": strings.Repeat("a b c d { ", 20) + strings.Repeat("}", 20),
		"lists":            "a = " + strings.Repeat("[", 100) + strings.Repeat("]", 100),
	} {
		var report Report
		_, ok := File{Name: "a.hcl", Data: []byte(text)}.Parse(&report)
		if ok || !strings.Contains(report.Problems[0].What, "nested more than 64 levels deep") {
			t.Errorf("%s: problems %v, want one about the depth", name, report.Problems)
		}
	}
}

// BenchmarkLargeHCLBlock parses one block with many items. The time must grow linearly with their number.
func BenchmarkLargeHCLBlock(b *testing.B) {
	for _, items := range []int{6_000, 60_000} {
		var block strings.Builder
		for i := range items {
			fmt.Fprintf(&block, "k%d=1\n", i)
		}
		file := File{Name: "a.hcl", Data: []byte("a {\n" + block.String() + "}\n")}
		b.Run(fmt.Sprint(items), func(b *testing.B) {
			for b.Loop() {
				if _, ok := file.Parse(&Report{}); !ok {
					b.Fatal("the file was rejected")
				}
			}
		})
	}
}
