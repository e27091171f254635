package fleet

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestDocsMatchModel compares the table in the documentation with the model under default settings.
func TestDocsMatchModel(t *testing.T) {
	const watches = 5
	page, err := os.ReadFile("../../../../docs/development/benchmarks.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		name  string
		value func(serverLoad) float64
	}{
		{"Gossip packets", func(l serverLoad) float64 { return l.packets }},
		{"Gossip KiB", func(l serverLoad) float64 { return l.packetBytes / 1024 }},
		{"Member list KiB", func(l serverLoad) float64 { return l.pushPullBytes / 1024 }},
		{"Anti-entropy requests", func(l serverLoad) float64 { return l.sync }},
		{"Coordinate requests", func(l serverLoad) float64 { return l.coordinates }},
		{"Subscription renewals", func(l serverLoad) float64 { return l.watches }},
		{"RPC KiB", func(l serverLoad) float64 { return l.requestBytes / 1024 }},
	} {
		want := "| " + row.name + " |"
		for _, agents := range []int{100, 1000, 5000} {
			want += fmt.Sprintf(" %.1f |", row.value(expectedLoad(agents, watches)))
		}
		if !strings.Contains(string(page), want) {
			t.Errorf("the page has no row %s", want)
		}
	}
}
