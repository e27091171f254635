datacenter = "dc1"
domain     = "internal"
server = false
bind_addr   = "{{ GetInterfaceIP \"wg0\" }}"
client_addr = "127.0.0.1 {{ GetInterfaceIP \"wg0\" }}"
retry_join = ["10.0.0.1", "10.0.0.2"]
encrypt = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
acl {
  enabled        = true
  default_policy = "deny"
  tokens {
    agent = "00000000-0000-0000-0000-000000000000"
  }
}
ports {
  dns   = 8600
  http  = 8500
  https = -1
}
