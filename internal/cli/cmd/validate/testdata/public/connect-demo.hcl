server = false
data_dir = "/etc/consul/data"
encrypt = "bm90IHNlY3JldCAxNiBieQ=="
datacenter = "dc1"
client_addr = "0.0.0.0"
bootstrap_expect = 0
log_level = "trace"
acl_enforce_version_8 = false
retry_join = ["server-1", "server-2", "server-3"]
ui = true
enable_script_checks = true
performance {
    raft_multiplier = 1
}
telemetry {
    prometheus_retention_time = "30s",
    disable_hostname = true
}
