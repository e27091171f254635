# Prometheus alert rules for ctl. They require Prometheus 2.42 or later and the job, datacenter and node labels that
# `ctl init -prometheus` sets. To test a change, run `promtool test rules alerts_test.yml` in configs/monitoring.
#
# Only the leader reports some metrics, and other agents report NaN. Alerts on those metrics are grouped by datacenter
# and use keep_firing_for, so that a leader change does not resolve them.
groups:
  - name: ctl
    rules:
      - alert: CtlNoLeader
        # Starts from the targets, so that it also fires when no server is running. Older servers report only isLeader.
        expr: |
          group by (datacenter) (up{job="ctl"})
          unless on (datacenter) (consul_server_has_leader{job="ctl"} == 1 or consul_server_isLeader{job="ctl"} == 1)
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: No reachable server in {{ $labels.datacenter }} has a leader, so writes fail.
          runbook_url: https://github.com/ctl-sh/ctl/blob/main/docs/how-to/troubleshooting.md#no-cluster-leader

      - alert: CtlNoFailureTolerance
        # A cluster that is meant to have one or two voters never has failure tolerance.
        expr: |
          group by (datacenter) (
            consul_autopilot_failure_tolerance{job="ctl"} == 0 and consul_autopilot_expected_voters{job="ctl"} >= 3
          )
        for: 2m
        keep_firing_for: 1m
        labels:
          severity: warning
        annotations:
          summary: Datacenter {{ $labels.datacenter }} will lose quorum if one more server fails.
          runbook_url: https://github.com/ctl-sh/ctl/blob/main/docs/how-to/troubleshooting.md#no-failure-tolerance

      - alert: CtlAgentDown
        expr: up{job="ctl"} == 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Prometheus cannot scrape agent {{ $labels.node }} ({{ $labels.instance }}) in {{ $labels.datacenter }}.
          runbook_url: https://github.com/ctl-sh/ctl/blob/main/docs/how-to/troubleshooting.md#prometheus-cannot-scrape-an-agent

      - alert: CtlNoTargets
        expr: absent(up{job="ctl"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: Prometheus has no ctl agents to scrape, so the other alerts cannot fire.
          runbook_url: https://github.com/ctl-sh/ctl/blob/main/docs/how-to/troubleshooting.md#prometheus-cannot-scrape-an-agent

      - alert: CtlServiceDown
        # Takes the instances outside maintenance mode, and drops services that have a passing or warning instance. An
        # agent that leaves removes its services from the catalog, so the recent instances of agents that are down also
        # count. Each server (the instance label) is evaluated separately, so that stale data cannot hide an outage.
        # Without a leader, health is unknown and CtlServiceHealthUnknown fires instead.
        expr: |
          group by (datacenter, service_name) (
            (
              consul_catalog_service_node_healthy{job="ctl-health"}
              or (
                last_over_time(consul_catalog_service_node_healthy{job="ctl-health"}[1h])
                and on (datacenter, node) up{job="ctl"} == 0
                and on (datacenter, instance) consul_up{job="ctl-health"} == 1
              )
            )
            unless on (datacenter, instance, node)
              consul_health_node_status{job="ctl-health", check="_node_maintenance", status="critical"} == 1
            unless on (datacenter, instance, node, service_id)
              consul_health_service_status{job="ctl-health", check=~"_service_maintenance:.*", status="critical"} == 1
            unless on (datacenter, instance, service_name) (
              consul_catalog_service_node_healthy{job="ctl-health"}
              unless on (datacenter, instance, node)
                consul_health_node_status{job="ctl-health", status="critical"} == 1
              unless on (datacenter, instance, node, service_id)
                consul_health_service_status{job="ctl-health", status="critical"} == 1
            )
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Service {{ $labels.service_name }} has no healthy instance in {{ $labels.datacenter }}.
          runbook_url: https://github.com/ctl-sh/ctl/blob/main/docs/how-to/troubleshooting.md#a-service-is-down

      - alert: CtlServiceHealthUnknown
        # Every datacenter has the consul service, so an empty response means that ACLs have filtered it.
        expr: |
          group by (datacenter) (up{job="ctl-health"})
          unless on (datacenter) consul_catalog_service_node_healthy{job="ctl-health"}
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: No server in {{ $labels.datacenter }} reports service health, so CtlServiceDown cannot fire.
          runbook_url: https://github.com/ctl-sh/ctl/blob/main/docs/how-to/troubleshooting.md#prometheus-cannot-scrape-an-agent

      - alert: CtlDiskNearlyFull
        # Uses the last known values while the agent is a target, because a full disk can stop the agent.
        expr: |
          (
            last_over_time(consul_agent_disk_free_bytes{job="ctl"}[1d]) / (
              last_over_time(consul_agent_disk_free_bytes{job="ctl"}[1d])
              + last_over_time(consul_agent_disk_used_bytes{job="ctl"}[1d])
            ) < 0.1
            or
            last_over_time(consul_agent_disk_free_inodes{job="ctl"}[1d]) / (
              last_over_time(consul_agent_disk_free_inodes{job="ctl"}[1d])
              + last_over_time(consul_agent_disk_used_inodes{job="ctl"}[1d])
            ) < 0.1
          )
          and up{job="ctl"}
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: >-
            The data disk of {{ $labels.node }} in {{ $labels.datacenter }} has only {{ $value | humanizePercentage }} of
            its space or inodes left.
          runbook_url: https://github.com/ctl-sh/ctl/blob/main/docs/how-to/troubleshooting.md#the-disk-is-full

      - alert: CtlCertificateExpiring
        # The limit is 30 days, or 6 hours for the short-lived certificates that auto_encrypt renews. Uses the last known
        # values while the agent is a target, because scrapes fail once the certificate has expired.
        expr: |
          (
            last_over_time(consul_agent_tls_cert_expiry{job="ctl"}[1d]) < 30 * 86400
            unless last_over_time(consul_agent_tls_auto_encrypt{job="ctl"}[1d]) == 1
            or last_over_time(consul_agent_tls_cert_expiry{job="ctl"}[1d]) < 6 * 3600
          )
          and up{job="ctl"}
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: The TLS certificate of {{ $labels.node }} in {{ $labels.datacenter }} expires soon or has expired.
          runbook_url: https://github.com/ctl-sh/ctl/blob/main/docs/how-to/troubleshooting.md#a-certificate-is-expiring

      - alert: CtlBackupTooOld
        # Fires if any server has a schedule and no snapshot is known to be recent, which includes a schedule that has
        # never succeeded. The 30 seconds allow for the delay until Prometheus sees a new snapshot.
        expr: |
          group by (datacenter) (consul_snapshot_interval{job="ctl"} > 0)
          unless (
            time() - max by (datacenter) (max_over_time(consul_snapshot_last_success{job="ctl"}[1d]))
            < 2 * max by (datacenter) (consul_snapshot_interval{job="ctl"}) + 30
          )
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Datacenter {{ $labels.datacenter }} has no scheduled snapshot from the last two intervals.
          runbook_url: https://github.com/ctl-sh/ctl/blob/main/docs/how-to/troubleshooting.md#the-last-backup-is-too-old

      - alert: CtlReplicationStalled
        expr: group by (datacenter) (consul_leader_replication_failing{job="ctl"} == 1)
        for: 2m
        keep_firing_for: 2m
        labels:
          severity: warning
        annotations:
          summary: Datacenter {{ $labels.datacenter }} cannot replicate from the primary datacenter.
          runbook_url: https://github.com/ctl-sh/ctl/blob/main/docs/how-to/troubleshooting.md#replication-is-stalled

      - alert: CtlKVMirrorStalled
        expr: |
          group by (datacenter, prefix) (consul_kv_mirror_failing{job="ctl"} == 1 or consul_kv_mirror_lag{job="ctl"} > 60)
        for: 2m
        keep_firing_for: 2m
        labels:
          severity: warning
        annotations:
          summary: The KV mirror for {{ $labels.prefix }} in {{ $labels.datacenter }} is failing or more than a minute behind.
          runbook_url: https://github.com/ctl-sh/ctl/blob/main/docs/how-to/troubleshooting.md#replication-is-stalled
