datacenter = "dc1"
data_dir = "/opt/consul"
client_addr = "0.0.0.0"
ui = true
server = true
bootstrap_expect=1
encrypt = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
bind_addr = "10.0.0.1"
advertise_addr = "10.0.0.1"
