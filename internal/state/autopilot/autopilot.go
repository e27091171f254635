// Package autopilot holds the replicated autopilot configuration: when a server counts as healthy, and whether dead
// servers are removed.
//
// The package only stores a single row. Package server promotes and removes servers according to it; package
// operatorapi has the HTTP routes.
//
// Source: the public documentation of autopilot.
package autopilot

import (
	"fmt"
	"time"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// TypeChange is the type of the command in the log. The number is never reused.
const TypeChange uint8 = 20

// Table is the name of the table, which has one row.
const Table = "autopilot"

// DefaultConfig returns the configuration used until one is stored.
func DefaultConfig() Config {
	return Config{
		CleanupDeadServers:      true,
		LastContactThreshold:    200 * time.Millisecond,
		MaxTrailingLogs:         250,
		ServerStabilizationTime: 10 * time.Second,
	}
}

// Module returns the autopilot table and command.
func Module() store.Module {
	return store.Module{
		Name: "autopilot",
		Tables: []store.Table{{
			Schema: &store.TableSchema{Name: Table, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(func(*Config) string { return Table })},
			}},
			New: func() codec.Message { return new(Config) },
		}},
		Commands: []store.Command{store.NewCommand(TypeChange, "autopilot.change", applyChange).WithFieldsFormat(7)},
	}
}

// RequiredFormat implements store.Extended.
func (c *Change) RequiredFormat() uint64 {
	if c.Config.RedundancyZoneTag != "" || c.Config.DisableUpgradeMigration || c.Config.UpgradeVersionTag != "" {
		return 7
	}
	return 0
}

// applyChange applies a Change. The result is a bool: whether the settings were stored.
func applyChange(tx *store.WriteTxn, c *Change) (any, error) {
	old, err := storedConfig(tx.Txn)
	if err != nil {
		return nil, err
	}
	row := c.Config
	row.CreateIndex, row.ModifyIndex = tx.Index, tx.Index
	if old != nil {
		if c.IfAbsent || c.CAS && c.Index != old.ModifyIndex {
			return false, nil
		}
		row.CreateIndex = old.CreateIndex
	} else if c.CAS && c.Index != 0 {
		return false, nil
	}
	return true, tx.Put(Table, &row)
}

func storedConfig(tx *store.Txn) (*Config, error) {
	row, err := tx.First(Table, store.IndexID, Table)
	if err != nil {
		return nil, fmt.Errorf("get autopilot settings: %w", err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Config), nil
}

// Get returns the stored settings, or the defaults if none are stored.
func Get(ws store.WatchSet, tx *store.Txn) (Config, query.Result, error) {
	watch, row, err := tx.FirstWatch(Table, store.IndexID, Table)
	if err != nil {
		return Config{}, query.Result{}, fmt.Errorf("get autopilot settings: %w", err)
	}
	ws.Add(watch)
	if row == nil {
		return DefaultConfig(), query.Result{}, nil
	}
	c := row.(*Config)
	return *c, query.Result{Index: c.ModifyIndex, Found: true}, nil
}
