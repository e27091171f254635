// Package linediff compares two texts line by line and prints a unified diff, like diff -u without file names. It is
// meant for KV values and configuration, not for megabytes: texts with more than a thousand differing lines are shown
// as replaced from the first to the last of them.
//
// Source: E. Myers, "An O(ND) Difference Algorithm and Its Variations", section 4.
package linediff

import (
	"fmt"
	"io"
	"slices"
	"strings"
)

const (
	// contextLines is the number of equal lines shown before and after a change.
	contextLines = 3
	// maxChanges bounds time and memory, which grow with the square of the number of changes.
	maxChanges = 1000
)

// diffLine is a line of either text: removed (-), added (+) or in both (a space).
type diffLine struct {
	mark byte
	text string
}

// Write writes the lines that turn a into b, each with its mark and preceded by indent. Changes that
// are far apart are separated by a line with their positions. A last line without a newline is
// marked only if the texts differ in this. Equal texts write nothing.
func Write(w io.Writer, indent, a, b string) error {
	lines := diffLines(splitLines(a), splitLines(b))
	atA, atB := 1, 1
	for i := 0; i < len(lines); {
		next := slices.IndexFunc(lines[i:], func(l diffLine) bool { return l.mark != ' ' })
		if next < 0 {
			return nil
		}
		from := max(i, i+next-contextLines)
		atA, atB = atA+from-i, atB+from-i
		end := hunkEnd(lines, i+next)
		inA, inB := 0, 0
		for _, l := range lines[from:end] {
			if l.mark != '+' {
				inA++
			}
			if l.mark != '-' {
				inB++
			}
		}
		if from > 0 || end < len(lines) {
			if _, err := fmt.Fprintf(w, "%s@@ -%d,%d +%d,%d @@\n", indent, atA, inA, atB, inB); err != nil {
				return err
			}
		}
		for _, l := range lines[from:end] {
			if _, err := fmt.Fprintf(w, "%s%c%s\n", indent, l.mark, strings.TrimSuffix(l.text, "\n")); err != nil {
				return err
			}
			if l.mark != ' ' && !strings.HasSuffix(l.text, "\n") && strings.HasSuffix(a, "\n") != strings.HasSuffix(b, "\n") {
				if _, err := fmt.Fprintf(w, "%s\\ No newline at the end\n", indent); err != nil {
					return err
				}
			}
		}
		atA, atB, i = atA+inA, atB+inB, end
	}
	return nil
}

// hunkEnd returns the end of the hunk that contains the change at i. A hunk extends until a run of equal lines is
// longer than the context of two changes.
func hunkEnd(lines []diffLine, i int) int {
	last := i
	for ; i < len(lines) && i-last <= 2*contextLines; i++ {
		if lines[i].mark != ' ' {
			last = i
		}
	}
	return min(len(lines), last+1+contextLines)
}

// splitLines returns the lines of text with their newlines.
func splitLines(text string) []string { return slices.Collect(strings.Lines(text)) }

// diffLines returns all lines of a and b, with removed lines before added ones.
func diffLines(a, b []string) []diffLine {
	start := 0
	for start < len(a) && start < len(b) && a[start] == b[start] {
		start++
	}
	endA, endB := len(a), len(b)
	for endA > start && endB > start && a[endA-1] == b[endB-1] {
		endA, endB = endA-1, endB-1
	}
	lines := appendMarked(nil, ' ', a[:start])
	lines = append(lines, shortestEditScript(a[start:endA], b[start:endB])...)
	return appendMarked(lines, ' ', a[endA:])
}

func appendMarked(to []diffLine, m byte, texts []string) []diffLine {
	for _, t := range texts {
		to = append(to, diffLine{m, t})
	}
	return to
}

// shortestEditScript finds the shortest list of removed and added lines. reach[k] is the furthest line of a
// that d changes reach on diagonal k, which is the line of a minus the line of b.
func shortestEditScript(a, b []string) []diffLine {
	limit := min(len(a)+len(b), maxChanges)
	reach := make([]int, 2*limit+3)
	at := func(k int) *int { return &reach[k+limit+1] }
	var steps [][]int // reach before each d, from diagonal -d-1 to d+1
	for d := 0; d <= limit; d++ {
		steps = append(steps, slices.Clone(reach[limit-d:limit+d+3]))
		for k := -d; k <= d; k += 2 {
			x := *at(k - 1) + 1
			if k == -d || k != d && *at(k - 1) < *at(k + 1) {
				x = *at(k + 1)
			}
			for x < len(a) && x-k < len(b) && a[x] == b[x-k] {
				x++
			}
			*at(k) = x
			if x >= len(a) && x-k >= len(b) {
				return backtrackEdits(a, b, steps)
			}
		}
	}
	return appendMarked(appendMarked(nil, '-', a), '+', b)
}

// backtrackEdits walks steps from the end of both texts back to their beginning.
func backtrackEdits(a, b []string, steps [][]int) []diffLine {
	var back []diffLine
	x, y := len(a), len(b)
	for d, step := range slices.Backward(steps) {
		k, before := x-y, func(k int) int { return step[k+d+1] }
		added := k == -d || k != d && before(k-1) < before(k+1)
		fromX, fromK := 0, 0
		if d > 0 {
			fromK = k - 1
			if added {
				fromK = k + 1
			}
			fromX = before(fromK)
		}
		for x > fromX && y > fromX-fromK && a[x-1] == b[y-1] {
			x, y = x-1, y-1
			back = append(back, diffLine{' ', a[x]})
		}
		switch {
		case d == 0:
		case added:
			y--
			back = append(back, diffLine{'+', b[y]})
		default:
			x--
			back = append(back, diffLine{'-', a[x]})
		}
	}
	slices.Reverse(back)
	return back
}
