package catalog

import (
	"fmt"
	"maps"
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

// checkSeverity returns the severity that a check contributes to its instance; 0 for nil.
func checkSeverity(c *Check) int {
	if c == nil {
		return 0
	}
	b := statusSeverity(c.Status)
	if b > 0 && c.IsMaintenance() {
		return maintenanceSeverity
	}
	return b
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

// addGroup counts the instances in g as passing. first is the service's first instance, by node.
func (s *ServiceSummary) addGroup(first *Service, g ServiceGroup) {
	if s.Instances == 0 {
		s.Name, s.Kind, s.ProxyFor = first.Service, first.Kind, first.Destination
	}
	if g.Kind() != api.KindConnectProxy || !strings.EqualFold(g.MeshServiceName(), s.ProxyFor) {
		s.ProxyFor = ""
	}
	s.Instances += g.Instances
	s.Passing += g.Instances
	for _, tag := range g.Tags() {
		if i, ok := slices.BinarySearch(s.Tags, tag); !ok {
			s.Tags = slices.Insert(s.Tags, i, tag)
		}
	}
}

// recountInstance moves an instance on node from the passing ones to those with its state, given the worst severity of
// its own checks and of the node's.
func (s *ServiceSummary) recountInstance(node string, ownSeverity, nodeSeverity int) {
	severity := max(ownSeverity, nodeSeverity)
	s.Passing--
	s.Counts.countBySeverity(severity)
	if severity == maintenanceSeverity {
		s.Maintenance++
	}
	if nodeSeverity == 0 || nodeSeverity == maintenanceSeverity {
		return
	}
	if nodeSeverity > s.worstNodeSeverity || nodeSeverity == s.worstNodeSeverity && node < s.FailingNode {
		s.worstNodeSeverity, s.FailingNode = nodeSeverity, node
	}
}

// checkOwner identifies the instance that a check belongs to, or the node if serviceID is "". node is in lower case.
type checkOwner struct{ node, serviceID string }

// worstCheckByOwner returns the most severe of the checks of each instance and node.
func worstCheckByOwner(checks []*Check) map[checkOwner]*Check {
	worst := make(map[checkOwner]*Check, len(checks))
	for _, c := range checks {
		owner := checkOwner{strings.ToLower(c.Node), c.ServiceID}
		if checkSeverity(c) > checkSeverity(worst[owner]) {
			worst[owner] = c
		}
	}
	return worst
}

// summarySet holds service summaries by name in lower case.
type summarySet map[string]*ServiceSummary

// summarizeGroups returns the summaries of the services in groups, with all instances counted as passing.
func summarizeGroups(tx *store.Txn, groups []ServiceGroup) (summarySet, error) {
	all := make(summarySet, len(groups))
	for _, g := range groups {
		name := strings.ToLower(g.Name())
		var first *Service
		if all[name] == nil {
			var err error
			if first, err = FirstInstance(tx, Target{Service: name}, func(*Service) bool { return true }); err != nil {
				return nil, err
			}
			all[name] = &ServiceSummary{}
		}
		all[name].addGroup(first, g)
	}
	return all, nil
}

// recountFailingInstances recounts the instances that are affected by the failing checks. It ignores other services.
func (all summarySet) recountFailingInstances(tx *store.Txn, failing []*Check) error {
	worst := worstCheckByOwner(failing)
	for owner, c := range worst {
		if owner.serviceID != "" {
			s := all[strings.ToLower(c.ServiceName)]
			if s != nil && worst[checkOwner{node: owner.node}] == nil { // otherwise it is counted with its node
				s.recountInstance(c.Node, checkSeverity(c), 0)
			}
			continue
		}
		instances, err := ServicesOnNode(tx, owner.node)
		if err != nil {
			return err
		}
		for _, in := range instances {
			if s := all[strings.ToLower(in.Service)]; s != nil {
				s.recountInstance(in.Node, checkSeverity(worst[checkOwner{owner.node, in.ID}]), checkSeverity(c))
			}
		}
	}
	return nil
}

func (all summarySet) sorted() []*ServiceSummary {
	list := make([]*ServiceSummary, 0, len(all))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		list = append(list, all[name])
	}
	return list
}

// SummarizeService returns the summary of a service, ignoring case, or nil if it has no instances. Its cost depends on
// the number of failing checks, not of instances.
func SummarizeService(tx *store.Txn, service string) (*ServiceSummary, error) {
	service = strings.ToLower(service)
	groups, err := groupsOfService(tx, service)
	if err != nil || len(groups) == 0 {
		return nil, err
	}
	all, err := summarizeGroups(tx, groups)
	if err != nil {
		return nil, err
	}
	failing, err := failingChecksAffecting(tx, service, all[service].Instances)
	if err != nil {
		return nil, err
	}
	return all[service], all.recountFailingInstances(tx, failing)
}

// failingChecksAffecting returns the failing checks of a service's instances and of their nodes, and possibly those of
// other nodes. service is in lower case.
func failingChecksAffecting(tx *store.Txn, service string, instances int) ([]*Check, error) {
	own, err := tx.Get(TableChecks, byFailure, failingServiceValue(service))
	if err != nil {
		return nil, fmt.Errorf("list failing checks of %s: %w", service, err)
	}
	ofNodes, err := tx.Get(TableChecks, byFailure, failingNodeValue)
	if err != nil {
		return nil, fmt.Errorf("list failing node checks: %w", err)
	}
	checks := store.Collect[Check](own)
	ownCount := len(checks)
	for range instances + 1 {
		row := ofNodes.Next()
		if row == nil {
			return checks, nil
		}
		checks = append(checks, row.(*Check))
	}
	// The service has fewer instances than there are failing node checks, so reading its own nodes is cheaper.
	checks = checks[:ownCount]
	services, err := listRowsByIndex[Service](tx, TableServices, byName, service)
	for _, s := range services {
		nodeChecks, err := instanceOrNodeChecks(tx, s.Node, "")
		if err != nil {
			return nil, err
		}
		checks = append(checks, nodeChecks...)
	}
	return checks, err
}

// SummarizeServices returns the summaries of all services, sorted by name ignoring case. Its cost depends on the numbers
// of services and failing checks, not of instances.
func SummarizeServices(tx *store.Txn) ([]*ServiceSummary, error) {
	groups, _, err := ServiceGroups(nil, tx)
	if err != nil {
		return nil, err
	}
	all, err := summarizeGroups(tx, groups)
	if err != nil {
		return nil, err
	}
	failing, err := FailingChecks(tx)
	if err != nil {
		return nil, err
	}
	return all.sorted(), all.recountFailingInstances(tx, failing)
}

// SummarizeInstances is like SummarizeServices, but counts only the instances for which keep returns true. It reads every
// instance.
func SummarizeInstances(tx *store.Txn, keep func(*Service) bool) ([]*ServiceSummary, error) {
	failing, err := FailingChecks(tx)
	if err != nil {
		return nil, err
	}
	it, err := tx.Get(TableServices, byName)
	if err != nil {
		return nil, fmt.Errorf("list %s by name: %w", TableServices, err)
	}
	worst := worstCheckByOwner(failing)
	var list []*ServiceSummary
	for row := it.Next(); row != nil; row = it.Next() {
		in := row.(*Service)
		if !keep(in) {
			continue
		}
		if len(list) == 0 || !strings.EqualFold(list[len(list)-1].Name, in.Service) {
			list = append(list, &ServiceSummary{})
		}
		s, node := list[len(list)-1], strings.ToLower(in.Node)
		s.addGroup(in, in.Group())
		s.recountInstance(in.Node, checkSeverity(worst[checkOwner{node, in.ID}]), checkSeverity(worst[checkOwner{node: node}]))
	}
	return list, nil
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
