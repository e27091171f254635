package compat

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	dto "github.com/prometheus/client_model/go"
	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"
)

// The metrics that published dashboards and templates read, as far as Consul 1.16 exports them: Zabbix's node template,
// Datadog's integration, and the Grafana dashboards for servers and for consul_exporter.
const (
	linuxMetricNames = `process_cpu_seconds_total process_resident_memory_bytes process_virtual_memory_bytes process_open_fds
		process_max_fds`
	agentMetricNames = `go_goroutines go_memstats_alloc_bytes go_gc_duration_seconds consul_version
		consul_runtime_alloc_bytes consul_runtime_sys_bytes consul_runtime_heap_objects consul_runtime_num_goroutines
		consul_runtime_gc_pause_ns consul_runtime_total_gc_pause_ns consul_api_http consul_client_rpc
		consul_client_rpc_failed consul_client_rpc_exceeded consul_acl_ResolveToken consul_dns_domain_query
		consul_dns_ptr_query consul_xds_server_streams consul_members_servers consul_members_clients
		consul_memberlist_degraded_probe consul_memberlist_gossip consul_memberlist_health_score consul_memberlist_msg_alive
		consul_memberlist_msg_dead consul_memberlist_msg_suspect consul_memberlist_probeNode consul_memberlist_pushPullNode
		consul_memberlist_tcp_accept consul_memberlist_tcp_connect consul_memberlist_tcp_sent consul_memberlist_udp_received
		consul_memberlist_udp_sent consul_serf_coordinate_adjustment_ms consul_serf_events consul_serf_member_failed
		consul_serf_member_flap consul_serf_member_join consul_serf_member_left consul_serf_member_update
		consul_serf_msgs_received consul_serf_msgs_sent consul_serf_queue_Event consul_serf_queue_Intent
		consul_serf_queue_Query consul_serf_snapshot_appendLine consul_serf_snapshot_compact`
	leaderMetricNames = `consul_server_isLeader consul_autopilot_healthy consul_autopilot_failure_tolerance consul_raft_apply
		consul_raft_commitTime consul_raft_leader_lastContact consul_raft_leader_dispatchLog consul_raft_state_leader
		consul_raft_state_candidate consul_raft_applied_index consul_raft_last_index consul_raft_rpc_appendEntries
		consul_raft_replication_heartbeat consul_raft_replication_appendEntries_rpc consul_raft_replication_appendEntries_logs
		consul_raft_thread_main_saturation consul_raft_thread_fsm_saturation consul_rpc_request consul_rpc_request_error
		consul_rpc_query consul_rpc_queries_blocking consul_rpc_consistentRead consul_kvs_apply consul_txn_apply
		consul_session_apply consul_catalog_register consul_catalog_deregister consul_acl_token_upsert consul_leader_reconcile
		consul_state_nodes consul_state_services consul_state_service_instances consul_state_connect_instances
		consul_state_kv_entries consul_state_config_entries consul_state_peerings`
	healthMetricNames = `consul_up consul_raft_peers consul_raft_leader consul_serf_lan_members consul_serf_lan_member_status
		consul_catalog_services consul_catalog_service_node_healthy consul_health_node_status`
)

// scrapeWithNames returns the metrics at path once all names are among them.
func scrapeWithNames(t *testing.T, v *testAgent, path, names string) (families map[string]*dto.MetricFamily) {
	t.Helper()
	eventually(t, "all names are at "+path, func() (err error) {
		req := httpCase{request: "GET " + path}
		_, body := req.send(t, v)
		parser := expfmt.NewTextParser(model.LegacyValidation)
		if families, err = parser.TextToMetricFamilies(strings.NewReader(body)); err != nil {
			return err
		}
		for name := range strings.FieldsSeq(names) {
			if families[name] == nil {
				return fmt.Errorf("%s is missing", name)
			}
		}
		return nil
	})
	return families
}

func TestMetricsOfPublishedDashboards(t *testing.T) {
	scrapeWithNames(t, agentsByRole(t)[0], "/metrics", leaderMetricNames)
	if runtime.GOOS == "linux" {
		scrapeWithNames(t, agentsByRole(t)[2], "/metrics", linuxMetricNames)
	}
	forEachRole(t, func(t *testing.T, v *testAgent) {
		if up := scrapeWithNames(t, v, "/v1/ctl/metrics/health", healthMetricNames)["consul_up"]; up.Metric[0].Gauge.GetValue() != 1 {
			t.Errorf("got %v, want 1", up)
		}
		for name, f := range scrapeWithNames(t, v, "/metrics", agentMetricNames) {
			isGossip := strings.HasPrefix(name, "consul_serf_") || strings.HasPrefix(name, "consul_memberlist_")
			for _, m := range f.Metric {
				if isGossip && (len(m.Label) == 0 || m.Label[0].GetName() != "network") {
					t.Errorf("%s has no network label: %v", name, m)
				}
				if name == "consul_api_http" && strings.Contains(m.String(), "v1_agent_leave") {
					t.Errorf("a route that was never called has a series: %v", m)
				}
			}
		}
	})
}
