package endpoint

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// Shared is resource state that the primary datacenter owns. The leaders of secondary datacenters replicate it. The
// zero value means no shared state.
type Shared struct {
	// Name identifies the state in requests between datacenters.
	Name string
	// Tables are the tables that this datacenter replicates or, in the primary, all that this version knows. Rows may
	// refer to rows of tables listed before their own.
	Tables []string
	// Rows encodes and returns all rows of a table: the originals in the primary datacenter, the replica in others.
	Rows func(ws store.WatchSet, tx *store.Txn, table string) ([]SharedRow, error)
	// Index returns the index of a table's last change.
	Index func(tx *store.Txn, table string) (store.Index, error)
	// CheckReadable fails unless a token is allowed to read all rows of a table. An incomplete list would delete rows
	// from the replica.
	CheckReadable func(ctx context.Context, token, table string) error
	// Write updates the replica through the log. Rows without a Body are deleted. It proposes nothing if the replica
	// already has the rows.
	Write func(ctx context.Context, rows []SharedRow) error
}

// SharedRow is a row that is replicated between datacenters.
type SharedRow struct {
	Table, Key string
	// Index is the index of the row's last change in this datacenter.
	Index store.Index
	// Body is the encoded row without indexes.
	Body []byte
}

// ReplicationStatus describes how far this datacenter has replicated a resource's shared state. Only the leader knows
// it.
type ReplicationStatus struct {
	// Tables maps each replicated table to the index that it had in the primary datacenter.
	Tables map[string]store.Index
	// Succeeded and Failed are the times of the last successful and the last failed replication attempt.
	Succeeded, Failed time.Time
	// Began is the start time of the last finished attempt.
	Began time.Time
	// Message is the last error message.
	Message string
}

// IsFailing reports whether the last attempt failed.
func (c *ReplicationStatus) IsFailing() bool { return c.Failed.After(c.Succeeded) }
