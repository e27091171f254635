package consensus

import (
	"context"
	"sync"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// sharedQuery serves many callers with one query. Only one query runs at a time. Callers that arrive meanwhile share
// the next one, so each caller gets the result of a query that began after its call.
type sharedQuery[T any] struct {
	wake chan struct{} // buffer of one

	mu   sync.Mutex
	next *queryRound[T] // the next query; nil while no caller waits for one
}

type queryRound[T any] struct {
	done  chan struct{} // closed when value and err are set
	value T
	err   error
}

func newSharedQuery[T any]() *sharedQuery[T] { return &sharedQuery[T]{wake: make(chan struct{}, 1)} }

// awaitNextResult waits for the result of a query that has not begun yet.
func (s *sharedQuery[T]) awaitNextResult(ctx context.Context, stopped <-chan struct{}) (T, error) {
	s.mu.Lock()
	if s.next == nil {
		s.next = &queryRound[T]{done: make(chan struct{})}
		trySignal(s.wake)
	}
	r := s.next
	s.mu.Unlock()
	var none T
	select {
	case <-r.done:
		return r.value, r.err
	case <-ctx.Done():
		return none, ctx.Err()
	case <-stopped:
		return none, failure.New(failure.Unavailable, "server is shutting down")
	}
}

// run calls query for one round at a time until ctx is done.
func (s *sharedQuery[T]) run(ctx context.Context, query func(context.Context) (T, error)) {
	for {
		select {
		case <-s.wake:
		case <-ctx.Done():
			return
		}
		s.mu.Lock()
		r := s.next
		s.next = nil
		s.mu.Unlock()
		r.value, r.err = query(ctx)
		close(r.done)
	}
}
