acl = {
  enabled = true
  default_policy = "allow"
  enable_token_persistence = true
  down_policy = "extend-cache"
}
telemetry {
  disable_compat_1.9 = true
  prometheus_retention_time = "30s"
}
