package gossip

import (
	"maps"
	"strconv"

	"github.com/hashicorp/serf/serf"
)

// Status is the state of a member. The numbers are the public JSON and never change.
type Status int

// The states of a member, with the numbers of /v1/agent/members.
const (
	StatusNone    Status = 0 // unknown
	StatusAlive   Status = 1 // responds to probes
	StatusLeaving Status = 2 // announced that it is leaving, still responds
	StatusLeft    Status = 3 // left, or was forced to leave
	StatusFailed  Status = 4 // stopped responding
)

// String returns the word that Consul prints for the status.
func (s Status) String() string {
	switch s {
	case StatusNone:
		return "none"
	case StatusAlive:
		return "alive"
	case StatusLeaving:
		return "leaving"
	case StatusLeft:
		return "left"
	case StatusFailed:
		return "failed"
	default:
		return "status-" + strconv.Itoa(int(s))
	}
}

// Member is one agent of a pool. Its fields are the public JSON of /v1/agent/members. Readers share
// Tags: treat it as read-only.
type Member struct {
	Name        string
	Addr        string // IP address, without port
	Port        uint16 // gossip port
	Tags        map[string]string
	Status      Status
	ProtocolMin uint8
	ProtocolMax uint8
	ProtocolCur uint8
	DelegateMin uint8
	DelegateMax uint8
	DelegateCur uint8
}

// AcceptsRemoteOperations reports whether the agent accepts remote operations from other agents.
func (m *Member) AcceptsRemoteOperations() bool { return m.Tags[tagRemoteOperations] == enabled }

// WithACLPhase returns a copy of a server's member with another [Server.ACLPhase].
func (m *Member) WithACLPhase(phase string) Member {
	changed := *m
	changed.Tags = maps.Clone(m.Tags)
	changed.Tags[tagACLPhase] = phase
	return changed
}

func memberFromSerf(m serf.Member) Member {
	return Member{
		Name:        m.Name,
		Addr:        m.Addr.String(),
		Port:        m.Port,
		Tags:        m.Tags,
		Status:      Status(m.Status),
		ProtocolMin: m.ProtocolMin,
		ProtocolMax: m.ProtocolMax,
		ProtocolCur: m.ProtocolCur,
		DelegateMin: m.DelegateMin,
		DelegateMax: m.DelegateMax,
		DelegateCur: m.DelegateCur,
	}
}
