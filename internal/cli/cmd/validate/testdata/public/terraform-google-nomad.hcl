datacenter = "dc1"
bind_addr = "0.0.0.0"
data_dir = "/consul/data"
advertise_addr = "10.0.0.1"
advertise_addr_wan = "10.0.0.1"
addresses {
  https = "0.0.0.0"
}
ports {
  dns   = 8600
  http  = 8500
  https = 8501
  grpc  = 8502
}
log_level = "DEBUG"
server = true
ui = true
disable_remote_exec = true
disable_update_check = true
bootstrap_expect = 3
leave_on_terminate = true
retry_join = ["provider=gce project_name=example tag_value=server"]
autopilot {
  cleanup_dead_servers = true
  last_contact_threshold = "200ms"
  max_trailing_logs = 250
  server_stabilization_time = "10s"
}
connect {
  enabled = true
}
acl {
  enabled                  = false
  default_policy           = "deny"
  enable_token_persistence = true
}
encrypt = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
encrypt_verify_incoming = true
encrypt_verify_outgoing = true
verify_outgoing         = true
verify_incoming         = true
verify_server_hostname  = true
ca_file   = "certs/ca.pem"
cert_file = "certs/agent.pem"
key_file  = "certs/agent-key.pem"
auto_encrypt {
  allow_tls = true
}
