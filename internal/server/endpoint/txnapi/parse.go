package txnapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/txn"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// operation is an operation in a request. Clients send all fields and set the unused ones to null.
type operation struct {
	KV *struct {
		Verb      txn.Verb
		Key       string
		Value     []byte
		Flags     uint64
		Index     uint64
		Session   string
		Namespace string
		Partition string
	}
	Node *struct {
		Verb txn.Verb
		Node json.RawMessage
	}
	Service *struct {
		Verb    txn.Verb
		Node    string
		Service json.RawMessage
	}
	Check *struct {
		Verb  txn.Verb
		Check json.RawMessage
	}
}

// decodeOperations decodes the operations of a request. It fails with failure.TooLarge if there are more than MaxOps,
// without keeping the others in memory.
func (a *txnAPI) decodeOperations(body []byte) ([]operation, error) {
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	var ops []operation
	if !bytes.HasPrefix(bytes.TrimSpace(body), []byte("[")) { // null, or an error
		return nil, wrapParseError(d.Decode(&ops))
	}
	if _, err := d.Token(); err != nil {
		return nil, wrapParseError(err)
	}
	n := 0
	for ; d.More(); n++ {
		var into any = &skippedValue{}
		if n < a.MaxOps {
			ops = append(ops, operation{})
			into = &ops[n]
		}
		if err := d.Decode(into); err != nil {
			return nil, wrapParseError(err)
		}
	}
	if _, err := d.Token(); err != nil {
		return nil, wrapParseError(err)
	}
	if n > a.MaxOps {
		return nil, failure.Newf(failure.TooLarge, "Transaction contains too many operations (%d > %d)", n, a.MaxOps)
	}
	return ops, nil
}

// skippedValue is a JSON value that is only counted.
type skippedValue struct{}

// UnmarshalJSON implements json.Unmarshaler.
func (*skippedValue) UnmarshalJSON([]byte) error { return nil }

// wrapParseError wraps a body decoding error as a bad request. It returns nil if err is nil.
func wrapParseError(err error) error {
	if err == nil {
		return nil
	}
	return failure.Newf(failure.BadRequest, "Failed to parse body: %w", err)
}

// leaderUnlessReadOnly returns where a transaction runs: on any server if it is read-only, otherwise on the leader. Any
// server rejects a body that cannot be parsed.
func (a *txnAPI) leaderUnlessReadOnly(r *httpapi.Request) httpapi.Placement {
	ops, _ := a.decodeOperations(r.Body)
	for i := range ops {
		if o := (&txn.Op{}); ops[i].setObjectAndVerb(o) && !o.IsReadOnly() {
			return httpapi.Leader
		}
	}
	return httpapi.Server
}

// setObjectAndVerb sets the object and verb of o. It returns false if there is more than one object.
func (j *operation) setObjectAndVerb(o *txn.Op) bool {
	n := 0
	if j.KV != nil {
		o.On, o.Verb = txn.Key, j.KV.Verb
		n++
	}
	if j.Node != nil {
		o.On, o.Verb = txn.Node, j.Node.Verb
		n++
	}
	if j.Service != nil {
		o.On, o.Verb = txn.Service, j.Service.Verb
		n++
	}
	if j.Check != nil {
		o.On, o.Verb = txn.Check, j.Check.Verb
		n++
	}
	return n <= 1
}

func isReadOnly(ops []*txn.Op) bool {
	for _, o := range ops {
		if !o.IsReadOnly() {
			return false
		}
	}
	return true
}

// parseTxnRequest returns the operations of a request.
func (a *txnAPI) parseTxnRequest(r *httpapi.Request) ([]*txn.Op, error) {
	list, err := a.decodeOperations(r.Body)
	if err != nil {
		return nil, err
	}
	ops := make([]*txn.Op, len(list))
	for i := range list {
		if ops[i], err = a.convertOperation(&list[i]); err != nil {
			return nil, fmt.Errorf("%w (operation %d)", err, i)
		}
	}
	return ops, nil
}

// objectOrEmpty returns raw, or an empty object if the member was missing.
func objectOrEmpty(raw json.RawMessage) json.RawMessage {
	if len(raw) == 0 {
		return json.RawMessage("{}")
	}
	return raw
}

func (a *txnAPI) convertOperation(j *operation) (*txn.Op, error) {
	o := &txn.Op{}
	if !j.setObjectAndVerb(o) {
		return nil, failure.New(failure.BadRequest, "Failed to parse body: an operation must contain only one of KV, Node, Service or Check")
	}
	var err error
	switch o.On {
	case txn.Key:
		if n := len(j.KV.Value); n > a.MaxValueBytes {
			return nil, failure.Newf(failure.TooLarge, "Value for key %q is too large (%d > %d bytes)", j.KV.Key, n, a.MaxValueBytes)
		}
		o.Key, o.Flags, o.Index, o.Session = j.KV.Key, j.KV.Flags, j.KV.Index, j.KV.Session
		if len(j.KV.Value) > 0 {
			o.Value = j.KV.Value
		}
	case txn.Node:
		if o.Node, err = catalogapi.ParseNode(objectOrEmpty(j.Node.Node)); err == nil {
			o.Index, o.Node.Datacenter = o.Node.ModifyIndex, cmp.Or(o.Node.Datacenter, a.Datacenter)
			if o.IsDelete() && o.Node.Node != "" && catalogapi.ValidNodeID(o.Node.ID) {
				o.Node.ID = "" // as in Consul, the name selects the node to delete
			}
		}
	case txn.Service:
		if o.Service, err = catalogapi.ParseService(objectOrEmpty(j.Service.Service)); err == nil {
			o.Index, o.Node = o.Service.ModifyIndex, &catalog.Node{Node: j.Service.Node}
		}
	case txn.Check:
		if o.Check, err = catalogapi.ParseCheck(objectOrEmpty(j.Check.Check)); err == nil {
			o.Index = o.Check.ModifyIndex
		}
	default:
	}
	if err != nil {
		return nil, wrapParseError(err)
	}
	return o, nil
}
