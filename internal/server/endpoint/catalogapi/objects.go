package catalogapi

import (
	"bytes"
	"encoding/json"

	"github.com/ctl-sh/ctl/internal/state/catalog"
)

// ParseNode converts the JSON of a node, as in the public API, to a row. The caller checks its ID with [ValidNodeID].
func ParseNode(raw json.RawMessage) (*catalog.Node, error) {
	var body struct {
		catalog.Node
		PeerName, Partition string // ignored
	}
	if err := decodeStrict(raw, &body); err != nil {
		return nil, err
	}
	return &body.Node, nil
}

// ParseService converts the JSON of a service instance, as in the public API, to a row without a node.
func ParseService(raw json.RawMessage) (*catalog.Service, error) {
	var body struct {
		serviceBody
		Datacenter, ContentHash, Namespace, Partition string // ignored
	}
	if err := decodeStrict(raw, &body); err != nil {
		return nil, err
	}
	s, err := body.toService()
	if s != nil {
		s.ModifyIndex = body.ModifyIndex
	}
	return s, err
}

// ParseCheck converts the JSON of a check, as in the public API, to a row.
func ParseCheck(raw json.RawMessage) (*catalog.Check, error) {
	var body struct {
		checkBody
		Namespace, Partition string // ignored
	}
	if err := decodeStrict(raw, &body); err != nil {
		return nil, err
	}
	c, err := body.toCheck()
	if c != nil {
		c.ModifyIndex = body.ModifyIndex
	}
	return c, err
}

func decodeStrict(raw json.RawMessage, out any) error {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	return d.Decode(out)
}

// ServiceResponse returns a service instance in the public API format for a single object, in which empty lists are
// null.
func ServiceResponse(s *catalog.Service) any {
	o := newNodeService(s)
	o.Tags = s.Tags
	return o
}

// CheckResponse returns a check in the public API format for a single object, in which empty lists are null.
func CheckResponse(c *catalog.Check) any {
	o := newHealthCheck(c)
	o.ServiceTags = c.ServiceTags
	return o
}

// CheckNotReserved returns an error if s is the servers' own service, which clients cannot change.
func CheckNotReserved(s *catalog.Service) error {
	if isReservedService(s.ID) || isReservedService(s.Service) {
		return errReserved
	}
	return nil
}
