package session

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// checkType is the type of the checks that pass while their node has a session with the SessionName in their
// definition. An external monitor uses one to show that it is alive without running an agent.
const checkType = "session"

// formatSessionChecks is the log format that introduced Session.UpdatesChecks.
const formatSessionChecks = 7

// RequiredFormat implements store.Extended.
func (c *Creation) RequiredFormat() uint64 {
	if c.Session.UpdatesChecks {
		return formatSessionChecks
	}
	return 0
}

// updates reports whether c is a check whose status follows the session. c must be on the session's node.
func (s *Session) updates(c *catalog.Check) bool {
	var definition struct{ SessionName string }
	return s.UpdatesChecks && c.Type == checkType &&
		json.Unmarshal(c.Definition, &definition) == nil && definition.SessionName == s.Name
}

// updatedChecks returns the checks whose status follows the session.
func (s *Session) updatedChecks(tx *store.Txn) ([]*catalog.Check, error) {
	checks, _, err := catalog.NodeChecks(nil, tx, s.Node)
	return slices.DeleteFunc(checks, func(c *catalog.Check) bool { return !s.updates(c) }), err
}

// passChecks makes the checks of a new session pass.
func passChecks(tx *store.WriteTxn, s *Session) error {
	checks, err := s.updatedChecks(tx.Txn)
	if err != nil {
		return err
	}
	for _, c := range checks {
		if err := catalog.SetCheckStatus(tx, c, api.Passing, fmt.Sprintf("Session %q is valid", s.Name), s.Time); err != nil {
			return err
		}
	}
	return nil
}

// failChecks makes the checks of an invalidated session critical, unless another session has the same name. That
// invalidates the sessions that depend on the checks, and so on. Such a chain can be longer than triggers can be
// nested, so failChecks follows it in a loop.
func failChecks(tx *store.WriteTxn, first *Session) error {
	for pending := []*Session{first}; len(pending) > 0; pending = pending[1:] {
		checks, err := pending[0].updatedChecks(tx.Txn)
		if err != nil {
			return err
		}
		for _, c := range checks {
			invalidated, err := failCheck(tx, c, pending[0].Name)
			if err != nil {
				return err
			}
			pending = append(pending, invalidated...)
		}
	}
	return nil
}

// failCheck makes a check critical unless a session still updates it. It returns the sessions that this invalidated,
// whose own checks it leaves to the caller.
func failCheck(tx *store.WriteTxn, c *catalog.Check, sessionName string) ([]*Session, error) {
	sessions, _, err := ListByNode(nil, tx.Txn, c.Node)
	if err != nil || slices.ContainsFunc(sessions, func(s *Session) bool { return s.updates(c) }) {
		return nil, err
	}
	sessions = slices.DeleteFunc(sessions, func(s *Session) bool { return !s.dependsOn(c) })
	for _, s := range sessions {
		withoutChecks := *s
		withoutChecks.UpdatesChecks = false
		if err := tx.Remove(Table, &withoutChecks); err != nil {
			return nil, err
		}
	}
	return sessions, catalog.SetCheckStatus(tx, c, api.Critical, fmt.Sprintf("Session %q was invalidated", sessionName), 0)
}
