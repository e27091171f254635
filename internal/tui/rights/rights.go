// Package rights determines which actions the dashboard's token may not do, so that they are shown as not available with
// the missing right.
//
// It asks the agent about the selected object after the selection has rested, once for each right. Actions with unknown
// rights are available, because the agent decides about each request. See docs/reference/rights.md.
package rights

import (
	"context"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/object"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// Rights contains the known rights of a token. Its methods are called by one goroutine.
type Rights struct {
	feed    source.Feed
	known   map[source.Permission]verdict
	waiting bool // a RestedMsg or an AnsweredMsg is pending
}

// verdict is the answer of the agent about a right.
type verdict struct {
	allowed bool
	at      time.Time
}

// New returns the rights of the token with which a feed reads.
func New(feed source.Feed) *Rights {
	return &Rights{feed: feed, known: map[source.Permission]verdict{}}
}

const (
	// restTime is the time for which an object must be selected, so that moving through a list causes no requests.
	restTime = 100 * time.Millisecond
	// verdictTime is the time after which the agent is asked again, because policies may have changed.
	verdictTime = 30 * time.Second
	// maxKnown limits the memory.
	maxKnown = 10_000
	// requestTimeout limits requests to the agent, which itself waits up to ten seconds for a leader.
	requestTimeout = 30 * time.Second
)

type (
	// RestedMsg is sent when the selected object may have been selected for restTime.
	RestedMsg struct{ of *Rights }
	// AnsweredMsg has an answer of the agent.
	AnsweredMsg struct {
		of      *Rights
		rights  []source.Permission
		allowed []bool
	}
)

// Follow returns a command that begins to ask for the unknown rights of the selected object, or nil.
func (r *Rights) Follow(env *page.Env, p page.Page) tea.Cmd {
	if r.waiting || len(r.unknown(env, p)) == 0 {
		return nil
	}
	r.waiting = true
	return tea.Tick(restTime, func(time.Time) tea.Msg { return RestedMsg{r} })
}

// Rested returns a command that asks for the rights of the object that is selected now.
func (r *Rights) Rested(msg RestedMsg, env *page.Env, p page.Page) tea.Cmd {
	if msg.of != r {
		return nil // of an earlier session
	}
	all := r.unknown(env, p)
	if r.waiting = len(all) > 0; !r.waiting {
		return nil
	}
	return func() tea.Msg {
		ctx, stop := context.WithTimeout(context.Background(), requestTimeout)
		defer stop()
		allowed, err := r.feed.CheckPermissions(ctx, all)
		if err != nil {
			allowed = slices.Repeat([]bool{true}, len(all))
		}
		return AnsweredMsg{r, all, allowed}
	}
}

// Answered stores an answer of the agent.
func (r *Rights) Answered(msg AnsweredMsg, now time.Time) {
	if msg.of != r {
		return
	}
	r.waiting = false
	if len(r.known) > maxKnown {
		clear(r.known)
	}
	for i, right := range msg.rights {
		r.known[right] = verdict{msg.allowed[i], now}
	}
}

// Lacking returns the actions that the token may not do for the selected object, with the missing rights.
func (r *Rights) Lacking(env *page.Env, p page.Page) map[ui.Action]source.Permission {
	out := needs(env, p)
	for a, need := range out {
		if v, ok := r.known[need]; !ok || v.allowed {
			delete(out, a)
		}
	}
	return out
}

// unknown returns the rights that have to be asked for.
func (r *Rights) unknown(env *page.Env, p page.Page) []source.Permission {
	var out []source.Permission
	for _, need := range needs(env, p) {
		if v, ok := r.known[need]; (!ok || env.Now.Sub(v.at) > verdictTime) && !slices.Contains(out, need) {
			out = append(out, need)
		}
	}
	slices.SortFunc(out, func(a, b source.Permission) int { return strings.Compare(a.String(), b.String()) })
	return out
}

// needs returns the rights that the actions of a page need for the selected object. It omits actions whose objects are
// not known yet, and returns none without access control, and while objects are marked.
func needs(env *page.Env, p page.Page) map[ui.Action]source.Permission {
	if !env.State.Connection.Agent.ACL || env.ReadOnly != "" {
		return nil
	}
	g, _, _ := p.Grid()
	if m, ok := g.(interface{ HasMarks() bool }); ok && m.HasMarks() {
		return nil
	}
	all := map[ui.Action]source.Permission{}
	for _, h := range p.Hints(env) {
		if env.Keys.Binding(h.Action).Mutates {
			if r, ok := of(env, p, h.Action); ok {
				all[h.Action] = r
			}
		}
	}
	return all
}

// of returns the right for an action of a page.
func of(env *page.Env, p page.Page, a ui.Action) (r source.Permission, ok bool) {
	switch a {
	case ui.Join:
		return source.WritePermission("agent", env.State.Connection.Agent.Node), true
	case ui.New, ui.CopyTo, ui.Import:
		return source.Permission{}, false // the operator enters the names
	default: // the others change the selected object
	}
	if own, is := p.(page.Guarded); is {
		if r, ok = own.Right(a); ok {
			return r, true
		}
	}
	c, ok := p.(page.Chooser)
	if !ok {
		return source.Permission{}, false
	}
	o, ok := c.Object()
	if !ok {
		return source.Permission{}, false
	}
	return forObject(o, a)
}

// forObject returns the right to change an object.
func forObject(o object.Object, a ui.Action) (r source.Permission, ok bool) {
	service, node := o.FieldValue("Service", ""), o.FieldValue("Node", "")
	switch {
	case o.Kind == "key" && a != ui.Unlock: // a lock belongs to the node of its session
		return source.WritePermission("key", o.FieldValue("Key", "")), true
	case o.Kind == "member", o.Kind == "server":
		return source.WritePermission("operator", ""), true
	case service != "":
		return source.WritePermission("service", service), true
	case node != "":
		return source.WritePermission("node", node), true
	}
	return source.Permission{}, false
}
