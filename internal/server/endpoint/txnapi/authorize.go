package txnapi

import (
	"cmp"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/txn"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// authorizedTxn is a transaction that was authorized against one state.
type authorizedTxn struct {
	auth  authz.Authorizer
	scope *catalog.Scope
	// requested are the request's operations, and ops the ones to run. They differ in reads that the token is not
	// allowed to perform, whose outcome must not depend on the state.
	requested, ops []*txn.Op
	// rejected contains the errors of operations that are invalid or denied. Nothing runs if there are any.
	rejected txn.Errors
	// filtered is true if a read was dropped.
	filtered bool
}

// authorizeTxn authorizes operations against the state tx, and adds the owners of the catalog rows that they change to
// scope. It does not simulate the transaction: a row that an operation changes is either that of tx, or was written by
// an earlier operation, whose owner is already in the scope.
func authorizeTxn(tx *store.Txn, auth authz.Authorizer, scope *catalog.Scope, ops []*txn.Op) (*authorizedTxn, error) {
	p := &authorizedTxn{
		auth:      auth,
		scope:     scope,
		requested: ops,
		ops:       slices.Clone(ops),
	}
	for i := range ops {
		switch err := p.authorizeOp(tx, i); {
		case err == nil:
		case failure.Is(err, failure.Internal):
			return nil, err
		default:
			p.rejected = append(p.rejected, txn.Error{OpIndex: i, What: err.Error()})
		}
	}
	return p, nil
}

func (p *authorizedTxn) authorizeOp(tx *store.Txn, opIndex int) error {
	o := p.requested[opIndex]
	switch err := o.Validate(); {
	case err != nil && isReadOnly(p.requested):
		return nil // reported together with the errors of the other reads
	case err != nil:
		return err
	case o.On == txn.Nothing:
		return nil
	case o.On == txn.Key:
		return p.authorizeKVOp(opIndex)
	case o.IsReadOnly():
		return p.authorizeCatalogRead(tx, opIndex)
	default:
		return p.authorizeCatalogWrite(tx, opIndex)
	}
}

// replaceReadWithNoop replaces a read with a no-op.
func (p *authorizedTxn) replaceReadWithNoop(opIndex int) {
	p.ops[opIndex], p.filtered = &txn.Op{}, true
}

func (p *authorizedTxn) authorizeKVOp(opIndex int) error {
	o := p.requested[opIndex]
	access, allow := authz.Write, p.auth.Allow
	switch o.Verb {
	case txn.Get, txn.GetOrEmpty:
		if !p.auth.Allow(authz.Key, o.Key, authz.Read) {
			p.replaceReadWithNoop(opIndex)
		}
		return nil
	case txn.GetTree:
		if o.Key == "" { // as in Consul; txn.Op.Validate allows it, because the log may contain such operations
			return failure.New(failure.Invalid, "Must provide key")
		}
		if !authz.AllowAnyBelow(p.auth, authz.Key, o.Key, authz.Read) {
			p.replaceReadWithNoop(opIndex)
		}
		return nil
	case txn.CheckIndex, txn.CheckSession:
		access = authz.Read
	case txn.DeleteTree:
		allow = p.auth.AllowPrefix
	case txn.Set, txn.CAS, txn.Lock, txn.Unlock:
		if clean := kv.CleanKey(o.Key); clean != o.Key && !allow(authz.Key, clean, access) { // as for PUT /v1/kv
			return authz.DeniedError(p.auth, authz.Key, clean, access)
		}
	default:
	}
	if !allow(authz.Key, o.Key, access) {
		return authz.DeniedError(p.auth, authz.Key, o.Key, access)
	}
	return nil
}

// authorizeCatalogRead authorizes the read of a node, service or check. A node that is requested by name is treated
// like a key. The owner of other objects is known only if they exist, so one that the token cannot read is reported as
// missing.
func (p *authorizedTxn) authorizeCatalogRead(tx *store.Txn, opIndex int) error {
	o := p.requested[opIndex]
	if validateCatalogOp(o) != nil {
		p.replaceReadWithNotFound(opIndex)
		return nil
	}
	if o.On == txn.Node && o.Node.ID == "" {
		if !p.auth.Allow(authz.Node, o.Node.Node, authz.Read) {
			p.replaceReadWithNoop(opIndex)
		}
		return nil
	}
	if o.On == txn.Node && !catalogapi.ValidNodeID(o.Node.ID) {
		return p.completeNodeID(tx, opIndex)
	}
	found, err := o.ExistingObject(tx)
	if err == nil && !canReadResult(p.auth, &found) {
		p.replaceReadWithNotFound(opIndex)
	}
	return err
}

// completeNodeID replaces the read of a node by ID prefix with the read of the first readable node that has the prefix.
func (p *authorizedTxn) completeNodeID(tx *store.Txn, opIndex int) error {
	prefix, _ := catalog.ParseNodeIDPrefix(p.requested[opIndex].Node.ID)
	nodes, err := catalog.NodesByIDPrefix(nil, tx, prefix)
	for _, n := range nodes {
		if p.auth.Allow(authz.Node, n.Node, authz.Read) {
			p.ops[opIndex] = &txn.Op{On: txn.Node, Verb: txn.Get, Node: &catalog.Node{ID: n.ID}}
			return nil
		}
	}
	p.replaceReadWithNotFound(opIndex)
	return err
}

// replaceReadWithNotFound replaces a read with one that fails when it runs, like the read of a missing object: an
// up-front rejection could be told apart by the errors of the other operations.
func (p *authorizedTxn) replaceReadWithNotFound(opIndex int) {
	p.ops[opIndex] = &txn.Op{
		On:   txn.Node,
		Verb: txn.Get,
		Node: &catalog.Node{}, // no node has an empty name
	}
}

// rewriteMaskedReadErrors gives the reads that replaceReadWithNotFound replaced the errors of the requested operations.
func (p *authorizedTxn) rewriteMaskedReadErrors(failed txn.Errors) txn.Errors {
	for i, e := range failed {
		if o := p.requested[e.OpIndex]; o != p.ops[e.OpIndex] {
			failed[i].What = cmp.Or(validateCatalogOp(o), o.NotFoundError()).Error()
		}
	}
	return failed
}

func (p *authorizedTxn) authorizeCatalogWrite(tx *store.Txn, opIndex int) error {
	o := p.requested[opIndex]
	if err := validateCatalogOp(o); err != nil {
		return err
	}
	if o.On == txn.Service {
		if err := catalogapi.CheckNotReserved(o.Service); err != nil {
			return err
		}
	}
	effects, err := o.Effects(tx).List()
	if err != nil {
		return err
	}
	for _, e := range effects {
		if e.Missing && e.Requested.Service && registersService(p.requested[:opIndex], nodeNameForOp(o), e.Requested.Name) {
			continue
		}
		if err := catalogapi.AuthorizeEffect(p.auth, e, p.scope); err != nil {
			return err
		}
	}
	if o.On == txn.Service && (o.Verb == txn.Set || o.Verb == txn.CAS) {
		return catalogapi.AuthorizeProxySettings(tx, p.auth, o.Node.Node, o.Service)
	}
	return nil
}

// registersService reports whether one of the operations writes the service instance with an ID on a node.
func registersService(ops []*txn.Op, node, id string) bool {
	node = strings.ToLower(node) // as the store folds it
	return slices.ContainsFunc(ops, func(o *txn.Op) bool {
		return o.On == txn.Service && (o.Verb == txn.Set || o.Verb == txn.CAS) &&
			cmp.Or(o.Service.ID, o.Service.Service) == id && strings.ToLower(o.Node.Node) == node
	})
}

// nodeNameForOp returns the name of the node in an operation on the catalog.
func nodeNameForOp(o *txn.Op) string {
	if o.On == txn.Check {
		return o.Check.Node
	}
	return o.Node.Node
}

// canReadResult reports whether the token is allowed to read a result.
func canReadResult(auth authz.Authorizer, x *txn.Result) bool {
	switch {
	case x.Key != nil:
		return auth.Allow(authz.Key, x.Key.Key, authz.Read)
	case x.Node != nil:
		return auth.Allow(authz.Node, x.Node.Node, authz.Read)
	case x.Service != nil:
		return auth.Allow(authz.Service, x.Service.Service, authz.Read)
	case x.Check != nil && x.Check.ServiceID != "":
		return auth.Allow(authz.Service, x.Check.ServiceName, authz.Read)
	case x.Check != nil:
		return auth.Allow(authz.Node, x.Check.Node, authz.Read)
	default:
		return true
	}
}
