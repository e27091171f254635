datacenter = "dc1"
data_dir   = "/consul/data"
server           = true
bootstrap_expect = 1
ui_config {
  enabled = true
}
client_addr = "0.0.0.0"
bind_addr   = "0.0.0.0"
ports {
  http  = -1
  https = 8501
  dns   = 8600
}
addresses {
  https = "0.0.0.0"
}
tls {
  defaults {
    ca_file   = "certs/ca.pem"
    cert_file = "certs/agent.pem"
    key_file  = "certs/agent-key.pem"
  }
  https {
    verify_incoming = false
  }
}
