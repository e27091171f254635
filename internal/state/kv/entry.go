package kv

import "time"

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file entry.go -o entry_gen.go -io=false -tests=false -unexported

// Entry is a key with its value: a row of the KV table. Entries are immutable, so callers may keep them.
//
// The JSON fields, their names and their order match the public API.
type Entry struct {
	// LockIndex is the number of times that the key was locked, including before it was deleted and recreated. It never
	// decreases.
	LockIndex uint64 `msg:"l,omitempty"`
	Key       string `msg:"k"`
	// Flags are set by clients and not interpreted.
	Flags uint64 `msg:"f,omitempty"`
	// Value is nil if an empty value was written.
	Value []byte `msg:"v,omitempty"`
	// Session is the id of the session that holds the lock, or "".
	Session string `json:",omitempty" msg:"s,omitempty"`
	// Expires is the time at which the key is deleted, in Unix milliseconds by the leader's clock; 0 is never.
	Expires int64 `json:",omitempty" msg:"x,omitempty"`
	// Time is the time of the last write in Unix seconds if history is enabled; otherwise 0.
	Time int64 `json:"-" msg:"t,omitempty"`
	// Past is the key's retained history, oldest first.
	Past []*Version `json:"-" msg:"h,omitempty"`
	// CreateIndex and ModifyIndex are the indexes of the log entries that created the key and last changed it.
	CreateIndex uint64 `msg:"c"`
	ModifyIndex uint64 `msg:"m"`
}

// Tombstone records the index at which a key, or all keys below a prefix, were deleted, so that the
// index of a prefix never goes back and waiting queries wake.
type Tombstone struct {
	Key   string `msg:"k"`
	Index uint64 `msg:"i"`
	// LockIndex is the deleted key's LockIndex. The key's next lock continues from it.
	LockIndex uint64 `msg:"l,omitempty"`
}

// Lock is a row that exists while a session holds the lock of a key. Entries do not contain the time of their
// lock, because most of them have none.
type Lock struct {
	Key     string `msg:"k"`
	Session string `msg:"s"`
	// Time is the time of the proposal in Unix seconds; 0 if unknown.
	Time int64 `msg:"t,omitempty"`
}

// LockDelay prevents a key from being locked for the duration Time, starting with the log entry at Index. The leader
// decides when it has expired, and deletes the row.
type LockDelay struct {
	Key   string        `msg:"k"`
	Index uint64        `msg:"i"`
	Time  time.Duration `msg:"t"`
}

// ReapedLockIndex is a singleton row: the highest LockIndex among the reaped tombstones. The first lock of every key
// continues from it, because the key may have been among them.
type ReapedLockIndex struct {
	LockIndex uint64 `msg:"l"`
}

// ExpireLockDelays is the body of the log entry that removes expired lock-delays. Time is ignored.
type ExpireLockDelays struct {
	Delays []LockDelay `msg:"d"`
}

// Op is the operation of a Change.
type Op uint8

// The operations. Their numbers are stored in the log and never reused.
const (
	// Set writes Value and Flags.
	Set Op = iota + 1
	// SetCAS writes only if the key's ModifyIndex equals Index; Index 0 means that the key must not
	// exist.
	SetCAS
	// Delete deletes the key.
	Delete
	// DeleteCAS deletes the key only if its ModifyIndex equals Index.
	DeleteCAS
	// DeleteTree deletes all keys that begin with Key; "" deletes all.
	DeleteTree
)

// Change is the body of the log entry that changes the table.
type Change struct {
	Op    Op     `msg:"o"`
	Key   string `msg:"k"`
	Value []byte `msg:"v,omitempty"`
	Flags uint64 `msg:"f,omitempty"`
	Index uint64 `msg:"i,omitempty"`
	// Expires is the entry's expiration time. Only TypeExpiring sets it.
	Expires int64 `msg:"x,omitempty"`
	// Time is the time of the proposal, in Unix seconds; 0 if unknown.
	Time int64 `msg:"t,omitempty"`
}

// DeletedKey holds the history of a deleted key, oldest first.
type DeletedKey struct {
	Key      string     `msg:"k"`
	Versions []*Version `msg:"v"`
}

// Version is a value that a key had, or its deletion.
type Version struct {
	// ModifyIndex is the index of the log entry that wrote it or, if Deleted is set, deleted the key.
	ModifyIndex uint64 `msg:"m"`
	Value       []byte `msg:"v,omitempty"`
	Flags       uint64 `msg:"f,omitempty"`
	Deleted     bool   `msg:"d,omitempty"`
	// Time is the time of the write in Unix seconds; 0 if unknown.
	Time int64 `msg:"t,omitempty"`
}

// Retention is the body of the log entry that sets how much history is kept.
type Retention struct {
	// Versions is the maximum number of versions in a key's history; 0 disables history.
	Versions int `msg:"n"`
	// Bytes is the maximum total size of all history.
	Bytes int64 `msg:"b"`
	// KeyBytes is the maximum size of one key's history; 0 is no limit. Only TypeSetBoundedRetention may set it.
	KeyBytes int64 `msg:"k,omitempty"`
}

// Purge is the body of the log entry that deletes a key's history.
type Purge struct {
	Key string `msg:"k"`
}

// retentionRow is the singleton row with the retention setting.
type retentionRow struct {
	Keep Retention `msg:"k"`
	// Next is the key at which evictHistoryBatch resumes.
	Next string `msg:"x,omitempty"`
}

// Expiry is the body of the log entry that deletes expired keys.
type Expiry struct {
	Keys []ExpiredKey `msg:"k"`
	// Now is the time of the proposal, in Unix milliseconds by the leader's clock. Keys that expire later are kept: a
	// restore has replaced them in the meantime.
	Now int64 `msg:"n"`
}

// ExpiredKey is a key with the ModifyIndex that it must still have.
type ExpiredKey struct {
	Key   string `msg:"k"`
	Index uint64 `msg:"i"`
}

// Reap is the body of the log entry that reaps old tombstones.
type Reap struct {
	// Index is the highest index whose tombstones are deleted.
	Index uint64 `msg:"i"`
}
