// Package clusterinfo stores the replicated identity of the cluster: its ID, the newest log format that all its servers
// support, and how many voters it is meant to have if it has grown.
//
// A server that does not support a command skips or misreads it, and its state then diverges permanently. So each
// command type records the format in which it was introduced ([store.Command]), and the leader proposes it only once
// every server in the Raft configuration has reported support for that format. The format never decreases. A version's
// newest format is the highest one among its commands; format 1 introduced this package's own.
//
// The package only stores a single row. Package server queries the servers for their formats; package identity compares
// cluster IDs on connections.
package clusterinfo

import (
	"fmt"
	"slices"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// The command types in the log; never reused.
const (
	TypeChange uint8 = 70
	TypeResize uint8 = 71
)

// Table is the name of the table, which has one row.
const Table = "cluster"

// Module returns the table and the commands.
func Module() store.Module {
	return store.Module{
		Name: "cluster",
		Tables: []store.Table{{
			Schema: &store.TableSchema{Name: Table, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(*Info) string { return Table })},
			}},
			New:           func() codec.Message { return new(Info) },
			KeepOnRestore: true,
		}},
		Commands: []store.Command{
			store.NewCommand(TypeChange, "cluster.change", applyChange).WithFormat(1),
			store.NewCommand(TypeResize, "cluster.resize", applyVoterCount).WithFormat(2),
		},
		OnRestore: recordAncestors,
	}
}

// applyChange applies a Change. It changes nothing if the row already has the values, and fails with Conflict if the
// row has another ID. It has no result.
func applyChange(tx *store.WriteTxn, c *Change) (any, error) {
	old, err := Get(nil, tx.Txn)
	switch {
	case err != nil:
		return nil, err
	case old.ID != "" && old.ID != c.ID:
		return nil, failure.Newf(failure.Conflict, "this is cluster %s, not %s", old.ID, c.ID)
	case old.ID != "" && old.Format >= c.Format && old.Recovery >= c.Recovery:
		return nil, nil
	}
	row := old
	row.ID, row.Format, row.Recovery, row.ModifyIndex = c.ID, max(old.Format, c.Format), max(old.Recovery, c.Recovery), tx.Index
	if old.ID == "" {
		row.CreateIndex = tx.Index
	}
	return nil, tx.Put(Table, &row)
}

// applyVoterCount applies a Resize. It changes nothing in a cluster without an id, or if the row already has the
// number. Its value is nil.
func applyVoterCount(tx *store.WriteTxn, c *Resize) (any, error) {
	row, err := Get(nil, tx.Txn)
	if err != nil || row.ID == "" || row.Voters == c.Voters || row.Voters > c.Voters && !c.Reduce {
		return nil, err
	}
	row.Voters, row.ModifyIndex = c.Voters, tx.Index
	return nil, tx.Put(Table, &row)
}

// recordAncestors records the lineage of the cluster that saved a restored backup.
func recordAncestors(tx *store.WriteTxn, from store.RestoreSources) error {
	saved, err := Get(nil, from.Backup)
	if err != nil {
		return err
	}
	row, err := Get(nil, tx.Txn)
	if err != nil || row.ID == "" {
		return err
	}
	row.Ancestors = slices.DeleteFunc(saved.Lineage(), func(id string) bool { return id == row.ID })
	row.ModifyIndex = tx.Index
	return tx.Put(Table, &row)
}

// Lineage returns the cluster's ID, followed by its Ancestors. It is empty for a cluster without an ID. The caller owns
// the slice.
func (i Info) Lineage() []string {
	if i.ID == "" {
		return nil
	}
	return append([]string{i.ID}, i.Ancestors...)
}

// Get returns the row, or the zero Info in a cluster without an id.
func Get(ws store.WatchSet, tx *store.Txn) (Info, error) {
	watch, row, err := tx.FirstWatch(Table, store.IndexID, Table)
	if err != nil {
		return Info{}, fmt.Errorf("get cluster ID: %w", err)
	}
	ws.Add(watch)
	if row == nil {
		return Info{}, nil
	}
	return *row.(*Info), nil
}
