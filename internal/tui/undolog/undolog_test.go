package undolog

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// services is a list whose changes are recorded.
type services struct {
	log  Log
	rows ordered.List[source.Service]
	now  time.Time
}

func newServices() *services {
	s := &services{now: time.Unix(1_700_000_000, 0)}
	s.rows.Key = func(r *source.Service) string { return r.Name }
	RecordList(&s.log, func() time.Time { return s.now }, &s.rows, RowSpec[source.Service]{
		Slice: func(st *source.State) *[]*source.Service { return &st.Services.Rows },
		Equal: func(a, b *source.Service) bool { return a.Critical == b.Critical },
	})
	s.log.Start(s.now, nil, func(*source.State) {})
	s.rows.Replace(nil, nil) // changes are reported after the first read
	return s
}

func (s *services) stateAt(t time.Time) *source.State {
	current := &source.State{Services: source.Services{Rows: s.rows.View()}}
	return s.log.Recording(current, s.now).StateAt(t)
}

// TestLogIsLimitedInRows fills the log with changes of one row and of many rows.
func TestLogIsLimitedInRows(t *testing.T) {
	for _, rows := range []int{0, 1, 100, 3000} {
		s := newServices()
		start := s.now
		kind := s.log.NewKind(func(*Undo, *Change) {})
		perChange := max(1, rows)
		for range 3 * maxRows / perChange {
			s.now = s.now.Add(time.Millisecond)
			s.log.Add(Change{At: s.now, Kind: kind}, rows)
		}
		kept := 0
		for _, c := range s.log.chunks {
			kept += perChange * len(c.changes)
		}
		if kept > maxRows || kept < maxRows*9/10 {
			t.Errorf("changes of %d rows: %d rows are kept, want almost %d", rows, kept, maxRows)
		}
		if oldest := s.stateAt(time.Time{}).AsOf; !oldest.After(start) || oldest.After(s.now) {
			t.Errorf("changes of %d rows: earliest state is of %v, want between %v and %v", rows, oldest, start, s.now)
		}
	}
}

// TestMemoryOfFullLog checks that a log of typical rows takes a few MiB.
func TestMemoryOfFullLog(t *testing.T) {
	heap := func() int64 {
		runtime.GC()
		var st runtime.MemStats
		runtime.ReadMemStats(&st)
		return int64(st.HeapAlloc)
	}
	s := newServices()
	before := heap()
	for i := range 4 * maxRows {
		s.now = s.now.Add(time.Millisecond)
		s.rows.Put(&source.Service{
			Name:     fmt.Sprintf("service-%05d", i%500),
			Critical: i,
			Tags:     []string{strings.Repeat("t", 20)},
		})
	}
	if grown := heap() - before; grown > 6<<20 {
		t.Errorf("the heap grew by %d bytes, want at most 6 MiB", grown)
	}
	runtime.KeepAlive(s)
}

func TestLogIsLimitedInTime(t *testing.T) {
	s := newServices()
	for i := range 300 {
		s.now = s.now.Add(30 * time.Minute)
		s.rows.Put(&source.Service{Name: "web", Critical: i})
	}
	first := s.stateAt(time.Time{})
	if age := s.now.Sub(first.AsOf); age != source.EventRetention {
		t.Errorf("earliest state is %v old, want %v", age, source.EventRetention)
	}
	if want := 299 - int(source.EventRetention/(30*time.Minute)); len(first.Services.Rows) != 1 || first.Services.Rows[0].Critical != want {
		t.Errorf("earliest state has the services %+v, want one with %d critical instances", first.Services.Rows, want)
	}
	n := 0
	for _, c := range s.log.chunks {
		n += len(c.changes)
	}
	if n > 3*maxChunkRows {
		t.Errorf("%d changes are kept of the last %v", n, source.EventRetention)
	}
}
