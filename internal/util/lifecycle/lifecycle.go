// Package lifecycle starts a list of named components in order and stops them in reverse order.
//
// It does not restart failed components or inject dependencies, and it does not manage the goroutines that a component
// starts itself. A component starts when the previous one is ready. It is stopped after all later components have
// exited, so it may use the earlier ones until it returns. Every stop has a timeout. The first failure determines the
// result, which names the component.
package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// DefaultStopTimeout is the stop timeout of a Component that does not set its own.
const DefaultStopTimeout = 10 * time.Second

// A Component is a unit of work in a process that runs until it is stopped.
type Component struct {
	// Name appears in errors and events. Use a term that operators know.
	Name string

	// Run does the component's work until ctx is canceled, and calls ready, at least once, as soon as later components
	// may use this one. All goroutines that it starts must have exited when it returns. If it returns nil before ctx is
	// canceled, its work is complete, which also counts as ready; an error is a failure that stops the group. Once ctx
	// is canceled, context.Canceled is not a failure.
	//
	// ctx has the values of the group's context but is not canceled with it: it is canceled when this component should
	// stop.
	Run func(ctx context.Context, ready func()) error

	// StopTimeout is how long Run may continue after ctx is canceled. Zero means DefaultStopTimeout.
	StopTimeout time.Duration
}

// A Step is a state transition of a component.
type Step uint8

// The steps, in the order in which a component goes through them.
const (
	Starting  Step = iota // Run was called
	Ready                 // Run called ready
	Stopping              // Run's context was canceled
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

// An Event reports a component's step to an observer.
type Event struct {
	Component string
	Step      Step
	Err       error         // set only with Stopped, if the component failed
	Took      time.Duration // with Ready: since Starting; with Stopped and Abandoned: since Stopping
}

// A Group runs components. Create it with New and call Run once.
type Group struct {
	components []Component
	observe    func(Event)
}

// New returns a group that starts the components in the given order.
func New(components ...Component) *Group {
	return &Group{components: components, observe: func(Event) {}}
}

// Observe calls fn for every step, in order, from the goroutine that called Run; fn must not block.
// It must be called before Run. It returns g.
func (g *Group) Observe(fn func(Event)) *Group {
	g.observe = fn
	return g
}

// Run starts the components and blocks until all of them have exited: because ctx is done (Run then returns nil if no
// component failed to stop), because one of them failed, or because all of them returned on their own.
//
// The error is that of the first component that failed, as "<component>: <cause>". Components that exceeded their
// StopTimeout are listed in an *AbandonedError joined to it; only their goroutines may still be running when Run
// returns.
func (g *Group) Run(ctx context.Context) error {
	r := &groupRun{
		values:  context.WithoutCancel(ctx),
		observe: g.observe,
		exited:  make(chan *runningComponent, len(g.components)),
	}
	if r.startAll(ctx, g.components) {
		r.waitForCancelOrExit(ctx)
	}
	return r.stopAll()
}

// An AbandonedError lists the components that did not return within their StopTimeout.
type AbandonedError struct{ Components []string }

// Error implements error.
func (e *AbandonedError) Error() string {
	return fmt.Sprintf("components still running after the shutdown timeout: %q", e.Components)
}

// runningComponent is a started component. err and failed are written before it is sent on groupRun.exited, and read
// after that.
type runningComponent struct {
	Component
	ctx    context.Context
	cancel context.CancelFunc
	ready  chan struct{}
	done   chan struct{} // closed when the goroutine exits
	err    error
	failed bool
	seen   bool // received from groupRun.exited; used only by Run's goroutine
}

// groupRun is the state of one Group.Run call.
type groupRun struct {
	values   context.Context // lives as long as the call
	observe  func(Event)
	started  []*runningComponent
	exited   chan *runningComponent // buffered for all components, so sending never blocks
	firstErr error
}

// startAll starts the components. It returns false if the group must stop before all of them are ready.
func (r *groupRun) startAll(ctx context.Context, components []Component) bool {
	for _, p := range components {
		if ctx.Err() != nil || !r.startAndAwaitReady(ctx, p) {
			return false
		}
	}
	return true
}

// startAndAwaitReady starts p and waits until it is ready or has exited. It returns false if the group must stop.
func (r *groupRun) startAndAwaitReady(ctx context.Context, p Component) bool {
	if p.StopTimeout <= 0 {
		p.StopTimeout = DefaultStopTimeout
	}
	began := time.Now()
	s := &runningComponent{Component: p, ready: make(chan struct{}, 1), done: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancel(r.values)
	r.started = append(r.started, s)
	r.observe(Event{Component: p.Name, Step: Starting})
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
		r.exited <- s
	}()
	for {
		select {
		case <-s.ready:
			r.observe(Event{Component: p.Name, Step: Ready, Took: time.Since(began)})
			return true
		case e := <-r.exited:
			if r.recordExit(e); e.failed {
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

// waitForCancelOrExit blocks until ctx is done, a component fails or all have exited.
func (r *groupRun) waitForCancelOrExit(ctx context.Context) {
	for live := r.countRunning(); live > 0; live = r.countRunning() {
		select {
		case <-ctx.Done():
			return
		case e := <-r.exited:
			if r.recordExit(e); e.failed {
				return
			}
		}
	}
}

func (r *groupRun) countRunning() int {
	n := 0
	for _, s := range r.started {
		if !s.seen {
			n++
		}
	}
	return n
}

// recordExit marks a component as exited and keeps its error if it is the first failure.
func (r *groupRun) recordExit(s *runningComponent) {
	s.seen = true
	if s.failed && r.firstErr == nil {
		r.firstErr = fmt.Errorf("%s: %w", s.Name, s.err)
	}
	if s.ctx.Err() == nil { // exited on its own: stopWithinTimeout will not report the event
		ev := Event{Component: s.Name, Step: Stopped}
		if s.failed {
			ev.Err = s.err
		}
		r.observe(ev)
	}
}

// stopAll stops the started components in reverse order and returns the group's result.
func (r *groupRun) stopAll() error {
	var abandoned []string
	for i := range slices.Backward(r.started) {
		s := r.started[i]
		r.drainExits()
		if !r.stopWithinTimeout(s) {
			abandoned = append(abandoned, s.Name)
		}
	}
	r.drainExits()
	if abandoned == nil {
		return r.firstErr
	}
	return errors.Join(r.firstErr, &AbandonedError{Components: abandoned})
}

// stopWithinTimeout cancels the context of s and reports whether it returned in time.
func (r *groupRun) stopWithinTimeout(s *runningComponent) bool {
	if s.seen {
		s.cancel()
		<-s.done
		return true
	}
	r.observe(Event{Component: s.Name, Step: Stopping})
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
			r.observe(Event{Component: s.Name, Step: Abandoned, Took: time.Since(began)})
			return false
		}
	}
	ev := Event{Component: s.Name, Step: Stopped, Took: time.Since(began)}
	if s.failed {
		ev.Err = s.err
	}
	r.observe(ev)
	return true
}

// drainExits records all pending exits, in order.
func (r *groupRun) drainExits() {
	for {
		select {
		case e := <-r.exited:
			r.recordExit(e)
		default:
			return
		}
	}
}
