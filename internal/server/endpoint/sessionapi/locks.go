package sessionapi

import (
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/session"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// holder is a session in the response to a request with ?locks.
type holder struct {
	*session.Session
	// Created is the time of the creation in RFC 3339, or missing.
	Created string `json:",omitempty"`
	// Locks are the keys that the session has locked, by name, without those that the token may not read.
	Locks []lock
}

type lock struct {
	Key string
	// Since is the time of the lock in RFC 3339, or missing.
	Since string `json:",omitempty"`
}

// timestamp formats seconds of Unix time; 0 is "".
func timestamp(unix int64) string {
	if unix == 0 {
		return ""
	}
	return time.Unix(unix, 0).UTC().Format(time.RFC3339)
}

// locksOf returns the locks of sessions, and the index to wait on.
func locksOf(ws store.WatchSet, tx *store.Txn, sessions []*session.Session) ([]*kv.Lock, uint64, error) {
	if len(sessions) == 1 {
		return kv.Locks(ws, tx, sessions[0].ID)
	}
	return kv.Locks(ws, tx, "")
}

// holders adds the locks to sessions.
func holders(r *httpapi.Request, auth authz.Authorizer, sessions []*session.Session, locks []*kv.Lock) []holder {
	held := map[string][]lock{}
	for _, l := range locks {
		if r.Visible(auth.Allow(authz.Key, l.Key, authz.Read)) {
			held[l.Session] = append(held[l.Session], lock{l.Key, timestamp(l.Time)})
		}
	}
	out := make([]holder, len(sessions))
	for i, s := range sessions {
		out[i] = holder{s, timestamp(s.Time), held[s.ID]}
		if out[i].Locks == nil {
			out[i].Locks = []lock{} // null would mean that the agent does not know them
		}
	}
	return out
}
