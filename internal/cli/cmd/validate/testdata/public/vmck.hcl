node_name = "client-1"
server_name = "client-1"
bind_addr = "10.0.0.2"
client_addr = "10.0.0.2"
addresses {
  http = "10.0.0.2"
}
data_dir = "/opt/cluster/consul"
datacenter = "dc1"
ui = true
start_join = ["10.0.0.1"]
retry_join = ["10.0.0.1"]
