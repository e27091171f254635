package model

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// topInterval is the polling interval for the heaviest callers. Agents report their counts no more often.
const topInterval = 2 * time.Second

// topLoader loads the heaviest callers and the rate limits. It implements loader.
type topLoader struct {
	status poll.StatusReporter
	by     string // the visible grouping
	top    source.Top
}

func (l *topLoader) SetReporter(st poll.StatusReporter) { l.status = st }

// SetInterest drops the sample when its grouping is no longer visible, so that old rates never appear as current.
func (l *topLoader) SetInterest(in source.Interest) {
	if l.by != in.TopBy {
		l.by, l.top = in.TopBy, source.Top{}
		l.status.Changed()
	}
}

func (l *topLoader) Readers(a *poll.Agent, in source.Interest) map[string]func(context.Context) {
	return map[string]func(context.Context){
		"top " + in.TopBy + " " + in.TopSort: func(ctx context.Context) { l.pollTop(ctx, a, in.TopBy, in.TopSort) },
	}
}

func (l *topLoader) pollTop(ctx context.Context, a *poll.Agent, by, sortBy string) {
	for {
		if top, err := a.ReadTop(ctx, by, sortBy); err != nil {
			a.HandleError(ctx, err, l.status.Fail)
		} else {
			a.Update(func() {
				if l.by == by {
					l.top = top
					l.status.Ready(false)
				}
			})
		}
		if !poll.Sleep(ctx, topInterval) {
			return
		}
	}
}

func (l *topLoader) State(st source.Status) source.Top {
	top := l.top
	top.Status = st
	return top
}
