package kv

import (
	"context"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// Changed is the answer of a server to a client that has a copy of the keys below a prefix as of an index.
type Changed struct {
	// Entries are those that were written after the index, in byte order, and More reports whether others follow.
	Entries []*Entry
	More    bool
	// Total is the number of all entries below the prefix. If the client has more after it has added Entries, some
	// were deleted.
	Total int
}

// ChangedSince returns the entries below prefix that were written after the index since and follow the key after, at
// most limit. It returns fewer if their values are large. A restore counts as a write of every entry. The index and the
// effect of ctx are those of List.
func ChangedSince(ctx context.Context, ws store.WatchSet, tx *store.Txn, prefix string, since uint64, after string, limit int) (*Changed, query.Result, error) {
	if since < store.RestoreIndex(tx) {
		since = 0
	}
	c, size := &Changed{}, 0
	res, err := walk(ctx, ws, tx, prefix, func(e *Entry) {
		c.Total++
		switch {
		case e.ModifyIndex <= since || e.Key <= after && after != "":
		case len(c.Entries) == limit || size > maxPageBytes:
			c.More = true
		default:
			c.Entries, size = append(c.Entries, e), size+len(e.Value)
		}
	})
	return c, res, err
}
