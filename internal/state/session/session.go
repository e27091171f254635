// Package session holds sessions and the locks that they hold on KV keys.
//
// A session is bound to a node and to checks. It is invalidated when it is destroyed or its TTL expires (which the
// leader decides, see sessionapi), when its node or one of its checks is deregistered, or when one of its checks
// becomes critical. Its locks are released in the same transaction, whatever the cause. Then the keys cannot be locked
// for the lock-delay, so that the former holder has time to notice.
//
// Source: the public documentation of sessions and of the session HTTP API.
package session

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Command types of sessions in the log. Numbers are never reused.
const (
	TypeCreate     uint8 = 80
	TypeInvalidate uint8 = 81
	TypeLock       uint8 = 82
)

// Table is the name of the table of sessions.
const Table = "sessions"

const byNode = "node"

// The values of Session.Behavior.
const (
	Release = "release"
	Delete  = "delete"
)

// MaxLockDelay is the longest lock-delay that has an effect.
const MaxLockDelay = 60 * time.Second

// Module returns the session table, commands and triggers. The triggers need the tables of package catalog, and the
// commands those of package kv.
func Module() store.Module {
	return store.Module{
		Name: "session",
		Tables: []store.Table{{
			Schema: &store.TableSchema{Name: Table, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(s *Session) string { return s.ID })},
				byNode: {Name: byNode, Unique: true, Indexer: store.PairKey(func(s *Session) (string, string) {
					return strings.ToLower(s.Node), s.ID
				}, false)},
			}},
			New: func() codec.Message { return new(Session) },
		}},
		Commands: []store.Command{
			store.NewCommand(TypeCreate, "session.create", applyCreate).WithFormat(2).WithFieldsFormat(formatSessionChecks),
			store.NewCommand(TypeInvalidate, "session.end", applyInvalidate).WithFormat(2),
			store.NewCommand(TypeLock, "session.lock", applyLock).WithFormat(2),
		},
		Triggers: []store.Trigger{
			{Name: "session.sessions-of-node", Table: catalog.TableNodes, OnDelete: func(tx *store.WriteTxn, row any) error {
				return invalidateNodeSessions(tx, row.(*catalog.Node).Node, func(*Session) bool { return true })
			}},
			{Name: "session.sessions-of-check", Table: catalog.TableChecks, OnDelete: func(tx *store.WriteTxn, row any) error {
				return invalidateSessionsOfCheck(tx, row.(*catalog.Check))
			}, OnPut: func(tx *store.WriteTxn, row any) error {
				if c := row.(*catalog.Check); c.Status == api.Critical {
					return invalidateSessionsOfCheck(tx, c)
				}
				return nil
			}},
			{Name: "session.locks-of-session", Table: Table, OnDelete: func(tx *store.WriteTxn, row any) error {
				s := row.(*Session)
				return kv.ReleaseSessionLocks(tx, s.ID, s.Behavior == Delete, min(s.LockDelay, MaxLockDelay))
			}},
			{Name: "session.checks-of-session", Table: Table, OnDelete: func(tx *store.WriteTxn, row any) error {
				return failChecks(tx, row.(*Session))
			}},
		},
	}
}

// applyCreate creates a session. It has no result.
func applyCreate(tx *store.WriteTxn, c *Creation) (any, error) {
	s := c.Session
	n, err := catalog.NodeByName(tx.Txn, s.Node)
	if err != nil {
		return nil, err
	}
	if n == nil {
		return nil, failure.New(failure.Invalid, "Missing node registration")
	}
	s.Node, s.CreateIndex, s.ModifyIndex = n.Node, tx.Index, tx.Index
	for id := range s.CheckIDs {
		check, err := catalog.CheckByID(tx.Txn, s.Node, id)
		switch {
		case err != nil:
			return nil, err
		case check == nil:
			return nil, failure.Newf(failure.Invalid, "Missing check '%s' registration", id)
		case check.Status == api.Critical && !s.updates(check):
			return nil, failure.Newf(failure.Invalid, "Check '%s' is in critical state", id)
		}
	}
	if err := tx.Put(Table, &s); err != nil {
		return nil, err
	}
	return nil, passChecks(tx, &s)
}

// CheckIDs yields the ids of all checks on which the session depends.
func (s *Session) CheckIDs(yield func(string) bool) {
	for _, id := range s.NodeChecks {
		if !yield(id) {
			return
		}
	}
	for _, c := range s.ServiceChecks {
		if !yield(c.ID) {
			return
		}
	}
}

// applyInvalidate invalidates sessions. It has no result.
func applyInvalidate(tx *store.WriteTxn, e *Invalidation) (any, error) {
	for _, id := range e.IDs {
		if err := invalidate(tx, id); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// invalidate invalidates a session if it still exists.
func invalidate(tx *store.WriteTxn, id string) error {
	s, err := getSession(tx.Txn, id)
	if s == nil {
		return err
	}
	return tx.Remove(Table, s)
}

// invalidateSessionsOfCheck invalidates the sessions that depend on a check.
func invalidateSessionsOfCheck(tx *store.WriteTxn, c *catalog.Check) error {
	return invalidateNodeSessions(tx, c.Node, func(s *Session) bool { return s.dependsOn(c) })
}

// dependsOn reports whether the session depends on c, which must be on the session's node.
func (s *Session) dependsOn(c *catalog.Check) bool {
	for id := range s.CheckIDs {
		if id == c.CheckID {
			return true
		}
	}
	return false
}

// invalidateNodeSessions invalidates a node's sessions for which match returns true.
func invalidateNodeSessions(tx *store.WriteTxn, node string, match func(*Session) bool) error {
	sessions, _, err := ListByNode(nil, tx.Txn, node)
	if err != nil {
		return err
	}
	for _, s := range sessions {
		if !match(s) {
			continue
		}
		if err := invalidate(tx, s.ID); err != nil {
			return err
		}
	}
	return nil
}

// applyLock applies a Lock. Its result is a bool: whether the key was locked or unlocked.
func applyLock(tx *store.WriteTxn, l *Lock) (any, error) {
	if l.Key == "" {
		return false, failure.New(failure.Invalid, failure.TextMissingKey)
	}
	switch l.Op {
	case Acquire:
		if err := RequireExists(tx.Txn, l.Session); err != nil {
			return false, err
		}
		return lockResultToBool(kv.Acquire(tx, l.Session, l.Key, l.Value, l.Flags, l.Time))
	case Unlock:
		if l.Session == "" {
			return false, errMissingSession
		}
		return lockResultToBool(kv.Unlock(tx, l.Session, l.Key, l.Value, l.Flags, l.Time))
	default:
		return false, failure.Newf(failure.Unsupported, "unknown lock operation %d", l.Op)
	}
}

// lockResultToBool converts the result of a lock operation: a rejected operation is false, not an error.
func lockResultToBool(result kv.LockResult, err error) (any, error) {
	return err == nil && result == kv.LockOK, err
}

var errMissingSession = failure.New(failure.Invalid, "missing session")

// RequireExists fails with Invalid if there is no session with this ID.
func RequireExists(tx *store.Txn, id string) error {
	if id == "" {
		return errMissingSession
	}
	s, err := getSession(tx, id)
	if err == nil && s == nil {
		err = failure.Newf(failure.Invalid, "invalid session %q", id)
	}
	return err
}

func getSession(tx *store.Txn, id string) (*Session, error) {
	row, err := tx.First(Table, store.IndexID, id)
	if err != nil {
		return nil, fmt.Errorf("get session %q: %w", id, err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Session), nil
}

// Get returns a session, or nil, and the index to wait on.
func Get(ws store.WatchSet, tx *store.Txn, id string) (*Session, query.Result, error) {
	watch, row, err := tx.FirstWatch(Table, store.IndexID, id)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("get session %q: %w", id, err)
	}
	ws.Add(watch)
	if row == nil {
		return nil, query.Result{Index: store.MaxIndex(tx, Table)}, nil
	}
	s := row.(*Session)
	return s, query.Result{Index: s.ModifyIndex, Found: true}, nil
}

// List returns all sessions by id, and the index to wait on.
func List(ws store.WatchSet, tx *store.Txn) ([]*Session, query.Result, error) {
	return listByIndex(ws, tx, store.IndexID)
}

// ListByNode returns the sessions of a node by id, and the index to wait on.
func ListByNode(ws store.WatchSet, tx *store.Txn, node string) ([]*Session, query.Result, error) {
	return listByIndex(ws, tx, byNode+"_prefix", strings.ToLower(node))
}

func listByIndex(ws store.WatchSet, tx *store.Txn, indexName string, args ...any) ([]*Session, query.Result, error) {
	it, err := tx.Get(Table, indexName, args...)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("list sessions: %w", err)
	}
	ws.Add(it.WatchCh())
	sessions := slices.Clip(store.Collect[Session](it))
	return sessions, query.Result{Index: store.MaxIndex(tx, Table), Found: len(sessions) > 0}, nil
}
