package catalog

import (
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// watchIndex maintains one index per object of a kind, such as a service, so that a blocking query
// wakes only for its own object.
//
// Each existing object has a Head. It is deleted with the object, and the index of the last
// deletion of that kind is recorded. Queries for objects that do not exist return that index. It is
// higher than every index the object had, so indexes never go back and waiting queries wake.
type watchIndex struct {
	prefix       string // prefix of the keys of its heads
	deletedIndex string // name under which the store records the last deletion
	// table and index are used to check whether the object exists.
	table, index string
}

// The kinds of objects with an index of their own. Names are in lower case.
var (
	// A service: its instances and their checks, and the data and checks of the nodes they are on.
	serviceIndex = watchIndex{"service/", "catalog.services-gone", TableServices, byName + "_prefix"}
	// The mesh endpoints of a service, likewise.
	connectIndex = watchIndex{"connect/", "catalog.connect-gone", TableServices, byMeshService + "_prefix"}
	// All mesh gateways, likewise.
	gatewayIndex = watchIndex{"gateways/", "catalog.gateways-gone", TableServices, byGateway + "_prefix"}
	// A node and the services on it, without checks.
	nodeIndex = watchIndex{"node/", "catalog.nodes-gone", TableNodes, store.IndexID}
	// The checks of a node and of the services on it.
	checksIndex = watchIndex{"checks/", "catalog.checks-gone", TableChecks, store.IndexID + "_prefix"}
)

func (k watchIndex) objectExists(tx *store.Txn, name string) (bool, error) {
	row, err := tx.First(k.table, k.index, name)
	if err != nil {
		return false, fmt.Errorf("look up %s%s: %w", k.prefix, name, err)
	}
	return row != nil, nil
}

// bump sets the object's index to tx.Index, because the object was created, changed or deleted.
func (k watchIndex) bump(tx *store.WriteTxn, name string) error {
	name = strings.ToLower(name)
	exists, err := k.objectExists(tx.Txn, name)
	if err != nil {
		return err
	}
	row, err := tx.First(TableHeads, store.IndexID, k.prefix+name)
	if err != nil {
		return fmt.Errorf("get watch index for %s%s: %w", k.prefix, name, err)
	}
	switch {
	case exists && row != nil && row.(*Head).Index == tx.Index:
		return nil // already set by this entry
	case exists:
		return tx.Put(TableHeads, &Head{Key: k.prefix + name, Index: tx.Index})
	case row != nil:
		if err := tx.Remove(TableHeads, row); err != nil {
			return err
		}
	}
	tx.Touch(k.deletedIndex)
	return nil
}

// watch returns the object's head, or nil if it does not exist, with the index and the channels to
// wait on.
func (k watchIndex) watch(ws store.WatchSet, tx *store.Txn, name string) (*Head, query.Result, error) {
	name = strings.ToLower(name)
	ch, row, err := tx.FirstWatch(TableHeads, store.IndexID, k.prefix+name)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("get watch index for %s%s: %w", k.prefix, name, err)
	}
	ws.Add(ch)
	if row != nil {
		h := row.(*Head)
		return h, query.Result{Index: h.Index, Found: true}, nil
	}
	exists, err := k.objectExists(tx, name)
	if err != nil || !exists {
		return nil, query.Result{Index: store.MaxIndex(tx, k.deletedIndex)}, err
	}
	// A row from a snapshot of a version without heads: watch the whole table.
	for _, table := range []string{TableNodes, TableServices, TableChecks} {
		it, err := tx.Get(table, store.IndexID)
		if err != nil {
			return nil, query.Result{}, fmt.Errorf("list %s: %w", table, err)
		}
		ws.Add(it.WatchCh())
	}
	return nil, query.Result{Index: store.MaxIndex(tx, TableNodes, TableServices, TableChecks), Found: true}, nil
}

// ServiceName returns the name, in lower case, of the service whose instances or mesh endpoints h covers. It is "" for the
// heads of other objects.
func (h *Head) ServiceName() string {
	for _, k := range []*watchIndex{&serviceIndex, &connectIndex} {
		if name, ok := strings.CutPrefix(h.Key, k.prefix); ok {
			return name
		}
	}
	return ""
}

// bumpServiceWatchIndexes bumps the indexes of an instance's service after a change to the instance or its checks.
func bumpServiceWatchIndexes(tx *store.WriteTxn, s *Service) error {
	if err := serviceIndex.bump(tx, s.Service); err != nil {
		return err
	}
	if s.Kind == api.KindMeshGateway {
		return gatewayIndex.bump(tx, s.Kind)
	}
	if name := s.MeshServiceName(); name != "" {
		return connectIndex.bump(tx, name)
	}
	return nil
}

// bumpWatchIndexesOnNode bumps the indexes of all services on a node after a change to the node or its checks.
func bumpWatchIndexesOnNode(tx *store.WriteTxn, node string) error {
	services, err := listRowsOnNode[Service](nil, tx.Txn, TableServices, node)
	if err != nil {
		return err
	}
	for _, s := range services {
		if err := bumpServiceWatchIndexes(tx, s); err != nil {
			return err
		}
	}
	return nil
}

// bumpCheckWatchIndexes bumps the indexes that a change to a check affects.
func bumpCheckWatchIndexes(tx *store.WriteTxn, c *Check) error {
	if err := checksIndex.bump(tx, c.Node); err != nil {
		return err
	}
	if c.ServiceID == "" {
		return bumpWatchIndexesOnNode(tx, c.Node)
	}
	s, err := ServiceByID(tx.Txn, c.Node, c.ServiceID)
	if err != nil || s == nil {
		return err
	}
	return bumpServiceWatchIndexes(tx, s)
}

// bumpInstanceWatchIndexes bumps the indexes that creating, changing or deleting an instance affects.
func bumpInstanceWatchIndexes(tx *store.WriteTxn, s *Service) error {
	if err := nodeIndex.bump(tx, s.Node); err != nil {
		return err
	}
	return bumpServiceWatchIndexes(tx, s)
}
