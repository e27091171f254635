package fleet

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// TestThePageShowsTheCalculation compares the table of the documentation with the calculation from the defaults.
func TestThePageShowsTheCalculation(t *testing.T) {
	const watches = 5
	page, err := os.ReadFile("../../../../docs/explanation/large-clusters.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, row := range []struct {
		name  string
		value func(load) float64
	}{
		{"Packets of gossip", func(l load) float64 { return l.packets }},
		{"KiB of gossip", func(l load) float64 { return l.packetBytes / 1024 }},
		{"KiB of member lists", func(l load) float64 { return l.exchangeBytes / 1024 }},
		{"Requests of anti-entropy", func(l load) float64 { return l.sync }},
		{"Requests about coordinates", func(l load) float64 { return l.coordinates }},
		{"Answers to watches", func(l load) float64 { return l.watches }},
		{"New connections", func(l load) float64 { return l.connections }},
		{"KiB of requests and answers", func(l load) float64 { return l.requestBytes / 1024 }},
	} {
		want := "| " + row.name + " |"
		for _, agents := range []int{100, 1000, 5000} {
			want += fmt.Sprintf(" %.1f |", row.value(expected(agents, watches)))
		}
		if !strings.Contains(string(page), want+"\n") {
			t.Errorf("the page has no row %s", want)
		}
	}
}
