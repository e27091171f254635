package model

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// traffic is the section for the number of new log entries per second.
type traffic struct {
	part
	writes, elections ordered.Ring[float64]
}

// trafficPause is the time between samples.
const trafficPause = time.Second

func newTraffic(m *Model) section {
	s := &traffic{part: part{Model: m, status: source.Status{Phase: source.Loading}}}
	s.writes.Max, s.elections.Max = source.MaxSamples, source.MaxSamples
	return s
}

func (s *traffic) readers(a *poll.Agent, _ source.Interest) []reader {
	return []reader{{"traffic", func(ctx context.Context) { s.sample(ctx, a) }}}
}

// sample adds a sample per second. Only the first one is signalled, because the dashboard draws each second anyway.
func (s *traffic) sample(ctx context.Context, a *poll.Agent) {
	var last uint64
	var elections int
	for first := true; ; first = false {
		if !poll.Sleep(ctx, trafficPause) {
			return
		}
		a.UpdateIf(func() bool {
			s.recent.trim(s.now())
			before := s.status.Phase
			c := &s.Raft.cluster
			now, held := max(c.Commit, c.LastLog), c.Elections
			switch {
			case now == 0:
				s.unsupported()
			case first || last == 0 || now < last:
			default:
				s.status.Phase, s.status.At = source.Ready, s.now()
				s.writes.Add(float64(now - last))
				s.elections.Add(float64(held - elections))
				s.touch()
			}
			last, elections = now, held
			return s.status.Phase != before
		})
	}
}

func (s *traffic) build(st, _ *source.State) {
	st.Traffic = source.Traffic{Status: s.status, Writes: s.writes.View(), Elections: s.elections.View()}
}

// finish removes later samples.
func (s *traffic) finish(st *source.State) {
	t := &st.Traffic
	since := max(0, t.At.Sub(st.AsOf))
	cut := func(all []float64) []float64 {
		n := max(0, len(all)-int(since/time.Second))
		return all[:n:n]
	}
	t.Writes, t.Elections = cut(t.Writes), cut(t.Elections)
}
