package txnapi

import (
	"bytes"
	"encoding/json"
	"fmt"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/txn"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// operation is an operation in a request. Clients send all members and set those without an object
// to null.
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

// decode decodes the operations of a request. It fails with failure.TooLarge if there are more than MaxOps, without
// keeping the others in memory.
func (a *api) decode(body []byte) ([]operation, error) {
	d := json.NewDecoder(bytes.NewReader(body))
	d.DisallowUnknownFields()
	var ops []operation
	if !bytes.HasPrefix(bytes.TrimSpace(body), []byte("[")) { // null, or an error
		return nil, unparsable(d.Decode(&ops))
	}
	if _, err := d.Token(); err != nil {
		return nil, unparsable(err)
	}
	n := 0
	for ; d.More(); n++ {
		var into any = &skipped{}
		if n < a.MaxOps {
			ops = append(ops, operation{})
			into = &ops[n]
		}
		if err := d.Decode(into); err != nil {
			return nil, unparsable(err)
		}
	}
	if _, err := d.Token(); err != nil {
		return nil, unparsable(err)
	}
	if n > a.MaxOps {
		return nil, failure.Newf(failure.TooLarge, "Transaction contains too many operations (%d > %d)", n, a.MaxOps)
	}
	return ops, nil
}

// skipped is a JSON value that is only counted.
type skipped struct{}

// UnmarshalJSON implements json.Unmarshaler.
func (*skipped) UnmarshalJSON([]byte) error { return nil }

// unparsable returns the response to an error in decoding a body, or nil without one.
func unparsable(err error) error {
	if err == nil {
		return nil
	}
	return failure.Newf(failure.BadRequest, "Failed to parse body: %w", err)
}

// where returns the place at which a transaction is performed: any server if it only reads. Bodies
// that cannot be parsed are refused anywhere.
func (a *api) where(r *httpapi.Request) httpapi.Placement {
	ops, _ := a.decode(r.Body)
	for i := range ops {
		if o := (&txn.Op{}); ops[i].kind(o) && !o.Reads() {
			return httpapi.Leader
		}
	}
	return httpapi.Server
}

// kind sets the object and verb of o. It returns false if there is more than one object.
func (j *operation) kind(o *txn.Op) bool {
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

func reads(ops []*txn.Op) bool {
	for _, o := range ops {
		if !o.Reads() {
			return false
		}
	}
	return true
}

// parse returns the operations of a request.
func (a *api) parse(r *httpapi.Request) ([]*txn.Op, error) {
	list, err := a.decode(r.Body)
	if err != nil {
		return nil, err
	}
	ops := make([]*txn.Op, len(list))
	for i := range list {
		if ops[i], err = a.op(&list[i]); err != nil {
			return nil, fmt.Errorf("%w (operation %d)", err, i)
		}
	}
	return ops, nil
}

func (a *api) op(j *operation) (*txn.Op, error) {
	o := &txn.Op{}
	if !j.kind(o) {
		return nil, failure.New(failure.BadRequest, "Failed to parse body: an operation has only one of KV, Node, Service and Check")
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
		if o.Node, err = catalogapi.ParseNode(j.Node.Node); err == nil {
			o.Index, o.Node.Datacenter = o.Node.ModifyIndex, a.Datacenter
			if o.Deletes() && o.Node.Node != "" && catalogapi.ValidNodeID(o.Node.ID) {
				o.Node.ID = "" // as in Consul, the name selects the node to delete
			}
		}
	case txn.Service:
		if o.Service, err = catalogapi.ParseService(j.Service.Service); err == nil {
			o.Index, o.Node = o.Service.ModifyIndex, &catalog.Node{Node: j.Service.Node}
		}
	case txn.Check:
		if o.Check, err = catalogapi.ParseCheck(j.Check.Check); err == nil {
			o.Index = o.Check.ModifyIndex
		}
	default:
	}
	if err != nil {
		return nil, unparsable(err)
	}
	return o, nil
}
