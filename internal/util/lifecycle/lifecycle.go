// Package lifecycle starts a list of named parts in order and stops them in reverse order.
//
// It does not restart failed parts and does not inject dependencies, and it is not for the
// goroutines that a part starts itself. Rules: a part starts when the previous one is ready; a part
// is stopped after all parts that were started later have ended, so it may use the earlier ones
// until it returns; every stop has a timeout; the first failure determines the result, which names
// the part.
package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// DefaultStopTimeout is the timeout for stopping a Part without its own.
const DefaultStopTimeout = 10 * time.Second

// A Part is a component of a process that runs until it is stopped.
type Part struct {
	// Name appears in errors and events. Use a term that operators know.
	Name string

	// Run does the part's work until ctx ends, and calls ready, once or more often, as soon as
	// later parts may use this one. All goroutines that it starts must have ended when it returns.
	// If it returns nil before ctx ends, its work is complete, which also counts as ready; an error
	// is a failure that stops the group. After ctx has ended, context.Canceled is not a failure.
	//
	// ctx has the values of the group's context, but does not end with it: it ends when this part
	// is to stop.
	Run func(ctx context.Context, ready func()) error

	// StopTimeout is the maximum time for which Run may continue after ctx has ended. Zero means
	// DefaultStopTimeout.
	StopTimeout time.Duration
}

// A Step is a change in the state of a part.
type Step uint8

// The steps, in the order in which a part takes them.
const (
	Starting  Step = iota // Run was called
	Ready                 // Run called ready
	Stopping              // the context of Run was cancelled
	Stopped               // Run returned
	Abandoned             // Run did not return within its StopTimeout
)

// String returns the name of the step in logs.
func (s Step) String() string {
	switch s {
	case Starting:
		return "starting"
	case Ready:
		return "ready"
	case Stopping:
		return "stopping"
	case Stopped:
		return "stopped"
	case Abandoned:
		return "abandoned"
	default:
		return "unknown"
	}
}

// An Event reports a step of a part to an observer.
type Event struct {
	Part string
	Step Step
	Err  error         // reason of the end, only with Stopped; nil if the part ended without a failure
	Took time.Duration // with Ready: since Starting; with Stopped and Abandoned: since Stopping
}

// A Group runs parts. Create it with New and call Run once.
type Group struct {
	parts   []Part
	observe func(Event)
}

// New returns a group of the parts, which start in this order.
func New(parts ...Part) *Group {
	return &Group{parts: parts, observe: func(Event) {}}
}

// Observe calls fn for every step, in order, from the goroutine that called Run; fn must not block.
// It must be called before Run. It returns g.
func (g *Group) Observe(fn func(Event)) *Group {
	g.observe = fn
	return g
}

// Run starts the parts and blocks until all of them have ended: because ctx ended (Run then returns
// nil if no part failed to stop), because one of them failed, or because all of them returned on
// their own.
//
// The error is that of the first part that failed, as "<part>: <cause>". Parts that exceeded their
// StopTimeout are listed in an *AbandonedError that is joined to it; only their goroutines may
// still run when Run returns.
func (g *Group) Run(ctx context.Context) error {
	r := &run{
		values:  context.WithoutCancel(ctx),
		observe: g.observe,
		ended:   make(chan *running, len(g.parts)),
	}
	if r.startAll(ctx, g.parts) {
		r.wait(ctx)
	}
	return r.stopAll()
}

// An AbandonedError contains the names of the parts that did not return within their StopTimeout.
type AbandonedError struct{ Parts []string }

// Error implements error.
func (e *AbandonedError) Error() string {
	return fmt.Sprintf("still running after the stop timeout: %q", e.Parts)
}

// running is a started part. Its fields err and failed are written before it is sent on run.ended,
// and read after that.
type running struct {
	Part
	ctx    context.Context
	cancel context.CancelFunc
	ready  chan struct{}
	done   chan struct{} // closed at the end of the goroutine
	err    error
	failed bool
	seen   bool // received from run.ended; used only by the goroutine of Run
}

// run is one call of Group.Run.
type run struct {
	values  context.Context //nolint:containedctx // lives as long as the call
	observe func(Event)
	started []*running
	ended   chan *running // has room for every part, so that sending never blocks
	first   error
}

// startAll starts the parts. It returns false if the group must stop before all of them are ready.
func (r *run) startAll(ctx context.Context, parts []Part) bool {
	for _, p := range parts {
		if ctx.Err() != nil || !r.start(ctx, p) {
			return false
		}
	}
	return true
}

// start starts p and waits until it is ready or has ended. It returns false if the group must stop.
func (r *run) start(ctx context.Context, p Part) bool {
	if p.StopTimeout <= 0 {
		p.StopTimeout = DefaultStopTimeout
	}
	began := time.Now()
	s := &running{Part: p, ready: make(chan struct{}, 1), done: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(r.values)
	r.started = append(r.started, s)
	r.observe(Event{Part: p.Name, Step: Starting})
	go func() {
		defer close(s.done)
		s.err = p.Run(s.ctx, func() {
			select {
			case s.ready <- struct{}{}:
			default:
			}
		})
		stopping := s.ctx.Err() != nil
		s.failed = s.err != nil && (!stopping || !errors.Is(s.err, context.Canceled))
		r.ended <- s
	}()
	for {
		select {
		case <-s.ready:
			r.observe(Event{Part: p.Name, Step: Ready, Took: time.Since(began)})
			return true
		case e := <-r.ended:
			if r.record(e); e.failed {
				return false
			}
			if e == s {
				return true
			}
		case <-ctx.Done():
			return false
		}
	}
}

// wait blocks until ctx ends, a part fails or all have ended.
func (r *run) wait(ctx context.Context) {
	for live := r.live(); live > 0; live = r.live() {
		select {
		case <-ctx.Done():
			return
		case e := <-r.ended:
			if r.record(e); e.failed {
				return
			}
		}
	}
}

func (r *run) live() int {
	n := 0
	for _, s := range r.started {
		if !s.seen {
			n++
		}
	}
	return n
}

// record stores that a part has ended, and its failure if it is the first one.
func (r *run) record(s *running) {
	s.seen = true
	if s.failed && r.first == nil {
		r.first = fmt.Errorf("%s: %w", s.Name, s.err)
	}
	if s.ctx.Err() == nil { // ended on its own: no stop will report the event
		ev := Event{Part: s.Name, Step: Stopped}
		if s.failed {
			ev.Err = s.err
		}
		r.observe(ev)
	}
}

// stopAll stops the started parts, the last one first, and returns the result of the group.
func (r *run) stopAll() error {
	var abandoned []string
	for i := range slices.Backward(r.started) {
		s := r.started[i]
		r.drain()
		if !r.stop(s) {
			abandoned = append(abandoned, s.Name)
		}
	}
	r.drain()
	if abandoned == nil {
		return r.first
	}
	return errors.Join(r.first, &AbandonedError{Parts: abandoned})
}

// stop cancels the context of s and reports whether it returned in time.
func (r *run) stop(s *running) bool {
	if s.seen {
		s.cancel()
		<-s.done
		return true
	}
	r.observe(Event{Part: s.Name, Step: Stopping})
	began := time.Now()
	s.cancel()
	timer := time.NewTimer(s.StopTimeout)
	defer timer.Stop()
	select {
	case <-s.done:
	case <-timer.C:
		select {
		case <-s.done: // it returned at the same time
		default:
			r.observe(Event{Part: s.Name, Step: Abandoned, Took: time.Since(began)})
			return false
		}
	}
	ev := Event{Part: s.Name, Step: Stopped, Took: time.Since(began)}
	if s.failed {
		ev.Err = s.err
	}
	r.observe(ev)
	return true
}

// drain records the parts that have ended in the meantime, in that order.
func (r *run) drain() {
	for {
		select {
		case e := <-r.ended:
			r.record(e)
		default:
			return
		}
	}
}
