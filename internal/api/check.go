package api

import "strings"

// Statuses of a check.
const (
	Passing  = "passing"
	Warning  = "warning"
	Critical = "critical"
)

// Maintenance is the aggregated status of a node or an instance in maintenance mode. No check has it: the check that
// marks maintenance mode is critical.
const Maintenance = "maintenance"

// Reserved checks.
const (
	// SerfHealthCheckID and SerfHealthCheckName identify the check that the leader maintains for every member of the
	// gossip pool.
	SerfHealthCheckID   = "serfHealth"
	SerfHealthCheckName = "Serf Health Status"
	// NodeMaintenanceCheckID identifies the check that puts a node in maintenance mode.
	NodeMaintenanceCheckID = "_node_maintenance"
	// ServiceMaintenanceCheckPrefix, followed by a service ID, identifies the check that puts that instance in
	// maintenance mode.
	ServiceMaintenanceCheckPrefix = "_service_maintenance:"
	// CheckTypeMaintenance is the Type of both maintenance checks.
	CheckTypeMaintenance = "maintenance"
	// RollMaintenanceReason marks a maintenance mode that `ctl roll` may end. It is the only reason that an agent
	// replaces when maintenance mode is enabled again.
	RollMaintenanceReason = "drained by ctl roll"
)

// IsMaintenanceCheck reports whether id identifies the maintenance check of a node or an instance. The notes of such a
// check contain the reason for the maintenance.
func IsMaintenanceCheck(id string) bool {
	return id == NodeMaintenanceCheckID || strings.HasPrefix(id, ServiceMaintenanceCheckPrefix)
}

// Check contains the fields with which the JSON of a health check begins in every response. The types that embed it add
// the rest, which differs between the catalog, the agent and the change stream.
type Check struct {
	Node        string
	CheckID     string
	Name        string
	Status      string
	Notes       string
	Output      string
	ServiceID   string
	ServiceName string
	ServiceTags []string
	Type        string
	Interval    string
	Timeout     string
}
