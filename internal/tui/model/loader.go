package model

import (
	"context"

	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// loader reads data that is not in the change stream and provides it as a State field of type T. All methods except
// Readers are called under the poll.Agent's lock.
type loader[T any] interface {
	// SetReporter sets where read results are reported.
	SetReporter(poll.StatusReporter)
	// SetInterest tells the loader what is visible.
	SetInterest(source.Interest)
	// Readers returns the read loops by name. Each runs until its context is canceled.
	Readers(*poll.Agent, source.Interest) map[string]func(context.Context)
	// State returns the data for display.
	State(source.Status) T
}

// loaderSection is a section whose data is read only while a page shows it.
type loaderSection[T any] struct {
	sectionBase
	loader     loader[T]
	visible    source.Section
	stateField func(*source.State) *T

	last         T // the data as of builtVersion
	builtVersion uint64
}

func newLoaderSection[T any](m *Model, o loader[T], visible source.Section, stateField func(*source.State) *T) section {
	s := &loaderSection[T]{sectionBase: sectionBase{Model: m}, loader: o, visible: visible, stateField: stateField}
	o.SetReporter(poll.StatusReporter{Ready: func(stale bool) { s.markReady(stale) }, IsCurrent: s.lastReadSucceeded, Fail: failSectionsFunc(&s.sectionBase), Changed: s.markChanged})
	return s
}

func (s *loaderSection[T]) applyInterest(in source.Interest) {
	s.loader.SetInterest(in)
	s.setVisible(in.Sections&s.visible != 0)
}

func (s *loaderSection[T]) readLoops(a *poll.Agent, in source.Interest) (all []readLoop) {
	if in.Sections&s.visible != 0 {
		for name, run := range s.loader.Readers(a, in) {
			all = append(all, readLoop{name, run})
		}
	}
	return all
}

func (s *loaderSection[T]) buildState(st, _ *source.State) {
	if s.builtVersion != s.status.Version {
		s.last, s.builtVersion = s.loader.State(s.status), s.status.Version
	}
	*s.stateField(st) = s.last
}

func (s *loaderSection[T]) finishHistoricalState(st *source.State) { *s.stateField(st) = *new(T) }
