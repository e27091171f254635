package api

import (
	"encoding/json"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

// Frame is a line of the stream.
type Frame struct {
	Type, Topic, Key, Position, Reason, Kind, Text string
	Index                                          uint64
	Row                                            json.RawMessage
}

// DecodeFrame decodes a line.
func DecodeFrame(line []byte) (f Frame, err error) {
	err = json.Unmarshal(line, &f)
	return f, err
}

// DecodeRow returns a frame's row as a *T, or nil if it is invalid, for example because it comes from a newer agent.
func DecodeRow[T any](row []byte) any {
	if r := unmarshalOrNil[T](row); r != nil {
		return r
	}
	return nil
}

func unmarshalOrNil[T any](row []byte) *T {
	r := new(T)
	if json.Unmarshal(row, r) != nil {
		return nil
	}
	return r
}

// DecodeService decodes a row of the services topic. It returns nil if the row is invalid.
func DecodeService(row []byte) *source.Service {
	return convertOrNil(unmarshalOrNil[ServiceSummary](row), (*ServiceSummary).ToRow)
}

// DecodeNode is like DecodeService for the nodes topic.
func DecodeNode(row []byte) *source.Node {
	return convertOrNil(unmarshalOrNil[NodeSummary](row), (*NodeSummary).ToRow)
}

// DecodeMember is like DecodeService for the members topic.
func DecodeMember(row []byte) *source.Member {
	return convertOrNil(unmarshalOrNil[Member](row), (*Member).ToRow)
}

// DecodeCheck is like DecodeService for the checks topic.
func DecodeCheck(row []byte) *source.Check {
	return convertOrNil(unmarshalOrNil[Check](row), (*Check).ToRow)
}

// DecodeInstance is like DecodeService for the service:NAME topic.
func DecodeInstance(row []byte) *source.Instance {
	return convertOrNil(unmarshalOrNil[Instance](row), (*Instance).ToRow)
}

func convertOrNil[J, R any](value *J, convert func(*J) *R) *R {
	if value == nil {
		return nil
	}
	return convert(value)
}

// ServiceSummary is a row of the services topic.
type ServiceSummary struct {
	Name, Kind                            string
	Tags                                  []string
	Instances, Passing, Warning, Critical int
	// Maintenance is the number of critical instances in maintenance mode.
	Maintenance int
	// FailingNode is a node that hosts an instance and whose node-level checks fail, or "".
	FailingNode string
	// ProxyFor is the service for which the instances are sidecar proxies, or "".
	ProxyFor string
}

// ToRow converts it for display.
func (j *ServiceSummary) ToRow() *source.Service {
	return &source.Service{
		Name: j.Name, Kind: j.Kind, Tags: j.Tags, Instances: j.Instances, Counted: true,
		Passing: j.Passing, Warning: j.Warning, Critical: j.Critical - j.Maintenance, Maintenance: j.Maintenance,
		FailingNode: j.FailingNode, ProxyFor: j.ProxyFor,
	}
}

// NodeSummary is a row of the nodes topic.
type NodeSummary struct {
	Node
	Services, Passing, Warning, Critical int
	Maintenance                          bool
	MaintenanceReason                    string
}

// ToRow converts it for display.
func (j *NodeSummary) ToRow() *source.Node {
	n := j.Node.ToRow()
	n.Services, n.Passing, n.Warning, n.Critical, n.Counted = j.Services, j.Passing, j.Warning, j.Critical, true
	n.Maintenance, n.MaintenanceReason = j.Maintenance, j.MaintenanceReason
	return n
}
