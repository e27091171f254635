datacenter           = "dc-one"
node_name            = "node-one"
data_dir             = "/consul/data"
server               = true
enable_debug         = true
enable_script_checks = true
rejoin_after_leave   = true
leave_on_terminate   = true
bootstrap            = true
bootstrap_expect     = 1
raft_protocol        = 3
client_addr          = "0.0.0.0"
bind_addr            = "0.0.0.0"
auto_encrypt = {
  allow_tls = true
}
ports {
  http     = -1
  https    = 8501
  grpc     = -1
  grpc_tls = 8503
}
ui_config {
  enabled = true
}
performance {
  raft_multiplier = 1
}
http_config {
  response_headers = {
    "Access-Control-Allow-Origin" = "*"
  }
}
acl {
  enabled                  = true
  enable_token_persistence = true
  default_policy           = "deny"
  tokens {
    master = "00000000-0000-0000-0000-000000000000"
    agent  = "00000000-0000-0000-0000-000000000000"
  }
}
tls {
  defaults = {
    cert_file       = "certs/agent.pem"
    key_file        = "certs/agent-key.pem"
    verify_incoming = false
  }
}
service {
  id      = "api"
  name    = "api"
  tags    = ["api", "dev"]
  address = "api"
  port    = 5000
  checks = [
    {
      id              = "api-health"
      name            = "api-health"
      method          = "GET"
      http            = "http://api:5000/ping"
      interval        = "1s"
      timeout         = "10s"
      tls_skip_verify = true
    }
  ]
  token = "00000000-0000-0000-0000-000000000000"
}
