package txnapi

import (
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/txn"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// checkLookupErrors contains, by verb, the start of Consul's error for a check without a node or an ID.
var checkLookupErrors = map[txn.Verb]string{
	txn.Get:       "failed check lookup",
	txn.Set:       "failed health check lookup",
	txn.CAS:       "failed check lookup",
	txn.Delete:    "check lookup failed",
	txn.DeleteCAS: "check lookup failed: failed check lookup",
}

// validateCatalogOp fails with failure.Invalid if an operation does not identify its node, service or check as Consul
// requires. The result does not depend on the state. These rules are not part of [txn.Op.Validate], because the log may
// contain operations that were accepted without them.
func validateCatalogOp(o *txn.Op) error {
	get := o.Verb == txn.Get
	switch o.On {
	case txn.Node:
		switch validID := catalogapi.ValidNodeID(o.Node.ID); {
		case get:
			if _, ok := catalog.ParseNodeIDPrefix(o.Node.ID); !ok {
				return failure.Newf(failure.Invalid, "node lookup by ID failed: %q is not a UUID", o.Node.ID)
			}
		case o.Node.Node == "":
			return failure.New(failure.Invalid, "Must provide node")
		case !validID:
			return failure.Newf(failure.Invalid, "Bad node ID: %q is not a UUID", o.Node.ID)
		}
	case txn.Service:
		switch {
		case get && o.Service.ID == "": // only writes default to the name
			return failure.Newf(failure.Invalid, `service "" on node %q doesn't exist`, o.Node.Node)
		case o.Verb == txn.Delete || o.Verb == txn.DeleteCAS: // the ID is enough, as documented
		case !get && o.Service.ID != "" && o.Service.Service == "":
			return failure.New(failure.Invalid, "Must provide service name (Service.Service) when service ID is provided")
		case !get:
			return catalogapi.ValidateService(o.Node.Node, o.Service)
		}
	case txn.Check:
		if o.Check.Node == "" || o.Check.CheckID == "" && (get || o.Check.Name == "") {
			return failure.Newf(failure.Invalid,
				"%s: index error: object is missing a value for this index (set Check.Node and Check.CheckID)",
				checkLookupErrors[o.Verb])
		}
	default:
	}
	return nil
}
