package model

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// trafficSection holds the rate of new Raft log entries per second.
type trafficSection struct {
	sectionBase
	writes, elections ordered.Ring[float64]
}

const sampleInterval = time.Second

func newTrafficSection(m *Model) section {
	s := &trafficSection{sectionBase: sectionBase{Model: m, status: source.Status{Phase: source.Loading}}}
	s.writes.Max, s.elections.Max = source.MaxSamples, source.MaxSamples
	return s
}

func (s *trafficSection) readLoops(a *poll.Agent, _ source.Interest) []readLoop {
	return []readLoop{{"traffic", func(ctx context.Context) { s.sampleRaftRates(ctx, a) }}}
}

// sampleRaftRates adds one sample per second. Only the first triggers a notification, because the dashboard redraws
// every second anyway.
func (s *trafficSection) sampleRaftRates(ctx context.Context, a *poll.Agent) {
	var last uint64
	var elections int
	for first := true; ; first = false {
		if !poll.Sleep(ctx, sampleInterval) {
			return
		}
		a.UpdateIf(func() bool {
			s.recent.dropExpired(s.now())
			before := s.status.Phase
			c := &s.Raft.cluster
			now, totalElections := max(c.Commit, c.LastLog), c.Elections
			switch {
			case now == 0:
				s.markUnsupported()
			case first || last == 0 || now < last:
			default:
				s.status.Phase, s.status.At = source.Ready, s.now()
				s.writes.Add(float64(now - last))
				s.elections.Add(float64(totalElections - elections))
				s.markChanged()
			}
			last, elections = now, totalElections
			return s.status.Phase != before
		})
	}
}

func (s *trafficSection) buildState(st, _ *source.State) {
	st.Traffic = source.Traffic{Status: s.status, Writes: s.writes.View(), Elections: s.elections.View()}
}

// finishHistoricalState removes later samples.
func (s *trafficSection) finishHistoricalState(st *source.State) {
	t := &st.Traffic
	since := max(0, t.At.Sub(st.AsOf))
	cut := func(all []float64) []float64 {
		n := max(0, len(all)-int(since/time.Second))
		return all[:n:n]
	}
	t.Writes, t.Elections = cut(t.Writes), cut(t.Elections)
}
