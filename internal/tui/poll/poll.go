package poll

import (
	"context"
	"maps"
	"net/url"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Agent is a connected agent, with the functions that readers need.
type Agent struct {
	*api.Client
	// Server means that the agent is a server.
	Server bool
	// Streaming means that the change stream is used; it is set before the first read.
	Streaming bool
	// Filled is closed when the stream has sent all requested rows.
	Filled chan struct{}
	// Settle is the time to wait after Filled before less urgent data is read.
	Settle time.Duration
	// Leaderless means that the agent knows no leader, so its data may be stale.
	Leaderless atomic.Bool
	// Change changes the state under its lock. If the function returns false, the change is not
	// signalled, because its data is not visible.
	Change func(change func() (tell bool))
	// Spawn runs f in a goroutine that must end before another agent is used.
	Spawn func(f func())
	// Lose ends the connection, because the agent does not respond.
	Lose func(why *source.Problem)
}

// Status receives the results of reads for one section of the state. Its functions are called under the lock.
type Status struct {
	Ready func(stale bool)
	// Current reports whether the last read succeeded, since the section became visible and the agent was connected. Then
	// Ready need not be called again for equal data.
	Current func() bool
	Fail    func(*source.Problem) // if the agent does not have the path, it does not support the section
	Changed func()                // the data has changed, but not whether it is complete
}

// Update changes the state and signals it.
func (a *Agent) Update(change func()) {
	a.Change(func() bool {
		change()
		return true
	})
}

// Failed handles the error of a request. If the agent does not respond, it ends the connection;
// otherwise it calls note with the problem.
func (a *Agent) Failed(ctx context.Context, err error, note func(*source.Problem)) {
	if ctx.Err() != nil {
		return
	}
	p := source.AsProblem(err, a.Now())
	if p.Kind == source.Unreachable {
		a.Lose(p)
		return
	}
	a.Update(func() { note(p) })
}

// AfterRows waits until the stream has sent the rows of the first page, which are more urgent than other data, but not long.
// It returns false if ctx ended before.
func (a *Agent) AfterRows(ctx context.Context) bool {
	late := time.NewTimer(ErrorPause)
	defer late.Stop()
	select {
	case <-a.Filled:
	case <-late.C:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// Sleep waits for d. It returns false if ctx ended before.
func Sleep(ctx context.Context, d time.Duration) bool { return backoff.Sleep(ctx, d) }

// ErrorPause is the pause after an error.
const ErrorPause = time.Second

// LongPause is the pause before data without an index is read again.
const LongPause = 10 * time.Second

// share limits the load of polling: a pause is at least share times as long as the last response
// took.
const share = 20

// Pause returns the pause before the next read: at least least, and longer if the response took
// long.
func Pause(least, took time.Duration) time.Duration { return max(least, share*took) }

// The duration of blocking reads, and the pause after a response: at least BlockPause, and four
// times as long as reading the response, so that a list that changes permanently uses at most a
// fifth of the time.
const (
	blockTime  = time.Minute
	staleWait  = 2 * time.Second
	BlockPause = 20 * time.Millisecond
	blockShare = 4
)

// Block reads path after each change until ctx ends, with pauses of at least least. got and fail
// are called under the lock; got may keep its argument. If the object does not exist, it is a zero
// T.
func Block[T any](ctx context.Context, a *Agent, path string, query url.Values, least time.Duration, fail func(*source.Problem), got func(body T, stale bool)) {
	var index uint64
	for {
		q := url.Values{}
		maps.Copy(q, query)
		stale := a.Leaderless.Load()
		if stale {
			q.Set("stale", "")
		}
		if index > 0 {
			q.Set("index", strconv.FormatUint(index, 10))
			wait := blockTime
			if stale {
				wait = staleWait
			}
			q.Set("wait", wait.String())
		}
		var body T
		m, err := a.blocking(ctx, path, q, &body, index > 0)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			index = 0
			a.Failed(ctx, err, fail)
			if !Sleep(ctx, ErrorPause) {
				return
			}
			continue
		}
		if m.Index != index || stale || index == 0 {
			a.Update(func() { got(body, stale) })
		}
		if m.Index < index {
			m.Index = 0 // a lower index: another cluster, or a restored one
		}
		index = m.Index
		pause := max(least, blockShare*m.Cost)
		if index == 0 {
			pause = LongPause // without an index, requests do not block
		}
		if !Sleep(ctx, pause) {
			return
		}
	}
}

// blocking sends one request that may block.
func (a *Agent) blocking(ctx context.Context, path string, q url.Values, into any, waits bool) (api.Meta, error) {
	bound := api.RequestTimeout
	if waits {
		bound += blockTime + blockTime/8
	}
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	m, err := a.Read(ctx, path, q, into)
	if err != nil && source.KindOf(err) == source.Missing && m.Index > 0 {
		return api.Meta{Index: m.Index}, nil
	}
	return m, err
}
