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

// prometheusType returns the name of the kind in the Prometheus text format.
func (k Kind) prometheusType() string {
	if k == SampleKind {
		return "summary"
	}
	return k.String()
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

// definitions is the table of metrics. The names are Consul's, which dashboards use, or those of the libraries that
// record them. They never change, which a golden file tests. A metric with labels is exported once it has a series.
var definitions = []Definition{
	// The process.
	{Name: "runtime.num_goroutines", Kind: GaugeKind, Help: "Number of goroutines."},
	{Name: "runtime.alloc_bytes", Kind: GaugeKind, Help: "Bytes of live heap objects."},
	{Name: "runtime.sys_bytes", Kind: GaugeKind, Help: "Bytes obtained from the operating system."},
	{Name: "runtime.malloc_count", Kind: GaugeKind, Help: "Heap objects allocated since the start."},
	{Name: "runtime.free_count", Kind: GaugeKind, Help: "Heap objects freed since the start."},
	{Name: "runtime.heap_objects", Kind: GaugeKind, Help: "Number of heap objects."},
	{Name: "runtime.total_gc_pause_ns", Kind: GaugeKind, Help: "Nanoseconds stopped for garbage collection since the start."},
	{Name: "runtime.total_gc_runs", Kind: GaugeKind, Help: "Garbage collections since the start."},
	{Name: "runtime.gc_pause_ns", Kind: SampleKind, Help: "Nanoseconds of each stop for garbage collection."},
	{Name: "version", Kind: GaugeKind, Help: "Always 1; the labels contain the version.", Labels: []string{"version", "pre_release"}},
	{Name: "telemetry.refused", Kind: CounterKind, Help: "Series that were merged or not exported because there are too many."},
	{Name: "server.isLeader", Kind: GaugeKind, Help: "1 on the leader, 0 on other servers."},

	{Name: "agent.tls.cert.expiry", Kind: GaugeKind, Help: "Seconds until the first of the agent's own TLS certificates expires; NaN without one.", Unknown: true},

	// HTTP and RPC.
	{Name: "api.http", Kind: SampleKind, Help: "Time to answer an HTTP request.", Labels: []string{"method", "path"}},
	{Name: "client.rpc", Kind: CounterKind, Help: "Requests this agent sent to a server."},
	{Name: "client.rpc.failed", Kind: CounterKind, Help: "Requests to a server that failed."},
	{Name: "client.rpc.exceeded", Kind: CounterKind, Help: "Requests refused because of this agent's rate limit."},
	{Name: "rpc.request", Kind: CounterKind, Help: "Requests received by this server."},
	{Name: "rpc.request_error", Kind: CounterKind, Help: "Requests this server answered with an error."},
	{Name: "rpc.query", Kind: CounterKind, Help: "Reads received by this server."},
	{Name: "rpc.rate_limit.exceeded", Kind: CounterKind, Help: "Requests above limits.request_limits.", Labels: []string{"limit_type", "mode"}},
	{Name: "rpc.queries_blocking", Kind: GaugeKind, Help: "Blocking queries that are waiting."},
	{Name: "rpc.consistentRead", Kind: SampleKind, Help: "Time to confirm a read index."},
	{Name: "audit.lost", Kind: CounterKind, Help: "Lines that are missing in the audit log because its file was too slow or could not be written."},
	{Name: "rpc.accept_conn", Kind: CounterKind, Help: "Connections this server accepted."},
	{Name: "rpc.raft_handoff", Kind: CounterKind, Help: "Connections handed to Raft."},

	// Resources.
	{Name: "catalog.register", Kind: SampleKind, Help: "Time to apply a registration."},
	{Name: "catalog.deregister", Kind: SampleKind, Help: "Time to apply a deregistration."},
	{Name: "autopilot.apply", Kind: SampleKind, Help: "Time to apply a change of autopilot's settings."},
	{Name: "kvs.apply", Kind: SampleKind, Help: "Time to apply a key/value write."},
	{Name: "kvs.expired", Kind: CounterKind, Help: "Keys with a TTL that this leader has deleted at their end."},
	{Name: "session.apply", Kind: SampleKind, Help: "Time to create or end sessions."},
	{Name: "session_ttl.active", Kind: GaugeKind, Help: "Sessions with a TTL, on the leader; 0 on other servers."},
	{Name: "txn.apply", Kind: SampleKind, Help: "Time to apply a transaction."},
	{Name: "dns.domain_query", Kind: SampleKind, Help: "Time to answer a DNS query for the agent's domain."},
	{Name: "dns.ptr_query", Kind: SampleKind, Help: "Time to answer a reverse DNS query."},
	{Name: "dns.query", Kind: CounterKind, Help: "DNS queries by type.", Labels: []string{"type"}},

	// Membership and size of the cluster.
	{Name: "leader.reconcile", Kind: SampleKind, Help: "Time to reconcile the catalog with all members."},
	{Name: "leader.reapTombstones", Kind: SampleKind, Help: "Time to reap tombstones."},
	{Name: "autopilot.healthy", Kind: GaugeKind, Help: "1 if all servers are healthy, 0 if not; NaN if unknown.", Unknown: true},
	{Name: "autopilot.failure_tolerance", Kind: GaugeKind, Help: "Servers that can fail without losing the quorum; NaN if unknown.", Unknown: true},
	{Name: "snapshot.last_success", Kind: GaugeKind, Help: "Time of the newest scheduled snapshot in seconds since 1970, on the leader; NaN elsewhere.", Unknown: true},
	{Name: "snapshot.last_failure", Kind: GaugeKind, Help: "Time of the last failure to save a scheduled snapshot in seconds since 1970; NaN without one.", Unknown: true},
	{Name: "snapshot.size", Kind: GaugeKind, Help: "Size of the newest scheduled snapshot in bytes, on the leader; NaN elsewhere.", Unknown: true},
	{Name: "snapshot.duration", Kind: GaugeKind, Help: "Seconds that the last scheduled snapshot of this server took; NaN without one.", Unknown: true},
	{Name: "members.servers", Kind: GaugeKind, Help: "Servers marked as alive by gossip.", Labels: []string{"datacenter"}},
	{Name: "members.clients", Kind: GaugeKind, Help: "Clients marked as alive by gossip.", Labels: []string{"datacenter"}},
	{Name: "state.nodes", Kind: GaugeKind, Help: "Nodes in the catalog.", Labels: []string{"datacenter"}},
	{Name: "state.service_instances", Kind: GaugeKind, Help: "Service instances in the catalog.", Labels: []string{"datacenter"}},
	{Name: "state.kv_entries", Kind: GaugeKind, Help: "Keys in the key/value store.", Labels: []string{"datacenter"}},

	// Certificates.
	{Name: "mesh.active-root-ca.expiry", Kind: GaugeKind, Help: "Seconds until the active root certificate expires, on the leader; NaN on other servers.", Unknown: true},
	{Name: "mesh.active-signing-ca.expiry", Kind: GaugeKind, Help: "Seconds until the certificate that signs leaves expires, on the leader; NaN on other servers.", Unknown: true},
	{Name: "mesh.leaf.expiry", Kind: GaugeKind, Help: "Seconds until the first service certificate in this agent's memory expires; NaN if there is none.", Unknown: true},

	// Raft, as github.com/hashicorp/raft names it.
	{Name: "raft.apply", Kind: CounterKind, Help: "Writes passed to Raft on this leader."},
	{Name: "raft.barrier", Kind: CounterKind, Help: "Barriers requested on this leader."},
	{Name: "raft.verify_leader", Kind: CounterKind, Help: "Leadership verifications requested on this leader."},
	{Name: "raft.restore", Kind: CounterKind, Help: "Snapshots restored by an operator."},
	{Name: "raft.commitTime", Kind: SampleKind, Help: "Time from a write's arrival until a quorum has it."},
	{Name: "raft.commitNumLogs", Kind: GaugeKind, Help: "Entries of the last commit."},
	{Name: "raft.applied_index", Kind: GaugeKind, Help: "Index of the last log entry applied here."},
	{Name: "raft.last_index", Kind: GaugeKind, Help: "Index of the last log entry stored here."},
	{Name: "raft.peers", Kind: GaugeKind, Help: "Servers in the Raft configuration, as this leader sees it."},
	{Name: "raft.leader.lastContact", Kind: SampleKind, Help: "Time since a follower last answered this leader."},
	{Name: "raft.leader.dispatchLog", Kind: SampleKind, Help: "Time this leader takes to write its own log."},
	{Name: "raft.leader.dispatchNumLogs", Kind: GaugeKind, Help: "Entries of this leader's last write to its log."},
	{Name: "raft.leader.oldestLogAge", Kind: GaugeKind, Help: "Milliseconds since the oldest log entry kept here was written."},
	{Name: "raft.state.leader", Kind: CounterKind, Help: "Times this server became leader."},
	{Name: "raft.state.candidate", Kind: CounterKind, Help: "Times this server became a candidate."},
	{Name: "raft.state.follower", Kind: CounterKind, Help: "Times this server became follower."},
	{Name: "raft.transition.heartbeat_timeout", Kind: CounterKind, Help: "Times this server missed its leader's heartbeats."},
	{Name: "raft.transition.leader_lease_timeout", Kind: CounterKind, Help: "Times this leader lost contact with the quorum."},
	{Name: "raft.candidate.electSelf", Kind: SampleKind, Help: "Time to request votes."},
	{Name: "raft.candidate.preElectSelf", Kind: SampleKind, Help: "Time to request pre-votes."},
	{Name: "raft.rpc.appendEntries", Kind: SampleKind, Help: "Time a follower takes to process a leader's entries."},
	{Name: "raft.rpc.appendEntries.storeLogs", Kind: SampleKind, Help: "Time a follower takes to write entries to its log."},
	{Name: "raft.rpc.appendEntries.processLogs", Kind: SampleKind, Help: "Time a follower takes to pass on committed entries."},
	{Name: "raft.rpc.processHeartbeat", Kind: SampleKind, Help: "Time to answer a heartbeat."},
	{Name: "raft.rpc.requestVote", Kind: SampleKind, Help: "Time to answer a request for a vote."},
	{Name: "raft.rpc.requestPreVote", Kind: SampleKind, Help: "Time to answer a request for a pre-vote."},
	{Name: "raft.rpc.installSnapshot", Kind: SampleKind, Help: "Time to install a leader's snapshot."},
	{Name: "raft.replication.appendEntries.rpc", Kind: SampleKind, Help: "Time a follower takes to answer this leader.", Labels: []string{"peer_id"}},
	{Name: "raft.replication.appendEntries.logs", Kind: CounterKind, Help: "Entries sent to a follower.", Labels: []string{"peer_id"}},
	{Name: "raft.replication.heartbeat", Kind: SampleKind, Help: "Time a follower takes to answer a heartbeat.", Labels: []string{"peer_id"}},
	{Name: "raft.replication.installSnapshot", Kind: SampleKind, Help: "Time a follower takes for a snapshot.", Labels: []string{"peer_id"}},
	{Name: "raft.fsm.apply", Kind: SampleKind, Help: "Time to apply one entry."},
	{Name: "raft.fsm.applyBatch", Kind: SampleKind, Help: "Time to apply a batch of entries."},
	{Name: "raft.fsm.applyBatchNum", Kind: SampleKind, Help: "Entries of a batch that was applied."},
	{Name: "raft.fsm.enqueue", Kind: SampleKind, Help: "Time to queue a batch for application."},
	{Name: "raft.fsm.store_config", Kind: SampleKind, Help: "Time to record a change of the Raft configuration."},
	{Name: "raft.fsm.snapshot", Kind: SampleKind, Help: "Time to copy the state for a snapshot."},
	{Name: "raft.fsm.restore", Kind: SampleKind, Help: "Time to restore the state from a snapshot."},
	{Name: "raft.fsm.lastRestoreDuration", Kind: GaugeKind, Help: "Milliseconds the last restore from a snapshot took."},
	{Name: "raft.snapshot.create", Kind: SampleKind, Help: "Time to create a snapshot file."},
	{Name: "raft.snapshot.persist", Kind: SampleKind, Help: "Time to write the state into a snapshot file."},
	{Name: "raft.snapshot.takeSnapshot", Kind: SampleKind, Help: "Time of a whole snapshot."},
	{Name: "raft.compactLogs", Kind: SampleKind, Help: "Time to delete log entries that a snapshot contains."},
	{Name: "raft.restoreUserSnapshot", Kind: SampleKind, Help: "Time to restore an operator's snapshot."},
	{Name: "raft.thread.main.saturation", Kind: SampleKind, Help: "Share of time, 0 to 1, that Raft's main loop is busy."},
	{Name: "raft.thread.fsm.saturation", Kind: SampleKind, Help: "Share of time, 0 to 1, that Raft's apply loop is busy."},

	// Gossip, as serf and memberlist name it; with labels if the pool sets any.
	{Name: "serf.member.join", Kind: CounterKind, Help: "Members that joined."},
	{Name: "serf.member.left", Kind: CounterKind, Help: "Members that left."},
	{Name: "serf.member.failed", Kind: CounterKind, Help: "Members that failed."},
	{Name: "serf.member.update", Kind: CounterKind, Help: "Members that changed their tags."},
	{Name: "serf.member.flap", Kind: CounterKind, Help: "Members that failed and returned within a minute."},
	{Name: "serf.events", Kind: CounterKind, Help: "User events received."},
	{Name: "serf.queries", Kind: CounterKind, Help: "Serf queries received."},
	{Name: "serf.msgs.received", Kind: SampleKind, Help: "Bytes of each Serf message received."},
	{Name: "serf.msgs.sent", Kind: SampleKind, Help: "Bytes of each Serf message sent."},
	{Name: "serf.queue.Intent", Kind: SampleKind, Help: "Join and leave messages waiting to be sent."},
	{Name: "serf.queue.Event", Kind: SampleKind, Help: "User events waiting to be sent."},
	{Name: "serf.queue.Query", Kind: SampleKind, Help: "Serf queries waiting to be sent."},
	{Name: "serf.coordinate.adjustment-ms", Kind: SampleKind, Help: "Milliseconds by which a probe moved this node's coordinate."},
	{Name: "serf.coordinate.rejected", Kind: CounterKind, Help: "Coordinates that were refused."},
	{Name: "serf.snapshot.appendLine", Kind: SampleKind, Help: "Time to write a member to Serf's snapshot file."},
	{Name: "serf.snapshot.compact", Kind: SampleKind, Help: "Time to compact Serf's snapshot file."},
	{Name: "memberlist.gossip", Kind: SampleKind, Help: "Time of a round of gossip."},
	{Name: "memberlist.probeNode", Kind: SampleKind, Help: "Time to probe a member."},
	{Name: "memberlist.pushPullNode", Kind: SampleKind, Help: "Time to exchange the whole state with a member."},
	{Name: "memberlist.udp.sent", Kind: CounterKind, Help: "Bytes sent by UDP."},
	{Name: "memberlist.udp.received", Kind: CounterKind, Help: "Bytes received by UDP."},
	{Name: "memberlist.tcp.accept", Kind: CounterKind, Help: "Gossip connections accepted."},
	{Name: "memberlist.tcp.connect", Kind: CounterKind, Help: "Gossip connections opened."},
	{Name: "memberlist.tcp.sent", Kind: CounterKind, Help: "Bytes sent by TCP."},
	{Name: "memberlist.msg.alive", Kind: CounterKind, Help: "Messages that a member is alive."},
	{Name: "memberlist.msg.suspect", Kind: CounterKind, Help: "Messages that a member is suspected to have failed."},
	{Name: "memberlist.msg.dead", Kind: CounterKind, Help: "Messages that a member has failed."},
	{Name: "memberlist.degraded.probe", Kind: CounterKind, Help: "Probes with a longer timeout because this node itself is slow."},
	{Name: "memberlist.degraded.timeout", Kind: CounterKind, Help: "Suspicions with a longer timeout because few members confirmed them."},
	{Name: "memberlist.health.score", Kind: GaugeKind, Help: "This node's estimate of its own slowness; 0 is healthy."},
	{Name: "memberlist.queue.broadcasts", Kind: SampleKind, Help: "Gossip messages waiting to be sent."},
	{Name: "memberlist.size.local", Kind: GaugeKind, Help: "Bytes of this node's state in a full exchange."},
	{Name: "memberlist.size.remote", Kind: SampleKind, Help: "Bytes of a member's state in a full exchange."},
	{Name: "memberlist.node.instances", Kind: GaugeKind, Help: "Members by state.", Labels: []string{"node_state"}},
}
