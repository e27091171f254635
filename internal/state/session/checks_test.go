package session_test

import (
	"fmt"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

// registerSessionCheck registers a critical check on n1 whose ID is also its SessionName.
func (l *testLog) registerSessionCheck(name, serviceID string) {
	l.t.Helper()
	l.apply(catalog.TypeRegister, &catalog.Registration{
		Node: catalog.Node{Node: "n1", Address: "10.0.0.1"},
		Checks: []*catalog.Check{{
			CheckID:    name,
			ServiceID:  serviceID,
			Type:       "session",
			Status:     "critical",
			Definition: fmt.Appendf(nil, `{"SessionName":%q}`, name),
		}},
	})
}

func (l *testLog) expectCheckStatus(when, id, want string) {
	l.t.Helper()
	tx, _ := l.db.Read()
	if c, err := catalog.CheckByID(tx, "n1", id); err != nil || c == nil || c.Status != want {
		l.t.Errorf("%s: check %s is %+v, %v, want the status %s", when, id, c, err, want)
	}
}

func TestCheckFollowsSessionsWithItsName(t *testing.T) {
	l := newTestLog(t)
	l.registerSessionCheck("m", "")
	l.createSession(session.Session{ID: "old", Name: "m", Node: "n1"})
	l.createSession(session.Session{ID: "other-name", Name: "x", Node: "n1", UpdatesChecks: true})
	l.createSession(session.Session{ID: "other-node", Name: "m", Node: "n2", UpdatesChecks: true})
	l.expectCheckStatus("with unrelated sessions", "m", "critical")

	l.createSession(session.Session{ID: "a", Name: "m", Node: "n1", NodeChecks: []string{"m"}, UpdatesChecks: true})
	l.createSession(session.Session{ID: "b", Name: "m", Node: "n1", UpdatesChecks: true})
	l.createSession(session.Session{ID: "dependent", Node: "n1", NodeChecks: []string{"m"}})
	l.apply(session.TypeInvalidate, &session.Invalidation{IDs: []string{"a"}})
	l.expectCheckStatus("with one of two sessions", "m", "passing")

	l.apply(session.TypeInvalidate, &session.Invalidation{IDs: []string{"b"}})
	l.expectCheckStatus("without a session", "m", "critical")
	if got, want := l.sessionIDs(), "old other-name other-node"; got != want {
		t.Errorf("sessions: got %q, want %q", got, want)
	}
}

func TestCriticalCheckOfAnotherSessionPreventsCreation(t *testing.T) {
	l := newTestLog(t)
	l.registerSessionCheck("m", "")
	s := session.Session{ID: "a", Name: "x", Node: "n1", NodeChecks: []string{"m"}, UpdatesChecks: true}
	if _, err := storetest.TryApply(t, l.db, l.index+1, session.TypeCreate, &session.Creation{Session: s}); err == nil {
		t.Errorf("created %+v, want an error", s)
	}
}

// TestChainOfSessionChecks ends the first of many sessions, each of which depends on the check of the one before.
func TestChainOfSessionChecks(t *testing.T) {
	for name, end := range map[string]func(*testLog){
		"destroy":            func(l *testLog) { l.apply(session.TypeInvalidate, &session.Invalidation{IDs: []string{"s0"}}) },
		"critical":           func(l *testLog) { l.registerSessionCheck("s0", "web") },
		"deregister check":   func(l *testLog) { l.apply(catalog.TypeDeregister, &catalog.Removal{Node: "n1", CheckID: "s0"}) },
		"deregister service": func(l *testLog) { l.apply(catalog.TypeDeregister, &catalog.Removal{Node: "n1", ServiceID: "web"}) },
		"deregister node":    func(l *testLog) { l.apply(catalog.TypeDeregister, &catalog.Removal{Node: "n1"}) },
	} {
		l := newTestLog(t)
		for i := range 20 {
			id := fmt.Sprint("s", i)
			l.registerSessionCheck(id, []string{"web", ""}[i%2])
			checks := []string{id, fmt.Sprint("s", max(0, i-1))}
			l.createSession(session.Session{ID: id, Name: id, Node: "n1", NodeChecks: checks, UpdatesChecks: true})
		}
		end(l)
		if got := l.sessionIDs(); got != "" {
			t.Errorf("%s: the sessions %s remain, want none", name, got)
		}
	}
}
