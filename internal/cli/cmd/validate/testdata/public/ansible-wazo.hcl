datacenter = "dc1"
domain     = "consul"
data_dir   = "/var/lib/consul"
server = true
bootstrap = true
bind_addr      = "10.0.0.1"
advertise_addr = "10.0.0.1"
advertise_addr_wan = "10.0.0.1"
client_addr    = "127.0.0.1"
ports {
  dns  = 8600
  http = 8500
}
log_level = "INFO"
disable_update_check = true
ui_config {
  enabled = false
}
retry_interval = "30s"
retry_max      = 0
retry_join = ["10.0.0.1", "10.0.0.2"]
