package ca

import (
	"slices"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// applyAdopt takes over the roots of the primary datacenter. Roots that this datacenter had before
// stay listed, because leaves that they signed are in use.
func applyAdopt(tx *store.WriteTxn, c *Adopt) (any, error) {
	listed, _, err := Roots(nil, tx.Txn)
	if err != nil {
		return nil, err
	}
	old := activeOf(listed)
	if idOf(old) != c.Replaces {
		return nil, errMoved(c.Replaces, idOf(old))
	}
	next, err := c.active()
	if err != nil {
		return nil, err
	}
	if c.Key == "" && (old == nil || old.ID != next.ID || old.Signing != next.Signing) {
		return nil, failure.New(failure.Invalid, "another intermediate certificate needs its key")
	}
	a, err := authority(nil, tx.Txn)
	if err != nil {
		return nil, err
	}
	row, foreign := Authority{CreateIndex: tx.Index}, ""
	if a != nil {
		row = *a
		if a.ClusterID != c.ClusterID {
			foreign = a.ClusterID
		}
	}
	row.ClusterID, row.Settings, row.ModifyIndex = c.ClusterID, c.Settings, tx.Index
	if a == nil || a.ClusterID != row.ClusterID || a.Settings != row.Settings {
		if err := tx.Put(TableAuthority, &row); err != nil {
			return nil, err
		}
	}
	if err := c.retire(tx, listed, next.ID, foreign); err != nil {
		return nil, err
	}
	if err := c.list(tx, listed); err != nil || c.Key == "" {
		return nil, err
	}
	return nil, tx.Put(tableKeys, &Key{RootID: next.ID, PEM: c.Key})
}

// active returns the root that is to sign.
func (c *Adopt) active() (*Root, error) {
	i := slices.IndexFunc(c.Roots, func(r Root) bool { return r.Active })
	if i < 0 || c.ClusterID == "" || c.Roots[i].ID == "" || c.Roots[i].Signing == "" ||
		slices.ContainsFunc(c.Roots[i+1:], func(r Root) bool { return r.Active }) {
		return nil, failure.New(failure.Invalid, "a secondary datacenter needs the id of the cluster, and one active root with an intermediate certificate")
	}
	return &c.Roots[i], nil
}

// retire marks the active root as replaced, unless its id is next, and all roots as those of the
// cluster foreign, unless it is "".
func (c *Adopt) retire(tx *store.WriteTxn, listed []*Root, next, foreign string) error {
	for _, r := range listed {
		row := *r
		if r.Active && r.ID != next {
			row.Active, row.RotatedOut = false, c.At
		}
		if row.ClusterID == "" {
			row.ClusterID = foreign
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

// list stores the active root, and the others that are not listed yet.
func (c *Adopt) list(tx *store.WriteTxn, listed []*Root) error {
	for _, r := range c.Roots {
		i := slices.IndexFunc(listed, func(l *Root) bool { return l.ID == r.ID })
		if i >= 0 && !r.Active {
			continue
		}
		r.CreateIndex, r.ModifyIndex, r.RotatedOut = tx.Index, tx.Index, 0
		r.LeafTTL = c.Settings.LeafTTL
		if i >= 0 {
			r.CreateIndex, r.LeafTTL = listed[i].CreateIndex, max(r.LeafTTL, listed[i].LeafTTL)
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
