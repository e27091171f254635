// Package ratelimit stores the rate limits that operators set on single tokens and nodes. Package throttle enforces
// them.
//
// An expired limit stays in the table until the next change; readers ignore it, so expiry needs no leader. Limits are a
// response to the cluster's current load, and so a restore neither lifts them nor brings old ones back.
package ratelimit

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// TypeChange is the command type of a Change in the log. Numbers are never reused.
const TypeChange uint8 = 190

// Table is the name of the table of limits.
const Table = "rate-limits"

// format is the log format that introduced limits.
const format = 8

// Module returns the table and the command.
func Module() store.Module {
	return store.Module{
		Name: "ratelimit",
		Tables: []store.Table{{
			Schema: &store.TableSchema{Name: Table, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key((*Limit).key)},
			}},
			New:           func() codec.Message { return new(Limit) },
			KeepOnRestore: true,
			Format:        format,
		}},
		Commands:  []store.Command{store.NewCommand(TypeChange, "ratelimit.change", applyChange).WithFormat(format)},
		Triggers:  []store.Trigger{{Name: "lift token limit", Table: acl.TableTokens, OnDelete: liftForDeletedToken}},
		OnRestore: touchKeptLimits,
	}
}

// Digest returns the SHA-256 hash of a secret, in hexadecimal. "" is the anonymous token.
func Digest(secret string) string {
	sum := sha256.Sum256([]byte(cmp.Or(secret, acl.AnonymousSecret)))
	return hex.EncodeToString(sum[:])
}

// Target returns the token or node that l applies to.
func (l *Limit) Target() api.LimitTarget { return api.LimitTarget{Token: l.Token, Node: l.Node} }

func (l *Limit) key() string { return strings.ToLower(l.Target().String()) }

// applyChange applies a Change. It has no result. It fails with NotFound if there is no limit to lift, and with
// Conflict if there would be too many limits or no management token without one.
func applyChange(tx *store.WriteTxn, c *Change) (any, error) {
	all, _, err := List(nil, tx.Txn, 0)
	if err != nil {
		return nil, err
	}
	others, replaced := map[string]bool{}, false
	for _, l := range all {
		switch active := l.Expires > c.Now; {
		case active && l.key() != c.Limit.key():
			others[l.key()] = true
			continue
		case active:
			replaced = true
		}
		if err := tx.Remove(Table, l); err != nil {
			return nil, err
		}
	}
	staysUnlimited := func(token string) bool { return token != c.Limit.Token && !others[(&Limit{Token: token}).key()] }
	switch {
	case c.Lift && !replaced:
		return nil, failure.New(failure.NotFound, "limit not found; it may have expired. Run `ctl limit list` to see the limits")
	case c.Lift:
		return nil, nil
	case len(others) >= api.MaxLimits:
		return nil, failure.Newf(failure.Conflict, "the datacenter already has the maximum of %d limits; lift one first", api.MaxLimits)
	case len(c.Managers) > 0 && !slices.ContainsFunc(c.Managers, staysUnlimited):
		return nil, failure.New(failure.Conflict, "cannot limit the last management token that has no limit; create "+
			"another management token first, or limit the node that sends the requests")
	}
	return nil, tx.Put(Table, &c.Limit)
}

func liftForDeletedToken(tx *store.WriteTxn, token any) error {
	row, err := tx.First(Table, store.IndexID, (&Limit{Token: token.(*acl.Token).AccessorID}).key())
	if row == nil || err != nil {
		return err
	}
	return tx.Remove(Table, row)
}

// touchKeptLimits gives the table an index even if it has none in the backup. Client agents take an index of 0 to mean
// that there are no limits.
func touchKeptLimits(tx *store.WriteTxn, from store.RestoreSources) error {
	if store.MaxIndex(from.Current, Table) > 0 {
		tx.Touch(Table)
	}
	return nil
}

// List returns the limits that expire after now, a Unix time in nanoseconds. Nodes come first.
func List(ws store.WatchSet, tx *store.Txn, now int64) ([]*Limit, query.Result, error) {
	it, err := tx.Get(Table, store.IndexID)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("read table %s: %w", Table, err)
	}
	ws.Add(it.WatchCh())
	rows := slices.DeleteFunc(store.Collect[Limit](it), func(l *Limit) bool { return l.Expires <= now })
	return rows, query.Result{Index: store.MaxIndex(tx, Table), Found: true}, nil
}
