package manifest

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

// ExternalNode is the spec of a node without an agent, such as a managed cloud database, with its services and checks.
type ExternalNode struct {
	Address         string
	TaggedAddresses map[string]string
	// Meta is the node's metadata. External health monitors look for external-node and external-probe.
	Meta     map[string]string
	Locality *api.Locality
	Services []ExternalService
	// Checks are those of the node itself.
	Checks []ExternalCheck
}

// ExternalService is an instance of a service on an external node.
type ExternalService struct {
	// ID identifies the instance on its node. Its default is Service.
	ID string
	// Service is the name of the service.
	Service         string
	Tags            []string
	Address         string
	TaggedAddresses map[string]api.Address
	Meta            map[string]string
	Port            int
	// Ports are named ports. If there are any, Port can be omitted.
	Ports      []api.NamedPort
	SocketPath string
	// Weights default to 1.
	Weights           api.Weights
	EnableTagOverride bool
	Locality          *api.Locality
	// Checks are those of the service.
	Checks []ExternalCheck
}

// ExternalCheck is a health check of an external node or of a service on it.
type ExternalCheck struct {
	// CheckID identifies the check on its node. Its default is Name.
	CheckID string
	// Name is the name to show. Its default is CheckID.
	Name  string
	Notes string
	// Status is passing, warning or critical (the default). A check with a Definition has none: the monitor that runs
	// the check sets it.
	Status string
	// Definition describes the check for the monitor that runs it, such as consul-esm.
	Definition CheckDefinition
}

// CheckDefinition describes how to perform a check.
type CheckDefinition struct {
	HTTP                           string
	Header                         map[string][]string
	Method                         string
	Body                           string
	TLSServerName                  string
	TLSSkipVerify                  bool
	TCP                            string
	TCPUseTLS                      bool
	UDP                            string
	GRPC                           string
	GRPCUseTLS                     bool
	OSService                      string
	Interval                       Duration
	Timeout                        Duration
	DeregisterCriticalServiceAfter Duration
}

// Duration is a duration whose JSON form is a string such as "10s". In agent responses it may also be a number of
// nanoseconds or an empty string.
type Duration time.Duration

// UnmarshalJSON implements json.Unmarshaler.
func (d *Duration) UnmarshalJSON(b []byte) error {
	var text string
	if json.Unmarshal(b, &text) != nil {
		return json.Unmarshal(b, (*int64)(d))
	}
	if text == "" {
		*d = 0
		return nil
	}
	parsed, err := time.ParseDuration(text)
	*d = Duration(parsed)
	return err
}

var checkStatuses = []string{api.Passing, api.Warning, api.Critical}

// normalizeAndValidate sets defaults, sorts the lists, whose order is insignificant, and validates the node.
func (n *ExternalNode) normalizeAndValidate() error {
	if n.Address == "" {
		return errors.New("Address is missing") //nolint:staticcheck // a field name
	}
	if err := normalizeAndValidateChecks(n.Checks); err != nil {
		return err
	}
	for i := range n.Services {
		s := &n.Services[i]
		if s.Service == "" {
			return fmt.Errorf("Services[%d].Service is missing; set it to the service name", i)
		}
		s.ID = cmp.Or(s.ID, s.Service)
		if _, err := api.DefaultPort(s.Port, s.Ports); err != nil {
			return fmt.Errorf("service %q: %w", s.ID, err)
		}
		if len(s.Ports) > 0 {
			s.Port = 0 // the catalog derives it
		}
		if s.Weights == (api.Weights{Passing: 1, Warning: 1}) {
			s.Weights = api.Weights{}
		}
		if err := normalizeAndValidateChecks(s.Checks); err != nil {
			return err
		}
	}
	slices.SortFunc(n.Services, func(a, b ExternalService) int { return cmp.Compare(a.ID, b.ID) })
	known := map[string]bool{}
	for id := range n.servicesByID() {
		known[id] = true
	}
	if len(known) < len(n.Services) {
		return errors.New("two services have the same ID")
	}
	all := len(n.Checks)
	for _, s := range n.Services {
		all += len(s.Checks)
	}
	if len(n.checksByID()) < all {
		return errors.New("two checks have the same CheckID; it must be unique on the node")
	}
	return nil
}

func normalizeAndValidateChecks(checks []ExternalCheck) error {
	for i := range checks {
		c := &checks[i]
		defined := !isEmptySpec(c.Definition)
		c.CheckID, c.Name = cmp.Or(c.CheckID, c.Name), cmp.Or(c.Name, c.CheckID)
		switch {
		case c.CheckID == "":
			return errors.New("every check requires a CheckID or a Name")
		case defined && c.Status != "":
			return fmt.Errorf("check %q has both a Status and a Definition; remove Status, which is set by the process that runs the check", c.CheckID)
		case !defined:
			c.Status = cmp.Or(c.Status, api.Critical)
			if !slices.Contains(checkStatuses, c.Status) {
				return fmt.Errorf("check %q has invalid Status %q: must be passing, warning or critical", c.CheckID, c.Status)
			}
		}
	}
	slices.SortFunc(checks, func(a, b ExternalCheck) int { return cmp.Compare(a.CheckID, b.CheckID) })
	return nil
}

// servicesByID returns the services by ID, without their checks.
func (n *ExternalNode) servicesByID() map[string]ExternalService {
	all := map[string]ExternalService{}
	for _, s := range n.Services {
		s.Checks = nil
		all[s.ID] = s
	}
	return all
}

// ownedCheck is a check with the ID of its service, or "" for a node check.
type ownedCheck struct {
	ServiceID string
	ExternalCheck
}

// checksByID returns the checks of the node and its services by ID.
func (n *ExternalNode) checksByID() map[string]ownedCheck {
	all := map[string]ownedCheck{}
	for _, c := range n.Checks {
		all[c.CheckID] = ownedCheck{"", c}
	}
	for _, s := range n.Services {
		for _, c := range s.Checks {
			all[c.CheckID] = ownedCheck{s.ID, c}
		}
	}
	return all
}
