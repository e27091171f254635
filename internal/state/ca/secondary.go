package ca

import (
	"slices"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// applyAdoptRoots installs the primary datacenter's roots. This datacenter's previous roots are kept, because leaves
// that they signed are in use.
func applyAdoptRoots(tx *store.WriteTxn, c *AdoptRoots) (any, error) {
	stored, _, err := Roots(nil, tx.Txn)
	if err != nil {
		return nil, err
	}
	old := findActiveRoot(stored)
	if rootID(old) != c.Replaces {
		return nil, rootChangedError(c.Replaces, rootID(old))
	}
	next, err := c.validateAndGetActiveRoot()
	if err != nil {
		return nil, err
	}
	if c.Key == "" && (old == nil || old.ID != next.ID || old.Signing != next.Signing) {
		return nil, failure.New(failure.Invalid, "missing private key for the new intermediate certificate")
	}
	a, err := getConfig(nil, tx.Txn)
	if err != nil {
		return nil, err
	}
	row, formerClusterID := Config{CreateIndex: tx.Index}, ""
	if a != nil {
		row = *a
		if a.ClusterID != c.ClusterID {
			formerClusterID = a.ClusterID
		}
	}
	row.ClusterID, row.Settings, row.ModifyIndex = c.ClusterID, c.Settings, tx.Index
	if a == nil || a.ClusterID != row.ClusterID || a.Settings != row.Settings {
		if err := tx.Put(TableConfig, &row); err != nil {
			return nil, err
		}
	}
	if err := c.retireRoots(tx, stored, next.ID, formerClusterID); err != nil {
		return nil, err
	}
	if err := c.putActiveAndNewRoots(tx, stored); err != nil || c.Key == "" {
		return nil, err
	}
	return nil, tx.Put(tableKeys, &Key{RootID: next.ID, PEM: c.Key})
}

// validateAndGetActiveRoot returns the root that will sign.
func (c *AdoptRoots) validateAndGetActiveRoot() (*Root, error) {
	i := slices.IndexFunc(c.Roots, func(r Root) bool { return r.Active })
	if i < 0 || c.ClusterID == "" || c.Roots[i].ID == "" || c.Roots[i].Signing == "" ||
		slices.ContainsFunc(c.Roots[i+1:], func(r Root) bool { return r.Active }) {
		return nil, failure.New(failure.Invalid, "invalid CA roots: a secondary datacenter requires a cluster ID and exactly "+
			"one active root with an intermediate certificate")
	}
	return &c.Roots[i], nil
}

// retireRoots marks the active root as rotated out, unless its ID is nextID, and attributes all roots to
// formerClusterID, unless it is "".
func (c *AdoptRoots) retireRoots(tx *store.WriteTxn, stored []*Root, nextID, formerClusterID string) error {
	for _, r := range stored {
		row := *r
		if r.Active && r.ID != nextID {
			row.Active, row.RotatedOut = false, c.At
		}
		if row.ClusterID == "" {
			row.ClusterID = formerClusterID
		}
		if row.Active == r.Active && row.ClusterID == r.ClusterID {
			continue
		}
		row.ModifyIndex = tx.Index
		if err := tx.Put(TableRoots, &row); err != nil {
			return err
		}
	}
	return nil
}

// putActiveAndNewRoots stores the active root, and any other root that is not stored yet.
func (c *AdoptRoots) putActiveAndNewRoots(tx *store.WriteTxn, stored []*Root) error {
	for _, r := range c.Roots {
		i := slices.IndexFunc(stored, func(l *Root) bool { return l.ID == r.ID })
		if i >= 0 && !r.Active {
			continue
		}
		r.CreateIndex, r.ModifyIndex, r.RotatedOut = tx.Index, tx.Index, 0
		r.LeafTTL = c.Settings.LeafTTL
		if i >= 0 {
			r.CreateIndex, r.LeafTTL = stored[i].CreateIndex, max(r.LeafTTL, stored[i].LeafTTL)
		}
		if !r.Active {
			r.RotatedOut = c.At
		}
		if err := tx.Put(TableRoots, &r); err != nil {
			return err
		}
	}
	return nil
}
