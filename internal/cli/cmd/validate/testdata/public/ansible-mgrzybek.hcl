datacenter = "dc1"
data_dir   = "/var/lib/consul"
encrypt    = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
disable_remote_exec  = true
disable_update_check = true
enable_script_checks = true
ui = true
domain = "consul"
ports = {
	dns = 8600
}
client_addr        = "127.0.0.1 10.0.0.1"
advertise_addr     = "10.0.0.1"
advertise_addr_wan = "10.0.0.1"
bind_addr          = "10.0.0.1"
serf_wan           = "10.0.0.1"
serf_lan           = "10.0.0.1"
retry_join = ["10.0.0.2", "10.0.0.3"]
performance = {
	raft_multiplier = 1
}
telemetry = {
	dogstatsd_addr = "127.0.0.1:8125"
	disable_hostname = true
}
acl = {
	enabled        = true
	default_policy = "allow"
	down_policy    = "extend-cache"
	enable_token_persistence = true
	tokens = {
		agent = "00000000-0000-0000-0000-000000000000"
		default = "00000000-0000-0000-0000-000000000000"
	}
}
