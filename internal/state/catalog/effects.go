package catalog

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// ErrOutOfScope is the error of a scoped command that would change a row of an owner outside its Scope, because the
// state changed after the leader authorized it. Nothing was applied.
var ErrOutOfScope = failure.New(failure.Conflict, "the catalog changed while the request was being authorized; try again")

func nodeOwner(name string) Owner    { return Owner{Name: name} }
func serviceOwner(name string) Owner { return Owner{Service: true, Name: name} }

// toLower returns the owner in the form that a Scope contains.
func (o Owner) toLower() Owner { return Owner{Service: o.Service, Name: strings.ToLower(o.Name)} }

// Add adds an owner to the scope.
func (s *Scope) Add(o Owner) {
	if !s.Contains(o) {
		s.Owners = append(s.Owners, o.toLower())
	}
}

// Contains reports whether an owner is in the scope.
func (s *Scope) Contains(o Owner) bool { return slices.Contains(s.Owners, o.toLower()) }

// Check fails with ErrOutOfScope unless the scope contains the owners of all rows that a write changes.
func (s *Scope) Check(e *Effects) error {
	effects, err := e.List()
	if err != nil {
		return err
	}
	for _, effect := range effects {
		if !effect.Missing && !s.Contains(effect.Owner) {
			return ErrOutOfScope
		}
	}
	return nil
}

// Effect is the owner of a row that a write creates, replaces or deletes.
type Effect struct {
	Owner Owner
	// Requested identifies the row in the terms of the request, for example by a service ID. Unlike Owner, it reveals
	// nothing about the state.
	Requested Owner
	// Missing is true if the write refers to a row that does not exist, so that it fails or changes nothing. Owner is
	// then the owner that is allowed to learn that.
	Missing bool
}

// Effects collects the effects of writes on one state, without applying them. The leader derives the permissions that a
// write needs from them, and Apply compares them with the write's Scope. They are therefore part of the log format.
//
// Rows that a cascade deletes are not listed: the owner of a node may remove everything on it. Each method lists the
// owners that the request names before those that come from the state, so that the first denial depends on the state
// as little as possible.
type Effects struct {
	tx   *store.Txn
	list []Effect
	err  error
}

// NewEffects returns an empty collection for the state tx.
func NewEffects(tx *store.Txn) *Effects { return &Effects{tx: tx} }

// List returns the effects, or the first error in reading the state.
func (e *Effects) List() ([]Effect, error) { return e.list, e.err }

func (e *Effects) add(owner, requested Owner) {
	e.list = append(e.list, Effect{Owner: owner, Requested: requested})
}

func (e *Effects) addRequestedOwner(owner Owner) { e.add(owner, owner) }

func (e *Effects) addMissing(owner, requested Owner) {
	e.list = append(e.list, Effect{
		Owner:     owner,
		Requested: requested,
		Missing:   true,
	})
}

// addInstanceOwners adds the owners of a stored service instance: its service, and the one whose traffic it receives.
func (e *Effects) addInstanceOwners(s *Service, requested Owner) {
	e.add(serviceOwner(s.Service), requested)
	if destination := s.MeshServiceName(); destination != "" {
		e.add(serviceOwner(destination), requested)
	}
}

func (e *Effects) lookupService(node, id string) *Service {
	s, err := ServiceByID(e.tx, node, id)
	e.err = cmp.Or(e.err, err)
	return s
}

// lookupCheckOwner returns the owner of a stored check, or false if there is no such check.
func (e *Effects) lookupCheckOwner(node, id string) (Owner, bool) {
	c, err := CheckByID(e.tx, node, id)
	e.err = cmp.Or(e.err, err)
	switch {
	case c == nil:
		return Owner{}, false
	case c.ServiceID == "":
		return nodeOwner(node), true
	default:
		return serviceOwner(c.ServiceName), true
	}
}

// Register adds the effects of a registration that Normalize has accepted.
func (e *Effects) Register(r *Registration) {
	if r.Service != nil {
		e.PutService(r.Node.Node, r.Service)
	}
	for _, c := range r.Checks {
		e.PutCheck(r.Node.Node, c, r.Service)
	}
	old, err := NodeByName(e.tx, r.Node.Node)
	e.err = cmp.Or(e.err, err)
	switch {
	case old == nil || !r.SkipNodeUpdate && !old.equal(&r.Node):
		e.ChangeNode(&r.Node)
	case len(e.list) == 0: // its success would reveal that the node exists
		e.addRequestedOwner(nodeOwner(r.Node.Node))
	}
}

// Deregister adds the effects of a removal.
func (e *Effects) Deregister(r *Removal) {
	switch {
	case r.ServiceID != "":
		if s := e.lookupService(r.Node, r.ServiceID); s != nil {
			e.addInstanceOwners(s, serviceOwner(r.ServiceID))
		} else {
			e.addMissing(nodeOwner(r.Node), serviceOwner(r.ServiceID))
		}
	case r.CheckID != "":
		e.DeleteCheck(&Check{Node: r.Node, CheckID: r.CheckID})
	default:
		e.ChangeNode(&Node{Node: r.Node})
	}
}

// ChangeNode adds the effects of writing or deleting the node with the name or the ID of n. Writing a node with the ID
// of another one deletes the other one.
func (e *Effects) ChangeNode(n *Node) {
	if n.Node != "" || n.ID == "" {
		e.addRequestedOwner(nodeOwner(n.Node))
	}
	if n.ID == "" {
		return
	}
	holder, err := NodeByID(e.tx, n.ID)
	e.err = cmp.Or(e.err, err)
	switch {
	case holder != nil:
		e.add(nodeOwner(holder.Node), nodeOwner(n.ID))
	case n.Node == "":
		e.addMissing(nodeOwner(n.ID), nodeOwner(n.ID))
	}
}

// PutService adds the effects of writing a service instance, which replaces the one with the same ID.
func (e *Effects) PutService(node string, s *Service) {
	e.addRequestedOwner(serviceOwner(s.Service))
	if destination := s.MeshServiceName(); destination != "" {
		e.addRequestedOwner(serviceOwner(destination))
	}
	id := cmp.Or(s.ID, s.Service)
	if old := e.lookupService(node, id); old != nil {
		e.addInstanceOwners(old, serviceOwner(id))
	}
}

// DeleteService adds the effects of deleting the service instance with the ID of s or, without one, with its name as
// ID.
func (e *Effects) DeleteService(node string, s *Service) {
	if s.Service != "" {
		e.addRequestedOwner(serviceOwner(s.Service))
	}
	id := cmp.Or(s.ID, s.Service)
	if old := e.lookupService(node, id); old != nil {
		e.addInstanceOwners(old, serviceOwner(id))
	} else if s.Service == "" {
		e.addMissing(serviceOwner(id), serviceOwner(id))
	}
}

// PutCheck adds the effects of writing a check, which replaces the one with the same ID. registered is the service
// instance that is written in the same step, or nil.
func (e *Effects) PutCheck(node string, c *Check, registered *Service) {
	if registered == nil || registered.ID != c.ServiceID {
		e.addNewCheckOwner(node, c.ServiceID)
	}
	id := cmp.Or(c.CheckID, c.Name)
	// These IDs have a meaning whatever the check is attached to. For example, the leader deregisters a node with a
	// serfHealth check that is not a gossip member.
	if id == api.SerfHealthCheckID || id == api.NodeMaintenanceCheckID {
		e.addRequestedOwner(nodeOwner(node))
	} else if serviceID, ok := strings.CutPrefix(id, api.ServiceMaintenanceCheckPrefix); ok && serviceID != c.ServiceID {
		e.addNewCheckOwner(node, serviceID)
	}
	if owner, ok := e.lookupCheckOwner(node, id); ok {
		requested := owner
		if owner.Service {
			requested.Name = ""
		}
		e.add(owner, requested)
	}
}

// addNewCheckOwner adds the owner of a new check: the service of the instance with serviceID or, without one, the node.
func (e *Effects) addNewCheckOwner(node, serviceID string) {
	if serviceID == "" {
		e.addRequestedOwner(nodeOwner(node))
	} else if s := e.lookupService(node, serviceID); s != nil {
		e.add(serviceOwner(s.Service), serviceOwner(serviceID))
	} else {
		e.addMissing(nodeOwner(node), serviceOwner(serviceID))
	}
}

// DeleteCheck adds the effects of deleting the check with the node and the ID of c.
func (e *Effects) DeleteCheck(c *Check) {
	if owner, ok := e.lookupCheckOwner(c.Node, cmp.Or(c.CheckID, c.Name)); ok {
		e.add(owner, nodeOwner(c.Node))
		return
	}
	owner := nodeOwner(c.Node)
	if c.ServiceID != "" {
		if s := e.lookupService(c.Node, c.ServiceID); s != nil {
			owner = serviceOwner(s.Service)
		}
	}
	e.addMissing(owner, nodeOwner(c.Node))
}

// applyScopedRegister is applyRegister with a precondition.
func applyScopedRegister(tx *store.WriteTxn, c *ScopedRegistration) (any, error) {
	if err := c.Registration.Normalize(); err != nil {
		return nil, err
	}
	effects := NewEffects(tx.Txn)
	effects.Register(&c.Registration)
	if err := c.Scope.Check(effects); err != nil {
		return nil, err
	}
	return applyRegister(tx, &c.Registration)
}

// applyScopedDeregister is applyDeregister with a precondition.
func applyScopedDeregister(tx *store.WriteTxn, c *ScopedRemoval) (any, error) {
	if !c.Scope.Contains(nodeOwner(c.Removal.Node)) {
		effects := NewEffects(tx.Txn)
		effects.Deregister(&c.Removal)
		if err := c.Scope.Check(effects); err != nil {
			return false, err
		}
	}
	return applyDeregister(tx, &c.Removal)
}
