package api

// HealthExportPath is the route from which an agent reads the data for its health metrics. It is only for agents.
const HealthExportPath = "/v1/internal/health-export"

// ExportedNode is the health of a node and its service instances. Its strings are valid Prometheus label values, and
// no name, ID or tag occurs twice in a list. The JSON keys are short because a response covers the whole catalog.
type ExportedNode struct {
	Name      string             `json:"n"`
	Instances []ExportedInstance `json:"i,omitempty"`
	Checks    []ExportedCheck    `json:"c,omitempty"`
}

// ExportedInstance is a service instance of an ExportedNode.
type ExportedInstance struct {
	ID      string   `json:"i"`
	Service string   `json:"s"`
	Tags    []string `json:"t,omitempty"`
	// Healthy is true if all checks of the instance and of its node are passing.
	Healthy bool `json:"h,omitempty"`
}

// ExportedCheck is a health check of an ExportedNode. ServiceID and Service are empty for a node check.
type ExportedCheck struct {
	ID        string `json:"i"`
	Name      string `json:"n"`
	Status    string `json:"h"`
	ServiceID string `json:"d,omitempty"`
	Service   string `json:"s,omitempty"`
}
