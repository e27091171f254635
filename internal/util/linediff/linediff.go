// Package linediff formats the unified diff of two values for display below their name: indented, and without the
// file headers.
package linediff

import (
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/rogpeppe/go-internal/diff"
)

// Write writes the lines that turn a into b, each preceded by indent. A hunk that covers both texts has no line with
// positions, and a last line without a newline is marked only if the texts differ in this. Equal texts write nothing.
func Write(w io.Writer, indent, a, b string) error {
	if a == b {
		return nil
	}
	const headerLines = 3
	lines := slices.Collect(strings.Lines(string(diff.Diff("a", []byte(a), "b", []byte(b)))))[headerLines:]
	if lines[0] == fmt.Sprintf("@@ -%s +%s @@\n", fullHunkRange(a), fullHunkRange(b)) {
		lines = lines[1:]
	}
	for _, line := range lines {
		if line[0] == '\\' {
			if strings.HasSuffix(a, "\n") == strings.HasSuffix(b, "\n") {
				continue
			}
			line = "\\ No newline at the end\n"
		}
		if _, err := io.WriteString(w, indent+line); err != nil {
			return err
		}
	}
	return nil
}

// fullHunkRange returns the range of a hunk that has all lines of text.
func fullHunkRange(text string) string {
	if text == "" {
		return "0,0"
	}
	return fmt.Sprint("1,", strings.Count(strings.TrimSuffix(text, "\n"), "\n")+1)
}
