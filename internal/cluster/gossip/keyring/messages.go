package keyring

import (
	"errors"

	"github.com/hashicorp/serf/serf"
	"github.com/tinylib/msgp/msgp"
)

// ListQuery is the name of the query for a member's keys.
const ListQuery = serf.InternalQueryPrefix + "list-keys"

// TextEmpty is the message of a member without encryption. It is Serf's text, and clients show
// it.
const TextEmpty = "Keyring is empty (encryption not enabled)"

// The types of Serf's messages about keys.
const (
	requestType  = 7
	responseType = 8
)

// EncodeListRequest returns the payload of a [ListQuery]: a request without a key.
func EncodeListRequest() []byte {
	return msgp.AppendNil(msgp.AppendString(msgp.AppendMapHeader([]byte{requestType}, 1), "Key"))
}

// Response is a member's response to a keyring request.
type Response struct {
	OK      bool   // whether the member did what was requested
	Message string // the reason if it did not
	// Keys are all keys with which the member can decrypt; Primary is the key with which it
	// encrypts.
	Keys    []string
	Primary string
}

// ParseResponse decodes a response payload: a map of Result, Message, Keys and PrimaryKey. It ignores fields from newer
// versions.
func ParseResponse(b []byte) (a Response, err error) {
	if len(b) == 0 || b[0] != responseType {
		return a, errors.New("not a keyring response")
	}
	n, b, err := msgp.ReadMapHeaderBytes(b[1:])
	if err != nil {
		return a, err
	}
	for range n {
		var field string
		if field, b, err = msgp.ReadStringBytes(b); err != nil {
			return a, err
		}
		if msgp.IsNil(b) {
			if b, err = msgp.ReadNilBytes(b); err != nil {
				return a, err
			}
			continue
		}
		switch field {
		case "Result":
			a.OK, b, err = msgp.ReadBoolBytes(b)
		case "Message":
			a.Message, b, err = msgp.ReadStringBytes(b)
		case "PrimaryKey":
			a.Primary, b, err = msgp.ReadStringBytes(b)
		case "Keys":
			a.Keys, b, err = readStrings(b)
		default:
			b, err = msgp.Skip(b)
		}
		if err != nil {
			return a, err
		}
	}
	return a, nil
}

// readStrings reads a list. It allocates no memory for the length that the message claims.
func readStrings(b []byte) (list []string, rest []byte, err error) {
	n, b, err := msgp.ReadArrayHeaderBytes(b)
	if err != nil {
		return nil, b, err
	}
	for range n {
		var s string
		if s, b, err = msgp.ReadStringBytes(b); err != nil {
			return nil, b, err
		}
		list = append(list, s)
	}
	return list, b, nil
}
