datacenter = "dc1"
data_dir = "data"
bind_addr = "127.0.0.1"
client_addr = "0.0.0.0"
ca_file   = "certs/ca.pem"
cert_file = "certs/agent.pem"
key_file  = "certs/agent-key.pem"
verify_incoming = true
verify_outgoing = true
verify_server_hostname = true
connect {
  enabled = true
}
ports {
  http = 0
  https = 8501
  grpc = 0
  grpc_tls = 8503
}
addresses {
  https = "0.0.0.0"
}
