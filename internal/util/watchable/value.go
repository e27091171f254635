// Package watchable broadcasts the latest value of some state to any number of readers.
//
// It is for state, such as the current leader or the live members, not for events: a reader that was busy receives the
// latest value and no backlog, so a publisher never waits. Use a channel if every value counts.
package watchable

import "sync"

// Value contains the newest value of type T and wakes readers that wait for a change. The zero
// Value contains the zero T and is ready to use. All methods may be called concurrently. The value
// is shared by all readers and must not be modified.
type Value[T any] struct {
	mu      sync.Mutex
	current T
	changed chan struct{} // closed by the next Set; nil until the first Watch
}

// Set publishes v. It never blocks.
func (s *Value[T]) Set(v T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = v
	s.notifyWatchers()
}

// Update atomically replaces the value with the result of f. f runs under the lock: it must be short and must not call
// methods of the Value.
func (s *Value[T]) Update(f func(T) T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = f(s.current)
	s.notifyWatchers()
}

func (s *Value[T]) notifyWatchers() {
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// Get returns the newest value.
func (s *Value[T]) Get() T {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current
}

// Watch returns the newest value and a channel that is closed when it is replaced. No change
// between the two is missed.
func (s *Value[T]) Watch() (T, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.changed == nil {
		s.changed = make(chan struct{})
	}
	return s.current, s.changed
}
