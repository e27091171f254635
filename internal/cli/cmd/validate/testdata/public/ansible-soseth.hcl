datacenter = "dc1"
data_dir = "/var/lib/consul"
encrypt = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
ca_file = "certs/ca.pem"
cert_file = "certs/agent.pem"
key_file = "certs/agent-key.pem"
verify_incoming = true
verify_outgoing = true
verify_server_hostname = true
node_name = "server-1"
server = true
bind_addr = "10.0.0.1"
bootstrap_expect = 3
enable_syslog = true
retry_join = [
  "server-1.example.com",
  "server-2.example.com",
  "server-3.example.com"
]
ui = false
disable_update_check = true
log_level = "error"
performance {
  raft_multiplier = 5
}
acl {
  enabled = true
  default_policy = "allow"
  enable_token_persistence = true
}
autopilot {
  last_contact_threshold = "10s"
}
telemetry {
  disable_hostname = true
  prometheus_retention_time = "60s"
}
ports {
 dns = -1
 http = -1
 grpc = -1
 serf_wan = -1
 https = 8501
 serf_lan = 8301
 server = 8300
}
