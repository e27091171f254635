// Package summary counts the instances of services and the checks of nodes by state, from the lists of
// an agent that does not count them itself.
package summary

import (
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// Lists are the responses from which the rows are calculated.
type Lists struct {
	Names map[string][]string // services with their tags
	Nodes []*api.Node
	// All are all checks, which are read periodically; Critical and Warning are those in these states,
	// which are newer.
	All, Critical, Warning []*api.Check
}

// Problems returns the failing checks.
func (c *Lists) Problems() []*source.Check {
	var out []*source.Check
	for _, l := range [][]*api.Check{c.Critical, c.Warning} {
		for _, j := range l {
			out = append(out, j.Row())
		}
	}
	return out
}

// states calls visit with the current state of each check: that of the short lists, and passing for
// all others.
func (c *Lists) states(visit func(j *api.Check, status string)) {
	failing := make(map[[2]string]string, len(c.Critical)+len(c.Warning))
	for _, l := range [][]*api.Check{c.Warning, c.Critical} {
		for _, j := range l {
			failing[[2]string{j.Node, j.CheckID}] = j.Status
		}
	}
	for _, j := range c.All {
		key := [2]string{j.Node, j.CheckID}
		status, ok := failing[key]
		if !ok {
			status = source.Passing
		}
		delete(failing, key)
		visit(j, status)
	}
	for _, l := range [][]*api.Check{c.Warning, c.Critical} { // newer than the list of all checks
		for _, j := range l {
			if failing[[2]string{j.Node, j.CheckID}] != "" {
				visit(j, j.Status)
			}
		}
	}
}

// inMaintenance is the rank of instances in maintenance mode: before that of all states, because
// their other checks do not matter.
const inMaintenance = -1

// ServiceRows returns the services with the number of their instances by state.
func (c *Lists) ServiceRows() []*source.Service {
	type instance struct{ service, node, id string }
	worst, nodes := map[instance]int{}, map[string]int{}
	c.states(func(j *api.Check, status string) {
		r := source.Rank(status)
		if j.Maintains() {
			r = inMaintenance
		}
		if j.ServiceName == "" {
			if old, ok := nodes[j.Node]; !ok || r < old {
				nodes[j.Node] = r
			}
			return
		}
		key := instance{j.ServiceName, j.Node, j.ServiceID}
		if old, ok := worst[key]; !ok || r < old {
			worst[key] = r
		}
	})
	rows := make(map[string]*source.Service, len(c.Names))
	for name, tags := range c.Names {
		rows[name] = &source.Service{Name: name, Tags: slices.Sorted(slices.Values(tags))}
		if service, ok := strings.CutSuffix(name, "-sidecar-proxy"); ok { // the lists do not contain the destination
			rows[name].ProxyFor = service
		}
	}
	for key, r := range worst {
		row := rows[key.service]
		if row == nil {
			continue
		}
		row.Counted = true
		row.Instances++
		if n, ok := nodes[key.node]; ok {
			if n == source.Rank(source.Critical) || n == source.Rank(source.Warning) && row.FailingNode == "" {
				row.FailingNode = key.node
			}
			r = min(r, n)
		}
		switch r {
		case inMaintenance:
			row.Maintenance++
		case 0:
			row.Critical++
		case 1:
			row.Warning++
		default:
			row.Passing++
		}
	}
	return slices.Collect(maps.Values(rows))
}

// NodeRows returns the nodes with the number of their checks by state.
func (c *Lists) NodeRows() []*source.Node {
	rows := make(map[string]*source.Node, len(c.Nodes))
	for _, j := range c.Nodes {
		n := j.Row()
		n.Counted = true
		rows[n.Name] = n
	}
	services := map[[2]string]bool{}
	c.states(func(j *api.Check, status string) {
		row := rows[j.Node]
		if row == nil {
			return
		}
		if !j.Maintains() {
			row.Count(status)
		}
		if j.CheckID == api.NodeMaintenance {
			row.Maintenance, row.MaintenanceReason = true, j.Notes
		}
		if id := [2]string{j.Node, j.ServiceID}; j.ServiceID != "" && !services[id] {
			services[id] = true
			row.Services++
		}
	})
	return slices.Collect(maps.Values(rows))
}
