package catalog

import (
	"fmt"
	"strings"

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
	prefix string // prefix of the keys of its heads
	gone   string // name under which the store records the last deletion
	// table and index are used to check whether the object exists.
	table, index string
}

// The kinds of objects with an index of their own. Names are in lower case.
var (
	// A service: its instances and their checks, and the data and checks of the nodes they are on.
	serviceIndex = watchIndex{"service/", "catalog.services-gone", TableServices, byName + "_prefix"}
	// The mesh endpoints of a service, likewise.
	connectIndex = watchIndex{"connect/", "catalog.connect-gone", TableServices, byRepresented + "_prefix"}
	// All mesh gateways, likewise.
	gatewayIndex = watchIndex{"gateways/", "catalog.gateways-gone", TableServices, byGateway + "_prefix"}
	// A node and the services on it, without checks.
	nodeIndex = watchIndex{"node/", "catalog.nodes-gone", TableNodes, store.IndexID}
	// The checks of a node and of the services on it.
	checksIndex = watchIndex{"checks/", "catalog.checks-gone", TableChecks, store.IndexID + "_prefix"}
)

func (k watchIndex) exists(tx *store.Txn, name string) (bool, error) {
	row, err := tx.First(k.table, k.index, name)
	if err != nil {
		return false, fmt.Errorf("look for %s%s: %w", k.prefix, name, err)
	}
	return row != nil, nil
}

// moved sets the object's index to that of tx, because the object was created, changed or deleted.
func (k watchIndex) moved(tx *store.WriteTxn, name string) error {
	name = strings.ToLower(name)
	there, err := k.exists(tx.Txn, name)
	if err != nil {
		return err
	}
	row, err := tx.First(TableHeads, store.IndexID, k.prefix+name)
	if err != nil {
		return fmt.Errorf("get head of %s%s: %w", k.prefix, name, err)
	}
	switch {
	case there && row != nil && row.(*Head).Index == tx.Index:
		return nil // already set by this entry
	case there:
		return tx.Put(TableHeads, &Head{Key: k.prefix + name, Index: tx.Index})
	case row != nil:
		if err := tx.Remove(TableHeads, row); err != nil {
			return err
		}
	}
	tx.Touch(k.gone)
	return nil
}

// watch returns the object's head, or nil if it does not exist, with the index and the channels to
// wait on.
func (k watchIndex) watch(ws store.WatchSet, tx *store.Txn, name string) (*Head, query.Result, error) {
	name = strings.ToLower(name)
	ch, row, err := tx.FirstWatch(TableHeads, store.IndexID, k.prefix+name)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("get head of %s%s: %w", k.prefix, name, err)
	}
	ws.Add(ch)
	if row != nil {
		h := row.(*Head)
		return h, query.Result{Index: h.Index, Found: true}, nil
	}
	there, err := k.exists(tx, name)
	if err != nil || !there {
		return nil, query.Result{Index: store.MaxIndex(tx, k.gone)}, err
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

// serviceMoved moves the index of an instance's service after a change of the instance or its
// checks.
func serviceMoved(tx *store.WriteTxn, s *Service) error {
	if err := serviceIndex.moved(tx, s.Service); err != nil {
		return err
	}
	if s.Kind == KindMeshGateway {
		return gatewayIndex.moved(tx, s.Kind)
	}
	if name := s.Represents(); name != "" {
		return connectIndex.moved(tx, name)
	}
	return nil
}

// servicesMoved moves the indexes of all services on a node after a change of the node or its
// checks.
func servicesMoved(tx *store.WriteTxn, node string) error {
	services, err := allOf[Service](nil, tx.Txn, TableServices, node)
	if err != nil {
		return err
	}
	for _, s := range services {
		if err := serviceMoved(tx, s); err != nil {
			return err
		}
	}
	return nil
}

// checkMoved moves the indexes that a change of a check affects.
func checkMoved(tx *store.WriteTxn, c *Check) error {
	if err := checksIndex.moved(tx, c.Node); err != nil {
		return err
	}
	if c.ServiceID == "" {
		return servicesMoved(tx, c.Node)
	}
	s, err := ServiceOn(tx.Txn, c.Node, c.ServiceID)
	if err != nil || s == nil {
		return err
	}
	return serviceMoved(tx, s)
}

// instanceMoved moves the indexes that the creation, change or deletion of an instance affects.
func instanceMoved(tx *store.WriteTxn, s *Service) error {
	if err := nodeIndex.moved(tx, s.Node); err != nil {
		return err
	}
	return serviceMoved(tx, s)
}
