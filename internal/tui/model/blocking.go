package model

import (
	"context"

	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// objects reads data that the change stream does not contain, of the type T in a State. All methods except Readers are
// called under the lock of the poll.Agent.
type objects[T any] interface {
	// Start sets the receiver of the results.
	Start(poll.StatusReporter)
	// Want prepares for an interest.
	Want(source.Interest)
	// Readers returns functions that read until their context ends, by name.
	Readers(*poll.Agent, source.Interest) map[string]func(context.Context)
	// State returns the data for display.
	State(source.Status) T
}

// blocking is the section for objects that are only read while a page shows them.
type blocking[T any] struct {
	part
	objects objects[T]
	visible source.Section
	of      func(*source.State) *T

	last  T // the data of the version built
	built uint64
}

func newBlocking[T any](m *Model, o objects[T], visible source.Section, of func(*source.State) *T) section {
	s := &blocking[T]{part: part{Model: m}, objects: o, visible: visible, of: of}
	o.Start(poll.StatusReporter{Ready: func(stale bool) { s.ready(stale) }, IsCurrent: s.current, Fail: notes(&s.part), Changed: s.touch})
	return s
}

func (s *blocking[T]) want(in source.Interest) {
	s.objects.Want(in)
	s.setVisible(in.Sections&s.visible != 0)
}

func (s *blocking[T]) readers(a *poll.Agent, in source.Interest) (all []reader) {
	if in.Sections&s.visible != 0 {
		for name, run := range s.objects.Readers(a, in) {
			all = append(all, reader{name, run})
		}
	}
	return all
}

func (s *blocking[T]) build(st, _ *source.State) {
	if s.built != s.status.Version {
		s.last, s.built = s.objects.State(s.status), s.status.Version
	}
	*s.of(st) = s.last
}

func (s *blocking[T]) finish(st *source.State) { *s.of(st) = *new(T) }
