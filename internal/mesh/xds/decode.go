package xds

import (
	"cmp"
	"errors"
	"fmt"
	"unicode/utf8"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
)

// Limits on the resource names of one type, per request and per stream.
const (
	maxNames     = 1 << 17
	maxNameBytes = 4096
)

// maxReasonBytes limits a NACK's error message, which is logged.
const maxReasonBytes = 8192

// rawCodec leaves requests undecoded. The generated decoders would allocate a hundred times the size of a request for
// fields that the server never reads, such as most of node.metadata.
type rawCodec struct{}

func (rawCodec) Name() string                  { return "proto" }
func (rawCodec) Marshal(v any) ([]byte, error) { return proto.Marshal(v.(proto.Message)) }

func (rawCodec) Unmarshal(data []byte, v any) error {
	*v.(*[]byte) = data
	return nil
}

// requestFields contains the field numbers of a request type; 0 if it lacks the field.
type requestFields struct {
	node, typeURL, subscribe, unsubscribe, versions, nonce, errorDetail protowire.Number
}

// Source: DiscoveryRequest and DeltaDiscoveryRequest in envoy/service/discovery/v3/discovery.proto.
var (
	sotwFields  = requestFields{node: 2, subscribe: 3, typeURL: 4, nonce: 5, errorDetail: 6}
	deltaFields = requestFields{node: 1, typeURL: 2, subscribe: 3, unsubscribe: 4, versions: 5, nonce: 6, errorDetail: 7}
)

// decodeRequest decodes the request fields that the server uses.
func (f requestFields) decodeRequest(message []byte) (Node, *request, error) {
	node, r := Node{}, &request{}
	err := forEachBytesField(message, func(n protowire.Number, value []byte) (err error) {
		var text string
		switch n {
		case f.node:
			node, err = decodeNode(value)
		case f.typeURL:
			text, err = decodeBoundedString(value)
			r.typ = Type(text)
		case f.subscribe:
			text, err = decodeBoundedString(value)
			r.subscribe = append(r.subscribe, text)
		case f.unsubscribe:
			text, err = decodeBoundedString(value)
			r.unsubscribe = append(r.unsubscribe, text)
		case f.versions:
			err = r.decodeInitialVersion(value)
		case f.nonce:
			r.nonce, err = decodeBoundedString(value)
		case f.errorDetail:
			r.nackReason, err = decodeErrorDetail(value)
		default:
		}
		if max(len(r.subscribe), len(r.unsubscribe), len(r.versions)) > maxNames {
			return errTooManyNames
		}
		return err
	})
	if err != nil {
		return Node{}, nil, status.Errorf(codes.InvalidArgument, "invalid request: %v", err)
	}
	return node, r, nil
}

var errTooManyNames = fmt.Errorf("more than %d resource names of one type", maxNames)

// decodeNode decodes the ID and the node_name metadata of an envoy.config.core.v3.Node. It skips all other metadata
// without looking inside the values, so their size and depth cost nothing.
func decodeNode(message []byte) (node Node, err error) {
	if node.ID, err = stringField(message, 1); err != nil {
		return Node{}, err
	}
	metadata, err := lastBytesField(message, 3) // a google.protobuf.Struct
	if err != nil {
		return Node{}, err
	}
	var name []byte // a google.protobuf.Value
	err = forEachBytesField(metadata, func(n protowire.Number, entry []byte) error {
		if n != 1 {
			return nil
		}
		key, err := lastBytesField(entry, 1)
		if string(key) == "node_name" {
			name, err = lastBytesField(entry, 2)
		}
		return err
	})
	if err != nil {
		return Node{}, err
	}
	node.CatalogNode, err = stringField(name, 3)
	return node, err
}

// decodeInitialVersion decodes an entry of initial_resource_versions.
func (r *request) decodeInitialVersion(entry []byte) error {
	name, err := stringField(entry, 1)
	if err != nil {
		return err
	}
	if r.versions == nil {
		r.versions = map[string]string{}
	}
	r.versions[name], err = stringField(entry, 2)
	return err
}

// decodeErrorDetail returns the message of a google.rpc.Status, or "" if the status is empty.
func decodeErrorDetail(detail []byte) (string, error) {
	if len(detail) == 0 {
		return "", nil
	}
	var reason []byte
	err := forEachBytesField(detail, func(n protowire.Number, value []byte) error {
		if n == 2 {
			reason = value[:min(len(value), maxReasonBytes)]
		}
		return nil
	})
	return cmp.Or(string(reason), "no reason given"), err
}

func decodeBoundedString(value []byte) (string, error) {
	if len(value) > maxNameBytes {
		return "", fmt.Errorf("name is too long: %d bytes, the limit is %d", len(value), maxNameBytes)
	}
	if !utf8.Valid(value) {
		return "", errors.New("name is not valid UTF-8")
	}
	return string(value), nil
}

// stringField returns the last value of a string field, or "".
func stringField(message []byte, number protowire.Number) (string, error) {
	last, err := lastBytesField(message, number)
	if err != nil {
		return "", err
	}
	return decodeBoundedString(last)
}

// lastBytesField returns the last value of a string or message field, or nil. It does not allocate.
func lastBytesField(message []byte, number protowire.Number) ([]byte, error) {
	var last []byte
	err := forEachBytesField(message, func(n protowire.Number, value []byte) error {
		if n == number {
			last = value
		}
		return nil
	})
	return last, err
}

// forEachBytesField calls visit for each string and message field, and skips numeric ones. It does not allocate.
func forEachBytesField(message []byte, visit func(n protowire.Number, value []byte) error) error {
	for len(message) > 0 {
		n, typ, size := protowire.ConsumeTag(message)
		if size < 0 {
			return protowire.ParseError(size)
		}
		if typ == protowire.StartGroupType { // skipping groups is recursive, and xDS has none
			return errors.New("unexpected group")
		}
		message = message[size:]
		if size = protowire.ConsumeFieldValue(n, typ, message); size < 0 {
			return protowire.ParseError(size)
		}
		if typ == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(message)
			if err := visit(n, value); err != nil {
				return err
			}
		}
		message = message[size:]
	}
	return nil
}
