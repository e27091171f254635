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

// TestLogIsLimited checks the limits in bytes and in time, for changes of any size.
func TestLogIsLimited(t *testing.T) {
	heap := func() uint64 {
		runtime.GC()
		var st runtime.MemStats
		runtime.ReadMemStats(&st)
		return st.HeapAlloc
	}
	const number = 500
	for _, c := range []struct {
		name    string
		output  int // length of a tag
		changes int
	}{{"small rows", 20, 40_000}, {"large rows", 20_000, 3000}} {
		t.Run(c.name, func(t *testing.T) {
			s := newServices()
			row := func(i int) *source.Service {
				return &source.Service{Name: strings.Clone(fmt.Sprintf("service-%05d", i%number)), Counted: true, Instances: 3, Critical: i % 3, Tags: []string{strings.Repeat("t", c.output)}}
			}
			for i := range number {
				s.rows.Put(row(i))
			}
			before := heap()
			for i := range c.changes {
				s.now = s.now.Add(time.Millisecond)
				s.rows.Put(row(i + i/number))
			}
			grown := int64(heap()) - int64(before)
			if s.log.bytes > maxBytes+c.output || grown > 3*maxBytes/2 {
				t.Errorf("%d bytes are counted, the heap grew by %d; %d is the bound", s.log.bytes, grown, maxBytes)
			} else if s.log.bytes < maxBytes/2 {
				t.Errorf("only %d bytes are kept of the %d allowed", s.log.bytes, maxBytes)
			}
			oldest := s.stateAt(time.Time{}).AsOf
			if !oldest.After(time.Unix(1_700_000_000, 0)) || oldest.After(s.now) {
				t.Errorf("earliest state is of %v", oldest)
			}
			runtime.KeepAlive(s)
		})
	}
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
	if n > 3*maxChunkChanges {
		t.Errorf("%d changes are kept of the last %v", n, source.EventRetention)
	}
}
