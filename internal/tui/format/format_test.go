package format_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

func TestUnitsChangeAtTheirBoundaries(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		d            time.Duration
		age, latency string
	}{
		{math.MinInt64, "0 s", "-"},
		{0, "0 s", "-"},
		{250 * time.Microsecond, "0 s", "0.25 ms"},
		{time.Millisecond, "0 s", "1.0 ms"},
		{10 * time.Millisecond, "0 s", "10 ms"},
		{10*time.Second - 1, "9 s", "9999 ms"},
		{time.Minute - 1, "59 s", "59 s"},
		{time.Minute, "1 min", "1 min"},
		{time.Hour, "1 h 00 min", "1 h 00 min"},
		{48*time.Hour - 1, "47 h 59 min", "47 h 59 min"},
		{48 * time.Hour, "2 days", "2 days"},
		{math.MaxInt64, "106751 days", "106751 days"},
	} {
		if age, latency := format.Age(c.d), format.Latency(c.d); age != c.age || latency != c.latency {
			t.Errorf("%v: Age, Latency = %q, %q; want %q, %q", c.d, age, latency, c.age, c.latency)
		}
	}
}

func TestFactsFitTheirWidthAndContainNoControlCharacters(t *testing.T) {
	t.Parallel()
	theme, random := ui.NewTheme(ui.ThemeOptions{Dumb: true}), rand.New(rand.NewPCG(1, 2))
	parts := []string{"a", "word ", "日本", "e\u0301", "\x1b[31m", "\x1b]0;title\a", "\n", "\t", "\u009b", "\xff"}
	for range 2000 {
		var pairs []string
		for range random.IntN(4) {
			var value strings.Builder
			for range random.IntN(8) {
				value.WriteString(parts[random.IntN(len(parts))])
			}
			pairs = append(pairs, "label", value.String())
		}
		width := 10 + random.IntN(40)
		for _, line := range format.Facts(theme, width, pairs...) {
			if ui.Width(line) > width || strings.ContainsFunc(line, unicode.IsControl) {
				t.Fatalf("Facts(%d, %q) has the line %q of width %d", width, pairs, line, ui.Width(line))
			}
		}
		if got := format.PlainFacts(pairs...); strings.ContainsFunc(strings.Join(got, ""), unicode.IsControl) {
			t.Fatalf("PlainFacts(%q) = %q, want no control characters", pairs, got)
		}
	}
}

func TestUnknownHealthSortsBeforeHealthy(t *testing.T) {
	t.Parallel()
	want := []string{api.Critical, api.Warning, "", api.Maintenance, api.Passing}
	got := slices.Clone(want)
	slices.Reverse(got)
	slices.SortStableFunc(got, func(a, b string) int { return format.SeverityRank(a) - format.SeverityRank(b) })
	if !slices.Equal(got, want) {
		t.Errorf("sorted by SeverityRank: got %q, want %q", got, want)
	}
}

func TestSparklineShowsTheNewestChanges(t *testing.T) {
	t.Parallel()
	glyphs := ui.NewTheme(ui.ThemeOptions{}).Glyphs
	low, high := glyphs.Spark[0], glyphs.Spark[len(glyphs.Spark)-2]
	statuses := map[rune]string{'p': api.Passing, 'c': api.Critical}
	for history, want := range map[string]string{
		"":      "",
		"ppp":   low,
		"pccp":  low + high + low,
		"pcppc": high + low + high,
	} {
		check := &source.Check{History: &source.History{}}
		for _, letter := range history {
			check.History.Entries = append(check.History.Entries, source.HistoryEntry{Status: statuses[letter]})
		}
		if got := format.HistorySparkline(&glyphs, check, 3); got != want {
			t.Errorf("last 3 statuses of %q: got %q, want %q", history, got, want)
		}
	}
}
