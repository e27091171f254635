package sessionapi

import (
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// sessionWithLocks is a session in the response to a request with ?locks.
type sessionWithLocks struct {
	*session.Session
	// Created is the creation time in RFC 3339, or missing.
	Created string `json:",omitempty"`
	// Locks are the keys that the session has locked, sorted by name, without those that the token cannot read.
	Locks []heldLock
}

type heldLock struct {
	Key string
	// Since is the time at which the lock was acquired, in RFC 3339, or missing.
	Since string `json:",omitempty"`
}

// formatUnixTime formats seconds of Unix time; 0 is "".
func formatUnixTime(unix int64) string {
	if unix == 0 {
		return ""
	}
	return time.Unix(unix, 0).UTC().Format(time.RFC3339)
}

// listSessionLocks returns the locks of sessions, and the index to wait on.
func listSessionLocks(ws store.WatchSet, tx *store.Txn, sessions []*session.Session) ([]*kv.Lock, uint64, error) {
	if len(sessions) == 1 {
		return kv.Locks(ws, tx, sessions[0].ID)
	}
	return kv.Locks(ws, tx, "")
}

// withReadableLocks adds the locks to sessions.
func withReadableLocks(r *httpapi.Request, auth authz.Authorizer, sessions []*session.Session, locks []*kv.Lock) []sessionWithLocks {
	held := map[string][]heldLock{}
	for _, l := range locks {
		if r.Visible(auth.Allow(authz.Key, l.Key, authz.Read)) {
			held[l.Session] = append(held[l.Session], heldLock{l.Key, formatUnixTime(l.Time)})
		}
	}
	out := make([]sessionWithLocks, len(sessions))
	for i, s := range sessions {
		out[i] = sessionWithLocks{s, formatUnixTime(s.Time), held[s.ID]}
		if out[i].Locks == nil {
			out[i].Locks = []heldLock{} // null would mean that the agent does not know them
		}
	}
	return out
}
