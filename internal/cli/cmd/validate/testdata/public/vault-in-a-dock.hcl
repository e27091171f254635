acl_datacenter = "example"
acl_default_policy = "deny"
acl_master_token = "00000000-0000-0000-0000-000000000000"
acl_agent_token = "00000000-0000-0000-0000-000000000000"
cert_file = "certs/agent.pem"
client_addr = "0.0.0.0"
data_dir = "/data"
datacenter = "example"
disable_host_node_id = true
disable_update_check = true
encrypt = "bm90IHNlY3JldCAxNiBieQ=="
key_file = "certs/agent-key.pem"
leave_on_terminate = true
log_level = "INFO"
ports = {
  dns   = 8600
  https = 8443
}
protocol = 3
raft_protocol = 3
recursors = [
  "10.0.0.53",
  "10.0.0.54",
]
rejoin_after_leave = false
server_name = "consul.example.com"
ui = true
