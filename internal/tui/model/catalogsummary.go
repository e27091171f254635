package model

import (
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	tuiapi "github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// catalogLists holds the responses from which instances and node checks are counted by health status, for agents that
// do not provide the counts themselves.
type catalogLists struct {
	Names map[string][]string // services with their tags
	Nodes []*tuiapi.Node
	// All holds every check and is polled. Critical and Warning hold the checks with those statuses and are more
	// recent.
	All, Critical, Warning []*tuiapi.Check
}

// FailingCheckRows returns the failing checks.
func (c *catalogLists) FailingCheckRows() []*source.Check {
	var out []*source.Check
	for _, l := range [][]*tuiapi.Check{c.Critical, c.Warning} {
		for _, j := range l {
			out = append(out, j.ToRow())
		}
	}
	return out
}

// forEachCheckStatus calls visit with each check's current status: the one in Critical or Warning, otherwise passing.
func (c *catalogLists) forEachCheckStatus(visit func(j *tuiapi.Check, status string)) {
	failing := make(map[[2]string]string, len(c.Critical)+len(c.Warning))
	for _, l := range [][]*tuiapi.Check{c.Warning, c.Critical} {
		for _, j := range l {
			failing[[2]string{j.Node, j.CheckID}] = j.Status
		}
	}
	for _, j := range c.All {
		key := [2]string{j.Node, j.CheckID}
		status, ok := failing[key]
		if !ok {
			status = api.Passing
		}
		delete(failing, key)
		visit(j, status)
	}
	for _, l := range [][]*tuiapi.Check{c.Warning, c.Critical} { // newer than the list of all checks
		for _, j := range l {
			if failing[[2]string{j.Node, j.CheckID}] != "" {
				visit(j, j.Status)
			}
		}
	}
}

// maintenanceRank sorts instances in maintenance mode before every status, because their other checks do not matter.
const maintenanceRank = -1

// ServiceRows returns the services with their instance counts by status.
func (c *catalogLists) ServiceRows() []*source.Service {
	type instance struct{ service, node, id string }
	worst, nodes := map[instance]int{}, map[string]int{}
	c.forEachCheckStatus(func(j *tuiapi.Check, status string) {
		r := source.StatusRank(status)
		if j.IsMaintenance() {
			r = maintenanceRank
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
			if n == source.StatusRank(api.Critical) || n == source.StatusRank(api.Warning) && row.FailingNode == "" {
				row.FailingNode = key.node
			}
			r = min(r, n)
		}
		switch r {
		case maintenanceRank:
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

// NodeRows returns the nodes with their check counts by status.
func (c *catalogLists) NodeRows() []*source.Node {
	rows := make(map[string]*source.Node, len(c.Nodes))
	for _, j := range c.Nodes {
		n := j.ToRow()
		n.Counted = true
		rows[n.Name] = n
	}
	services := map[[2]string]bool{}
	c.forEachCheckStatus(func(j *tuiapi.Check, status string) {
		row := rows[j.Node]
		if row == nil {
			return
		}
		if !j.IsMaintenance() {
			row.CountCheck(status)
		}
		if j.CheckID == api.NodeMaintenanceCheckID {
			row.Maintenance, row.MaintenanceReason = true, j.Notes
		}
		if id := [2]string{j.Node, j.ServiceID}; j.ServiceID != "" && !services[id] {
			services[id] = true
			row.Services++
		}
	})
	return slices.Collect(maps.Values(rows))
}
