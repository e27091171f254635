# Unit tests for alerts.yml: promtool test rules alerts_test.yml
# Each series has one sample per minute. The tests query ALERTS, so they also fail if an unexpected alert fires.
rule_files: [alerts.yml]
evaluation_interval: 1m

tests:
  - name: one server without backups, replication or TLS
    interval: 1m
    input_series:
      - {series: 'up{job="ctl",datacenter="a",instance="1"}', values: 1x20}
      - {series: 'consul_server_has_leader{job="ctl",datacenter="a",instance="1"}', values: 1x20}
      - {series: 'consul_autopilot_failure_tolerance{job="ctl",datacenter="a",instance="1"}', values: 0x20}
      - {series: 'consul_autopilot_expected_voters{job="ctl",datacenter="a",instance="1"}', values: 1x20}
      - {series: 'consul_snapshot_interval{job="ctl",datacenter="a",instance="1"}', values: NaN NaN NaN NaN NaN NaN NaN}
      - {series: 'consul_agent_tls_cert_expiry{job="ctl",datacenter="a",instance="1"}', values: NaN NaN NaN NaN NaN NaN NaN}
      - {series: 'consul_agent_disk_free_inodes{job="ctl",datacenter="a",instance="1"}', values: NaN NaN NaN NaN NaN NaN NaN}
      - {series: 'consul_agent_disk_used_inodes{job="ctl",datacenter="a",instance="1"}', values: NaN NaN NaN NaN NaN NaN NaN}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 6m}

  - name: no targets
    interval: 1m
    input_series:
      - {series: 'up{job="other"}', values: 0x20}
    promql_expr_test:
      - expr: &firing count by (alertname, datacenter, node, service_name, prefix) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="CtlNoTargets"}', value: 1}

  - name: a has no quorum, b has no running server, c reaches only a follower, d runs an older version
    interval: 1m
    input_series:
      - {series: 'up{job="ctl",datacenter="a",node="s1"}', values: 1x20}
      - {series: 'consul_server_has_leader{job="ctl",datacenter="a",node="s1"}', values: 1 1 0x18}
      - {series: 'up{job="ctl",datacenter="b",node="s1"}', values: 1 1 0x18}
      - {series: 'consul_server_has_leader{job="ctl",datacenter="b",node="s1"}', values: 1 1 stale}
      - {series: 'up{job="ctl-health",datacenter="b"}', values: 1 1 0x18}
      - {series: 'up{job="ctl",datacenter="c",node="s1"}', values: 0x20}
      - {series: 'up{job="ctl",datacenter="c",node="s2"}', values: 1x20}
      - {series: 'consul_server_has_leader{job="ctl",datacenter="c",node="s2"}', values: 1x20}
      - {series: 'up{job="ctl",datacenter="d",node="s1"}', values: 1x20}
      - {series: 'consul_server_isLeader{job="ctl",datacenter="d",node="s1"}', values: 1x20}
    promql_expr_test:
      - expr: *firing
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="CtlNoLeader",datacenter="a"}', value: 1}
          - {labels: '{alertname="CtlNoLeader",datacenter="b"}', value: 1}
          - {labels: '{alertname="CtlAgentDown",datacenter="b",node="s1"}', value: 1}
          - {labels: '{alertname="CtlServiceHealthUnknown",datacenter="b"}', value: 1}
          - {labels: '{alertname="CtlAgentDown",datacenter="c",node="s1"}', value: 1}
    alert_rule_test:
      - {alertname: CtlNoLeader, eval_time: 2m} # an election is not an outage

  - name: faults outlast a leader change, during which no server reports them
    interval: 1m
    input_series:
      - {series: 'up{job="ctl",datacenter="a",instance="1"}', values: 1x20}
      - {series: 'consul_server_has_leader{job="ctl",datacenter="a",instance="1"}', values: 1x20}
      - {series: 'consul_autopilot_failure_tolerance{job="ctl",datacenter="a",instance="1"}', values: 0x3 NaN NaN}
      - {series: 'consul_autopilot_expected_voters{job="ctl",datacenter="a",instance="1"}', values: 3x3 NaN NaN}
      - {series: 'consul_autopilot_failure_tolerance{job="ctl",datacenter="a",instance="2"}', values: _x5 0 1x10}
      - {series: 'consul_autopilot_expected_voters{job="ctl",datacenter="a",instance="2"}', values: _x5 3x11}
      - {series: 'consul_leader_replication_failing{job="ctl",datacenter="a",instance="1"}', values: 1x3 NaN NaN}
      - {series: 'consul_leader_replication_failing{job="ctl",datacenter="a",instance="2"}', values: _x5 1 0x10}
      - {series: 'consul_kv_mirror_failing{job="ctl",datacenter="a",instance="1",prefix="x/"}', values: 1x3 NaN NaN}
      - {series: 'consul_kv_mirror_lag{job="ctl",datacenter="a",instance="1",prefix="y/"}', values: 90x3 NaN NaN}
      - {series: 'consul_kv_mirror_lag{job="ctl",datacenter="a",instance="1",prefix="z/"}', values: 2x3 NaN NaN}
    promql_expr_test:
      - expr: *firing
        eval_time: 4m
        exp_samples: &faults
          - {labels: '{alertname="CtlNoFailureTolerance",datacenter="a"}', value: 1}
          - {labels: '{alertname="CtlReplicationStalled",datacenter="a"}', value: 1}
          - {labels: '{alertname="CtlKVMirrorStalled",datacenter="a",prefix="x/"}', value: 1}
          - {labels: '{alertname="CtlKVMirrorStalled",datacenter="a",prefix="y/"}', value: 1}
      - {expr: *firing, eval_time: 5m, exp_samples: *faults}
      - {expr: ALERTS, eval_time: 9m}

  - name: backups succeed in a, stopped in b, never succeeded in c, and are not scheduled on the leader in d
    interval: 1m
    input_series:
      - {series: 'consul_snapshot_interval{job="ctl",datacenter="a",instance="1"}', values: 300x30}
      - {series: 'consul_snapshot_last_success{job="ctl",datacenter="a",instance="1"}', values: 0+60x15 NaN}
      - {series: 'consul_snapshot_last_success{job="ctl",datacenter="a",instance="2"}', values: _x19 1140}
      - {series: 'consul_snapshot_interval{job="ctl",datacenter="b",instance="1"}', values: 300x30}
      - {series: 'consul_snapshot_last_success{job="ctl",datacenter="b",instance="1"}', values: 60x30}
      - {series: 'consul_snapshot_interval{job="ctl",datacenter="c",instance="1"}', values: 86400x30}
      - {series: 'consul_snapshot_last_success{job="ctl",datacenter="c",instance="1"}', values: NaN NaN NaN}
      - {series: 'consul_snapshot_interval{job="ctl",datacenter="d",instance="1"}', values: 300x30}
      - {series: 'consul_snapshot_interval{job="ctl",datacenter="d",instance="2"}', values: _x18 NaN NaN NaN}
    promql_expr_test:
      - expr: count by (datacenter) (ALERTS{alertname="CtlBackupTooOld",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{datacenter="b"}', value: 1}
          - {labels: '{datacenter="c"}', value: 1}
          - {labels: '{datacenter="d"}', value: 1}
      - {expr: 'ALERTS{datacenter="a"}', eval_time: 18m}

  - name: disks and certificates, also after the fault has stopped the scrapes
    interval: 1m
    input_series:
      - {series: 'up{job="ctl",datacenter="a",node="stopped"}', values: 1 0x30}
      - {series: 'consul_agent_disk_free_bytes{job="ctl",datacenter="a",node="stopped"}', values: 1 stale}
      - {series: 'consul_agent_disk_used_bytes{job="ctl",datacenter="a",node="stopped"}', values: 99 stale}
      - {series: 'consul_agent_tls_cert_expiry{job="ctl",datacenter="a",node="stopped"}', values: 30 stale}
      - {series: 'up{job="ctl",datacenter="a",node="removed"}', values: 1 stale}
      - {series: 'consul_agent_disk_free_bytes{job="ctl",datacenter="a",node="removed"}', values: 1 stale}
      - {series: 'consul_agent_disk_used_bytes{job="ctl",datacenter="a",node="removed"}', values: 99 stale}
      - {series: 'consul_agent_tls_cert_expiry{job="ctl",datacenter="a",node="removed"}', values: 30 stale}
      - {series: 'up{job="ctl",datacenter="a",node="fixed"}', values: 1x30}
      - {series: 'consul_agent_disk_free_bytes{job="ctl",datacenter="a",node="fixed"}', values: 1x5 50x25}
      - {series: 'consul_agent_disk_used_bytes{job="ctl",datacenter="a",node="fixed"}', values: 99x5 50x25}
      - {series: 'consul_agent_tls_cert_expiry{job="ctl",datacenter="a",node="fixed"}', values: 900x5 9000000x25}
      - {series: 'up{job="ctl",datacenter="a",node="inodes"}', values: 1x30}
      - {series: 'consul_agent_disk_free_inodes{job="ctl",datacenter="a",node="inodes"}', values: 5x30}
      - {series: 'consul_agent_disk_used_inodes{job="ctl",datacenter="a",node="inodes"}', values: 95x30}
      - {series: 'up{job="ctl",datacenter="a",node="renewing"}', values: 1x30}
      - {series: 'consul_agent_tls_auto_encrypt{job="ctl",datacenter="a",node="renewing"}', values: 1x30}
      - {series: 'consul_agent_tls_cert_expiry{job="ctl",datacenter="a",node="renewing"}', values: 86400x30}
      - {series: 'up{job="ctl",datacenter="a",node="not-renewing"}', values: 1x30}
      - {series: 'consul_agent_tls_auto_encrypt{job="ctl",datacenter="a",node="not-renewing"}', values: 1x30}
      - {series: 'consul_agent_tls_cert_expiry{job="ctl",datacenter="a",node="not-renewing"}', values: 3600x30}
    promql_expr_test:
      - expr: count by (alertname, node) (ALERTS{alertname=~"CtlDisk.*|CtlCertificate.*",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{alertname="CtlDiskNearlyFull",node="stopped"}', value: 1}
          - {labels: '{alertname="CtlDiskNearlyFull",node="inodes"}', value: 1}
          - {labels: '{alertname="CtlCertificateExpiring",node="stopped"}', value: 1}
          - {labels: '{alertname="CtlCertificateExpiring",node="not-renewing"}', value: 1}

  - name: services, each named after its situation
    interval: 1m
    input_series:
      - {series: 'consul_up{job="ctl-health",datacenter="a",instance="1"}', values: 1x30}
      - {series: 'consul_up{job="ctl-health",datacenter="a",instance="2"}', values: 1x30}
      - {series: 'up{job="ctl",datacenter="a",node="n1"}', values: 1x30}
      - {series: 'up{job="ctl",datacenter="a",node="left"}', values: 1 0x30}
      # These are down. Server 2 has stale data, and the service with the same name in datacenter b is healthy.
      - series: consul_catalog_service_node_healthy{job="ctl-health",datacenter="a",instance="1",node="n1",service_id="1",service_name="critical"}
        values: 0x30
      - series: consul_health_service_status{job="ctl-health",datacenter="a",instance="1",node="n1",service_id="1",check="c",status="critical"}
        values: 1x30
      - series: consul_catalog_service_node_healthy{job="ctl-health",datacenter="a",instance="2",node="n1",service_id="1",service_name="critical"}
        values: 1x30
      - series: consul_catalog_service_node_healthy{job="ctl-health",datacenter="b",instance="1",node="n1",service_id="1",service_name="critical"}
        values: 1x30
      - series: consul_catalog_service_node_healthy{job="ctl-health",datacenter="a",instance="1",node="failed",service_id="1",service_name="node-failed"}
        values: 0x30
      - series: consul_health_node_status{job="ctl-health",datacenter="a",instance="1",node="failed",check="serfHealth",status="critical"}
        values: 1x30
      - series: consul_catalog_service_node_healthy{job="ctl-health",datacenter="a",instance="1",node="left",service_id="1",service_name="node-left"}
        values: 1 stale
      # This is unknown, because datacenter c has no leader.
      - {series: 'up{job="ctl",datacenter="c",node="left"}', values: 1 0x30}
      - {series: 'up{job="ctl-health",datacenter="c",instance="1"}', values: 1x30}
      - {series: 'consul_up{job="ctl-health",datacenter="c",instance="1"}', values: 1 0x30}
      - series: consul_catalog_service_node_healthy{job="ctl-health",datacenter="c",instance="1",node="left",service_id="1",service_name="unknown"}
        values: 1 stale
      # These are not down.
      - series: consul_catalog_service_node_healthy{job="ctl-health",datacenter="a",instance="1",node="n1",service_id="2",service_name="warning"}
        values: 0x30
      - series: consul_health_service_status{job="ctl-health",datacenter="a",instance="1",node="n1",service_id="2",check="w",status="critical"}
        values: 0x30
      - series: consul_catalog_service_node_healthy{job="ctl-health",datacenter="a",instance="1",node="n1",service_id="3",service_name="one-of-two"}
        values: 1x30
      - series: consul_catalog_service_node_healthy{job="ctl-health",datacenter="a",instance="1",node="failed",service_id="3",service_name="one-of-two"}
        values: 0x30
      - series: consul_catalog_service_node_healthy{job="ctl-health",datacenter="a",instance="1",node="n1",service_id="4",service_name="deregistered"}
        values: 1 stale
      - series: consul_catalog_service_node_healthy{job="ctl-health",datacenter="a",instance="1",node="n1",service_id="5",service_name="maintenance"}
        values: 0x30
      - series: consul_health_service_status{job="ctl-health",datacenter="a",instance="1",node="n1",service_id="5",check="_service_maintenance:5",status="critical"}
        values: 1x30
      - series: consul_catalog_service_node_healthy{job="ctl-health",datacenter="a",instance="1",node="drained",service_id="1",service_name="drained"}
        values: 0x30
      - series: consul_health_node_status{job="ctl-health",datacenter="a",instance="1",node="drained",check="_node_maintenance",status="critical"}
        values: 1x30
    promql_expr_test:
      - expr: count by (datacenter, service_name) (ALERTS{alertname="CtlServiceDown",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{datacenter="a",service_name="critical"}', value: 1}
          - {labels: '{datacenter="a",service_name="node-failed"}', value: 1}
          - {labels: '{datacenter="a",service_name="node-left"}', value: 1}
