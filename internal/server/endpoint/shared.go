package endpoint

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// Shared is state of a noun that belongs to the primary datacenter. The leaders of other datacenters copy it. The zero value
// is no state.
type Shared struct {
	// Name identifies the state in requests between datacenters.
	Name string
	// Tables are the tables that this datacenter copies or, in the primary one, all that this version knows. Rows may refer to
	// rows of earlier tables.
	Tables []string
	// Rows returns the rows of a table: in the primary datacenter the original, in others the copy. It encodes all of them.
	Rows func(ws store.WatchSet, tx *store.Txn, table string) ([]SharedRow, error)
	// Index returns the index of the last change of a table.
	Index func(tx *store.Txn, table string) (store.Index, error)
	// Readable fails if a token may not read all rows of a table. An incomplete list would delete rows of the copy.
	Readable func(ctx context.Context, token, table string) error
	// Write changes the copy through the log. Rows without a Body are deleted. It proposes nothing if the copy has the rows
	// already.
	Write func(ctx context.Context, rows []SharedRow) error
}

// SharedRow is a row that datacenters share.
type SharedRow struct {
	Table, Key string
	// Index is that of the last change in this datacenter.
	Index store.Index
	// Body is the encoded row without indexes.
	Body []byte
}

// Copy describes how far this datacenter's copy of a noun's shared state is. Only the leader knows it.
type Copy struct {
	// Tables contains the copied tables with the index that they had in the primary datacenter.
	Tables map[string]store.Index
	// Succeeded and Failed are the last times at which the copy was complete, and at which that could not be achieved.
	Succeeded, Failed time.Time
	// Began is the beginning of the last finished attempt.
	Began time.Time
	// Message is the last failure.
	Message string
}

// Failing reports whether the last attempt has failed.
func (c *Copy) Failing() bool { return c.Failed.After(c.Succeeded) }
