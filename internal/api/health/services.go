package health

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
)

// Services is the state of the services and checks in the catalog.
type Services struct {
	// Down lists the services without a healthy instance. Instances in maintenance do not count.
	Down []string
	// Failing is the number of critical checks, without those of nodes that have failed or are in
	// maintenance.
	Failing int
	// Maintenance lists the nodes in maintenance mode, and services in maintenance mode as
	// "SERVICE on NODE".
	Maintenance []string
	// Gaps describes the gaps in the data from which the other fields were computed.
	Gaps Gaps

	inMaintenance map[instanceKey]bool // nodes and instances in maintenance
}

// instanceKey identifies a node, or a service instance on it.
type instanceKey struct{ node, service string }

// IsUnderMaintenance reports whether the node or the service instance is in maintenance, so that a failing check is
// expected.
func (s *Services) IsUnderMaintenance(node, service string) bool {
	return s.inMaintenance[instanceKey{node: node}] || s.inMaintenance[instanceKey{node, service}]
}

// Check is a critical check. The field names are those of the HTTP API.
type Check struct{ Node, CheckID, ServiceID string }

// Service is a service with the number of its instances by state. Instances in maintenance are also
// critical.
type Service struct {
	Name                                    string
	Passing, Warning, Critical, Maintenance int
}

// IsDown reports whether the service has no healthy instance, although not all are in maintenance.
func (s *Service) IsDown() bool { return s.Passing+s.Warning == 0 && s.Critical > s.Maintenance }

// EvaluateServices returns the state of the services, given all critical checks and the names of the services without a
// healthy instance. If down was computed from filtered instances, pass it through Gaps.ConfirmDown first.
func EvaluateServices(checks iter.Seq[Check], down []string, gaps Gaps) *Services {
	s := &Services{Down: down, Gaps: gaps, inMaintenance: map[instanceKey]bool{}}
	for c := range checks {
		switch {
		case c.CheckID == api.NodeMaintenanceCheckID:
			s.inMaintenance[instanceKey{node: c.Node}] = true
			s.Maintenance = append(s.Maintenance, c.Node)
		case strings.HasPrefix(c.CheckID, api.ServiceMaintenanceCheckPrefix):
			s.inMaintenance[instanceKey{c.Node, c.ServiceID}] = true
			s.Maintenance = append(s.Maintenance, c.ServiceID+" on "+c.Node)
		}
	}
	slices.Sort(s.Maintenance)
	for c := range checks {
		// A failed member is reported as such, not as a failing check.
		if c.CheckID != api.SerfHealthCheckID && !s.IsUnderMaintenance(c.Node, c.ServiceID) {
			s.Failing++
		}
	}
	return s
}

// Level is Critical if a service has no healthy instance; otherwise Unknown if the data has gaps, and Warning if a
// check fails. Maintenance does not count as a failure.
func (s *Services) Level() Level {
	switch {
	case len(s.Down) > 0:
		return Critical
	case s.Failing > 0:
		return s.Gaps.Verdict(Warning)
	default:
		return s.Gaps.Verdict(OK)
	}
}

// String returns the state in a few words, such as "web has no healthy instance, 3 checks fail", followed by
// the causes of its gaps.
func (s *Services) String() string {
	if !s.Gaps.Any() {
		return s.Summary()
	}
	if len(s.Down) == 0 && s.Failing == 0 {
		return s.Gaps.String()
	}
	return s.Summary() + "; " + s.Gaps.String()
}

// Summary is String without the gaps.
func (s *Services) Summary() string {
	var parts []string
	switch n := len(s.Down); {
	case n == 1:
		parts = append(parts, s.Down[0]+" has no healthy instance")
	case n > 1:
		parts = append(parts, fmt.Sprintf("%d services have no healthy instance (%s)", n, FormatNames(s.Down)))
	}
	switch {
	case s.Failing == 1:
		parts = append(parts, "1 failing check")
	case s.Failing > 1:
		parts = append(parts, fmt.Sprintf("%d failing checks", s.Failing))
	case len(parts) == 0:
		parts = append(parts, "no failing checks")
	}
	return strings.Join(parts, ", ")
}
