datacenter = "dc2"
primary_datacenter = "dc1"
data_dir = "/opt/consul"
server = true
bootstrap_expect = 3
performance {
  raft_multiplier = 1
}
auto_encrypt {
  allow_tls = true
}
acl {
  enabled = true
  default_policy = "allow"
  enable_token_persistence = true
}
retry_join = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
retry_join_wan = ["10.1.0.1"]
encrypt = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
ui = true
serf_lan = "10.0.0.1"
serf_wan = "10.0.0.1"
translate_wan_addrs = true
advertise_addr_wan = "203.0.113.1"
advertise_addr = "10.0.0.1"
addresses {
  dns = "0.0.0.0"
  http = "0.0.0.0"
  https = "0.0.0.0"
  grpc = "0.0.0.0"
}
ports {
  dns = 8600
  http = 8500
  https = 8501
  grpc = 8502
  serf_lan = 8301
  serf_wan = 8302
  server = 8300
  sidecar_min_port = 21000
  sidecar_max_port = 21255
}
bind_addr = "10.0.0.1"
ca_file = "certs/ca.pem"
cert_file = "certs/agent.pem"
key_file = "certs/agent-key.pem"
verify_incoming_rpc = true
verify_outgoing = true
verify_server_hostname = true
enable_central_service_config = true
connect {
  enabled = true
}
node_meta {
  zone = "a"
}
autopilot {
  last_contact_threshold = "1s"
}
log_level = "info"
