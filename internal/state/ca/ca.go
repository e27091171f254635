package ca

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// CA command types in the log. Numbers are never reused.
const (
	TypeInstallRoot    uint8 = 60
	TypeChange         uint8 = 61
	TypeAllocateSerial uint8 = 62
	TypePrune          uint8 = 63
	TypeAdoptRoots     uint8 = 64
)

// Table names.
const (
	TableRoots  = "ca-roots"
	TableConfig = "ca-authority"
	tableKeys   = "ca-keys"
	tableSerial = "ca-serial"
)

// Module returns the CA tables and commands.
func Module() store.Module {
	return store.Module{
		Name: "ca",
		Tables: []store.Table{
			{Schema: newTableSchema(TableRoots, func(r *Root) string { return r.ID }), New: func() codec.Message { return new(Root) }},
			{Schema: newTableSchema(TableConfig, singletonKeyOf[Config]), New: func() codec.Message { return new(Config) }},
			{Schema: newTableSchema(tableKeys, singletonKeyOf[Key]), New: func() codec.Message { return new(Key) }},
			{Schema: newTableSchema(tableSerial, singletonKeyOf[Counter]), New: func() codec.Message { return new(Counter) }},
		},
		Commands: []store.Command{
			store.NewCommand(TypeInstallRoot, "ca.install", applyInstallRoot).WithFieldsFormat(7),
			store.NewCommand(TypeChange, "ca.change", applySettingsChange).WithFieldsFormat(7),
			store.NewCommand(TypeAllocateSerial, "ca.take", applyAllocateSerial),
			store.NewCommand(TypePrune, "ca.prune", applyPruneRoots),
			store.NewCommand(TypeAdoptRoots, "ca.adopt", applyAdoptRoots).WithFormat(3).WithFieldsFormat(7),
		},
		// Certificates that were signed after the backup are still in use. Each serial number took a log entry, so the
		// index is above all of them.
		OnRestore: func(tx *store.WriteTxn, _ store.RestoreSources) error {
			return tx.Put(tableSerial, &Counter{Serial: tx.Index})
		},
	}
}

// singletonKey is the key of the row in tables that have only one row.
const singletonKey = "1"

func singletonKeyOf[Row any](*Row) string { return singletonKey }

func newTableSchema[Row any](name string, key func(*Row) string) *store.TableSchema {
	return &store.TableSchema{Name: name, Indexes: map[string]*store.IndexSchema{
		store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.Key(key)},
	}}
}

// rootChangedError returns the error for a command that expected a root that is no longer active.
func rootChangedError(expected, active string) error {
	return failure.Newf(failure.Conflict, "the root was rotated during the request (the active root is %q, not %q); try again", active, expected)
}

// applyInstallRoot makes a root the active one. The old root stays listed, and its private key is
// deleted.
func applyInstallRoot(tx *store.WriteTxn, c *InstallRoot) (any, error) {
	old, err := getActiveRoot(nil, tx.Txn)
	if err != nil {
		return nil, err
	}
	switch {
	case rootID(old) != c.Replaces:
		return nil, rootChangedError(c.Replaces, rootID(old))
	case c.Root.ID == "" || c.Key == "" || c.Root.ID == c.Replaces:
		return nil, failure.New(failure.Invalid, "invalid CA root: a unique ID and a key are required")
	}
	a, err := getConfig(nil, tx.Txn)
	if err != nil {
		return nil, err
	}
	row := Config{ClusterID: c.ClusterID, CreateIndex: tx.Index}
	if a != nil {
		row = *a
	}
	row.Settings, row.ModifyIndex = c.Settings, tx.Index
	if err := tx.Put(TableConfig, &row); err != nil {
		return nil, err
	}
	if old != nil {
		out := *old
		out.Active, out.RotatedOut, out.ModifyIndex = false, c.At, tx.Index
		if err := tx.Put(TableRoots, &out); err != nil {
			return nil, err
		}
	}
	root := c.Root
	root.Active, root.RotatedOut, root.LeafTTL = true, 0, c.Settings.LeafTTL
	root.CreateIndex, root.ModifyIndex = tx.Index, tx.Index
	if err := tx.Put(TableRoots, &root); err != nil {
		return nil, err
	}
	return nil, tx.Put(tableKeys, &Key{RootID: root.ID, PEM: c.Key})
}

// applySettingsChange stores settings that do not need a new root.
func applySettingsChange(tx *store.WriteTxn, c *Change) (any, error) {
	root, err := getActiveRoot(nil, tx.Txn)
	if err != nil {
		return nil, err
	}
	a, err := getConfig(nil, tx.Txn)
	if err != nil {
		return nil, err
	}
	if root == nil || a == nil || root.ID != c.Root {
		return nil, rootChangedError(c.Root, rootID(root))
	}
	if a.Settings != c.Settings {
		row := *a
		row.Settings, row.ModifyIndex = c.Settings, tx.Index
		if err := tx.Put(TableConfig, &row); err != nil {
			return nil, err
		}
	}
	if c.Settings.LeafTTL <= root.LeafTTL {
		return nil, nil
	}
	longer := *root
	longer.LeafTTL, longer.ModifyIndex = c.Settings.LeafTTL, tx.Index
	return nil, tx.Put(TableRoots, &longer)
}

// AllocatedSerial is the result of an AllocateSerial: a unique serial number, and the index at which it was assigned.
type AllocatedSerial struct {
	Serial, Index uint64
}

func applyAllocateSerial(tx *store.WriteTxn, c *AllocateSerial) (any, error) {
	if c.Root != "" {
		root, err := getActiveRoot(nil, tx.Txn)
		if err != nil {
			return nil, err
		}
		if rootID(root) != c.Root {
			return nil, rootChangedError(c.Root, rootID(root))
		}
	}
	row, err := tx.First(tableSerial, store.IndexID, singletonKey)
	if err != nil {
		return nil, fmt.Errorf("get the last serial number: %w", err)
	}
	next := Counter{Serial: 1}
	if row != nil {
		next.Serial = row.(*Counter).Serial + 1
	}
	return AllocatedSerial{next.Serial, tx.Index}, tx.Put(tableSerial, &next)
}

// applyPruneRoots deletes roots, and the certificates that they cross-signed for later roots. The active root is never
// deleted. Its result is the number of deleted roots.
func applyPruneRoots(tx *store.WriteTxn, c *Prune) (any, error) {
	dropped := 0
	for _, id := range c.IDs {
		row, err := tx.First(TableRoots, store.IndexID, id)
		if err != nil {
			return nil, fmt.Errorf("get root %s: %w", id, err)
		}
		if row == nil || row.(*Root).Active {
			continue
		}
		if err := tx.Remove(TableRoots, row); err != nil {
			return nil, err
		}
		dropped++
	}
	if dropped == 0 {
		return 0, nil
	}
	return dropped, dropOrphanedIntermediates(tx)
}

// dropOrphanedIntermediates removes the active root's cross-signed certificates whose issuers are no longer stored. In
// a secondary datacenter, the next AdoptRoots does this.
func dropOrphanedIntermediates(tx *store.WriteTxn) error {
	roots, _, err := Roots(nil, tx.Txn)
	if err != nil {
		return err
	}
	for _, r := range roots {
		if !r.Active || r.Signing != "" {
			continue
		}
		kept := intermediatesWithStoredIssuers(r, roots)
		if len(kept) == len(r.Intermediates) {
			return nil
		}
		row := *r
		row.Intermediates, row.ModifyIndex = kept, tx.Index
		return tx.Put(TableRoots, &row)
	}
	return nil
}

// intermediatesWithStoredIssuers returns the leading intermediates of r whose issuers are among roots.
func intermediatesWithStoredIssuers(r *Root, roots []*Root) []string {
	for i, text := range r.Intermediates {
		issuer, err := issuerKeyID(text)
		if err != nil {
			return r.Intermediates[:i]
		}
		if !slices.ContainsFunc(roots, func(o *Root) bool { return !o.Active && o.hasKeyID(issuer) }) {
			return r.Intermediates[:i]
		}
	}
	return r.Intermediates
}

// hasKeyID reports whether keyID identifies the root's key or its intermediate's key.
func (r *Root) hasKeyID(keyID string) bool {
	if r.SigningKeyID == keyID {
		return true
	}
	if r.Signing == "" {
		return false
	}
	issuer, err := issuerKeyID(r.Signing)
	return err == nil && issuer == keyID
}

// Chain returns the certificates that are sent after every leaf, in PEM format. It must not be
// changed.
func (r *Root) Chain() []string {
	if r.Signing == "" {
		return r.Intermediates
	}
	return slices.Insert(slices.Clone(r.Intermediates), 0, r.Signing)
}

func rootID(r *Root) string {
	if r == nil {
		return ""
	}
	return r.ID
}

func getActiveRoot(ws store.WatchSet, tx *store.Txn) (*Root, error) {
	roots, _, err := Roots(ws, tx)
	return findActiveRoot(roots), err
}

func findActiveRoot(roots []*Root) *Root {
	for _, r := range roots {
		if r.Active {
			return r
		}
	}
	return nil
}

func getConfig(ws store.WatchSet, tx *store.Txn) (*Config, error) {
	watch, row, err := tx.FirstWatch(TableConfig, store.IndexID, singletonKey)
	if err != nil {
		return nil, fmt.Errorf("get CA configuration: %w", err)
	}
	ws.Add(watch)
	if row == nil {
		return nil, nil
	}
	return row.(*Config), nil
}

// Roots returns all roots, the active one first, then in descending order of creation, and the
// index to wait on. The result is empty until a leader has created the first root.
func Roots(ws store.WatchSet, tx *store.Txn) ([]*Root, query.Result, error) {
	it, err := tx.Get(TableRoots, store.IndexID)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("list roots: %w", err)
	}
	ws.Add(it.WatchCh())
	roots := store.Collect[Root](it)
	slices.SortFunc(roots, func(x, y *Root) int {
		switch {
		case x.Active != y.Active && x.Active:
			return -1
		case x.Active != y.Active:
			return 1
		case x.CreateIndex != y.CreateIndex && x.CreateIndex > y.CreateIndex:
			return -1
		case x.CreateIndex != y.CreateIndex:
			return 1
		}
		return strings.Compare(x.ID, y.ID)
	})
	return roots, query.Result{Index: store.MaxIndex(tx, TableRoots), Found: len(roots) > 0}, nil
}

// ActiveRoot returns the root that signs certificates, or nil if there is none yet. ws may be nil.
func ActiveRoot(ws store.WatchSet, tx *store.Txn) (*Root, error) { return getActiveRoot(ws, tx) }

// GetConfig returns the CA configuration, or nil if there is none yet. ws may be nil.
func GetConfig(ws store.WatchSet, tx *store.Txn) (*Config, query.Result, error) {
	a, err := getConfig(ws, tx)
	if a == nil || err != nil {
		return nil, query.Result{}, err
	}
	return a, query.Result{Index: a.ModifyIndex, Found: true}, nil
}

// SigningKey returns the private key of the active root, or nil if there is none yet. Only the
// signer may call it, and must never expose the key.
func SigningKey(tx *store.Txn) (*Key, error) {
	row, err := tx.First(tableKeys, store.IndexID, singletonKey)
	if err != nil {
		return nil, fmt.Errorf("get the signing key: %w", err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Key), nil
}

// PrunableRootIDs returns the IDs of the roots that are no longer needed at now, in Unix seconds: those that were
// rotated out more than twice their maximum leaf TTL ago.
func PrunableRootIDs(roots []*Root, now int64) []string {
	var ids []string
	for _, r := range roots {
		if !r.Active && now-r.RotatedOut > int64(2*r.LeafTTL.Seconds()) {
			ids = append(ids, r.ID)
		}
	}
	return ids
}
