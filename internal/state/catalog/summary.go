package catalog

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// Counts are numbers of objects by state: instances by their worst check, checks by their own
// state.
type Counts struct{ Passing, Warning, Critical int }

func (c *Counts) add(badness int) {
	switch badness {
	case 0:
		c.Passing++
	case 1:
		c.Warning++
	default:
		c.Critical++
	}
}

// badness orders states by severity, passing first. Unknown states count as critical.
func badness(status string) int {
	switch status {
	case Passing:
		return 0
	case Warning:
		return 1
	default:
		return 2
	}
}

// inMaintenance is higher than the badness of any state.
const inMaintenance = 3

// weight returns the badness of a check for its instance.
func weight(c *Check) int {
	b := badness(c.Status)
	if b > 0 && c.IsMaintenance() {
		return inMaintenance
	}
	return b
}

func worstOf(checks []*Check) int {
	worst := 0
	for _, c := range checks {
		worst = max(worst, weight(c))
	}
	return worst
}

// ServiceSummary is a service with the number of its instances by state.
type ServiceSummary struct {
	Name string
	// Kind is that of the first instance.
	Kind string
	// ProxyFor is the service for which all instances are sidecar proxies; "" if there is no such service.
	ProxyFor string
	// Tags are those of all instances, sorted, without duplicates.
	Tags      []string
	Instances int
	Counts
	// Maintenance is the number of critical instances in maintenance mode.
	Maintenance int
	// FailingNode is the first node, by name, with an instance whose own checks, those without a service, are in
	// the worst state; "" if they all pass or are for maintenance mode.
	FailingNode  string
	worstOfNodes int
}

// add adds an instance with its worst check and that of its node.
func (s *ServiceSummary) add(in *Service, badness, ofNode int) {
	if s.Instances == 0 {
		s.Name, s.Kind, s.ProxyFor = in.Service, in.Kind, in.Destination
	}
	if in.Kind != KindConnectProxy || !strings.EqualFold(in.Destination, s.ProxyFor) {
		s.ProxyFor = ""
	}
	s.Instances++
	s.Counts.add(badness)
	if badness == inMaintenance {
		s.Maintenance++
	}
	if ofNode < inMaintenance && (ofNode > s.worstOfNodes || ofNode > 0 && ofNode == s.worstOfNodes && in.Node < s.FailingNode) {
		s.worstOfNodes, s.FailingNode = ofNode, in.Node
	}
	for _, tag := range in.Tags {
		if i, ok := slices.BinarySearch(s.Tags, tag); !ok {
			s.Tags = slices.Insert(s.Tags, i, tag)
		}
	}
}

// SummaryOf returns the summary of a service, ignoring case, or nil if it has no instances.
func SummaryOf(tx *store.Txn, service string) (*ServiceSummary, error) {
	healths, err := Healths(tx, Target{Service: service})
	if err != nil || len(healths) == 0 {
		return nil, err
	}
	var s ServiceSummary
	for _, h := range healths {
		ofNode := 0
		for _, c := range h.Checks {
			if c.ServiceID == "" {
				ofNode = max(ofNode, weight(c))
			}
		}
		s.add(h.Service, worstOf(h.Checks), ofNode)
	}
	return &s, nil
}

// Summaries calls visit with the summary of every service, sorted by name ignoring case, until
// visit fails. It counts only instances for which keep returns true; nil counts all. It reads every
// row once. It adds to ws, which may be nil, the channels that signal a change of a summary.
func Summaries(ws store.WatchSet, tx *store.Txn, keep func(*Service) bool, visit func(*ServiceSummary) error) error {
	checks, err := all[Check](ws, tx, TableChecks)
	if err != nil {
		return err
	}
	type on struct{ node, service string }
	worst := make(map[on]int, len(checks))
	for _, c := range checks {
		if b := weight(c); b > 0 {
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
		in := row.(*Service)
		if keep != nil && !keep(in) {
			continue
		}
		if s != nil && !strings.EqualFold(s.Name, in.Service) {
			if err := visit(s); err != nil {
				return err
			}
			s = nil
		}
		if s == nil {
			s = &ServiceSummary{}
		}
		node := strings.ToLower(in.Node)
		s.add(in, max(worst[on{node, ""}], worst[on{node, in.ID}]), worst[on{node, ""}])
	}
	if s != nil {
		return visit(s)
	}
	return nil
}

// NodeMaintenance is the id of the check for the maintenance mode of a node.
const NodeMaintenance = "_node_maintenance"

// serviceMaintenance is the prefix of the ids of the checks for the maintenance mode of services.
const serviceMaintenance = "_service_maintenance:"

// IsMaintenance reports whether the check stands for the maintenance mode of its node or service. The
// reason of the maintenance is in its notes.
func (c *Check) IsMaintenance() bool {
	return c.CheckID == NodeMaintenance || strings.HasPrefix(c.CheckID, serviceMaintenance)
}

// NodeSummary is a node with the number of its services and checks.
type NodeSummary struct {
	*Node
	Services int
	// Counts are those of all checks on the node, except those for maintenance mode.
	Counts
	// Maintenance is true if the node is in maintenance mode; the reason is in the check's notes.
	Maintenance       bool
	MaintenanceReason string
}

// NodeSummaryOf returns the summary of the node with the name, ignoring case, or nil if it does not
// exist.
func NodeSummaryOf(tx *store.Txn, name string) (*NodeSummary, error) {
	n, err := NodeNamed(tx, name)
	if err != nil || n == nil {
		return nil, err
	}
	s := &NodeSummary{Node: n}
	services, err := allOf[Service](nil, tx, TableServices, n.Node)
	if err != nil {
		return nil, err
	}
	s.Services = len(services)
	checks, err := allOf[Check](nil, tx, TableChecks, n.Node)
	for _, c := range checks {
		if weight(c) != inMaintenance {
			s.Counts.add(badness(c.Status))
		}
		if c.CheckID == NodeMaintenance {
			s.Maintenance, s.MaintenanceReason = true, c.Notes
		}
	}
	return s, err
}

// InstanceOn returns an instance with its checks, those of the node first, or nil.
func InstanceOn(tx *store.Txn, node, id string) (*Health, error) {
	s, err := ServiceOn(tx, node, id)
	if err != nil || s == nil {
		return nil, err
	}
	n, err := NodeNamed(tx, node)
	if err != nil || n == nil {
		return nil, err
	}
	ofNode, err := checksOf(tx, node, "")
	if err != nil {
		return nil, err
	}
	own, err := checksOf(tx, node, id)
	return &Health{Instance: Instance{Node: n, Service: s}, Checks: append(ofNode, own...)}, err
}

// OnNode returns the services and checks on a node, ignoring the case of its name.
func OnNode(tx *store.Txn, node string) ([]*Service, []*Check, error) {
	services, err := allOf[Service](nil, tx, TableServices, node)
	if err != nil {
		return nil, nil, err
	}
	checks, err := allOf[Check](nil, tx, TableChecks, node)
	return services, checks, err
}

// Moved splits the key of a Head into the kind of object and its name in lower case. ok is false if
// the kind is not one of the constants.
func (h *Head) Moved() (sort, name string, ok bool) {
	for _, w := range []watchIndex{serviceIndex, nodeIndex, checksIndex} {
		if name, found := strings.CutPrefix(h.Key, w.prefix); found {
			return strings.TrimSuffix(w.prefix, "/"), name, true
		}
	}
	return "", "", false
}

// The kinds of objects with a Head, as returned by Moved.
const (
	MovedService = "service" // a service: its instances and their checks
	MovedNode    = "node"    // a node and the services on it
	MovedChecks  = "checks"  // the checks on a node
)
