package catalog

import (
	"cmp"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Normalize fills in r's defaults (IDs that default to names, weights, the node of services and checks) and performs
// all validation that does not need the state. It fails with failure.Invalid, using the public API's messages. It is
// called before a registration is proposed, to reject invalid ones early, and again when it is applied.
func (r *Registration) Normalize() error {
	switch {
	case r.Node.Node == "":
		return failure.New(failure.Invalid, "Must provide node")
	case r.Node.Address == "" && !r.SkipNodeUpdate:
		return failure.New(failure.Invalid, "Must provide address if SkipNodeUpdate is not set")
	case strings.ContainsRune(r.Node.Node+r.Node.ID, 0):
		return failure.New(failure.Invalid, "Node names and IDs must not contain null bytes")
	}
	if r.Service != nil {
		if err := r.Service.normalize(r.Node.Node); err != nil {
			return err
		}
	}
	for _, c := range r.Checks {
		if err := c.normalize(r.Node.Node); err != nil {
			return err
		}
	}
	return nil
}

func (s *Service) normalize(node string) error {
	switch {
	case s.Service == "" && s.ID != "":
		return failure.New(failure.Invalid, "Must provide service name (Service.Service) when service ID is provided")
	case s.Service == "":
		return failure.New(failure.Invalid, "Must provide service name (Service.Service)")
	case strings.ContainsRune(s.Service+s.ID+s.Destination, 0):
		return failure.New(failure.Invalid, "Service names and IDs must not contain null bytes")
	case s.Address == "0.0.0.0" || s.Address == "::" || s.Address == "[::]":
		return failure.New(failure.Invalid, "Invalid service address")
	case s.Kind == api.KindConnectProxy && s.Destination == "":
		return failure.New(failure.Invalid, "Proxy.DestinationServiceName must be non-empty for Connect proxy services")
	}
	s.Node = node
	if s.ID == "" {
		s.ID = s.Service
	}
	if s.Weights == (Weights{}) {
		s.Weights = Weights{Passing: 1, Warning: 1}
	}
	return nil
}

func (c *Check) normalize(node string) error {
	if c.Node != "" && !strings.EqualFold(c.Node, node) {
		return failure.Newf(failure.Invalid, "Node '%s' for check '%s' doesn't match register request node '%s'",
			c.Node, cmp.Or(c.CheckID, c.Name), node)
	}
	c.Node = node
	if c.CheckID == "" {
		c.CheckID = c.Name
	}
	switch {
	case c.CheckID == "":
		return failure.New(failure.Invalid, "Must provide check ID or name")
	case strings.ContainsRune(c.CheckID+c.ServiceID, 0):
		return failure.New(failure.Invalid, "Check IDs must not contain null bytes")
	}
	if c.ServiceID == "" {
		c.ServiceName, c.ServiceTags = "", nil
	}
	return nil
}
