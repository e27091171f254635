package api

import (
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// logLevels are the levels that appear in brackets in log lines.
var logLevels = []string{"TRACE", "DEBUG", "INFO", "WARN", "ERROR"}

// ParseLogLine splits a line into time, level and text.
func ParseLogLine(line string, now time.Time) source.LogLine {
	l := source.LogLine{At: now, Text: line}
	stamp, rest, ok := strings.Cut(line, " ")
	if !ok {
		return l
	}
	at, err := time.Parse("2006-01-02T15:04:05.000Z0700", stamp)
	if err != nil {
		if at, err = time.Parse(time.RFC3339Nano, stamp); err != nil {
			return l
		}
	}
	l.At = at
	rest = strings.TrimLeft(rest, " ")
	if after, ok := strings.CutPrefix(rest, "["); ok {
		if word, text, ok := strings.Cut(after, "]"); ok && slices.Contains(logLevels, word) {
			l.Level, rest = word, strings.TrimLeft(text, " ")
		}
	}
	l.Text = rest
	return l
}
