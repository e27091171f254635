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
	if f, ok := scanFrame(line); ok {
		return f, nil
	}
	f = Frame{}
	err = json.Unmarshal(line, &f)
	return f, err
}

// Decode returns the row of a frame as a *T, or nil if it is invalid, for example from a newer
// agent.
func Decode[T any](row []byte) any {
	if r := decode[T](row); r != nil {
		return r
	}
	return nil
}

func decode[T any](row []byte) *T {
	r := new(T)
	if json.Unmarshal(row, r) != nil {
		return nil
	}
	return r
}

// DecodeService returns a row of the topic services, or nil if it is invalid.
func DecodeService(row []byte) *source.Service {
	if j, ok := scanSummary(row); ok {
		return j.Row()
	}
	return rowOf(decode[ServiceSummary](row), (*ServiceSummary).Row)
}

// DecodeNode is DecodeService for the topic nodes.
func DecodeNode(row []byte) *source.Node { return rowOf(decode[NodeSummary](row), (*NodeSummary).Row) }

// DecodeMember is DecodeService for the topic members.
func DecodeMember(row []byte) *source.Member { return rowOf(decode[Member](row), (*Member).Row) }

// DecodeCheck is DecodeService for the topic checks.
func DecodeCheck(row []byte) *source.Check { return rowOf(decode[Check](row), (*Check).Row) }

// DecodeInstance is DecodeService for the topic service:NAME.
func DecodeInstance(row []byte) *source.Instance {
	return rowOf(decode[Instance](row), (*Instance).Row)
}

func rowOf[J, R any](j *J, row func(*J) *R) *R {
	if j == nil {
		return nil
	}
	return row(j)
}

// ServiceSummary is a row of the topic services.
type ServiceSummary struct {
	Name, Kind                            string
	Tags                                  []string
	Instances, Passing, Warning, Critical int
	// Maintenance is the number of critical instances in maintenance mode.
	Maintenance int
	// FailingNode is the node of an instance whose own checks fail, or "".
	FailingNode string
	// ProxyFor is the service for which the instances are sidecar proxies, or "".
	ProxyFor string
}

// Row converts it for display.
func (j *ServiceSummary) Row() *source.Service {
	return &source.Service{
		Name: j.Name, Kind: j.Kind, Tags: j.Tags, Instances: j.Instances, Counted: true,
		Passing: j.Passing, Warning: j.Warning, Critical: j.Critical - j.Maintenance, Maintenance: j.Maintenance,
		FailingNode: j.FailingNode, ProxyFor: j.ProxyFor,
	}
}

// NodeSummary is a row of the topic nodes.
type NodeSummary struct {
	Node
	Services, Passing, Warning, Critical int
	Maintenance                          bool
	MaintenanceReason                    string
}

// Row converts it for display.
func (j *NodeSummary) Row() *source.Node {
	n := j.Node.Row()
	n.Services, n.Passing, n.Warning, n.Critical, n.Counted = j.Services, j.Passing, j.Warning, j.Critical, true
	n.Maintenance, n.MaintenanceReason = j.Maintenance, j.MaintenanceReason
	return n
}
