package hclfile

import (
	"fmt"
	"strings"
	"testing"
	"time"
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

// TestLargeHCLBlock compares one large block with the same items in many small blocks, so that the speed of the machine
// does not matter.
func TestLargeHCLBlock(t *testing.T) {
	t.Parallel()
	measureParse := func(blocks, items int) time.Duration {
		var block strings.Builder
		for i := range items {
			fmt.Fprintf(&block, "k%d=1\n", i)
		}
		data := []byte(strings.Repeat("a {\n"+block.String()+"}\n", blocks))
		start := time.Now()
		if _, ok := (File{Name: "a.hcl", Data: data}).Parse(&Report{}); !ok {
			t.Fatal("the file was rejected")
		}
		return time.Since(start)
	}
	if small, large := measureParse(600, 100), measureParse(1, 60_000); large > 5*small+time.Second {
		t.Errorf("one block took %v, small blocks took %v", large, small)
	}
}
