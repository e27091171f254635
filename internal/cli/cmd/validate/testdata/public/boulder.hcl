client_addr = "10.0.0.1"
bind_addr   = "10.0.0.1"
log_level   = "INFO"
ui_config {
  enabled = true
}
ports {
  dns = 53
}
services {
  id      = "mail-a"
  name    = "mail"
  address = "10.0.1.1"
}
services {
  id      = "mail-a"
  name    = "mail"
  address = "10.0.2.1"
}
services {
  id      = "dns-a"
  name    = "dns"
  address = "10.0.1.1"
  port    = 8053
  tags = ["udp", "tcp"]
}
services {
  id      = "dns-b"
  name    = "dns"
  address = "10.0.2.1"
  port    = 8054
  tags = ["udp", "tcp"]
}
