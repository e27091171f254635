bind_addr = "10.0.0.2"
datacenter = "dc1"
data_dir = "/var/lib/consul"
server = false
log_level = "ERR"
client_addr = "127.0.0.1"
ports {
  dns = 53
  http = 8500
}
recursors = ["10.0.0.53"]
raft_protocol = 3
disable_update_check = true
disable_host_node_id = true
