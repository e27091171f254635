datacenter = "dc1"
data_dir   = "/opt/consul"
node_name  = "client-1"
encrypt = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
acl {
  enabled        = true
  default_policy = "deny"
  down_policy    = "extend-cache"
  tokens {
    "agent" = "00000000-0000-0000-0000-000000000000"
  }
}
ca_file                = "certs/ca.pem"
cert_file              = "certs/agent.pem"
key_file               = "certs/agent-key.pem"
verify_incoming        = true
verify_outgoing        = true
verify_server_hostname = true
ports {
  dns      = 8600
  http     = 8500
  https    = 8501
  grpc     = 8502
  serf_lan = 8301
  serf_wan = 8302
  server   = 8300
}
retry_join = ["provider=gce tag_value=consul"]
client_addr    = "0.0.0.0"
advertise_addr = "10.0.0.1"
performance {
  raft_multiplier = 1
}
