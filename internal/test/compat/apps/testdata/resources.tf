# Every resource type of the provider that works without Consul Enterprise.
terraform {
  required_providers {
    consul = { source = "registry.terraform.io/hashicorp/consul" }
  }
}

variable "peer_address" { type = string }
variable "jwt_public_key" { type = string }

provider "consul" {}

provider "consul" {
  alias   = "peer"
  address = var.peer_address
}

resource "consul_acl_policy" "read" {
  name        = "tf-read"
  description = "Read all nodes"
  datacenters = ["dc1"]
  rules       = "node_prefix \"\" { policy = \"Read\" }"
}

resource "consul_acl_policy" "attached" {
  name  = "tf-attached"
  rules = jsonencode({ key_prefix = { "app/" = { policy = "write" } } })
}

resource "consul_acl_role" "web" {
  name     = "tf-web"
  policies = [consul_acl_policy.read.id]
  service_identities { service_name = "web" }
  node_identities {
    node_name  = "db"
    datacenter = "dc1"
  }
  templated_policies {
    template_name = "builtin/service"
    template_variables { name = "api" }
  }
}

resource "consul_acl_role" "attached" {
  name = "tf-attached"
  lifecycle { ignore_changes = [policies] }
}

resource "consul_acl_role_policy_attachment" "attached" {
  role_id = consul_acl_role.attached.id
  policy  = consul_acl_policy.attached.name
}

resource "consul_acl_token" "web" {
  description = "tf-web"
  local       = true
  policies    = [consul_acl_policy.read.name]
  roles       = [consul_acl_role.web.name]
  templated_policies {
    template_name = "builtin/node"
    template_variables { name = "db" }
  }
}

resource "consul_acl_token" "attached" {
  description = "tf-attached"
  lifecycle { ignore_changes = [policies, roles] }
}

resource "consul_acl_token_policy_attachment" "attached" {
  token_id = consul_acl_token.attached.id
  policy   = consul_acl_policy.attached.name
}

resource "consul_acl_token_role_attachment" "attached" {
  token_id   = consul_acl_token.attached.id
  role       = consul_acl_role.attached.name
  depends_on = [consul_acl_token_policy_attachment.attached] # both rewrite the token
}

resource "consul_acl_auth_method" "jwt" {
  name           = "tf-jwt"
  type           = "jwt"
  display_name   = "Workloads"
  max_token_ttl  = "1h"
  token_locality = "local"
  config_json = jsonencode({
    BoundAudiences       = ["consul.io"]
    ClaimMappings        = { service = "service" }
    JWTSupportedAlgs     = ["ES256"]
    JWTValidationPubKeys = [var.jwt_public_key]
  })
}

resource "consul_acl_binding_rule" "service" {
  auth_method = consul_acl_auth_method.jwt.name
  selector    = "value.service != \"\""
  bind_type   = "service"
  bind_name   = "$${value.service}"
}

resource "consul_agent_service" "local" {
  name    = "tf-local"
  address = "192.0.2.1"
  port    = 80
  tags    = ["a", "b"]
}

resource "consul_catalog_entry" "legacy" {
  node    = "tf-legacy"
  address = "192.0.2.2"
  service {
    id   = "tf-redis"
    name = "tf-redis"
    port = 6379
    tags = ["primary"]
  }
}

resource "consul_node" "external" {
  name    = "tf-external"
  address = "192.0.2.3"
  meta    = { rack = "r1" }
}

resource "consul_service" "external" {
  name    = "tf-db"
  node    = consul_node.external.name
  port    = 5432
  tags    = ["primary"]
  meta    = { version = "15" }
  weights = { passing = 3, warning = 2 }
  check {
    check_id                          = "tf-db"
    name                              = "Database"
    status                            = "passing"
    http                              = "https://192.0.2.3/health"
    method                            = "PUT"
    interval                          = "5s"
    timeout                           = "1s"
    deregister_critical_service_after = "30s"
    header {
      name  = "Accept"
      value = ["text/plain"]
    }
  }
}

resource "consul_autopilot_config" "this" {
  last_contact_threshold    = "1s"
  max_trailing_logs         = 500
  disable_upgrade_migration = true
  redundancy_zone_tag       = "zone"
  upgrade_version_tag       = "version"
}

resource "consul_certificate_authority" "this" {
  connect_provider = "consul"
  config_json      = jsonencode({ LeafCertTTL = "1440m", IntermediateCertTTL = "8760h", RotationPeriod = "2160h" })
}

resource "consul_keys" "app" {
  key {
    path   = "app/version"
    value  = "1.0"
    flags  = 4
    delete = true
  }
}

resource "consul_key_prefix" "app" {
  path_prefix = "app/settings/"
  subkeys     = { color = "blue", "database/port" = "5432" }
}

resource "consul_prepared_query" "nearest" {
  name         = "tf-"
  service      = "$${match(1)}"
  tags         = ["$${match(2) == \"\" ? \"primary\" : match(2)}"]
  only_passing = true
  near         = "_agent"
  template {
    type   = "name_prefix_match"
    regexp = "^tf-([a-z]+)-?(.*)$"
  }
  failover {
    nearest_n   = 2
    datacenters = ["dc2"]
  }
  dns { ttl = "30s" }
}

resource "consul_intention" "db" {
  source_name      = "tf-web"
  destination_name = "tf-db"
  action           = "allow"
  description      = "Queries"
  meta             = { team = "shop" }
}

resource "consul_config_entry" "proxy_defaults" {
  kind        = "proxy-defaults"
  name        = "global"
  config_json = jsonencode({ Config = { protocol = "http" }, AccessLogs = {}, Expose = {}, MeshGateway = {}, TransparentProxy = {} })
}

resource "consul_config_entry_service_defaults" "web" {
  name     = "tf-web"
  protocol = "http"
  # The provider reads these three blocks back even if they are empty.
  expose { checks = true }
  mesh_gateway { mode = "local" }
  transparent_proxy {
    dialed_directly        = true
    outbound_listener_port = 15001
  }
}

resource "consul_config_entry_service_resolver" "web" {
  name            = consul_config_entry_service_defaults.web.name
  default_subset  = "v1"
  connect_timeout = "15s"
  request_timeout = "30s"
  subsets {
    name         = "v1"
    filter       = "Service.Meta.version == v1"
    only_passing = true
  }
}

resource "consul_config_entry_service_splitter" "web" {
  name = consul_config_entry_service_resolver.web.name
  splits {
    weight  = 90
    service = "tf-web"
  }
  splits {
    weight  = 10
    service = "tf-web"
    request_headers { set = { x-canary = "true" } }
  }
}

resource "consul_config_entry_service_router" "web" {
  name = consul_config_entry_service_splitter.web.name
  routes {
    match {
      http { path_prefix = "/admin" }
    }
    destination {
      service   = "tf-admin"
      namespace = "default"
      partition = "default"
    }
  }
  depends_on = [consul_config_entry.proxy_defaults]
}

resource "consul_config_entry_service_intentions" "web" {
  name = consul_config_entry_service_defaults.web.name
  meta = { team = "shop" }
  sources {
    name       = "tf-gateway"
    type       = "consul"
    action     = "allow"
    precedence = 9
  }
}

resource "consul_peering_token" "peer" {
  provider  = consul.peer
  peer_name = "tf-here"
}

resource "consul_peering" "peer" {
  peer_name     = "tf-there"
  peering_token = consul_peering_token.peer.peering_token
  meta          = { team = "shop" }
}
