// Package peering holds the connections to other clusters, and the services that those clusters export to this one.
//
// A peering connects two clusters that share nothing: neither certificates nor tokens nor gossip. Each cluster reads only
// the services that the configuration entry exported-services of the other one names. This package has the rules and the
// replicated state; package peeringapi has the connections and the HTTP routes.
//
// The leader decides every change of a peering from its last state and proposes the complete new content, so that the
// rules here only compare an index.
//
// Source: the public documentation of cluster peering.
package peering

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

// Command types in the log. Numbers are never reused.
const (
	TypeChange uint8 = 150
	TypeImport uint8 = 151
)

// Table names.
const (
	TablePeerings = "peerings"
	TableImported = "imported-services"
)

// Module returns the noun's tables and commands.
func Module() store.Module {
	return store.Module{
		Name: "peering",
		Tables: []store.Table{
			{
				Schema: &store.TableSchema{Name: TablePeerings, Indexes: map[string]*store.IndexSchema{
					store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.FoldKey(func(p *Peering) string { return p.Name })},
				}},
				New: func() codec.Message { return new(Peering) },
			},
			{
				Schema: &store.TableSchema{Name: TableImported, Indexes: map[string]*store.IndexSchema{
					store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.PairKey(func(s *Imported) (string, string) { return s.Peer, s.Name }, true)},
				}},
				New: func() codec.Message { return new(Imported) },
			},
		},
		Commands: []store.Command{
			store.NewCommand(TypeChange, "peering.change", applyChange).WithFormat(4),
			store.NewCommand(TypeImport, "peering.import", applyImport).WithFormat(4),
		},
	}
}

// Get returns the peering with a name, or nil.
func Get(ws store.WatchSet, tx *store.Txn, name string) (*Peering, query.Result, error) {
	watch, row, err := tx.FirstWatch(TablePeerings, store.IndexID, name)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("read table %s: %w", TablePeerings, err)
	}
	ws.Add(watch)
	found, _ := row.(*Peering)
	if found == nil {
		return nil, query.Result{Index: store.MaxIndex(tx, TablePeerings)}, nil
	}
	return found, query.Result{Index: found.ModifyIndex, Found: true}, nil
}

// List returns all peerings by name.
func List(ws store.WatchSet, tx *store.Txn) ([]*Peering, query.Result, error) {
	it, err := tx.Get(TablePeerings, store.IndexID)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("read table %s: %w", TablePeerings, err)
	}
	ws.Add(it.WatchCh())
	return store.Collect[Peering](it), query.Result{Index: store.MaxIndex(tx, TablePeerings), Found: true}, nil
}

// ImportedFrom returns the services that a peer exports, by name.
func ImportedFrom(ws store.WatchSet, tx *store.Txn, peer string) ([]*Imported, error) {
	it, err := tx.Get(TableImported, store.IndexID+"_prefix", peer)
	if err != nil {
		return nil, fmt.Errorf("read table %s: %w", TableImported, err)
	}
	ws.Add(it.WatchCh())
	return store.Collect[Imported](it), nil
}

// Find returns an imported service, or nil.
func Find(ws store.WatchSet, tx *store.Txn, peer, service string) (*Imported, query.Result, error) {
	watch, row, err := tx.FirstWatch(TableImported, store.IndexID, peer, service)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("read table %s: %w", TableImported, err)
	}
	ws.Add(watch)
	found, _ := row.(*Imported)
	if found == nil {
		return nil, query.Result{Index: store.MaxIndex(tx, indexForgotten)}, nil
	}
	return found, query.Result{Index: found.ModifyIndex, Found: true}, nil
}

// indexForgotten is the name of the index of the last deletion of an imported service. It is the index of services that do
// not exist, so that a blocking read for one does not end when others change.
const indexForgotten = "peering.forgotten"

// Lookup returns the head of an imported service and a function that reads its instances in the form of the catalog; nil if
// there is none.
func Lookup(ws store.WatchSet, tx *store.Txn, peer, service string) (*catalog.Head, func() []catalog.Health, query.Result, error) {
	found, res, err := Find(ws, tx, peer, service)
	if found == nil || err != nil {
		return nil, nil, res, err
	}
	return &found.head, found.Healths, res, nil
}

// LookupNode returns a node of another cluster with the imported services on it, or nil if there are none.
func LookupNode(ws store.WatchSet, tx *store.Txn, peer, name string) (*catalog.Node, []*catalog.Service, query.Result, error) {
	res := query.Result{Index: store.MaxIndex(tx, TableImported)}
	all, err := ImportedFrom(ws, tx, peer)
	if err != nil {
		return nil, nil, res, err
	}
	var node *catalog.Node
	var services []*catalog.Service
	for _, s := range all {
		for _, h := range s.Healths() {
			if strings.EqualFold(h.Node.Node, name) {
				node, services = h.Node, append(services, h.Service)
			}
		}
	}
	res.Found = node != nil
	return node, services, res, nil
}

// Healths returns the instances in the form of the catalog, with one check that has the status of the instance.
func (s *Imported) Healths() []catalog.Health {
	rows := make([]catalog.Health, len(s.Instances))
	for i, in := range s.Instances {
		node := in.Node
		node.PeerName = s.Peer
		rows[i] = catalog.Health{
			Instance: catalog.Instance{Node: &node, Service: &in.Service},
			Checks: []*catalog.Check{{
				Node: node.Node, CheckID: in.Service.ID + ":" + overallCheck, Name: overallCheck, Status: in.Status,
				ServiceID: in.Service.ID, ServiceName: in.Service.Service, ServiceTags: in.Service.Tags,
				CreateIndex: in.StatusIndex, ModifyIndex: in.StatusIndex,
			}},
		}
	}
	return rows
}

// overallCheck is the name of the check that stands for all checks of an imported instance.
const overallCheck = "overall-check"

// applyChange applies a Change. The result is false if the peering has changed since the leader has decided.
func applyChange(tx *store.WriteTxn, c *Change) (any, error) {
	old, _, err := Get(nil, tx.Txn, c.Name)
	if err != nil {
		return nil, err
	}
	var was uint64
	if old != nil {
		was = old.ModifyIndex
	}
	if was != c.Was {
		return false, nil
	}
	if c.Forget || c.Peering == nil {
		if err := forget(tx, c.Name); err != nil {
			return nil, err
		}
	}
	if c.Peering == nil {
		if old == nil {
			return true, nil
		}
		return true, tx.Remove(TablePeerings, old)
	}
	row := *c.Peering
	row.Name, row.CreateIndex, row.ModifyIndex = c.Name, tx.Index, tx.Index
	if old != nil && old.ID == row.ID {
		row.CreateIndex = old.CreateIndex
	}
	return true, tx.Put(TablePeerings, &row)
}

// forget deletes the services imported from a peer.
func forget(tx *store.WriteTxn, peer string) error {
	services, err := ImportedFrom(nil, tx.Txn, peer)
	if err != nil {
		return err
	}
	for _, s := range services {
		if err := tx.Remove(TableImported, s); err != nil {
			return err
		}
		tx.Touch(indexForgotten)
	}
	return nil
}

// applyImport applies an Import. The result is false if there is no such peering any more.
func applyImport(tx *store.WriteTxn, c *Import) (any, error) {
	p, _, err := Get(nil, tx.Txn, c.Peer)
	if err != nil {
		return nil, err
	}
	if p == nil || p.ID != c.Peering || p.State == Terminated || p.State == Deleting {
		return false, nil
	}
	for _, u := range c.Services {
		old, _, err := Find(nil, tx.Txn, c.Peer, u.Name)
		switch {
		case err != nil:
			return nil, err
		case !u.Deleted:
			err = tx.Put(TableImported, updated(old, c.Peer, u, tx.Index))
		case old != nil:
			tx.Touch(indexForgotten)
			err = tx.Remove(TableImported, old)
		}
		if err != nil {
			return nil, err
		}
	}
	return true, nil
}

// updated returns the row of a service after an update. old may be nil.
func updated(old *Imported, peer string, u *Update, index uint64) *Imported {
	row := &Imported{Peer: peer, Name: u.Name, Proxies: u.Proxies, CreateIndex: index, ModifyIndex: index}
	was := map[Key]*Instance{}
	if old != nil {
		row.CreateIndex = old.CreateIndex
		for _, in := range old.Instances {
			was[in.Key()] = in
		}
	}
	now := map[Key]*Instance{}
	maps.Copy(now, was)
	for _, key := range u.Remove {
		delete(now, key)
	}
	for _, in := range u.Put {
		now[in.Key()] = in.after(was[in.Key()], index)
	}
	row.Instances = make([]*Instance, 0, len(now))
	for _, in := range now {
		row.Instances = append(row.Instances, in)
	}
	slices.SortFunc(row.Instances, func(a, b *Instance) int {
		return cmp.Or(strings.Compare(a.Node.Node, b.Node.Node), strings.Compare(a.Service.ID, b.Service.ID))
	})
	return row
}

// Key returns the key of the instance.
func (in *Instance) Key() Key { return Key{Node: in.Node.Node, ID: in.Service.ID} }

// after returns the instance with its indexes in this cluster. was is its previous version, or nil.
func (in *Instance) after(was *Instance, index uint64) *Instance {
	row := *in
	row.Node.CreateIndex, row.Node.ModifyIndex = index, index
	row.Service.CreateIndex, row.Service.ModifyIndex, row.StatusIndex = index, index, index
	if was != nil {
		row.Node.CreateIndex, row.Service.CreateIndex = was.Node.CreateIndex, was.Service.CreateIndex
		if was.Status == in.Status {
			row.StatusIndex = was.StatusIndex
		}
	}
	return &row
}

// Same reports whether two versions of an instance differ only in their indexes.
func (in *Instance) Same(other *Instance) bool {
	a, err := codec.Encode(in.after(nil, 0))
	if err != nil {
		return false
	}
	b, err := codec.Encode(other.after(nil, 0))
	return err == nil && string(a) == string(b)
}

// Received is an update as another cluster has sent it.
type Received struct {
	Update
	// All contains the keys of all instances of the service: others are removed. It is nil if they are not known.
	All map[Key]bool
}

// Merge adds a later update of the same service, so that r has the effect of both.
func (r *Received) Merge(later *Received) {
	put, remove := map[Key]*Instance{}, map[Key]bool{}
	for _, u := range []*Received{r, later} {
		for _, key := range u.Remove {
			delete(put, key)
			remove[key] = true
		}
		for _, in := range u.Put {
			put[in.Key()] = in
			delete(remove, in.Key())
		}
	}
	switch {
	case later.All != nil:
		r.All = maps.Clone(later.All)
		maps.DeleteFunc(put, func(key Key, _ *Instance) bool { return !r.All[key] })
	case r.All != nil:
		for key := range remove {
			delete(r.All, key)
		}
		for key := range put {
			r.All[key] = true
		}
	}
	r.Put, r.Remove, r.Proxies = slices.Collect(maps.Values(put)), slices.Collect(maps.Keys(remove)), later.Proxies
}

// Missing returns the part of an update that changes the state, or nil if it changes nothing. Without it, every new
// connection would write all services to the log again.
func Missing(tx *store.Txn, peer string, u *Received) (*Update, error) {
	old, _, err := Find(nil, tx, peer, u.Name)
	switch {
	case err != nil:
		return nil, err
	case old == nil && u.Deleted:
		return nil, nil
	case old == nil || u.Deleted:
		return &u.Update, nil
	}
	was := make(map[Key]*Instance, len(old.Instances))
	for _, in := range old.Instances {
		was[in.Key()] = in
	}
	rest := &Update{Name: u.Name, Proxies: u.Proxies}
	for _, in := range u.Put {
		if before := was[in.Key()]; before == nil || !before.Same(in) {
			rest.Put = append(rest.Put, in)
		}
	}
	removed := make(map[Key]bool, len(u.Remove))
	for _, key := range u.Remove {
		removed[key] = true
	}
	for _, in := range old.Instances {
		if key := in.Key(); removed[key] || u.All != nil && !u.All[key] {
			rest.Remove = append(rest.Remove, key)
		}
	}
	if len(rest.Put)+len(rest.Remove) == 0 && old.Proxies == u.Proxies {
		return nil, nil
	}
	return rest, nil
}
