package catalog

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// InstanceHealth returns the element of [InstanceHealths] that has the service ID on the node, or nil. t must not select
// the mesh gateways. Its cost does not depend on the number of instances.
func InstanceHealth(tx *store.Txn, t Target, node, id string) (*Health, error) {
	s, err := ServiceByID(tx, node, id)
	if s == nil || err != nil {
		return nil, err
	}
	name := s.Service
	if t.Connect {
		name = s.MeshServiceName()
	}
	n, err := NodeByName(tx, node)
	//nolint:staticcheck // the indexes use ToLower, which differs from EqualFold for some letters
	if n == nil || err != nil || strings.ToLower(name) != strings.ToLower(t.Service) {
		return nil, err
	}
	healths, err := addChecks(tx, []Instance{{Node: n, Service: s}})
	if err != nil {
		return nil, err
	}
	return &healths[0], nil
}

// InstancesWithRow returns the service instances whose [Health] includes row, which may be of any table or nil. A
// service row is returned even if tx does not contain it.
func InstancesWithRow(tx *store.Txn, row any) ([]*Service, error) {
	switch row := row.(type) {
	case *Service:
		return []*Service{row}, nil
	case *Node:
		return listRowsOnNode[Service](nil, tx, TableServices, row.Node)
	case *Check:
		if row.ServiceID == "" {
			return listRowsOnNode[Service](nil, tx, TableServices, row.Node)
		}
		if s, err := ServiceByID(tx, row.Node, row.ServiceID); s != nil || err != nil {
			return []*Service{s}, err
		}
	}
	return nil, nil
}
