package catalog

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// InstanceHealth returns the element of [InstanceHealths] that has the service ID on the node, or nil. t must not select
// the mesh gateways. Its cost does not depend on the number of instances.
func InstanceHealth(tx *store.Txn, t Target, node, id string) (*Health, error) {
	h, err := InstanceHealthByID(tx, node, id)
	if h == nil || err != nil {
		return nil, err
	}
	name := h.Service.Service
	if t.Connect {
		name = h.Service.MeshServiceName()
	}
	if _, key := t.indexAndKey(); strings.ToLower(name) != key {
		return nil, nil
	}
	return h, nil
}

// InstancesWithRow returns the service instances whose [Health] includes row, which may be of any table or nil. A
// service row is returned even if tx does not contain it.
func InstancesWithRow(tx *store.Txn, row any) ([]*Service, error) {
	switch row := row.(type) {
	case *Service:
		return []*Service{row}, nil
	case *Node:
		return ServicesOnNode(tx, row.Node)
	case *Check:
		if row.ServiceID == "" {
			return ServicesOnNode(tx, row.Node)
		}
		if s, err := ServiceByID(tx, row.Node, row.ServiceID); s != nil || err != nil {
			return []*Service{s}, err
		}
	}
	return nil, nil
}
