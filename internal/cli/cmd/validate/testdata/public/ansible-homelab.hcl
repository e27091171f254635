"datacenter" = "home"
"node_name"  = "pi-1"
"domain"     = "consul"
"server"    = true
"ui_config" = {
    "enabled" = true
}
"data_dir" = "/opt/consul"
"log_file" = "/opt/consul/logs/consul.log"
"log_level" = "warn"
"log_rotate_max_files" = 5
"enable_syslog"        = false
"addresses" = {
    "dns"   = "0.0.0.0"
    "grpc"  = "0.0.0.0"
    "http"  = "0.0.0.0"
    "https" = "0.0.0.0"
}
"ports" = {
    "dns"     = 8600
    "http"    = 8500
    "server"  = 8300
}
"advertise_addr"      = "10.0.0.1"
"bind_addr"           = "10.0.0.1"
"client_addr"         = "10.0.0.1 {{ GetInterfaceIP  \"docker0\" }}"
"retry_interval"      = "30s"
"retry_interval_wan"  = "30s"
"retry_join"          = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
"encrypt"                   = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
"verify_incoming"           = true
"verify_outgoing"           = true
"verify_server_hostname"    = true
"ca_file"                   = "certs/ca.pem"
"cert_file"                 = "certs/agent.pem"
"key_file"                  = "certs/agent-key.pem"
"auto_encrypt" = {
    "allow_tls" = true
}
"acl" = {
    default_policy            = "allow"
    enable_token_persistence  = true
    enabled                   = false
}
"bootstrap"                   = true
"disable_update_check"       = false
"enable_local_script_checks" = false
"enable_script_checks"       = false
"skip_leave_on_interrupt"    = true
"leave_on_terminate"         = false
"primary_datacenter"         = "home"
"performance"                = {
  "leave_drain_time" = "5s"
  "raft_multiplier"  = 1
  "rpc_hold_timeout" = "7s"
}
