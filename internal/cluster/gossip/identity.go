package gossip

import (
	"cmp"
	"maps"
	"net"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

// Names of the tags in which agents describe themselves. Agents of Consul and the output of `ctl
// members -detailed` have the same names: never rename one.
const (
	tagRole             = "role"
	tagDatacenter       = "dc"
	tagID               = "id"
	tagRaftID           = "raft_id"
	tagPort             = "port"
	tagVersion          = "vsn"
	tagVersionMin       = "vsn_min"
	tagVersionMax       = "vsn_max"
	tagRaftVersion      = "raft_vsn"
	tagBuild            = "build"
	tagACLs             = "acls"
	tagSegment          = "segment"
	tagFeatureFS        = "ft_fs"
	tagFeatureSI        = "ft_si"
	tagGRPCPort         = "grpc_port"
	tagGRPCTLSPort      = "grpc_tls_port"
	tagWANJoinPort      = "wan_join_port"
	tagBootstrap        = "bootstrap"
	tagExpect           = "expect"
	tagUseTLS           = "use_tls"
	tagNonVoter         = "nonvoter"
	tagReadReplica      = "read_replica"
	tagReconnect        = "rc_tm"
	tagCluster          = "cluster"
	tagRemoteOperations = "remote_acts"
	tagVoters           = "voters"
	tagACLPhase         = "acl_phase"
	tagRestored         = "restored"
	tagLimits           = "limits"
	protocolSpoken      = 2
	protocolMin         = 2
	protocolMax         = 3
	raftProtocol        = 3
	enabled             = "1"
	disabled            = "0"
)

// Identity has the values that an agent publishes in its gossip tags.
type Identity struct {
	// ID is the node id, a UUID.
	ID string
	// RaftID is a server's id in Raft; empty is the node id.
	RaftID string
	// Datacenter is the agent's datacenter. Required.
	Datacenter string
	// Build is the version of the agent, such as "1.21.4:ctl".
	Build string
	// Segment is the network segment; empty is the default one.
	Segment string
	// Server is whether the agent is a server. Only servers publish the fields below, except ReconnectTimeout,
	// ClusterID, RemoteOperations and Started.
	Server bool
	// RPCPort is the port of RPC and Raft.
	RPCPort int
	// GRPCPort and GRPCTLSPort are the public gRPC ports; 0 is none.
	GRPCPort, GRPCTLSPort int
	// WANJoinPort is the gossip port of the WAN pool, published in the LAN pool; 0 is none.
	WANJoinPort int
	// Expect is bootstrap_expect; 0 is unset.
	Expect int
	// Bootstrap is whether the server was started with bootstrap.
	Bootstrap bool
	// NonVoter is whether the server is configured as a read replica.
	NonVoter bool
	// ACLs is whether ACLs are enabled.
	ACLs bool
	// UseTLS is whether RPC uses TLS.
	UseTLS bool
	// ReconnectTimeout is how long the other members keep this agent after it failed; 0 is their
	// own reconnect_timeout.
	ReconnectTimeout time.Duration
	// ClusterID is the cluster, once it is known. Agents of different clusters do not admit each
	// other; empty matches any.
	ClusterID string
	// RemoteOperations is whether the agent accepts remote operations from other agents.
	RemoteOperations bool
	// Started is when the agent started, published in the LAN pool; zero is unknown.
	Started time.Time
}

// gossipTags returns the agent's tags for a pool of the given kind.
func (id Identity) gossipTags(kind PoolKind) map[string]string {
	t := map[string]string{
		tagRole:       api.RoleClient,
		tagDatacenter: id.Datacenter,
		tagID:         id.ID,
		tagSegment:    id.Segment,
		tagVersion:    strconv.Itoa(protocolSpoken),
		tagVersionMin: strconv.Itoa(protocolMin),
		tagVersionMax: strconv.Itoa(protocolMax),
		tagBuild:      id.Build,
	}
	if id.ReconnectTimeout > 0 {
		t[tagReconnect] = id.ReconnectTimeout.String()
	}
	if id.ClusterID != "" {
		t[tagCluster] = id.ClusterID
	}
	if id.RemoteOperations && kind == LAN {
		t[tagRemoteOperations] = enabled
	}
	if !id.Started.IsZero() && kind == LAN {
		t[api.TagStarted] = strconv.FormatInt(id.Started.UnixMilli(), 10)
	}
	if id.Server {
		maps.Copy(t, id.serverTags(kind))
	}
	return t
}

func (id Identity) serverTags(kind PoolKind) map[string]string {
	t := map[string]string{
		tagRole:        api.RoleServer,
		tagPort:        strconv.Itoa(id.RPCPort),
		tagRaftVersion: strconv.Itoa(raftProtocol),
		tagFeatureFS:   enabled,
		tagFeatureSI:   enabled,
		tagACLs:        disabled,
	}
	if id.RaftID != "" && id.RaftID != id.ID {
		t[tagRaftID] = id.RaftID
	}
	for tag, on := range map[string]bool{
		tagACLs:        id.ACLs,
		tagBootstrap:   id.Bootstrap,
		tagUseTLS:      id.UseTLS,
		tagNonVoter:    id.NonVoter,
		tagReadReplica: id.NonVoter,
	} {
		if on {
			t[tag] = enabled
		}
	}
	ports := map[string]int{tagExpect: id.Expect, tagGRPCPort: id.GRPCPort, tagGRPCTLSPort: id.GRPCTLSPort}
	if kind == LAN {
		ports[tagWANJoinPort] = id.WANJoinPort
	}
	for tag, n := range ports {
		if n > 0 {
			t[tag] = strconv.Itoa(n)
		}
	}
	return t
}

// Server has the values that a server publishes in its gossip tags.
type Server struct {
	// ID is the node id.
	ID string
	// RaftID is the server's id in Raft. It is the node id, unless the server lost its log and has
	// a new id.
	RaftID string
	// Name is the member's name: in the WAN pool "<node>.<datacenter>".
	Name string
	// Datacenter is the datacenter of the server.
	Datacenter string
	// Addr is host:port of RPC and Raft.
	Addr string
	// GossipAddr is its host:port in the pool that this value comes from.
	GossipAddr string
	// WANAddr is host:port of its WAN pool, or empty.
	WANAddr string
	// Build is its version, such as "1.21.4:ctl".
	Build string
	// Segment is its network segment.
	Segment string
	// ClusterID is the cluster that the server publishes, or empty.
	ClusterID string
	// Version is the version of the agent protocol.
	Version int
	// RaftVersion is the version of the Raft protocol.
	RaftVersion int
	// Expect is its bootstrap_expect, 0 if unset.
	Expect int
	// Bootstrap is whether the server was started with bootstrap.
	Bootstrap bool
	// NonVoter is whether the server is configured as a read replica.
	NonVoter bool
	// ACLs is whether ACLs are enabled.
	ACLs bool
	// ACLPhase is the cluster's ACL rollout phase: "permissive", "enforcing", or "" if ACLs are off or enabled by the
	// configuration.
	ACLPhase string
	// Restored is the index of the last snapshot restore that the server has applied, or 0.
	Restored uint64
	// Limits is the index of the last change to the rate limits on callers that the server has applied, or 0.
	Limits uint64
	// UseTLS is whether its RPC uses TLS.
	UseTLS bool
	// GRPCPort and GRPCTLSPort are its public gRPC ports, 0 for none.
	GRPCPort, GRPCTLSPort int
	// Status is the server's state as a member.
	Status Status
}

// ServerFromMember decodes the tags of a server. It returns false if the member is not a server or has no
// valid RPC port. Other invalid numbers become 0.
func ServerFromMember(m Member) (Server, bool) {
	if m.Tags[tagRole] != api.RoleServer {
		return Server{}, false
	}
	port, err := strconv.ParseUint(m.Tags[tagPort], 10, 16)
	if err != nil || port == 0 {
		return Server{}, false
	}
	s := Server{
		ID:          m.Tags[tagID],
		RaftID:      cmp.Or(m.Tags[tagRaftID], m.Tags[tagID]),
		Name:        m.Name,
		Datacenter:  m.Tags[tagDatacenter],
		Addr:        net.JoinHostPort(m.Addr, m.Tags[tagPort]),
		GossipAddr:  net.JoinHostPort(m.Addr, strconv.Itoa(int(m.Port))),
		Build:       m.Tags[tagBuild],
		Segment:     m.Tags[tagSegment],
		ClusterID:   m.Tags[tagCluster],
		Version:     parseNumberTag(m, tagVersion),
		RaftVersion: parseNumberTag(m, tagRaftVersion),
		Expect:      parseNumberTag(m, tagExpect),
		Bootstrap:   m.Tags[tagBootstrap] == enabled,
		NonVoter:    m.Tags[tagNonVoter] == enabled || m.Tags[tagReadReplica] == enabled,
		ACLs:        m.Tags[tagACLs] == enabled,
		ACLPhase:    m.Tags[tagACLPhase],
		UseTLS:      m.Tags[tagUseTLS] == enabled,
		GRPCPort:    parseNumberTag(m, tagGRPCPort),
		GRPCTLSPort: parseNumberTag(m, tagGRPCTLSPort),
		Status:      m.Status,
	}
	s.Restored, _ = strconv.ParseUint(m.Tags[tagRestored], 10, 64)
	s.Limits, _ = strconv.ParseUint(m.Tags[tagLimits], 10, 64)
	if n := parseNumberTag(m, tagWANJoinPort); n > 0 {
		s.WANAddr = net.JoinHostPort(m.Addr, strconv.Itoa(n))
	}
	return s, true
}

func parseNumberTag(m Member, tag string) int {
	n, err := strconv.Atoi(m.Tags[tag])
	if err != nil || n < 0 {
		return 0
	}
	return n
}

// WANName returns a server's name in the WAN pool.
func WANName(node, datacenter string) string { return node + "." + datacenter }
