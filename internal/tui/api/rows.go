package api

import (
	"cmp"
	"encoding/json"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
)

// The JSON types of the API, without unused fields.

// Member is a member of a gossip pool.
type Member struct {
	Name   string
	Addr   string
	Port   int
	Tags   map[string]string
	Status int
}

// memberStates maps gossip status codes to names.
var memberStates = [...]string{"none", "alive", "leaving", "left", "failed"}

// ToRow converts it for display.
func (j *Member) ToRow() *source.Member {
	m := &source.Member{
		Name: j.Name, ID: j.Tags["id"], Address: j.Addr, Port: j.Port, State: memberStates[0],
		Server: j.Tags["role"] == api.RoleServer, Datacenter: j.Tags["dc"], Tags: j.Tags, RTT: -1,
	}
	if j.Status >= 0 && j.Status < len(memberStates) {
		m.State = memberStates[j.Status]
	}
	m.Build = buildinfo.MemberVersion(j.Tags["build"])
	m.Protocol = j.Tags["vsn"]
	return m
}

// MemberRows converts members for display.
func MemberRows(all []*Member) []*source.Member {
	out := make([]*source.Member, 0, len(all))
	for _, j := range all {
		out = append(out, j.ToRow())
	}
	return out
}

// Node is a node of the catalog.
type Node struct {
	ID, Node, Address, Datacenter string
	Meta                          map[string]string
	ModifyIndex                   uint64
}

// ToRow converts it for display.
func (j *Node) ToRow() *source.Node {
	return &source.Node{Name: j.Node, ID: j.ID, Address: j.Address, Datacenter: j.Datacenter, Meta: j.Meta, Index: j.ModifyIndex}
}

// Service is an instance of a service, without its node.
type Service struct {
	ID, Service, Kind, Address string
	Port                       int
	Tags                       []string
	Meta                       map[string]string
	ModifyIndex                uint64
}

// Check is a health check.
type Check struct {
	Node, CheckID, Name, Status, Notes, Output string
	ServiceID, ServiceName                     string
	Type, Interval, Timeout                    string
	ModifyIndex                                uint64
}

// IsMaintenance reports whether the check marks its node or service as in maintenance mode.
func (j *Check) IsMaintenance() bool {
	return j.Status != api.Passing && api.IsMaintenanceCheck(j.CheckID)
}

// ToRow converts it for display. A maintenance check gets the status maintenance, with the reason as its output.
func (j *Check) ToRow() *source.Check {
	short := health.ShortReason(j.Output)
	if j.IsMaintenance() {
		as := *j
		as.Status, as.Output = api.Maintenance, cmp.Or(j.Output, j.Notes)
		j, short = &as, as.Output
	}
	return &source.Check{
		Node: j.Node, ID: j.CheckID, Name: j.Name, Status: j.Status, Output: j.Output, Notes: j.Notes, Reason: short,
		ServiceID: j.ServiceID, ServiceName: j.ServiceName, Type: j.Type, Interval: j.Interval, Timeout: j.Timeout, Index: j.ModifyIndex,
	}
}

// Instance is an instance of a service with its node and checks.
type Instance struct {
	Node    Node
	Service Service
	Checks  []*Check
}

// ToRow converts it for display.
func (j *Instance) ToRow() *source.Instance {
	i := &source.Instance{
		Node: j.Node.Node, NodeAddress: j.Node.Address, ID: j.Service.ID, Service: j.Service.Service,
		Address: cmp.Or(j.Service.Address, j.Node.Address), Port: j.Service.Port,
		Tags: j.Service.Tags, Meta: j.Service.Meta, Index: j.Service.ModifyIndex,
	}
	for _, c := range j.Checks {
		i.Checks = append(i.Checks, c.ToRow())
	}
	EvaluateInstanceHealth(i)
	return i
}

// EvaluateInstanceHealth sorts an instance's checks and sets its Health.
func EvaluateInstanceHealth(i *source.Instance) {
	slices.SortFunc(i.Checks, source.CompareChecks)
	i.Health = api.Passing
	if len(i.Checks) > 0 {
		i.Health = i.Checks[0].Status
	}
	for _, c := range i.Checks {
		if c.Status == api.Maintenance {
			i.Health = api.Maintenance
			return
		}
	}
}

// KVEntry is a key with its value.
type KVEntry struct {
	Key                                        string
	Value                                      []byte
	Flags, CreateIndex, ModifyIndex, LockIndex uint64
	Session                                    string
	Expires                                    int64 // Unix time in milliseconds; 0 means never
}

// KeyVersion is a version of a key. Agents that keep no history respond with the current entry.
type KeyVersion struct {
	ModifyIndex uint64
	Time        time.Time
	Value       []byte
	Deleted     bool
}

// ToRow converts it for display.
func (j *KeyVersion) ToRow() source.KeyVersion {
	return source.KeyVersion{Index: j.ModifyIndex, At: j.Time, Value: j.Value, Deleted: j.Deleted}
}

// Session is a session.
type Session struct {
	ID, Name, Node, TTL, Behavior string
	LockDelay                     json.Number
	NodeChecks                    []string
	ServiceChecks                 []struct{ ID string }
	ModifyIndex                   uint64
	Created                       time.Time
	Locks                         []source.Lock // nil if the agent does not report them
}

// ToRow converts it for display.
func (j *Session) ToRow() *source.Session {
	s := &source.Session{ID: j.ID, Name: j.Name, Node: j.Node, Behavior: j.Behavior, Checks: j.NodeChecks, Index: j.ModifyIndex,
		Created: j.Created, Locks: j.Locks, LocksKnown: j.Locks != nil}
	s.TTL, _ = time.ParseDuration(j.TTL) // "" means none
	if n, err := j.LockDelay.Float64(); err == nil {
		s.LockDelay = time.Duration(n)
	}
	for _, c := range j.ServiceChecks {
		s.Checks = append(s.Checks, c.ID)
	}
	return s
}

// AutopilotHealth is autopilot's report on the servers.
type AutopilotHealth struct {
	Healthy          bool
	FailureTolerance int
	Servers          []struct {
		ID, Name, Address, SerfStatus string
		Leader, Healthy, Voter        bool
		LastContact                   duration
		LastTerm, LastIndex           uint64
		StableSince                   time.Time
	}
}

// duration decodes from a duration string or a number of nanoseconds.
type duration time.Duration

// UnmarshalJSON implements json.Unmarshaler.
func (d *duration) UnmarshalJSON(b []byte) error {
	if text, err := strconv.Unquote(string(b)); err == nil {
		v, err := time.ParseDuration(text)
		*d = duration(v)
		return err
	}
	n, err := strconv.ParseFloat(string(b), 64)
	*d = duration(n)
	return err
}

// AgentSelf is the response of /v1/agent/self.
type AgentSelf struct {
	Config struct {
		Datacenter, NodeName, NodeID, Version, CtlVersion string
		Server                                            bool
	}
	DebugConfig map[string]json.RawMessage
	Stats       map[string]map[string]string
	Member      Member
}

// ToAgent converts it for display; ep is the agent's endpoint.
func (j *AgentSelf) ToAgent(ep Endpoint) source.Agent {
	a := source.Agent{
		Node: j.Config.NodeName, ID: j.Config.NodeID, Datacenter: j.Config.Datacenter,
		Server: j.Config.Server, Version: j.Config.Version, DNS: j.dnsAddress(ep),
		ACL: string(j.DebugConfig["ACLsEnabled"]) == "true" || j.Stats["consul"]["acl"] == "enabled",
	}
	if j.Config.CtlVersion != "" {
		a.Build = "ctl " + j.Config.CtlVersion
	}
	return a
}

// dnsAddress returns the address of the agent's DNS server, or "" if its settings do not contain it.
func (j *AgentSelf) dnsAddress(ep Endpoint) string {
	var addrs []string
	for _, name := range []string{"DNSAddrs", "DNS"} {
		if text := strings.Trim(string(j.DebugConfig[name]), `[]`); text != "" && text != "null" {
			for part := range strings.SplitSeq(text, ",") {
				if t, err := strconv.Unquote(part); err == nil {
					addrs = append(addrs, t)
				}
			}
		}
	}
	for _, a := range addrs {
		a = strings.TrimPrefix(strings.TrimPrefix(a, "udp://"), "tcp://")
		host, port, err := net.SplitHostPort(a)
		if err != nil || port == "0" {
			continue
		}
		if ip := net.ParseIP(host); ip == nil || ip.IsUnspecified() {
			host = hostOrLoopback(ep.URL)
		}
		return net.JoinHostPort(host, port)
	}
	port, err := strconv.Atoi(string(j.DebugConfig["DNSPort"]))
	if err != nil || port <= 0 {
		return ""
	}
	return net.JoinHostPort(hostOrLoopback(ep.URL), strconv.Itoa(port))
}

// hostOrLoopback returns the host of a URL, or a loopback address if there is none.
func hostOrLoopback(url string) string {
	_, rest, _ := strings.Cut(url, "://")
	rest, _, _ = strings.Cut(rest, "/")
	host, _, err := net.SplitHostPort(rest)
	if err != nil {
		host = rest
	}
	if host == "" || host == "localhost" {
		return "127.0.0.1"
	}
	return host
}

// ToRow converts it for display.
func (j *KVEntry) ToRow() source.Key {
	k := source.Key{
		Key: j.Key, Found: true, Value: j.Value, Flags: j.Flags, Session: j.Session,
		CreateIndex: j.CreateIndex, ModifyIndex: j.ModifyIndex, LockIndex: j.LockIndex,
	}
	if j.Expires != 0 {
		k.Expires = time.UnixMilli(j.Expires)
	}
	return k
}

// NodeServices is a node with its services.
type NodeServices struct {
	Node     *Node
	Services []*Service
}

// OnlyFor returns j, or nothing if it belongs to a node with another name. The catalog also finds nodes by ID prefix,
// which a name such as "db" can be.
func (j NodeServices) OnlyFor(name string) NodeServices {
	if j.Node != nil && !strings.EqualFold(j.Node.Node, name) {
		return NodeServices{}
	}
	return j
}

// Raft is the row of the raft topic.
type Raft struct {
	Leader, LeaderAddr                       string
	Term, Commit, Applied, LastLog, Snapshot uint64
	Servers                                  []*health.Server
}
