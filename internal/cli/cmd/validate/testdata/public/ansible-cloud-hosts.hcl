datacenter = "dc1"
data_dir = "/var/lib/consul"
encrypt = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
client_addr = "0.0.0.0"
bind_addr = "10.0.0.1"
advertise_addr = "10.0.0.1"
server = true
bootstrap_expect = 3
retry_join = [ "server-2.example.com", "server-3.example.com" ]
verify_outgoing = true
verify_incoming = true
ca_file = "certs/ca.pem"
cert_file = "certs/agent.pem"
key_file = "certs/agent-key.pem"
ports {
	https = 8501
}
