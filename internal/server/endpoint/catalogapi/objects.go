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
		PeerName string
	}
	if err := strict(raw, &body); err != nil {
		return nil, err
	}
	return &body.Node, nil
}

// ParseService converts the JSON of a service instance, as in the public API, to a row without a node.
func ParseService(raw json.RawMessage) (*catalog.Service, error) {
	var body serviceBody
	if err := strict(raw, &body); err != nil {
		return nil, err
	}
	s, err := body.row()
	if s != nil {
		s.ModifyIndex = body.ModifyIndex
	}
	return s, err
}

// ParseCheck converts the JSON of a check, as in the public API, to a row.
func ParseCheck(raw json.RawMessage) (*catalog.Check, error) {
	var body checkBody
	if err := strict(raw, &body); err != nil {
		return nil, err
	}
	c, err := body.row()
	if c != nil {
		c.ModifyIndex = body.ModifyIndex
	}
	return c, err
}

func strict(raw json.RawMessage, into any) error {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	return d.Decode(into)
}

// ServiceObject returns a service instance in the format of the public API for a single object: lists
// are null if they are empty.
func ServiceObject(s *catalog.Service) any {
	o := newNodeService(s)
	o.Tags = s.Tags
	return o
}

// CheckObject returns a check in the format of the public API for a single object: lists are null if
// they are empty.
func CheckObject(c *catalog.Check) any {
	o := newHealthCheck(c)
	o.ServiceTags = c.ServiceTags
	return o
}

// Reserved fails if a service belongs to the servers, so that clients cannot change it.
func Reserved(s *catalog.Service) error {
	if isReserved(s.ID) || isReserved(s.Service) {
		return errReserved
	}
	return nil
}
