services {
  name  = "consul-api"
  token = "00000000-0000-0000-0000-000000000000"
  tags = [
    "urlprefix-consul.service.consul/",
  ]
  port = 8500
  checks = [
    {
      http     = "http://127.0.0.1:8500/v1/health/checks/consul"
      interval = "60s"
      notes    = "For a proxy."
    }
  ]
  meta = {
    external-source = "consul"
  }
}
