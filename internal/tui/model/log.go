package model

import (
	"bufio"
	"context"
	"net/http"
	"net/url"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/ordered"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// log is the section for the agent's log, since it became visible.
type log struct {
	part
	level string
	lines ordered.Ring[source.LogLine]
	seq   uint64
}

// maxLogLines is the maximum number of lines.
const maxLogLines = 20_000

func newLog(m *Model) section { return &log{part: part{Model: m}} }

func (s *log) want(in source.Interest) {
	if in.LogLevel != s.level {
		s.level = in.LogLevel
		if in.LogLevel != "" {
			s.lines = ordered.Ring[source.LogLine]{Max: maxLogLines}
			s.forget()
		}
	}
	s.setVisible(in.LogLevel != "")
}

func (s *log) topics(in source.Interest) []Topic {
	if in.LogLevel == "" {
		return nil
	}
	return []Topic{{"log:" + in.LogLevel, func() Receiver { return logReceiver{s} }, s.fail}}
}

func (s *log) readers(a *poll.Agent, in source.Interest) []reader {
	if in.LogLevel == "" || a.Streaming {
		return nil
	}
	return []reader{{"log/" + in.LogLevel, func(ctx context.Context) { s.follow(ctx, a, in.LogLevel) }}}
}

// follow reads new lines of the log.
func (s *log) follow(ctx context.Context, a *poll.Agent, level string) {
	for {
		resp, err := a.Request(ctx, http.MethodGet, "/v1/agent/monitor", url.Values{"loglevel": {level}}, nil)
		if err != nil {
			a.HandleError(ctx, err, notes(&s.part))
		} else {
			a.Update(func() { s.ready(false) })
			lines := bufio.NewScanner(resp.Body)
			lines.Buffer(make([]byte, 0, 64<<10), 1<<20)
			for lines.Scan() {
				line := api.ParseLogLine(lines.Text(), a.Now())
				a.Update(func() { s.add(line) })
			}
			resp.Body.Close()
		}
		if !poll.Sleep(ctx, poll.ErrorDelay) {
			return
		}
	}
}

func (s *log) build(st, _ *source.State) {
	st.Log = source.Log{Status: s.status, Level: s.level, Lines: s.lines.View()}
}

func (s *log) finish(st *source.State) { st.Log = source.Log{} }

func (s *log) add(line source.LogLine) {
	s.seq++
	line.Seq = s.seq
	s.lines.Add(line)
	s.status.Phase, s.status.At = source.Ready, s.now()
	s.touch()
}

// logReceiver receives the topic of the log, whose frames have no rows.
type logReceiver struct{ s *log }

func (t logReceiver) Decode(string, []byte) any { return nil }
func (t logReceiver) Replace([]string, []any)   { t.s.ready(false) }
func (t logReceiver) Remove(string)             {}

// Put adds a line.
func (t logReceiver) Put(_ string, row any) {
	if text, ok := row.(string); ok {
		t.s.add(api.ParseLogLine(text, t.s.now()))
	}
}
