package catalog

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// NodeByName returns the node with the name, ignoring case, or nil.
func NodeByName(tx *store.Txn, name string) (*Node, error) {
	if name == "" {
		return nil, nil
	}
	row, err := tx.First(TableNodes, store.IndexID, name)
	if err != nil {
		return nil, fmt.Errorf("get node %s: %w", name, err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Node), nil
}

// NodeByID returns the node with the id, or nil.
func NodeByID(tx *store.Txn, id string) (*Node, error) {
	row, err := tx.First(TableNodes, byNodeID, id)
	if err != nil {
		return nil, fmt.Errorf("get node by ID %s: %w", id, err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Node), nil
}

// Nodes returns all nodes sorted by name, and the table's index.
func Nodes(ws store.WatchSet, tx *store.Txn) ([]*Node, query.Result, error) {
	nodes, err := listRows[Node](ws, tx, TableNodes)
	return nodes, query.Result{Index: store.MaxIndex(tx, TableNodes), Found: true}, err
}

// NodesWithMeta returns the nodes that have a metadata pair, sorted by name. It reads no other nodes.
func NodesWithMeta(tx *store.Txn, key, value string) ([]*Node, error) {
	return listRowsWithValue(tx, TableNodes, byMeta, metaIndexValue(key, value), CompareNodes)
}

// NodesWithAddress returns the nodes that have an address, sorted by name. It reads no other nodes.
func NodesWithAddress(tx *store.Txn, address string) ([]*Node, error) {
	return listRowsWithValue(tx, TableNodes, byAddress, address, CompareNodes)
}

// CompareNodes compares nodes in the order of lists: by name, ignoring case.
func CompareNodes(a, b *Node) int { return compareNodeNames(a.Node, b.Node) }

// CompareServices compares instances in the order of lists: by node, then by ID.
func CompareServices(a, b *Service) int {
	return cmp.Or(compareNodeNames(a.Node, b.Node), strings.Compare(a.ID, b.ID))
}

// CompareChecks compares checks in the order of lists: by node, then by ID.
func CompareChecks(a, b *Check) int {
	return cmp.Or(compareNodeNames(a.Node, b.Node), strings.Compare(a.CheckID, b.CheckID))
}

func compareNodeNames(a, b string) int {
	if a == b {
		return 0
	}
	return strings.Compare(strings.ToLower(a), strings.ToLower(b))
}

// ServicesOnNode returns the instances on a node, sorted by ID.
func ServicesOnNode(tx *store.Txn, node string) ([]*Service, error) {
	return listRowsOnNode[Service](nil, tx, TableServices, node)
}

// ChecksOnNode returns the checks on a node, sorted by ID.
func ChecksOnNode(tx *store.Txn, node string) ([]*Check, error) {
	return listRowsOnNode[Check](nil, tx, TableChecks, node)
}

// NodeServices returns a node and the services on it, or nil if the node does not exist. The index
// is not affected by changes of other nodes.
func NodeServices(ws store.WatchSet, tx *store.Txn, name string) (*Node, []*Service, query.Result, error) {
	_, res, err := nodeIndex.watch(ws, tx, name)
	if err != nil || !res.Found {
		return nil, nil, res, err
	}
	n, err := NodeByName(tx, name)
	if err != nil {
		return nil, nil, res, err
	}
	services, err := listRowsOnNode[Service](nil, tx, TableServices, name)
	return n, services, res, err
}

// NodeChecks returns the checks on a node; none if the node does not exist. The index covers only these checks.
func NodeChecks(ws store.WatchSet, tx *store.Txn, name string) ([]*Check, query.Result, error) {
	_, res, err := checksIndex.watch(ws, tx, name)
	if err != nil {
		return nil, res, err
	}
	checks, err := listRowsOnNode[Check](nil, tx, TableChecks, name)
	return checks, res, err
}

// ServiceChecks returns the checks of the instances of a service, without those
// of their nodes. The index is the service's.
func ServiceChecks(ws store.WatchSet, tx *store.Txn, service string) ([]*Check, query.Result, error) {
	_, res, err := serviceIndex.watch(ws, tx, service)
	if err != nil {
		return nil, res, err
	}
	checks, err := listRowsByIndex[Check](tx, TableChecks, byName, strings.ToLower(service))
	return checks, res, err
}

// ChecksInState returns the checks with the status, ignoring case, or all of them for "any", sorted by node. It reads
// passing checks only if it returns them. The index is the table's.
func ChecksInState(ws store.WatchSet, tx *store.Txn, status string) ([]*Check, query.Result, error) {
	res := query.Result{Index: store.MaxIndex(tx, TableChecks), Found: true}
	var checks []*Check
	_, err := WatchTableVersion(ws, tx, TableChecks)
	switch {
	case err != nil:
	case IncludesPassing(status):
		checks, err = listRows[Check](nil, tx, TableChecks)
	default:
		checks, err = listRowsWithValue(tx, TableChecks, byFailure, failureClass(status), CompareChecks)
	}
	return slices.DeleteFunc(checks, func(c *Check) bool { return !c.InState(status) }), res, err
}

// InState reports whether [ChecksInState] returns c for status.
func (c *Check) InState(status string) bool {
	return status == "any" || strings.EqualFold(c.Status, status)
}

// IncludesPassing reports whether [ChecksInState] returns passing checks for status. They are usually almost all checks.
func IncludesPassing(status string) bool {
	return status == "any" || strings.EqualFold(status, api.Passing)
}

// FailingChecks returns the checks whose status is not "passing", sorted by node. It reads no other checks.
func FailingChecks(tx *store.Txn) ([]*Check, error) {
	var all []*Check
	for _, class := range failureClasses {
		checks, err := listRowsWithValue(tx, TableChecks, byFailure, class, CompareChecks)
		if err != nil {
			return nil, err
		}
		all = append(all, checks...)
	}
	slices.SortFunc(all, CompareChecks)
	return all, nil
}

// SerfHealthChecks returns the serfHealth checks, sorted by node. It reads no other checks.
func SerfHealthChecks(tx *store.Txn) ([]*Check, error) {
	it, err := tx.Get(TableChecks, bySerfHealth)
	if err != nil {
		return nil, fmt.Errorf("list %s checks: %w", api.SerfHealthCheckID, err)
	}
	return store.Collect[Check](it), nil
}

// Services returns all instances of all services, sorted by node, and the table's index.
func Services(ws store.WatchSet, tx *store.Txn) ([]*Service, query.Result, error) {
	services, err := listRows[Service](ws, tx, TableServices)
	return services, query.Result{Index: store.MaxIndex(tx, TableServices), Found: true}, err
}

// TableVersion identifies the contents of one or two tables: two states with equal values have the same rows in them.
// The converse does not hold.
type TableVersion [2]<-chan struct{}

// WatchTableVersion returns the TableVersion of the tables, and adds to ws the channels that signal a change.
func WatchTableVersion(ws store.WatchSet, tx *store.Txn, tables ...string) (c TableVersion, err error) {
	for i, table := range tables {
		it, err := tx.Get(table, store.IndexID)
		if err != nil {
			return c, fmt.Errorf("list %s: %w", table, err)
		}
		c[i] = it.WatchCh()
		ws.Add(c[i])
	}
	return c, nil
}

// Instance is an instance of a service with its node.
type Instance struct {
	Node    *Node
	Service *Service
}

// AllInstances returns the instances of all services, sorted by node. The index is the higher one
// of nodes and services.
func AllInstances(ws store.WatchSet, tx *store.Txn) ([]Instance, query.Result, error) {
	services, res, err := Services(ws, tx)
	if err != nil {
		return nil, res, err
	}
	nodes, nodesRes, err := Nodes(ws, tx)
	if err != nil {
		return nil, res, err
	}
	res.Index = max(res.Index, nodesRes.Index)
	byName := make(map[string]*Node, len(nodes))
	for _, n := range nodes {
		byName[strings.ToLower(n.Node)] = n
	}
	instances := make([]Instance, 0, len(services))
	for _, s := range services {
		if n := byName[strings.ToLower(s.Node)]; n != nil {
			instances = append(instances, Instance{Node: n, Service: s})
		}
	}
	return instances, res, nil
}

// Target selects a service by name, ignoring case, or with Connect the mesh endpoints that
// represent it. With Gateways it selects all mesh gateways instead.
type Target struct {
	Service  string
	Connect  bool
	Gateways bool
}

// Watch returns a target's head, or nil if the target does not exist, and its index. Its cost does not depend on the
// number of instances. While the head is the same pointer, Instances and InstanceHealths return the same data.
func Watch(ws store.WatchSet, tx *store.Txn, t Target) (*Head, query.Result, error) {
	switch {
	case t.Gateways:
		return gatewayIndex.watch(ws, tx, api.KindMeshGateway)
	case t.Connect:
		return connectIndex.watch(ws, tx, t.Service)
	}
	return serviceIndex.watch(ws, tx, t.Service)
}

// indexAndKey returns the index that contains the target's instances, and the first part of their keys.
func (t Target) indexAndKey() (index, key string) {
	switch {
	case t.Gateways:
		return byGateway, api.KindMeshGateway
	case t.Connect:
		return byMeshService, strings.ToLower(t.Service)
	}
	return byName, strings.ToLower(t.Service)
}

// FirstInstance returns the first instance of a target, by node, for which match returns true, or nil. It reads no
// further instances.
func FirstInstance(tx *store.Txn, t Target, match func(*Service) bool) (*Service, error) {
	index, name := t.indexAndKey()
	it, err := tx.Get(TableServices, index+"_prefix", name)
	if err != nil {
		return nil, fmt.Errorf("list %s by %s %q: %w", TableServices, index, name, err)
	}
	for row := it.Next(); row != nil; row = it.Next() {
		if s := row.(*Service); match(s) {
			return s, nil
		}
	}
	return nil, nil
}

// Instances returns the instances of a target, sorted by node. It reads no other services. To wait
// for a change, call Watch.
func Instances(tx *store.Txn, t Target) ([]Instance, error) {
	index, name := t.indexAndKey()
	services, err := listRowsByIndex[Service](tx, TableServices, index, name)
	if err != nil {
		return nil, err
	}
	return addNodes(tx, services)
}

func addNodes(tx *store.Txn, services []*Service) ([]Instance, error) {
	instances := make([]Instance, 0, len(services))
	for _, s := range services {
		n, err := NodeByName(tx, s.Node)
		if err != nil {
			return nil, err
		}
		if n != nil {
			instances = append(instances, Instance{Node: n, Service: s})
		}
	}
	return instances, nil
}

// Health is an instance with the checks that determine its health: its node's checks and its own.
type Health struct {
	Instance
	Checks []*Check
}

// InstanceHealths returns a target's instances with their checks, node checks first. It reads no other services.
func InstanceHealths(tx *store.Txn, t Target) ([]Health, error) {
	instances, err := Instances(tx, t)
	if err != nil {
		return nil, err
	}
	return addChecks(tx, instances)
}

// InstanceHealthsOnNodes is like InstanceHealths for the instances on some nodes, whose names are in lower case. It reads
// no nodes or checks of other instances.
func InstanceHealthsOnNodes(tx *store.Txn, t Target, nodes map[string]bool) ([]Health, error) {
	index, name := t.indexAndKey()
	services, err := listRowsByIndex[Service](tx, TableServices, index, name)
	if err != nil {
		return nil, err
	}
	instances, err := addNodes(tx, slices.DeleteFunc(services, func(s *Service) bool { return !nodes[strings.ToLower(s.Node)] }))
	if err != nil {
		return nil, err
	}
	return addChecks(tx, instances)
}

// AllInstanceHealths is like InstanceHealths for the instances of all services.
func AllInstanceHealths(tx *store.Txn) ([]Health, error) {
	instances, _, err := AllInstances(nil, tx)
	if err != nil {
		return nil, err
	}
	return addChecks(tx, instances)
}

func addChecks(tx *store.Txn, instances []Instance) ([]Health, error) {
	healths := make([]Health, len(instances))
	for i, in := range instances {
		nodeChecks, err := instanceOrNodeChecks(tx, in.Service.Node, "")
		if err != nil {
			return nil, err
		}
		serviceChecks, err := instanceOrNodeChecks(tx, in.Service.Node, in.Service.ID)
		if err != nil {
			return nil, err
		}
		healths[i] = Health{Instance: in, Checks: append(nodeChecks, serviceChecks...)}
	}
	return healths, nil
}

// Passing reports whether all checks are passing. This is true for an instance without checks.
func (h *Health) Passing() bool {
	for _, c := range h.Checks {
		if c.Status != api.Passing {
			return false
		}
	}
	return true
}

// CheckByID returns a check, or nil.
func CheckByID(tx *store.Txn, node, id string) (*Check, error) {
	row, err := tx.First(TableChecks, store.IndexID, strings.ToLower(node), id)
	if err != nil {
		return nil, fmt.Errorf("get check %s on %s: %w", id, node, err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Check), nil
}

// ServiceByID returns the service with the id on the node, or nil.
func ServiceByID(tx *store.Txn, node, id string) (*Service, error) {
	row, err := tx.First(TableServices, store.IndexID, strings.ToLower(node), id)
	if err != nil {
		return nil, fmt.Errorf("get service %s on %s: %w", id, node, err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Service), nil
}

// instanceOrNodeChecks returns the checks of a service instance, or the node-level checks if service is "".
func instanceOrNodeChecks(tx *store.Txn, node, serviceID string) ([]*Check, error) {
	return listRowsByIndex[Check](tx, TableChecks, byInstance, nodeScopedKey(node, serviceID))
}

// listRowsByIndex returns the rows whose first key component in a pair index equals first.
func listRowsByIndex[Row any](tx *store.Txn, table, indexName, firstKeyPart string) ([]*Row, error) {
	it, err := tx.Get(table, indexName+"_prefix", firstKeyPart)
	if err != nil {
		return nil, fmt.Errorf("list %s by %s %q: %w", table, indexName, firstKeyPart, err)
	}
	return store.Collect[Row](it), nil
}

// listRowsWithValue returns the rows that have a value in a [store.ValueIndex], sorted by compare.
func listRowsWithValue[Row any](tx *store.Txn, table, indexName, value string, compare func(a, b *Row) int) ([]*Row, error) {
	it, err := tx.Get(table, indexName, value)
	if err != nil {
		return nil, fmt.Errorf("list %s by %s %q: %w", table, indexName, value, err)
	}
	rows := store.Collect[Row](it)
	slices.SortFunc(rows, compare) // only rows with very long names are out of order
	return rows, nil
}

func listRows[Row any](ws store.WatchSet, tx *store.Txn, table string) ([]*Row, error) {
	it, err := tx.Get(table, store.IndexID)
	if err != nil {
		return nil, fmt.Errorf("list %s: %w", table, err)
	}
	ws.Add(it.WatchCh())
	n, err := tx.Len(table)
	if n == 0 {
		return nil, err
	}
	rows := make([]*Row, 0, n)
	for row := it.Next(); row != nil; row = it.Next() {
		rows = append(rows, row.(*Row))
	}
	return rows, nil
}

func listRowsOnNode[Row any](ws store.WatchSet, tx *store.Txn, table, node string) ([]*Row, error) {
	it, err := tx.Get(table, store.IndexID+"_prefix", strings.ToLower(node))
	if err != nil {
		return nil, fmt.Errorf("list %s of %s: %w", table, node, err)
	}
	if ws != nil { // the channel would stay in memory with the rows
		ws.Add(it.WatchCh())
	}
	return store.Collect[Row](it), nil
}
