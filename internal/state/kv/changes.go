package kv

import (
	"context"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// ChangeSet is a server's response to a client that has a copy of the keys below a prefix as of an index.
type ChangeSet struct {
	// Entries are those that were written after the index, in byte order, and More reports whether others follow.
	Entries []*Entry
	More    bool
	// Total is the number of all entries below the prefix. If the client has more after it has added Entries, some
	// were deleted.
	Total int
}

// ChangedSince returns up to limit entries below prefix that were written after the index since and sort after the key
// after. It returns fewer if their values are large. A restore counts as a write of every entry. The index and the
// effect of ctx are as for List.
func ChangedSince(ctx context.Context, ws store.WatchSet, tx *store.Txn, prefix string, since uint64, after string, limit int) (*ChangeSet, query.Result, error) {
	if since < store.RestoreIndex(tx) {
		since = 0
	}
	c, size := &ChangeSet{}, 0
	res, err := walkPrefix(ctx, ws, tx, prefix, func(e *Entry) {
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
