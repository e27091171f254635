package serflog

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestLibraryLinesAreMadeClear(t *testing.T) {
	wrongKey := "[ERR] memberlist: Decrypt packet failed: no installed keys could decrypt the message from=10.0.0.%d:%d"
	synctest.Test(t, func(t *testing.T) {
		var out bytes.Buffer
		rejected := map[string]int{}
		l := NewLogger(slog.New(slog.NewTextHandler(&out, nil)), func(from, reason string) { rejected[from+" "+reason]++ })
		lines := func() []string {
			defer out.Reset()
			return strings.Split(strings.TrimSpace(out.String()), "\n")
		}
		for port := range 100 {
			l.Printf(wrongKey, 1, 1000+port)
		}
		l.Printf(wrongKey, 2, 1)
		got := lines()
		if len(got) != 2 || !strings.Contains(got[0], "level=ERROR") || !strings.Contains(got[0], "compare `encrypt`") ||
			!strings.Contains(got[0], "from=10.0.0.1:1000") || !strings.Contains(got[1], "from=10.0.0.2:1") {
			t.Errorf("got %q", got)
		}
		if len(rejected) != 101 || rejected["10.0.0.1:1000 other-key"] != 1 || rejected["10.0.0.2:1 other-key"] != 1 {
			t.Errorf("%d refusals reported, want 101: %v", len(rejected), rejected)
		}
		time.Sleep(repeatInterval)
		l.Printf(wrongKey, 1, 1000)
		if got := lines(); len(got) != 1 || got[0] == "" {
			t.Errorf("after a pause: %q", got)
		}
		for port := range 3 {
			l.Printf("[ERR] memberlist: Failed push/pull merge: member \"a\" refused from=10.0.0.1:%d", port)
		}
		l.Printf("[ERR] memberlist: Failed push/pull merge: member \"b\" refused from=10.0.0.1:7")
		if got := lines(); len(got) != 2 {
			t.Errorf("refusals of two members are logged as %q", got)
		}
		l.Printf("[WARN] memberlist: Refuting an alive message for 'a' (10.0.0.1:8302) meta:([255 143] VS [255 144]), vsn:([1 5] VS [1 5])")
		if got := lines(); len(got) != 1 || !strings.Contains(got[0], "for 'a' (10.0.0.1:8302)") || strings.Contains(got[0], "255") {
			t.Errorf("a refuted message is logged as %q, want it without the encoded tags", got)
		}
		l.Printf("[INFO] serf: EventMemberJoin: a 10.0.0.1")
		l.Printf("[WARN] serf: Shutdown without a Leave")
		if got := lines(); len(got) != 1 || !strings.Contains(got[0], "EventMemberJoin") {
			t.Errorf("got %q", got)
		}
	})
}
