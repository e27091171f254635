package source

import (
	"strconv"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

func TestStatusSinceReturnsLastStatusChange(t *testing.T) {
	t0 := time.Unix(1000, 0)
	entry := func(minute int, status string) HistoryEntry {
		return HistoryEntry{At: t0.Add(time.Duration(minute) * time.Minute), Status: status}
	}
	for _, x := range []struct {
		name    string
		history *History
		minute  int
		exact   bool
	}{
		{"no history", nil, -1, false},
		{"never changed", &History{Entries: []HistoryEntry{entry(1, api.Critical), entry(2, api.Critical)}}, 1, false},
		{"output changed later", &History{Entries: []HistoryEntry{entry(1, api.Passing), entry(2, api.Critical), entry(3, api.Critical)}}, 2, true},
		{"not yet in the history", &History{Entries: []HistoryEntry{entry(1, api.Passing)}}, -1, true},
	} {
		at, exact := (&Check{Status: api.Critical, History: x.history}).StatusSince()
		want := time.Time{}
		if x.minute >= 0 {
			want = t0.Add(time.Duration(x.minute) * time.Minute)
		}
		if !at.Equal(want) || exact != x.exact {
			t.Errorf("%s: %v, %v; want %v, %v", x.name, at, exact, want, x.exact)
		}
	}
}

// TestTrimKeepsStatusChanges adds the outputs of a check whose output changes with each run.
func TestTrimKeepsStatusChanges(t *testing.T) {
	start := time.Unix(1000, 0)
	h := &History{Entries: []HistoryEntry{{At: start, Status: api.Passing}}}
	for i := range 2 * MaxHistory {
		h.Entries = append(h.Entries, HistoryEntry{At: start.Add(time.Duration(i+1) * time.Second), Status: api.Critical, Output: "at " + strconv.Itoa(i)})
		h.Trim()
	}
	at, exact := (&Check{Status: api.Critical, History: h}).StatusSince()
	if !exact || !at.Equal(start.Add(time.Second)) || len(h.Entries) != MaxHistory || h.Entries[MaxHistory-1].Output != "at 127" {
		t.Errorf("critical since %v, %v, with %d entries", at.Sub(start), exact, len(h.Entries))
	}
	for i := range 2 * MaxHistory {
		h.Entries = append(h.Entries, HistoryEntry{Status: []string{api.Passing, api.Critical}[i%2]})
		h.Trim()
	}
	if !h.Complete || len(h.Entries) != MaxHistory {
		t.Errorf("after many changes of the state: %d entries, complete: %v", len(h.Entries), h.Complete)
	}
}
