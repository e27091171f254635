package acl

import (
	"time"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// The times at which tokens were last used have tables of their own, so that recording one changes no token's index or
// hash, wakes no blocking query and is not replicated to other datacenters.

// UseInterval is the minimum time between two recorded uses of a token.
const UseInterval = time.Hour

// TrackedAlways is the value of [UseTracking.Since] in a datacenter that has recorded uses since it had tokens.
const TrackedAlways = 1

// useFormat is the log format that introduced these tables.
const useFormat = 8

func withUseFormat(t store.Table) store.Table {
	t.Format = useFormat
	return t
}

// LastUse returns the last recorded use of a token in this datacenter, as a Unix time in nanoseconds, or 0.
func LastUse(tx *store.Txn, accessor string) (int64, error) {
	row, err := getRow[TokenUse](nil, tx, TableTokenUses, store.IndexID, accessor)
	if row == nil {
		return 0, err
	}
	return row.At, err
}

// UsesTrackedSince returns [UseTracking.Since], or 0 if tracking has not begun.
func UsesTrackedSince(tx *store.Txn) (int64, error) {
	row, err := getRow[UseTracking](nil, tx, TableUseTracking, store.IndexID, stateKey)
	if row == nil {
		return 0, err
	}
	return row.Since, err
}

// IsUseDue reports whether a use would be recorded: the token exists, and has no use in the preceding [UseInterval].
func IsUseDue(tx *store.Txn, use TokenUse) (bool, error) {
	t, _, err := TokenByAccessor(nil, tx, use.Accessor)
	if t == nil {
		return false, err
	}
	last, err := LastUse(tx, use.Accessor)
	return use.At > 0 && (last == 0 || use.At-last >= int64(UseInterval)), err
}

// applyTokenUses applies a TokenUses. It has no result.
func applyTokenUses(tx *store.WriteTxn, c *TokenUses) (any, error) {
	since, err := UsesTrackedSince(tx.Txn)
	if since == 0 && err == nil {
		err = tx.Put(TableUseTracking, &UseTracking{Since: c.Since})
	}
	if err != nil {
		return nil, err
	}
	return nil, putDueUses(tx, c.Uses)
}

func putDueUses(tx *store.WriteTxn, uses []TokenUse) error {
	for _, use := range uses {
		due, err := IsUseDue(tx.Txn, use)
		if due && err == nil {
			err = tx.Put(TableTokenUses, &use)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func deleteUseOfToken(tx *store.WriteTxn, token any) error {
	row, err := getRow[TokenUse](nil, tx.Txn, TableTokenUses, store.IndexID, token.(*Token).AccessorID)
	if row == nil {
		return err
	}
	return tx.Remove(TableTokenUses, row)
}

// restartUseTracking keeps the uses that are newer than the backup. Others may be lost, such as those in a cluster that
// was destroyed, so tracking begins again.
func restartUseTracking(tx *store.WriteTxn, from store.RestoreSources) error {
	tracking, err := getRow[UseTracking](nil, tx.Txn, TableUseTracking, store.IndexID, stateKey)
	if tracking != nil {
		err = tx.Remove(TableUseTracking, tracking)
	}
	if err != nil {
		return err
	}
	rows, _, err := listRows[TokenUse](nil, from.Current, TableTokenUses, store.IndexID)
	if err != nil {
		return err
	}
	uses := make([]TokenUse, len(rows))
	for i, row := range rows {
		uses[i] = *row
	}
	return putDueUses(tx, uses)
}
