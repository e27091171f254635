package metrics

import (
	"slices"
	"strings"
)

// A Kind is the type of a metric.
type Kind uint8

// Metric kinds.
const (
	CounterKind Kind = iota // never decreases
	GaugeKind               // a current value
	SampleKind              // a summary of many observations
)

// String returns the kind's name.
func (k Kind) String() string {
	switch k {
	case CounterKind:
		return "counter"
	case GaugeKind:
		return "gauge"
	default:
		return "sample"
	}
}

// A Definition describes a metric of the table.
type Definition struct {
	Name    string // dotted, without the prefix
	Kind    Kind
	Help    string   // one sentence; samples are in milliseconds unless it names another unit
	Labels  []string // names of the labels; without labels there is one series, which exists from the start
	Unknown bool     // a gauge that is NaN until it is set, because zero would be a wrong value
}

// Definitions returns the table of metrics, sorted by name. The caller owns the slice.
func Definitions() []Definition {
	out := slices.Clone(definitions)
	slices.SortFunc(out, func(a, b Definition) int { return strings.Compare(a.Name, b.Name) })
	return out
}

// findDefinition returns the definition of a name.
func findDefinition(name string) (Definition, bool) {
	i := slices.IndexFunc(definitions, func(d Definition) bool { return d.Name == name })
	if i < 0 {
		return Definition{}, false
	}
	return definitions[i], true
}

// networkLabel tells the gossip pools apart; its value is "lan" or "wan".
var networkLabel = []string{"network"}

// definitions is the table of metrics. The names are Consul's, which dashboards use, or those of the libraries that
// record them. They never change, which a golden file tests. A metric with labels is exported once it has a series.
var definitions = []Definition{
	// The process.
	{Name: "runtime.num_goroutines", Kind: GaugeKind, Help: "Number of goroutines."},
	{Name: "runtime.alloc_bytes", Kind: GaugeKind, Help: "Bytes allocated to live heap objects."},
	{Name: "runtime.sys_bytes", Kind: GaugeKind, Help: "Bytes of memory obtained from the operating system."},
	{Name: "runtime.malloc_count", Kind: GaugeKind, Help: "Total number of heap objects allocated since startup."},
	{Name: "runtime.free_count", Kind: GaugeKind, Help: "Total number of heap objects freed since startup."},
	{Name: "runtime.heap_objects", Kind: GaugeKind, Help: "Number of heap objects."},
	{Name: "runtime.total_gc_pause_ns", Kind: GaugeKind, Help: "Total GC pause time since startup, in nanoseconds."},
	{Name: "runtime.total_gc_runs", Kind: GaugeKind, Help: "Number of GC cycles since startup."},
	{Name: "runtime.gc_pause_ns", Kind: SampleKind, Help: "Duration of each GC pause, in nanoseconds."},
	{Name: "version", Kind: GaugeKind, Help: "Version information, exposed as labels. The value is always 1.", Labels: []string{"version", "pre_release"}},
	{Name: "telemetry.refused", Kind: CounterKind, Help: "Number of series merged or dropped because the cardinality limit was reached."},
	{Name: "server.isLeader", Kind: GaugeKind, Help: "Whether this server is the leader (1) or not (0)."},

	{Name: "agent.tls.cert.expiry", Kind: GaugeKind, Help: "Seconds until the earliest expiry among the agent's TLS " +
		"certificates. NaN if it has no certificate.", Unknown: true},
	{Name: "agent.tls.auto_encrypt", Kind: GaugeKind,
		Help: "Whether auto_encrypt renews this agent's certificate (1) or not (0)."},

	// The file system that holds data_dir.
	{Name: "agent.disk.free_bytes", Kind: GaugeKind, Unknown: true,
		Help: "Bytes available on the data_dir file system. NaN if unknown."},
	{Name: "agent.disk.used_bytes", Kind: GaugeKind, Unknown: true,
		Help: "Bytes used on the data_dir file system. NaN if unknown."},
	{Name: "agent.disk.free_inodes", Kind: GaugeKind, Unknown: true,
		Help: "Inodes available on the data_dir file system. NaN if unknown."},
	{Name: "agent.disk.used_inodes", Kind: GaugeKind, Unknown: true,
		Help: "Inodes used on the data_dir file system. NaN if unknown."},

	// HTTP and RPC.
	{Name: "api.http", Kind: SampleKind, Help: "Time taken to serve an HTTP request.", Labels: []string{"method", "path"}},
	{Name: "client.rpc", Kind: CounterKind, Help: "Number of RPC requests this agent sent to servers."},
	{Name: "client.rpc.failed", Kind: CounterKind, Help: "Number of RPC requests to servers that failed."},
	{Name: "client.rpc.exceeded", Kind: CounterKind, Help: "Number of RPC requests rejected by this agent's rate limit."},
	{Name: "rpc.request", Kind: CounterKind, Help: "Number of RPC requests received by this server."},
	{Name: "rpc.request_error", Kind: CounterKind, Help: "Number of RPC requests for which this server returned an error."},
	{Name: "rpc.query", Kind: CounterKind, Help: "Number of read requests received by this server."},
	{Name: "rpc.rate_limit.exceeded", Kind: CounterKind, Help: "Number of requests that exceeded limits.request_limits.", Labels: []string{"limit_type", "mode"}},
	{Name: "rpc.queries_blocking", Kind: GaugeKind, Help: "Number of blocking queries currently waiting."},
	{Name: "rpc.consistentRead", Kind: SampleKind, Help: "Time taken to confirm the read index for a consistent read."},
	{Name: "audit.lost", Kind: CounterKind, Help: "Number of audit log lines dropped because writing to the file was too slow or failed."},
	{Name: "rpc.accept_conn", Kind: CounterKind, Help: "Number of RPC connections accepted by this server."},
	{Name: "rpc.raft_handoff", Kind: CounterKind, Help: "Number of connections handed off to Raft."},

	// Resources.
	{Name: "catalog.register", Kind: SampleKind, Help: "Time taken to apply a catalog registration."},
	{Name: "catalog.deregister", Kind: SampleKind, Help: "Time taken to apply a catalog deregistration."},
	{Name: "autopilot.apply", Kind: SampleKind, Help: "Time taken to apply an autopilot configuration change."},
	{Name: "kvs.apply", Kind: SampleKind, Help: "Time taken to apply a KV write."},
	{Name: "kvs.expired", Kind: CounterKind, Help: "Number of KV keys this leader deleted because their TTL expired."},
	{Name: "session.apply", Kind: SampleKind, Help: "Time taken to create or destroy sessions."},
	{Name: "session_ttl.active", Kind: GaugeKind, Help: "Number of active sessions with a TTL. Always 0 on followers."},
	{Name: "txn.apply", Kind: SampleKind, Help: "Time taken to apply a transaction."},
	{Name: "acl.ResolveToken", Kind: SampleKind, Help: "Time taken to resolve an ACL token."},
	{Name: "acl.token.upsert", Kind: SampleKind, Help: "Time taken to create or update an ACL token, except with check-and-set."},
	{Name: "acl.token.delete", Kind: SampleKind, Help: "Time taken to delete ACL tokens."},
	{Name: "xds.server.streams", Kind: GaugeKind, Help: "Number of open xDS streams."},
	{Name: "dns.domain_query", Kind: SampleKind, Help: "Time taken to answer a DNS query for the agent's domain."},
	{Name: "dns.ptr_query", Kind: SampleKind, Help: "Time taken to answer a reverse DNS query."},
	{Name: "dns.query", Kind: CounterKind, Help: "Number of DNS queries, by record type.", Labels: []string{"type"}},

	// Membership and size of the cluster.
	{Name: "leader.reconcile", Kind: SampleKind, Help: "Time taken to reconcile the catalog with gossip membership."},
	{Name: "leader.reapTombstones", Kind: SampleKind, Help: "Time taken to reap tombstones."},
	{Name: "autopilot.healthy", Kind: GaugeKind, Help: "Whether all servers are healthy (1) or not (0). NaN if unknown.", Unknown: true},
	{Name: "autopilot.failure_tolerance", Kind: GaugeKind, Help: "Number of servers that can fail without losing quorum. NaN if unknown.", Unknown: true},
	{Name: "autopilot.expected_voters", Kind: GaugeKind, Unknown: true,
		Help: "Number of voters the datacenter should have. NaN except on the leader."},
	{Name: "server.has_leader", Kind: GaugeKind, Unknown: true,
		Help: "Whether this server knows a leader (1) or not (0). NaN on client agents."},
	{Name: "leader.replication.failing", Kind: GaugeKind, Labels: []string{"resource"},
		Help: "Whether the last attempt to replicate from the primary datacenter failed (1) or not (0)."},
	{Name: "snapshot.interval", Kind: GaugeKind, Unknown: true,
		Help: "Seconds between scheduled snapshots. NaN if this agent has no schedule."},
	{Name: "snapshot.last_success", Kind: GaugeKind, Help: "Unix timestamp of the latest scheduled snapshot. NaN except on the leader.", Unknown: true},
	{Name: "snapshot.last_failure", Kind: GaugeKind, Help: "Unix timestamp of the last failed scheduled snapshot. NaN if none has failed.", Unknown: true},
	{Name: "snapshot.size", Kind: GaugeKind, Help: "Size of the latest scheduled snapshot, in bytes. NaN except on the leader.", Unknown: true},
	{Name: "snapshot.duration", Kind: GaugeKind, Help: "Duration of this server's last scheduled snapshot, in seconds. NaN if " +
		"it has not taken one.", Unknown: true},
	{Name: "members.servers", Kind: GaugeKind, Help: "Number of servers that gossip reports as alive.", Labels: []string{"datacenter"}},
	{Name: "members.clients", Kind: GaugeKind, Help: "Number of client agents that gossip reports as alive.", Labels: []string{"datacenter"}},
	{Name: "state.nodes", Kind: GaugeKind, Help: "Number of nodes in the catalog.", Labels: []string{"datacenter"}},
	{Name: "state.service_instances", Kind: GaugeKind, Help: "Number of service instances in the catalog.", Labels: []string{"datacenter"}},
	{Name: "state.services", Kind: GaugeKind, Help: "Number of distinct service names in the catalog.", Labels: []string{"datacenter"}},
	{Name: "state.connect_instances", Kind: GaugeKind, Help: "Number of proxies, gateways and mesh-native instances, by kind.", Labels: []string{"datacenter", "kind"}},
	{Name: "state.config_entries", Kind: GaugeKind, Help: "Number of config entries, by kind.", Labels: []string{"datacenter", "kind"}},
	{Name: "state.peerings", Kind: GaugeKind, Help: "Number of cluster peerings.", Labels: []string{"datacenter"}},
	{Name: "state.kv_entries", Kind: GaugeKind, Help: "Number of keys in the KV store.", Labels: []string{"datacenter"}},

	// Certificates.
	{Name: "mesh.active-root-ca.expiry", Kind: GaugeKind, Help: "Seconds until the active root certificate expires. NaN except on the leader.", Unknown: true},
	{Name: "mesh.active-signing-ca.expiry", Kind: GaugeKind, Help: "Seconds until the CA certificate that signs leaf " +
		"certificates expires. NaN except on the leader.", Unknown: true},
	{Name: "mesh.leaf.expiry", Kind: GaugeKind, Help: "Seconds until the earliest expiry among this agent's cached leaf " +
		"certificates. NaN if none are cached.", Unknown: true},

	// Raft, as github.com/hashicorp/raft names it.
	{Name: "raft.apply", Kind: CounterKind, Help: "Number of writes submitted to Raft on this leader."},
	{Name: "raft.barrier", Kind: CounterKind, Help: "Number of Raft barriers issued on this leader."},
	{Name: "raft.verify_leader", Kind: CounterKind, Help: "Number of times this leader verified its leadership."},
	{Name: "raft.restore", Kind: CounterKind, Help: "Number of snapshot restores started by an operator."},
	{Name: "raft.commitTime", Kind: SampleKind, Help: "Time taken to commit a write to a quorum of servers."},
	{Name: "raft.commitNumLogs", Kind: GaugeKind, Help: "Number of log entries in the last commit.", Unknown: true},
	{Name: "raft.applied_index", Kind: GaugeKind, Help: "Index of the last Raft log entry applied on this server.", Unknown: true},
	{Name: "raft.last_index", Kind: GaugeKind, Help: "Index of the last Raft log entry stored on this server.", Unknown: true},
	{Name: "raft.peers", Kind: GaugeKind, Help: "Number of servers in the Raft configuration, as seen by this server.", Unknown: true},
	{Name: "raft.leader.lastContact", Kind: SampleKind, Help: "Time since this leader last heard from a follower."},
	{Name: "raft.leader.dispatchLog", Kind: SampleKind, Help: "Time taken by the leader to write entries to its own log."},
	{Name: "raft.leader.dispatchNumLogs", Kind: GaugeKind, Help: "Number of entries in the leader's last log write.", Unknown: true},
	{Name: "raft.leader.oldestLogAge", Kind: GaugeKind, Help: "Age of the oldest Raft log entry on this leader, in milliseconds.", Unknown: true},
	{Name: "raft.state.leader", Kind: CounterKind, Help: "Number of times this server became the leader."},
	{Name: "raft.state.candidate", Kind: CounterKind, Help: "Number of times this server became a candidate."},
	{Name: "raft.state.follower", Kind: CounterKind, Help: "Number of times this server became a follower."},
	{Name: "raft.transition.heartbeat_timeout", Kind: CounterKind, Help: "Number of times this server timed out waiting for a " +
		"heartbeat from the leader."},
	{Name: "raft.transition.leader_lease_timeout", Kind: CounterKind, Help: "Number of times this server, as leader, lost contact with a quorum."},
	{Name: "raft.candidate.electSelf", Kind: SampleKind, Help: "Time taken to request votes in an election."},
	{Name: "raft.candidate.preElectSelf", Kind: SampleKind, Help: "Time taken to request pre-votes before an election."},
	{Name: "raft.rpc.appendEntries", Kind: SampleKind, Help: "Time taken by a follower to process entries from the leader."},
	{Name: "raft.rpc.appendEntries.storeLogs", Kind: SampleKind, Help: "Time taken by a follower to write entries to its log."},
	{Name: "raft.rpc.appendEntries.processLogs", Kind: SampleKind, Help: "Time taken by a follower to hand committed entries to the state machine."},
	{Name: "raft.rpc.processHeartbeat", Kind: SampleKind, Help: "Time taken to process a heartbeat."},
	{Name: "raft.rpc.requestVote", Kind: SampleKind, Help: "Time taken to process a vote request."},
	{Name: "raft.rpc.requestPreVote", Kind: SampleKind, Help: "Time taken to process a pre-vote request."},
	{Name: "raft.rpc.installSnapshot", Kind: SampleKind, Help: "Time taken to install a snapshot from the leader."},
	{Name: "raft.replication.appendEntries.rpc", Kind: SampleKind, Help: "Time taken by a follower to acknowledge entries from this leader.", Labels: []string{"peer_id"}},
	{Name: "raft.replication.appendEntries.logs", Kind: CounterKind, Help: "Number of log entries replicated to a follower.", Labels: []string{"peer_id"}},
	{Name: "raft.replication.heartbeat", Kind: SampleKind, Help: "Time taken by a follower to respond to a heartbeat.", Labels: []string{"peer_id"}},
	{Name: "raft.replication.installSnapshot", Kind: SampleKind, Help: "Time taken to install a snapshot on a follower.", Labels: []string{"peer_id"}},
	{Name: "raft.fsm.applyBatch", Kind: SampleKind, Help: "Time taken to apply a batch of log entries."},
	{Name: "raft.fsm.applyBatchNum", Kind: SampleKind, Help: "Number of log entries in each applied batch."},
	{Name: "raft.fsm.enqueue", Kind: SampleKind, Help: "Time taken to enqueue a batch of log entries for the state machine."},
	{Name: "raft.fsm.snapshot", Kind: SampleKind, Help: "Time taken to capture the state for a snapshot."},
	{Name: "raft.fsm.restore", Kind: SampleKind, Help: "Time taken to restore the state from a snapshot."},
	{Name: "raft.fsm.lastRestoreDuration", Kind: GaugeKind, Help: "Duration of the last snapshot restore, in milliseconds.", Unknown: true},
	{Name: "raft.snapshot.create", Kind: SampleKind, Help: "Time taken to create a snapshot file."},
	{Name: "raft.snapshot.persist", Kind: SampleKind, Help: "Time taken to write the state to a snapshot file."},
	{Name: "raft.snapshot.takeSnapshot", Kind: SampleKind, Help: "Total time spent taking a snapshot."},
	{Name: "raft.compactLogs", Kind: SampleKind, Help: "Time taken to delete log entries covered by a snapshot."},
	{Name: "raft.restoreUserSnapshot", Kind: SampleKind, Help: "Time taken to restore a snapshot supplied by an operator."},
	{Name: "raft.thread.main.saturation", Kind: SampleKind, Help: "Fraction of time (0 to 1) that the Raft main loop is busy."},
	{Name: "raft.thread.fsm.saturation", Kind: SampleKind, Help: "Fraction of time (0 to 1) that the Raft apply loop is busy."},

	// Gossip, as serf and memberlist name it.
	{Name: "serf.member.join", Kind: CounterKind, Help: "Number of members that joined.", Labels: networkLabel},
	{Name: "serf.member.left", Kind: CounterKind, Help: "Number of members that left.", Labels: networkLabel},
	{Name: "serf.member.failed", Kind: CounterKind, Help: "Number of members that failed.", Labels: networkLabel},
	{Name: "serf.member.update", Kind: CounterKind, Help: "Number of member tag updates.", Labels: networkLabel},
	{Name: "serf.member.flap", Kind: CounterKind, Help: "Number of members that failed and recovered within a minute.", Labels: networkLabel},
	{Name: "serf.events", Kind: CounterKind, Help: "Number of user events received.", Labels: networkLabel},
	{Name: "serf.queries", Kind: CounterKind, Help: "Number of Serf queries received.", Labels: networkLabel},
	{Name: "serf.msgs.received", Kind: SampleKind, Help: "Size of each Serf message received, in bytes.", Labels: networkLabel},
	{Name: "serf.msgs.sent", Kind: SampleKind, Help: "Size of each Serf message sent, in bytes.", Labels: networkLabel},
	{Name: "serf.queue.Intent", Kind: SampleKind, Help: "Number of queued join and leave messages.", Labels: networkLabel},
	{Name: "serf.queue.Event", Kind: SampleKind, Help: "Number of queued user events.", Labels: networkLabel},
	{Name: "serf.queue.Query", Kind: SampleKind, Help: "Number of queued Serf queries.", Labels: networkLabel},
	{Name: "serf.coordinate.adjustment-ms", Kind: SampleKind, Help: "Adjustment made to this node's network coordinate after a " +
		"probe, in milliseconds.", Labels: networkLabel},
	{Name: "serf.coordinate.rejected", Kind: CounterKind, Help: "Number of network coordinates rejected.", Labels: networkLabel},
	{Name: "serf.snapshot.appendLine", Kind: SampleKind, Help: "Time taken to append a member to the Serf snapshot file.", Labels: networkLabel},
	{Name: "serf.snapshot.compact", Kind: SampleKind, Help: "Time taken to compact the Serf snapshot file.", Labels: networkLabel},
	{Name: "memberlist.gossip", Kind: SampleKind, Help: "Time taken by one gossip round.", Labels: networkLabel},
	{Name: "memberlist.probeNode", Kind: SampleKind, Help: "Time taken to probe a member.", Labels: networkLabel},
	{Name: "memberlist.pushPullNode", Kind: SampleKind, Help: "Time taken by a full state sync with a member.", Labels: networkLabel},
	{Name: "memberlist.udp.sent", Kind: CounterKind, Help: "Bytes of gossip sent over UDP.", Labels: networkLabel},
	{Name: "memberlist.udp.received", Kind: CounterKind, Help: "Bytes of gossip received over UDP.", Labels: networkLabel},
	{Name: "memberlist.tcp.accept", Kind: CounterKind, Help: "Number of gossip TCP connections accepted.", Labels: networkLabel},
	{Name: "memberlist.tcp.connect", Kind: CounterKind, Help: "Number of gossip TCP connections opened.", Labels: networkLabel},
	{Name: "memberlist.tcp.sent", Kind: CounterKind, Help: "Bytes of gossip sent over TCP.", Labels: networkLabel},
	{Name: "memberlist.msg.alive", Kind: CounterKind, Help: "Number of messages reporting a member as alive.", Labels: networkLabel},
	{Name: "memberlist.msg.suspect", Kind: CounterKind, Help: "Number of messages reporting a member as suspect.", Labels: networkLabel},
	{Name: "memberlist.msg.dead", Kind: CounterKind, Help: "Number of messages reporting a member as failed.", Labels: networkLabel},
	{Name: "memberlist.degraded.probe", Kind: CounterKind, Help: "Number of probes whose timeout was extended because this node is degraded.", Labels: networkLabel},
	{Name: "memberlist.degraded.timeout", Kind: CounterKind, Help: "Number of times a suspect member's timeout was extended " +
		"because too few members confirmed the failure.", Labels: networkLabel},
	{Name: "memberlist.health.score", Kind: GaugeKind, Help: "This node's assessment of its own health. 0 is healthy; higher is worse.", Labels: networkLabel},
	{Name: "memberlist.queue.broadcasts", Kind: SampleKind, Help: "Number of queued gossip messages.", Labels: networkLabel},
	{Name: "memberlist.size.local", Kind: GaugeKind, Help: "Size of this node's state in a full state sync, in bytes.", Labels: networkLabel, Unknown: true},
	{Name: "memberlist.size.remote", Kind: SampleKind, Help: "Size of a remote member's state in a full state sync, in bytes.", Labels: networkLabel},
	{Name: "memberlist.node.instances", Kind: GaugeKind, Help: "Number of members, by state.", Labels: []string{"network", "node_state"}},
}
