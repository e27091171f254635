package catalog

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// Counts are numbers of objects by state: instances by their worst check, checks by their own
// state.
type Counts struct{ Passing, Warning, Critical int }

func (c *Counts) countBySeverity(severity int) {
	switch severity {
	case 0:
		c.Passing++
	case 1:
		c.Warning++
	default:
		c.Critical++
	}
}

// statusSeverity ranks check statuses, passing lowest. Unknown statuses count as critical.
func statusSeverity(status string) int {
	switch status {
	case api.Passing:
		return 0
	case api.Warning:
		return 1
	default:
		return 2
	}
}

// maintenanceSeverity is higher than the severity of any status.
const maintenanceSeverity = 3

// checkSeverity returns the severity that a check contributes to its instance.
func checkSeverity(c *Check) int {
	b := statusSeverity(c.Status)
	if b > 0 && c.IsMaintenance() {
		return maintenanceSeverity
	}
	return b
}

func worstSeverity(checks []*Check) int {
	worst := 0
	for _, c := range checks {
		worst = max(worst, checkSeverity(c))
	}
	return worst
}

// ServiceSummary is a service with the number of its instances by state.
type ServiceSummary struct {
	Name string
	// Kind is the first instance's kind.
	Kind string
	// ProxyFor is the service for which all instances are sidecar proxies; "" if there is no such service.
	ProxyFor string
	// Tags is the sorted union of all instances' tags.
	Tags      []string
	Instances int
	Counts
	// Maintenance is the number of critical instances in maintenance mode.
	Maintenance int
	// FailingNode is the first node, by name, that hosts an instance and whose node-level checks are in the worst
	// state; "" if they all pass or are for maintenance mode.
	FailingNode       string
	worstNodeSeverity int
}

// countInstance counts an instance, given the worst severity of all its checks and of its node's checks.
func (s *ServiceSummary) countInstance(instance *Service, severity, nodeSeverity int) {
	if s.Instances == 0 {
		s.Name, s.Kind, s.ProxyFor = instance.Service, instance.Kind, instance.Destination
	}
	if instance.Kind != api.KindConnectProxy || !strings.EqualFold(instance.Destination, s.ProxyFor) {
		s.ProxyFor = ""
	}
	s.Instances++
	s.Counts.countBySeverity(severity)
	if severity == maintenanceSeverity {
		s.Maintenance++
	}
	if nodeSeverity < maintenanceSeverity && (nodeSeverity > s.worstNodeSeverity || nodeSeverity > 0 && nodeSeverity == s.worstNodeSeverity && instance.Node < s.FailingNode) {
		s.worstNodeSeverity, s.FailingNode = nodeSeverity, instance.Node
	}
	for _, tag := range instance.Tags {
		if i, ok := slices.BinarySearch(s.Tags, tag); !ok {
			s.Tags = slices.Insert(s.Tags, i, tag)
		}
	}
}

// SummarizeService returns the summary of a service, ignoring case, or nil if it has no instances.
func SummarizeService(tx *store.Txn, service string) (*ServiceSummary, error) {
	healths, err := InstanceHealths(tx, Target{Service: service})
	if err != nil || len(healths) == 0 {
		return nil, err
	}
	var s ServiceSummary
	for _, h := range healths {
		nodeSeverity := 0
		for _, c := range h.Checks {
			if c.ServiceID == "" {
				nodeSeverity = max(nodeSeverity, checkSeverity(c))
			}
		}
		s.countInstance(h.Service, worstSeverity(h.Checks), nodeSeverity)
	}
	return &s, nil
}

// ForEachServiceSummary calls visit with the summary of every service, sorted by name ignoring case, until
// visit fails. It counts only instances for which keep returns true; nil counts all. It reads every
// row once. It adds to ws, which may be nil, the channels that signal a change of a summary.
func ForEachServiceSummary(ws store.WatchSet, tx *store.Txn, keep func(*Service) bool, visit func(*ServiceSummary) error) error {
	checks, err := listRows[Check](ws, tx, TableChecks)
	if err != nil {
		return err
	}
	type on struct{ node, service string }
	worst := make(map[on]int, len(checks))
	for _, c := range checks {
		if b := checkSeverity(c); b > 0 {
			key := on{strings.ToLower(c.Node), c.ServiceID}
			worst[key] = max(worst[key], b)
		}
	}
	it, err := tx.Get(TableServices, byName)
	if err != nil {
		return fmt.Errorf("list %s by name: %w", TableServices, err)
	}
	ws.Add(it.WatchCh())
	var s *ServiceSummary
	for row := it.Next(); row != nil; row = it.Next() {
		instance := row.(*Service)
		if keep != nil && !keep(instance) {
			continue
		}
		if s != nil && !strings.EqualFold(s.Name, instance.Service) {
			if err := visit(s); err != nil {
				return err
			}
			s = nil
		}
		if s == nil {
			s = &ServiceSummary{}
		}
		node := strings.ToLower(instance.Node)
		s.countInstance(instance, max(worst[on{node, ""}], worst[on{node, instance.ID}]), worst[on{node, ""}])
	}
	if s != nil {
		return visit(s)
	}
	return nil
}

// IsMaintenance reports whether c is the maintenance mode check of its node or service. The maintenance reason is in
// its notes.
func (c *Check) IsMaintenance() bool {
	return api.IsMaintenanceCheck(c.CheckID)
}

// NodeSummary is a node with the number of its services and checks.
type NodeSummary struct {
	*Node
	Services int
	// Counts covers all checks on the node, except maintenance mode checks.
	Counts
	// Maintenance is true if the node is in maintenance mode; the reason is in the check's notes.
	Maintenance       bool
	MaintenanceReason string
}

// SummarizeNode returns the summary of the node with the name, ignoring case, or nil if it does not
// exist.
func SummarizeNode(tx *store.Txn, name string) (*NodeSummary, error) {
	n, err := NodeByName(tx, name)
	if err != nil || n == nil {
		return nil, err
	}
	s := &NodeSummary{Node: n}
	services, err := listRowsOnNode[Service](nil, tx, TableServices, n.Node)
	if err != nil {
		return nil, err
	}
	s.Services = len(services)
	checks, err := listRowsOnNode[Check](nil, tx, TableChecks, n.Node)
	for _, c := range checks {
		if checkSeverity(c) != maintenanceSeverity {
			s.Counts.countBySeverity(statusSeverity(c.Status))
		}
		if c.CheckID == api.NodeMaintenanceCheckID {
			s.Maintenance, s.MaintenanceReason = true, c.Notes
		}
	}
	return s, err
}

// InstanceHealthByID returns an instance with its checks, node checks first, or nil.
func InstanceHealthByID(tx *store.Txn, node, id string) (*Health, error) {
	s, err := ServiceByID(tx, node, id)
	if err != nil || s == nil {
		return nil, err
	}
	n, err := NodeByName(tx, node)
	if err != nil || n == nil {
		return nil, err
	}
	nodeChecks, err := instanceOrNodeChecks(tx, node, "")
	if err != nil {
		return nil, err
	}
	serviceChecks, err := instanceOrNodeChecks(tx, node, id)
	return &Health{Instance: Instance{Node: n, Service: s}, Checks: append(nodeChecks, serviceChecks...)}, err
}

// NodeServicesAndChecks returns the services and checks on a node, ignoring the case of its name.
func NodeServicesAndChecks(tx *store.Txn, node string) ([]*Service, []*Check, error) {
	services, err := listRowsOnNode[Service](nil, tx, TableServices, node)
	if err != nil {
		return nil, nil, err
	}
	checks, err := listRowsOnNode[Check](nil, tx, TableChecks, node)
	return services, checks, err
}

// ParseKey splits the key of a Head into the kind of object and its name in lower case. ok is false if
// the kind is not one of the constants.
func (h *Head) ParseKey() (kind, name string, ok bool) {
	for _, w := range []watchIndex{serviceIndex, nodeIndex, checksIndex} {
		if name, found := strings.CutPrefix(h.Key, w.prefix); found {
			return strings.TrimSuffix(w.prefix, "/"), name, true
		}
	}
	return "", "", false
}

// The kinds of objects with a Head, as returned by ParseKey.
const (
	HeadService = "service" // a service: its instances and their checks
	HeadNode    = "node"    // a node and the services on it
	HeadChecks  = "checks"  // the checks on a node
)
