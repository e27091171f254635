// Package peering holds the peerings with other clusters, and the services that those clusters export to this one.
//
// A peering connects two clusters that share nothing: neither certificates nor tokens nor gossip. Each cluster reads
// only the services named in the other's exported-services config entry. This package has the replicated state and its
// commands; package peeringapi has the connections and the HTTP routes.
//
// The leader computes every change to a peering from its last state and proposes the complete new row, so applying it
// only compares an index.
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

// Module returns the peering tables and commands.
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
					store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.PairKey(func(s *ImportedService) (string, string) { return s.Peer, s.Name }, true)},
				}},
				New: func() codec.Message { return new(ImportedService) },
			},
		},
		Commands: []store.Command{
			store.NewCommand(TypeChange, "peering.change", applyChange).WithFormat(4),
			store.NewCommand(TypeImport, "peering.import", applyImport).WithFormat(4).
				WithFieldsFormat(catalog.FormatNamedPorts),
		},
	}
}

// RequiredFormat implements store.Extended.
func (i *Import) RequiredFormat() (format uint64) {
	for _, u := range i.Services {
		for _, in := range u.Put {
			format = max(format, in.Service.RequiredFormat())
		}
	}
	return format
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

// ImportedServices returns the services that a peer exports, by name.
func ImportedServices(ws store.WatchSet, tx *store.Txn, peer string) ([]*ImportedService, error) {
	it, err := tx.Get(TableImported, store.IndexID+"_prefix", peer)
	if err != nil {
		return nil, fmt.Errorf("read table %s: %w", TableImported, err)
	}
	ws.Add(it.WatchCh())
	return store.Collect[ImportedService](it), nil
}

// GetImportedService returns an imported service, or nil.
func GetImportedService(ws store.WatchSet, tx *store.Txn, peer, service string) (*ImportedService, query.Result, error) {
	watch, row, err := tx.FirstWatch(TableImported, store.IndexID, peer, service)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("read table %s: %w", TableImported, err)
	}
	ws.Add(watch)
	found, _ := row.(*ImportedService)
	if found == nil {
		return nil, query.Result{Index: store.MaxIndex(tx, indexImportDeleted)}, nil
	}
	return found, query.Result{Index: found.ModifyIndex, Found: true}, nil
}

// indexImportDeleted names the index of the last deletion of an imported service. Reads of missing services report it,
// so that they keep blocking when other services change.
const indexImportDeleted = "peering.forgotten"

// LookupService returns the head of an imported service and a function that returns its instances in catalog form; nil
// if there is none.
func LookupService(ws store.WatchSet, tx *store.Txn, peer, service string) (*catalog.Head, func() []catalog.Health, query.Result, error) {
	found, res, err := GetImportedService(ws, tx, peer, service)
	if found == nil || err != nil {
		return nil, nil, res, err
	}
	return &found.head, found.InstanceHealths, res, nil
}

// LookupNode returns a node of another cluster with the imported services on it, or nil if there are none.
func LookupNode(ws store.WatchSet, tx *store.Txn, peer, name string) (*catalog.Node, []*catalog.Service, query.Result, error) {
	res := query.Result{Index: store.MaxIndex(tx, TableImported)}
	all, err := ImportedServices(ws, tx, peer)
	if err != nil {
		return nil, nil, res, err
	}
	var node *catalog.Node
	var services []*catalog.Service
	for _, s := range all {
		for _, h := range s.InstanceHealths() {
			if strings.EqualFold(h.Node.Node, name) {
				node, services = h.Node, append(services, h.Service)
			}
		}
	}
	res.Found = node != nil
	return node, services, res, nil
}

// ImportedInstances returns the instances imported from a peer, or from all peers if peer is "", and their index.
func ImportedInstances(ws store.WatchSet, tx *store.Txn, peer string) ([]catalog.Health, uint64, error) {
	it, err := tx.Get(TableImported, store.IndexID)
	if err != nil {
		return nil, 0, fmt.Errorf("read table %s: %w", TableImported, err)
	}
	ws.Add(it.WatchCh())
	var instances []catalog.Health
	for _, s := range store.Collect[ImportedService](it) {
		if peer == "" || strings.EqualFold(s.Peer, peer) {
			instances = append(instances, s.InstanceHealths()...)
		}
	}
	return instances, store.MaxIndex(tx, TableImported), nil
}

// InstanceHealths returns the instances in catalog form, each with one check that has the instance's status.
func (s *ImportedService) InstanceHealths() []catalog.Health {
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

// overallCheck is the name of the check that aggregates all checks of an imported instance.
const overallCheck = "overall-check"

// applyChange applies a Change. The result is false if the peering has changed since the leader proposed it.
func applyChange(tx *store.WriteTxn, c *Change) (any, error) {
	old, _, err := Get(nil, tx.Txn, c.Name)
	if err != nil {
		return nil, err
	}
	var prev uint64
	if old != nil {
		prev = old.ModifyIndex
	}
	if prev != c.Was {
		return false, nil
	}
	if c.Forget || c.Peering == nil {
		if err := deleteImportedServices(tx, c.Name); err != nil {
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

func deleteImportedServices(tx *store.WriteTxn, peer string) error {
	services, err := ImportedServices(nil, tx.Txn, peer)
	if err != nil {
		return err
	}
	for _, s := range services {
		if err := tx.Remove(TableImported, s); err != nil {
			return err
		}
		tx.Touch(indexImportDeleted)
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
		old, _, err := GetImportedService(nil, tx.Txn, c.Peer, u.Name)
		switch {
		case err != nil:
			return nil, err
		case !u.Deleted:
			err = tx.Put(TableImported, mergeServiceUpdate(old, c.Peer, u, tx.Index))
		case old != nil:
			tx.Touch(indexImportDeleted)
			err = tx.Remove(TableImported, old)
		}
		if err != nil {
			return nil, err
		}
	}
	return true, nil
}

// mergeServiceUpdate returns a service's row after an update. old may be nil.
func mergeServiceUpdate(old *ImportedService, peer string, u *Update, raftIndex uint64) *ImportedService {
	row := &ImportedService{Peer: peer, Name: u.Name, Proxies: u.Proxies, CreateIndex: raftIndex, ModifyIndex: raftIndex}
	changed := make(map[Key]*Instance, len(u.Remove)+len(u.Put)) // nil for a removed instance
	for _, key := range u.Remove {
		changed[key] = nil
	}
	for _, in := range u.Put {
		changed[in.Key()] = in
	}
	var previous []*Instance
	if old != nil {
		row.CreateIndex, previous = old.CreateIndex, old.Instances
	}
	// Existing instances keep their order, so that sorting is cheap.
	row.Instances = make([]*Instance, 0, len(previous)+len(u.Put))
	for _, prev := range previous {
		in, isChanged := changed[prev.Key()]
		if !isChanged {
			row.Instances = append(row.Instances, prev)
		} else if delete(changed, prev.Key()); in != nil {
			row.Instances = append(row.Instances, in.withIndexes(prev, raftIndex))
		}
	}
	for _, in := range changed {
		if in != nil {
			row.Instances = append(row.Instances, in.withIndexes(nil, raftIndex))
		}
	}
	slices.SortFunc(row.Instances, func(a, b *Instance) int {
		return cmp.Or(strings.Compare(a.Node.Node, b.Node.Node), strings.Compare(a.Service.ID, b.Service.ID))
	})
	return row
}

// Key returns the key of the instance.
func (in *Instance) Key() Key { return Key{Node: in.Node.Node, ID: in.Service.ID} }

// withIndexes returns a copy of the instance with this cluster's indexes. prev is its previous version, or nil.
func (in *Instance) withIndexes(prev *Instance, raftIndex uint64) *Instance {
	row := *in
	row.Node.CreateIndex, row.Node.ModifyIndex = raftIndex, raftIndex
	row.Service.CreateIndex, row.Service.ModifyIndex, row.StatusIndex = raftIndex, raftIndex, raftIndex
	if prev != nil {
		row.Node.CreateIndex, row.Service.CreateIndex = prev.Node.CreateIndex, prev.Service.CreateIndex
		if prev.Status == in.Status {
			row.StatusIndex = prev.StatusIndex
		}
	}
	return &row
}

// EqualIgnoringIndexes reports whether two versions of an instance differ only in their indexes.
func (in *Instance) EqualIgnoringIndexes(other *Instance) bool {
	a, err := codec.Encode(in.withIndexes(nil, 0))
	if err != nil {
		return false
	}
	b, err := codec.Encode(other.withIndexes(nil, 0))
	return err == nil && string(a) == string(b)
}

// ReceivedUpdate is an update as a peer sent it.
type ReceivedUpdate struct {
	Update
	// All contains the keys of all instances of the service: others are removed. It is nil if they are not known.
	All map[Key]bool
}

// Merge adds a later update of the same service, so that r has the effect of both.
func (r *ReceivedUpdate) Merge(later *ReceivedUpdate) {
	put, remove := map[Key]*Instance{}, map[Key]bool{}
	for _, u := range []*ReceivedUpdate{r, later} {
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

// DiffUpdate returns the part of an update that changes the state, or nil if it changes nothing. Without it, every new
// connection would write all services to the log again.
func DiffUpdate(tx *store.Txn, peer string, u *ReceivedUpdate) (*Update, error) {
	old, _, err := GetImportedService(nil, tx, peer, u.Name)
	switch {
	case err != nil:
		return nil, err
	case old == nil && u.Deleted:
		return nil, nil
	case old == nil || u.Deleted:
		return &u.Update, nil
	}
	prev := make(map[Key]*Instance, len(old.Instances))
	for _, in := range old.Instances {
		prev[in.Key()] = in
	}
	rest := &Update{Name: u.Name, Proxies: u.Proxies}
	for _, in := range u.Put {
		if before := prev[in.Key()]; before == nil || !before.EqualIgnoringIndexes(in) {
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
