// Package format formats numbers, times, states and facts for all pages of the dashboard.
package format

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// Level returns the level for a state of the API or of the gossip pool.
func Level(word string) ui.Level {
	switch word {
	case source.Passing, "alive":
		return ui.Passing
	case source.Warning, "leaving":
		return ui.Warning
	case source.Critical, "failed":
		return ui.Critical
	case source.MaintenanceState, "left":
		return ui.Maintenance
	}
	return ui.Unknown
}

// State returns a cell with the symbol and the name of a state.
func State(word string) ui.Cell {
	if word == "" {
		return ui.Cell{Text: "unknown", Level: ui.Unknown, Glyph: true}
	}
	return ui.Cell{Text: word, Level: Level(word), Glyph: true}
}

// Badness returns the rank of a state, the worst first.
func Badness(word string) int {
	switch word {
	case source.Critical, "failed":
		return 0
	case source.Warning, "leaving":
		return 1
	case "":
		return 2
	case source.MaintenanceState, "left":
		return 3
	}
	return 4
}

// Count returns a number that is highlighted unless it is zero.
func Count(n int, l ui.Level) ui.Cell {
	if n == 0 {
		return ui.Cell{Text: "0", Level: ui.Faint}
	}
	return ui.Cell{Text: strconv.Itoa(n), Level: l}
}

// Number returns n, or a dash if it is unknown.
func Number(n uint64) ui.Cell {
	if n == 0 {
		return ui.Cell{Text: "-", Level: ui.Faint}
	}
	return ui.Cell{Text: strconv.FormatUint(n, 10)}
}

// Plural returns "1 node" or "3 nodes".
func Plural(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return strconv.Itoa(n) + " " + noun + "s"
}

// Age formats a duration with one or two units.
func Age(d time.Duration) string {
	switch {
	case d < 0:
		return "0 s"
	case d < time.Minute:
		return strconv.Itoa(int(d/time.Second)) + " s"
	case d < time.Hour:
		return strconv.Itoa(int(d/time.Minute)) + " min"
	case d < 48*time.Hour:
		return fmt.Sprintf("%d h %02d min", int(d/time.Hour), int(d/time.Minute)%60)
	}
	return strconv.Itoa(int(d/(24*time.Hour))) + " days"
}

// Took formats a short duration, such as a round trip.
func Took(d time.Duration) string {
	switch {
	case d <= 0:
		return "-"
	case d < time.Millisecond:
		return fmt.Sprintf("%.2f ms", float64(d)/float64(time.Millisecond))
	case d < 10*time.Millisecond:
		return fmt.Sprintf("%.1f ms", float64(d)/float64(time.Millisecond))
	case d < 10*time.Second:
		return strconv.Itoa(int(d/time.Millisecond)) + " ms"
	}
	return Age(d)
}

// Since formats the time since t; "-" means never.
func Since(now, t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return Age(now.Sub(t))
}

// Clock formats a time of day; "-" means never.
func Clock(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Format("15:04:05")
}

// FirstLine returns the first line of a text, without surrounding spaces.
func FirstLine(s string) string {
	s = strings.TrimSpace(s)
	line, _, _ := strings.Cut(s, "\n")
	return strings.TrimSpace(line)
}

// Rate formats the newest value, or returns "-" if there is none.
func Rate(values []float64) string {
	if len(values) == 0 || values[len(values)-1] < 0 {
		return "-"
	}
	v := values[len(values)-1]
	if v == math.Trunc(v) || v >= 100 {
		return strconv.Itoa(int(math.Round(v)))
	}
	return strconv.FormatFloat(v, 'f', 1, 64)
}

// Facts formats pairs of labels and values with two spaces between them, in as many lines as
// needed. Pairs with an empty value are omitted.
func Facts(th *ui.Theme, width int, pairs ...string) []string {
	var lines []string
	var b strings.Builder
	used := 0
	for i := 0; i+1 < len(pairs); i += 2 {
		label, value := pairs[i], pairs[i+1]
		if value == "" {
			continue
		}
		w := ui.Width(label) + 1 + ui.Width(value)
		if used > 0 && used+2+w > width {
			lines = append(lines, b.String())
			b.Reset()
			used = 0
		}
		if used > 0 {
			b.WriteString("  ")
			used += 2
		}
		if w > width {
			value = ui.Truncate(value, max(1, width-ui.Width(label)-1), th.Glyphs.Ellipsis)
		}
		b.WriteString(th.Faint.Render(label) + " " + th.Text.Render(ui.Sanitize(value)))
		used += ui.Width(label) + 1 + ui.Width(value)
	}
	if used > 0 {
		lines = append(lines, b.String())
	}
	return lines
}

// PlainFacts formats the same pairs as "label: value" lines.
func PlainFacts(pairs ...string) []string {
	var out []string
	for i := 0; i+1 < len(pairs); i += 2 {
		if pairs[i+1] != "" {
			out = append(out, pairs[i]+": "+ui.Sanitize(pairs[i+1]))
		}
	}
	return out
}

// Trim returns at most height lines. The lines of facts and tables already have the right width.
func Trim(lines []string, height int) []string {
	if len(lines) > max(0, height) {
		return lines[:max(0, height)]
	}
	return lines
}

// Strip draws the last n states of a check, the newest last: high blocks are failures. States with
// different outputs count as one, so a long strip means that the check changes often.
func Strip(g *ui.Glyphs, c *source.Check, n int) string {
	if c.History == nil {
		return ""
	}
	var states []string
	for _, e := range slices.Backward(c.History.Entries) {
		if len(states) > 0 && states[len(states)-1] == e.Status {
			continue
		}
		if len(states) == n {
			break
		}
		states = append(states, e.Status)
	}
	var b strings.Builder
	for _, s := range slices.Backward(states) {
		height := 0
		switch s {
		case source.Critical:
			height = len(g.Spark) - 2
		case source.Warning:
			height = len(g.Spark)/2 - 1
		case source.MaintenanceState:
			height = 1
		}
		b.WriteString(g.Spark[height])
	}
	return b.String()
}
