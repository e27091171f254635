datacenter = "dc1"
data_dir = "/opt/consul"
encrypt = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
log_level = "INFO"
server = true
bootstrap_expect = 3
ui = true
node_name = "server-1"
advertise_addr = "10.0.0.1"
client_addr = "10.0.0.1"
ports {
  https = 8501
}
key_file = "certs/agent-key.pem"
cert_file = "certs/agent.pem"
ca_file = "certs/ca.pem"
