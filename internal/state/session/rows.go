package session

import "time"

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file rows.go -o rows_gen.go -io=false -tests=false

// Session is a row of the sessions table. Rows are immutable, so callers may keep them.
//
// The JSON fields, their names and their order match the public API. A list that the client did not send is null, an
// empty one is [].
type Session struct {
	ID   string `msg:"i"`
	Name string `msg:"a,omitempty"`
	// Node is the node to which the session is bound, with the spelling of the catalog.
	Node string `msg:"n"`
	// LockDelay is the time in nanoseconds for which the session's keys cannot be locked after it is invalidated. The
	// value that the client sent is kept, but at most MaxLockDelay has an effect.
	LockDelay time.Duration `msg:"d,omitempty"`
	// Behavior is what happens to held keys when the session is invalidated: Release or Delete.
	Behavior string `msg:"b"`
	// TTL is the duration as the client has written it, or "" if the session has none.
	TTL string `msg:"t,omitempty"`
	// NodeChecks and ServiceChecks are the checks on which the session depends.
	NodeChecks    []string       `msg:"h,allownil"`
	ServiceChecks []ServiceCheck `msg:"s,allownil"`
	// UpdatesChecks is true if the status of checks of type "session" follows the session. It is false if the session's
	// creator lacked node:write, or if some server did not support such checks at the time.
	UpdatesChecks bool `json:"-" msg:"u,omitempty"`
	// Time is the creation time in Unix seconds; 0 if unknown.
	Time        int64  `json:"-" msg:"e,omitempty"`
	CreateIndex uint64 `msg:"c"`
	ModifyIndex uint64 `msg:"m"`
}

// ServiceCheck names a check of a service instance.
type ServiceCheck struct {
	ID        string `msg:"i"`
	Namespace string `msg:"n"`
}

// Creation is the body of the log entry that creates a session.
type Creation struct {
	// Session contains the new ID and all other fields except the indexes.
	Session Session `msg:"s"`
}

// Invalidation is the body of the log entry that invalidates sessions. Those that do not exist are ignored.
type Invalidation struct {
	IDs []string `msg:"i"`
}

// Op is the operation of a Lock.
type Op uint8

// The operations. Their numbers are stored in the log and never reused.
const (
	// Acquire locks a key for the session and writes its value.
	Acquire Op = iota + 1
	// Unlock releases the session's lock and writes the value.
	Unlock
)

// Lock is the body of the log entry that locks or unlocks a key.
type Lock struct {
	Op      Op     `msg:"o"`
	Session string `msg:"s"`
	Key     string `msg:"k"`
	Value   []byte `msg:"v,omitempty"`
	Flags   uint64 `msg:"f,omitempty"`
	// Time is the time of the proposal, in Unix seconds; 0 if unknown.
	Time int64 `msg:"t,omitempty"`
}
