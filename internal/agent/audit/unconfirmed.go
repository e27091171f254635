package audit

import (
	"bytes"
	"encoding/json"

	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/txn"
)

// describeUnconfirmedBody returns the names in the body of a request whose handler has not reported them, but may have
// run: its response was lost, the client disconnected, or the server runs an earlier version. The result is marked,
// because the handler may have read the body differently.
//
// Anyone can cause this, so it decodes only names, and only as many as are logged.
func describeUnconfirmedBody(pattern string, body []byte) string {
	var decoded any
	switch {
	case len(body) == 0:
		return ""
	case pattern == txnRoute:
		var ops []*txn.Op
		for _, o := range decodeListPrefix[txnOpNames](body) {
			ops = append(ops, o.toTxnOp())
		}
		decoded = ops
	case pattern == batchRoute:
		decoded = decodeListPrefix[struct{ Register, Deregister *namesInBody }](body)
	case len(loggedFields[pattern].request) > 0:
		var b namesInBody
		_ = json.NewDecoder(bytes.NewReader(body)).Decode(&b) // a field of another type is left out
		decoded = b
	}
	if text := Describe(pattern, decoded); text != "" {
		return "unconfirmed: " + text
	}
	return ""
}

// decodeListPrefix decodes the first maxNames elements of a list, or those before an error.
func decodeListPrefix[T any](body []byte) (list []T) {
	d := json.NewDecoder(bytes.NewReader(body))
	if t, _ := d.Token(); t != json.Delim('[') {
		return nil
	}
	for len(list) < maxNames && d.More() {
		var element T
		if d.Decode(&element) != nil {
			break
		}
		list = append(list, element)
	}
	return list
}

// namesInBody holds the request fields that name an object, except those in lists.
type namesInBody struct {
	Node, ID, Kind, Name, CheckID, ServiceID, AuthMethod, SourceName, DestinationName, PeerName string

	Service *struct{ ID, Service string }
	Check   *struct{ CheckID, Name string }
}

// txnOpNames holds the names in a transaction operation.
type txnOpNames struct {
	KV   *struct{ Verb, Key string }
	Node *struct {
		Verb string
		Node struct{ ID, Node string }
	}
	Service *struct {
		Verb, Node string
		Service    struct{ ID, Service string }
	}
	Check *struct {
		Verb  string
		Check struct{ Node, CheckID, Name string }
	}
}

func (o *txnOpNames) toTxnOp() *txn.Op {
	op := &txn.Op{}
	switch {
	case o.KV != nil:
		op.On, op.Verb, op.Key = txn.Key, txn.Verb(o.KV.Verb), o.KV.Key
	case o.Node != nil:
		op.On, op.Verb = txn.Node, txn.Verb(o.Node.Verb)
		op.Node = &catalog.Node{ID: o.Node.Node.ID, Node: o.Node.Node.Node}
	case o.Service != nil:
		op.On, op.Verb = txn.Service, txn.Verb(o.Service.Verb)
		op.Node = &catalog.Node{Node: o.Service.Node}
		op.Service = &catalog.Service{ID: o.Service.Service.ID, Service: o.Service.Service.Service}
	case o.Check != nil:
		c := o.Check.Check
		op.On, op.Verb = txn.Check, txn.Verb(o.Check.Verb)
		op.Check = &catalog.Check{Node: c.Node, CheckID: c.CheckID, Name: c.Name}
	}
	return op
}
