package logging

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
)

// TestSlowLines writes to a pipe that is not read: no call may wait, each missing line is counted, and the log has a
// report but not for every line.
func TestSlowLines(t *testing.T) {
	path := filepath.Join(t.TempDir(), "pipe")
	if err := syscall.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	var reports bytes.Buffer
	var lost atomic.Int64
	l, err := OpenLineFile(LineFileConfig{
		Name: "audit log", Key: "k", Path: path, Mode: 0o600, Logger: slog.New(slog.NewTextHandler(&reports, nil)),
		OnLost: func(n int) { lost.Add(int64(n)) }, GapLine: func(int) []byte { return []byte("missing\n") },
	})
	if err != nil {
		t.Fatal(err)
	}
	// The queue and the sink, which may have taken a full queue, hold less than a quarter of them.
	const lines = 40
	line := bytes.Repeat([]byte{'x'}, maxFileBacklog/4)
	for range lines {
		l.Write(line)
	}
	if got := lost.Load(); got < lines/2 {
		t.Errorf("%d lines are counted as lost, want most of %d", got, lines)
	}
	if err := reader.Close(); err != nil { // unblocks the pending write
		t.Error(err)
	}
	if err := l.Close(); err != nil {
		t.Error(err)
	}
	if got := lost.Load(); got != lines {
		t.Errorf("%d lines are counted as lost in the end, want %d", got, lines)
	}
	if got := strings.Count(reports.String(), "audit log writes are too slow, dropping lines until they catch up"); got < 1 || got > 5 {
		t.Errorf("%d reports, want one a minute:\n%s", got, reports.String())
	}
}
