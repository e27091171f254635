datacenter = "dc1"
data_dir = "/opt/consul"
encrypt = "bm90IGEgc2VjcmV0IGJ1dCAzMiBieXRlcyBsb25nLi4="
retry_join = ["server-1", "server-2", ]
performance {
  raft_multiplier = 1
}
