// Package greeting stores greetings, which are texts with a name.
package greeting

import (
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Command types in the log. The numbers are never reused.
const (
	TypePut    uint8 = 240
	TypeDelete uint8 = 241
)

const table = "greetings"

// Module returns the resource's table and commands.
func Module() store.Module {
	return store.Module{
		Name: "greeting",
		Tables: []store.Table{{
			Schema: &store.TableSchema{Name: table, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {
					Name:    store.IndexID,
					Unique:  true,
					Indexer: store.Key(func(g *Greeting) string { return g.Name }),
				},
			}},
			New: func() codec.Message { return new(Greeting) },
		}},
		Commands: []store.Command{
			store.NewCommand(TypePut, "greeting.put", applyPut).WithFormat(2),
			store.NewCommand(TypeDelete, "greeting.delete", applyDelete).WithFormat(2),
		},
	}
}

func applyPut(tx *store.WriteTxn, g *Greeting) (any, error) {
	if g.Name == "" {
		return nil, failure.New(failure.BadRequest, "a greeting needs a name")
	}
	g.ModifyIndex = tx.Index
	return nil, tx.Put(table, g)
}

func applyDelete(tx *store.WriteTxn, d *Deletion) (any, error) {
	g, err := lookupGreeting(nil, tx.Txn, d.Name)
	if err != nil || g == nil {
		return nil, err
	}
	return nil, tx.Remove(table, g)
}

// Get returns a greeting, or nil if there is none.
func Get(ws store.WatchSet, tx *store.Txn, name string) (*Greeting, query.Result, error) {
	g, err := lookupGreeting(ws, tx, name)
	if err != nil || g == nil {
		return nil, query.Result{}, err
	}
	return g, query.Result{Index: g.ModifyIndex}, nil
}

func lookupGreeting(ws store.WatchSet, tx *store.Txn, name string) (*Greeting, error) {
	changed, found, err := tx.FirstWatch(table, store.IndexID, name)
	if err != nil {
		return nil, err
	}
	ws.Add(changed)
	g, _ := found.(*Greeting)
	return g, nil
}
