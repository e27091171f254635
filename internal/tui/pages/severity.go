package pages

import (
	"cmp"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// sortWorstFirst returns rows ordered by their rank, which is from 0 to 5. Rows with the same rank keep their
// order. It takes linear time, because it is called for each displayed change.
func sortWorstFirst[T any](rows []*T, rank func(*T) int) []*T {
	var starts [7]int // index of the first row of each rank
	last, ordered := 0, true
	for _, r := range rows {
		k := rank(r)
		starts[k+1]++
		ordered = ordered && k >= last
		last = k
	}
	if ordered {
		return rows
	}
	for i := 1; i < len(starts); i++ {
		starts[i] += starts[i-1]
	}
	out := make([]*T, len(rows))
	for _, r := range rows {
		k := rank(r)
		out[starts[k]] = r
		starts[k]++
	}
	return out
}

// failingSinceColumn returns a column that shows how long an object's worst check has been failing. now is the time for
// which it is drawn.
func failingSinceColumn[T any](now *time.Time, worst func(*T) *source.Check) ui.Column[T] {
	return ui.Column[T]{Title: "Since", Drop: 2,
		Cell: func(r *T) ui.Cell {
			if c := worst(r); c != nil {
				return ui.Cell{Text: page.CheckStatusAge(&page.Env{Now: *now}, c)}
			}
			return ui.Cell{}
		},
		Compare: func(a, b *T) int { return statusChangedAt(worst(b)).Compare(statusChangedAt(worst(a))) }}
}

// statusChangedAt returns the time of a check's last status change, or zero if c is nil.
func statusChangedAt(c *source.Check) time.Time {
	if c == nil {
		return time.Time{}
	}
	at, _ := c.StatusSince()
	return at
}

// reasonColumn returns a column with the short reason of a failure.
func reasonColumn[T any](reason func(*T) string) ui.Column[T] {
	return ui.Column[T]{Title: "Reason", Elastic: true, MinWidth: 24, Drop: 1, Max: 200, Cell: func(r *T) ui.Cell { return ui.Cell{Text: reason(r)} }}
}

// checkReason returns the short reason of a check, or "" if it is nil.
func checkReason(c *source.Check) string {
	if c == nil {
		return ""
	}
	return cmp.Or(c.Reason, c.Name+" is "+c.Status)
}

// wideOnly returns c restricted to wide mode.
func wideOnly[T any](c ui.Column[T]) ui.Column[T] {
	c.Wide = true
	return c
}
