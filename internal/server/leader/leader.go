// Package leader runs leader tasks: work that exactly one server does, for as long as it is the leader.
//
// A Task starts once the server is the leader and has applied all previous log entries, and is canceled when it loses
// leadership. All tasks have returned before any of them starts again, so two runs of a task never overlap. The package
// knows no resource: resources define the tasks, and the server lists them.
package leader

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Task is work that only the leader does.
type Task struct {
	Name string
	// Run works until ctx is canceled, which happens when the server loses leadership or a snapshot is restored. After
	// a restore Run is called again, so it need not watch for one. A nil error means there is nothing more to do until
	// the next term or restore; any other is logged and Run is retried with backoff.
	Run func(ctx context.Context) error
}

// State is this server's leadership state.
type State struct {
	// IsLeader is true while this server is the leader and has applied an entry of its own term.
	IsLeader bool
	// Term is the Raft term; it increases with each new leadership.
	Term uint64
}

// Backoff bounds for retrying a failed task.
const (
	minBackoff = time.Second
	maxBackoff = 30 * time.Second
)

// Run starts tasks whenever state reports that this server is the leader, until ctx is canceled. It restarts them when
// the channel that restored returns is closed. It returns after every task has returned.
func Run(ctx context.Context, state func() (State, <-chan struct{}), restored func() <-chan struct{}, log *slog.Logger, tasks ...Task) {
	for {
		s, changed := state()
		if !s.IsLeader {
			select {
			case <-changed:
				continue
			case <-ctx.Done():
				return
			}
		}
		runForTerm(ctx, s.Term, state, restored(), log, tasks)
		if ctx.Err() != nil {
			return
		}
	}
}

// runForTerm runs tasks until this server is no longer the leader in term, or restored is closed.
func runForTerm(ctx context.Context, term uint64, state func() (State, <-chan struct{}), restored <-chan struct{}, log *slog.Logger, tasks []Task) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	for _, task := range tasks {
		running.Go(func() { runWithRetry(ctx, task, log) })
	}
	for {
		s, changed := state()
		if !s.IsLeader || s.Term != term {
			return
		}
		select {
		case <-changed:
		case <-restored:
			return
		case <-ctx.Done():
			return
		}
	}
}

func runWithRetry(ctx context.Context, task Task, log *slog.Logger) {
	for delay := minBackoff; ; delay = min(2*delay, maxBackoff) {
		err := runRecoveringPanic(ctx, task)
		if err == nil || ctx.Err() != nil {
			return
		}
		log.Warn("leader task failed, will retry", "task", task.Name, "error", err, "retry_in", delay)
		if !backoff.Sleep(ctx, delay) {
			return
		}
	}
}

// runRecoveringPanic runs the task once. A panic is returned as an error so that it cannot crash the server.
func runRecoveringPanic(ctx context.Context, task Task) (err error) {
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	return task.Run(ctx)
}

// StateWatcher adapts a watchable value to the state argument of Run.
func StateWatcher[T any](s *watchable.Value[T], state func(T) State) func() (State, <-chan struct{}) {
	return func() (State, <-chan struct{}) {
		v, changed := s.Watch()
		return state(v), changed
	}
}
