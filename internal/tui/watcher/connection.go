package watcher

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/model"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// connection is a connection to an agent, from its first response until it is lost.
type connection struct {
	poll.Agent
	s     *Watcher
	once  sync.Once    // closes filled
	heard atomic.Int64 // time of the last data of the stream, in Unix nanoseconds

	wg      sync.WaitGroup
	running map[string]context.CancelFunc // readers by their data; only used by run
}

// newConnection returns a connection that lose ends.
func newConnection(s *Watcher, c *api.Client, lose context.CancelCauseFunc) *connection {
	v := &connection{s: s, running: map[string]context.CancelFunc{}}
	v.Agent = poll.Agent{Client: c, InitialRowsDone: make(chan struct{}), StartupDelay: s.cfg.Settle, UpdateIf: s.change, Disconnect: func(why *source.Problem) { lose(why) }}
	v.Agent.Spawn = func(f func()) {
		v.wg.Go(func() {
			defer s.caught()
			f()
		})
	}
	return v
}

// run keeps the readers for the current interest running until ctx ends. stream returns the open
// change stream, or nil if there is none.
func (v *connection) run(ctx context.Context, stream <-chan *opened) {
	var first *opened
	select {
	case first = <-stream:
	case <-ctx.Done():
		return
	}
	v.Streaming = first != nil
	transport := source.LongPoll
	if v.Streaming {
		transport = source.Stream
	}
	v.Update(func() {
		v.s.model.Connection.SetTransport(transport)
		v.s.model.SetInterest(v.s.model.WithAlwaysWatched(v.s.interest))
	})
	v.Spawn(func() { v.header(ctx) })
	topics := make(chan []model.Topic, 1) // newest topics for the stream
	var last []model.Topic
	if v.Streaming {
		last = first.topics
		v.Spawn(func() { v.follow(ctx, first, topics) })
	}
	began := time.Now()
	settled := time.NewTimer(settleTime)
	defer settled.Stop()
	for {
		in := v.s.wish()
		v.keep(ctx, in)
		if v.Streaming {
			if now := v.s.model.Topics(in); !slices.EqualFunc(last, now, model.SameTopic) {
				last = now
				select { // replaces older topics that were not received yet
				case <-topics:
				default:
				}
				topics <- now
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-settled.C:
			v.Update(func() {
				if !v.s.model.Connection.PublishOutageSummary(time.Since(began) >= leaderTime) {
					settled.Reset(settleTime)
				}
			})
		case <-v.s.wanted:
		case <-v.s.again:
			// Restart all readers.
			for _, end := range v.running {
				end()
			}
			clear(v.running)
		}
	}
}

// settleTime is the time between reconnecting and the summary of changes.
const settleTime = 1500 * time.Millisecond

// leaderTime is the maximum time for which the summary waits for a leader, who knows the number of
// new entries. An agent may have to find one after reconnecting.
const leaderTime = 20 * time.Second

// keep starts and stops readers so that those for the interest are running.
func (v *connection) keep(ctx context.Context, in source.Interest) {
	want := v.s.model.Readers(&v.Agent, in)
	for name, end := range v.running {
		if _, ok := want[name]; !ok {
			end()
			delete(v.running, name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if v.running[name] == nil {
			mine, end := context.WithCancel(ctx)
			v.running[name] = end
			v.Spawn(func() { want[name].Run(mine) })
		}
	}
}

// pingPause is the time between pings; streamPause that with a stream, which reports a lost
// connection itself.
const (
	pingPause   = time.Second
	streamPause = 5 * time.Second
)

// header checks whether the agent responds and who the leader is.
func (v *connection) header(ctx context.Context) {
	pause := pingPause
	if v.Streaming {
		pause = streamPause
		if !poll.Sleep(ctx, pause) { // the agent has just responded
			return
		}
	}
	late := 0 // number of consecutive responses that were late
	for {
		var leader string
		pinging, cancel := context.WithTimeout(ctx, selfTimeout)
		got, err := v.GetBlocking(pinging, "/v1/status/leader", nil, &leader)
		if late++; err == nil || pinging.Err() == nil {
			late = 0
		}
		cancel()
		switch {
		case err == nil:
			v.Leaderless.Store(leader == "")
			v.Update(func() {
				v.s.model.Connection.RecordPing(got)
				if !v.Streaming {
					v.s.model.Raft.SetLeaderFromPing(leader)
				}
			})
		case source.KindOf(err) == source.Unreachable && v.alive(), late == 1:
			// The agent is slow. The connection is not lost while the stream sends data, or after a
			// single late response.
		default:
			v.HandleError(ctx, err, func(*source.Problem) {})
		}
		if !poll.Sleep(ctx, pause) {
			return
		}
	}
}

// alive reports whether the stream has sent data recently. It has a heartbeat at least every five
// seconds.
func (v *connection) alive() bool {
	return v.Streaming && v.Now().UnixNano()-v.heard.Load() < int64(streamPause+selfTimeout)
}
