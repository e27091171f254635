package model

import (
	"time"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// pendingAction is an action by the operator. It gets its own event, so the event for the change it causes is
// suppressed.
type pendingAction struct {
	isEffect  func(*source.Event) bool
	deadline  time.Time
	heldEvent *source.Event // the effect's event, if it arrived before the response
}

// effectGracePeriod is how long after an action its effect is still expected.
const effectGracePeriod = 5 * time.Second

// BeginAction records that an action has started.
func (m *Model) BeginAction(a source.Action) {
	m.recent.lastAction = &pendingAction{isEffect: source.EffectMatcher(a), deadline: m.now().Add(source.ActionTimeout(a))}
}

// FinishAction records the action's result, which text describes.
func (m *Model) FinishAction(a source.Action, text string, err error) {
	pending := m.recent.lastAction
	if err == nil {
		pending.deadline = m.now().Add(effectGracePeriod)
		m.AddEvent(source.EventSource, source.Info, "ctl", text)
		return
	}
	m.recent.lastAction = nil
	if pending.heldEvent != nil {
		m.appendEvent(*pending.heldEvent) // another client made this change
	}
	m.AddEvent(source.EventSource, source.Warn, "could not "+a.Describe(), source.AsProblem(err, m.now()).Text)
}

// claimResultingEvent reports whether e is the effect of the operator's action. Only the first matching event is.
func (o *pendingAction) claimResultingEvent(e *source.Event) bool {
	if o == nil || o.heldEvent != nil || e.At.After(o.deadline) || !o.isEffect(e) {
		return false
	}
	o.heldEvent = e
	return true
}
