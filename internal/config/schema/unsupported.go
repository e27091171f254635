package schema

// unsupportedKeyGroups lists the Consul keys that have no effect here. When their capability is implemented, they
// become fields of config.Config. rejectUnsafeToIgnore rejects keys that would be unsafe to ignore.
//
// def is Consul's default. Setting a key to its default, to false, zero or an empty value enables nothing and causes no
// warning; neither does a block with enabled = false.
func unsupportedKeyGroups() []keyGroup {
	return []keyGroup{
		{capability: "proxies of the service mesh", rows: []keySpec{
			{"ports.proxy_min_port", Int, reloadNo, "20000", "First port for managed proxies."},
			{"ports.proxy_max_port", Int, reloadNo, "20255", "Last port for managed proxies."},
		}},
		{status: Ignored, capability: "a property of the program, not a setting", rows: []keySpec{
			{"version", String, reloadNo, "", "Version of the agent; test programs write it into every configuration."},
		}},
		{status: Ignored, capability: "not needed, because a server's certificate is valid for server.<datacenter>.<domain>", rows: []keySpec{
			{"server_name", String, reloadNo, "", "Name in this server's certificate."},
		}},
		{capability: "automatic configuration", rows: autoConfigKeySpecs()},
		{
			capability: "connections of servers through mesh gateways",
			instead: "let the servers of all datacenters reach each other at ports.server and ports.serf_wan, or make separate clusters and peer " +
				"them, which works through mesh gateways",
			rows: gatewayFederationKeySpecs(),
		},
		{capability: "charts in the web UI", rows: []keySpec{
			{"ui_config.metrics_provider", String, reloadYes, "", "Source of the UI's charts."},
			{"ui_config.metrics_provider_files", Strings, reloadYes, "", "JavaScript files of the provider."},
			{"ui_config.metrics_provider_options_json", String, reloadYes, "", "Options of the provider, as JSON."},
			{"ui_config.metrics_proxy", Object, reloadYes, "", "Access to a metrics server through the agent."},
			{"ui_config.metrics_proxy.base_url", String, reloadYes, "", "URL of the metrics server."},
			{"ui_config.metrics_proxy.add_headers", Objects, reloadYes, "", "Headers added to requests."},
			{"ui_config.metrics_proxy.add_headers.name", String, reloadYes, "", "Name of the header."},
			{"ui_config.metrics_proxy.add_headers.value", String, reloadYes, "", "Value of the header."},
			{"ui_config.metrics_proxy.path_allowlist", Strings, reloadYes, "", "Allowed paths."},
		}},
		{status: Ignored, capability: "not needed, because connections to metrics servers are always retried", rows: []keySpec{
			{"telemetry.retry_failed_connection", Bool, reloadNo, "true", "Retry a metrics server that could not be reached at the start."},
		}},
		{status: Ignored, capability: "a task for an exporter of the machine's metrics", rows: []keySpec{
			{"telemetry.enable_host_metrics", Bool, reloadNo, "false", "Publish metrics of the machine."},
		}},
		{status: Ignored, capability: "not needed, because an agent's cache receives every change", rows: []keySpec{
			{"cache", Object, reloadYes, "", "The agent's cache."},
			{"cache.entry_fetch_rate", Float, reloadYes, "", "Refreshes of an entry per second."},
			{"cache.entry_fetch_max_burst", Int, reloadYes, "2", "Burst above this rate."},
			{"use_streaming_backend", Bool, reloadNo, "true", "Keep views up to date by a stream."},
			{"rpc", Object, reloadNo, "", "Requests between agents."},
			{"rpc.enable_streaming", Bool, reloadNo, "true", "Serve streams of changes."},
		}},
		{status: Ignored, capability: "Raft on BoltDB, which ctl does not have", rows: []keySpec{
			{"raft_logstore.boltdb", Object, reloadNo, "", "The log on BoltDB."},
			{"raft_logstore.boltdb.no_freelist_sync", Bool, reloadNo, "false", "Do not write BoltDB's free list."},
			{"raft_boltdb", Object, reloadNo, "", "The log on BoltDB, old name."},
			{"raft_boltdb.no_freelist_sync", Bool, reloadNo, "false", "Do not write BoltDB's free list."},
		}},
		{status: Ignored, capability: "a setting that newer versions of Consul do not have either", rows: []keySpec{
			{"telemetry.disable_compat_1.9", Bool, reloadNo, "", "Omit the metric names used until Consul 1.9. Removed in Consul 1.13."},
			{"telemetry.enable_deprecated_names", Bool, reloadNo, "", "Keep the metric names used until Consul 0.9. Removed in Consul 1.1."},
			{"ports.rpc", Int, reloadNo, "", "Port for the commands of Consul 0.7. Removed in Consul 1.0."},
			{"addresses.rpc", String, reloadNo, "", "Address for the commands of Consul 0.7. Removed in Consul 1.0."},
			{"connect.proxy", FreeForm, reloadNo, "", "Proxies that the agent starts. Removed in Consul 1.6."},
			{"connect.proxy_defaults", FreeForm, reloadNo, "", "Settings of proxies that the agent starts. Removed in Consul 1.6."},
		}},
		{status: Ignored, capability: "Circonus, which ctl does not have", rows: circonusKeySpecs()},
		{status: Ignored, capability: "a constant of the agent, for tests only", rows: testOnlyKeySpecs()},
		{status: Ignored, capability: "not needed, because the leader saves the snapshots itself", rows: snapshotProcessKeySpecs()},
		{capability: "snapshots in other stores than directories and S3", rows: []keySpec{
			{"snapshot_agent.azure_blob_storage", FreeForm, reloadYes, "", "Snapshots in Azure."},
			{"snapshot_agent.google_storage", FreeForm, reloadYes, "", "Snapshots in Google's cloud."},
		}},
		{capability: "snapshots that replace each other", rows: []keySpec{
			{"snapshot_agent.aws_storage.s3_static_snapshot_name", String, reloadYes, "", "Name of the only snapshot in the bucket."},
		}},
		{status: Enterprise, rows: enterpriseKeySpecs()},
		{status: Forbidden, capability: "admin partitions are a Consul Enterprise feature: without them this agent would not be isolated", rows: []keySpec{
			{"partition", String, reloadNo, "default", "Admin partition."},
		}},
		{status: Forbidden, capability: "this is a Consul Enterprise feature: set acl.tokens.initial_management to prevent a bootstrap", rows: []keySpec{
			{"acl.msp_disable_bootstrap", Bool, reloadNo, "false", "Forbid the ACL bootstrap."},
		}},
		{status: Forbidden, capability: "network segments are a Consul Enterprise feature: without them every node would see all others", rows: []keySpec{
			{"segment", String, reloadNo, "", "Network segment of this client."},
			{"segments", Objects, reloadNo, "", "Network segments of this server."},
			{"segments.*", FreeForm, reloadNo, "", ""},
		}},
	}
}

func autoConfigKeySpecs() []keySpec {
	const static = "auto_config.authorization.static"
	return []keySpec{
		{"auto_config", Object, reloadNo, "", "Configuration of clients from the servers."},
		{"auto_config.enabled", Bool, reloadNo, "false", "Enable automatic configuration."},
		{"auto_config.intro_token", String, reloadNo, "", "JWT that introduces this client."},
		{"auto_config.intro_token_file", String, reloadNo, "", "File with that JWT."},
		{"auto_config.server_addresses", Strings, reloadNo, "", "Addresses of servers."},
		{"auto_config.dns_sans", Strings, reloadNo, "", "Additional DNS names in the certificate."},
		{"auto_config.ip_sans", Strings, reloadNo, "", "Additional addresses in the certificate."},
		{"auto_config.authorization", Object, reloadNo, "", "Clients that receive a configuration from the servers."},
		{"auto_config.authorization.enabled", Bool, reloadNo, "false", "Send configurations to clients."},
		{static, Object, reloadNo, "", "Rules for the JWT."},
		{static + ".claim_assertions", Strings, reloadNo, "", "Expressions the claims must satisfy."},
		{static + ".allow_reuse", Bool, reloadNo, "false", "Allow a JWT to be used more than once."},
		{static + ".jwt_supported_algs", Strings, reloadNo, "", "Allowed signature algorithms."},
		{static + ".bound_audiences", Strings, reloadNo, "", "Allowed audiences."},
		{static + ".claim_mappings", StringMap, reloadNo, "", "Claims copied to variables."},
		{static + ".list_claim_mappings", StringMap, reloadNo, "", "List claims copied to variables."},
		{static + ".oidc_discovery_url", String, reloadNo, "", "URL of the OIDC provider."},
		{static + ".oidc_discovery_ca_cert", String, reloadNo, "", "Authority of that provider, as PEM."},
		{static + ".jwks_url", String, reloadNo, "", "URL of the key set."},
		{static + ".jwks_ca_cert", String, reloadNo, "", "Authority of that URL, as PEM."},
		{static + ".jwt_validation_pub_keys", Strings, reloadNo, "", "Public keys, as PEM."},
		{static + ".bound_issuer", String, reloadNo, "", "Allowed issuer."},
		{static + ".expiration_leeway", Duration, reloadNo, "0s", "Tolerance for the expiry."},
		{static + ".not_before_leeway", Duration, reloadNo, "0s", "Tolerance for the start of validity."},
		{static + ".clock_skew_leeway", Duration, reloadNo, "0s", "Tolerance for clock differences."},
	}
}

func gatewayFederationKeySpecs() []keySpec {
	return []keySpec{
		{"connect.enable_mesh_gateway_wan_federation", Bool, reloadNo, "false", "Join datacenters through mesh gateways."},
		{"primary_gateways", Strings, reloadNo, "", "Mesh gateways of the primary datacenter."},
		{"primary_gateways_interval", Duration, reloadNo, "30s", "Interval between attempts to reach them."},
	}
}

// snapshotProcessKeySpecs returns the settings of Consul's snapshot agent that concern its own process.
func snapshotProcessKeySpecs() []keySpec {
	const p = "snapshot_agent."
	return []keySpec{
		{p + "http_addr", String, reloadYes, "", "Agent that saves the snapshots."},
		{p + "token", String, reloadYes, "", "Secret for the requests to it."},
		{p + "datacenter", String, reloadYes, "", "Datacenter to save."},
		{p + "ca_file", String, reloadYes, "", "File with the authorities to trust."},
		{p + "ca_path", String, reloadYes, "", "Directory with the authorities to trust."},
		{p + "cert_file", String, reloadYes, "", "File of the client certificate."},
		{p + "key_file", String, reloadYes, "", "File of its private key."},
		{p + "tls_server_name", String, reloadYes, "", "Name in the agent's certificate."},
		{p + "license_path", String, reloadYes, "", "Licence file."},
		{p + "log", FreeForm, reloadYes, "", "Log of the process."},
		{p + "login", FreeForm, reloadYes, "", "Authentication of the process."},
		{p + "snapshot.stale", Bool, reloadYes, "false", "Save the state of any server."},
		{p + "snapshot.service", String, reloadYes, "consul-snapshot", "Service that the process registers."},
		{p + "snapshot.deregister_after", Duration, reloadYes, "72h", "Time after which that service is removed if it fails."},
		{p + "snapshot.lock_key", String, reloadYes, "consul-snapshot/lock", "Key that selects one of several processes."},
		{p + "snapshot.max_failures", Int, reloadYes, "3", "Failures after which another process takes over."},
		{p + "snapshot.local_scratch_path", String, reloadYes, "", "Directory for unfinished snapshots."},
	}
}

func circonusKeySpecs() []keySpec {
	var rows []keySpec
	for _, k := range []struct{ name, comment string }{
		{"api_token", "API token."},
		{"api_app", "Application name of the token."},
		{"api_url", "URL of the API."},
		{"broker_id", "Broker to use."},
		{"broker_select_tag", "Tag that selects a broker."},
		{"check_display_name", "Display name of the check."},
		{"check_force_metric_activation", "Activate metrics that were disabled."},
		{"check_id", "Check to use."},
		{"check_instance_id", "Name of this source of metrics."},
		{"check_search_tag", "Tag that finds the check."},
		{"check_tags", "Tags of a new check."},
		{"submission_interval", "Interval between submissions."},
		{"submission_url", "URL that receives the metrics."},
	} {
		rows = append(rows, keySpec{"telemetry.circonus_" + k.name, String, reloadNo, "", k.comment})
	}
	return rows
}

func testOnlyKeySpecs() []keySpec {
	return []keySpec{
		{"ae_interval", Duration, reloadNo, "1m", "Interval between full comparisons with the catalog."},
		{"check_reap_interval", Duration, reloadNo, "30s", "Interval of the check for services to deregister."},
		{"check_deregister_interval_min", Duration, reloadNo, "1m", "Minimum time to deregistration."},
		{"segment_limit", Int, reloadNo, "64", "Maximum number of network segments."},
		{"segment_name_limit", Int, reloadNo, "64", "Maximum length of a segment's name."},
		{"consul", FreeForm, reloadNo, "", "Timing of coordinates and Raft."},
	}
}

func enterpriseKeySpecs() []keySpec {
	return []keySpec{
		{"read_replica", Bool, reloadNo, "false", "Server that is not a voter."},
		{"non_voting_server", Bool, reloadNo, "false", "Old name of read_replica."},
		{"license_path", String, reloadNo, "", "Licence file."},
		{"cloud", FreeForm, reloadNo, "", "HashiCorp cloud."},
		{"reporting", FreeForm, reloadNo, "", "Usage reports."},
		{"experiments", Strings, reloadNo, "", "Experiments."},
		{"locality", FreeForm, reloadNo, "", "Region and zone of this agent."},
		{"dns_config.prefer_namespace", Bool, reloadNo, "false", "Meaning of ambiguous names."},
		{"acl.tokens.managed_service_provider", Objects, reloadNo, "", "Tokens of a service provider."},
		{"acl.tokens.managed_service_provider.*", FreeForm, reloadNo, "", ""},
		{"autopilot.redundancy_zone_tag", String, reloadNo, "", "Tag of the redundancy zone."},
		{"autopilot.upgrade_version_tag", String, reloadNo, "", "Tag of the version."},
		{"autopilot.disable_upgrade_migration", Bool, reloadNo, "false", "Do not replace old servers as voters during an upgrade."},
	}
}

// alias is an old name of a key.
type alias struct {
	old, key string
	kind     Kind
	value    map[string]string // old values with their new names
}

// deprecatedAliases are the old names that are still accepted, each with a warning. If both names are set,
// the new one is used; lists are joined.
func deprecatedAliases() []alias {
	return []alias{
		{old: "start_join", key: "retry_join", kind: Strings},
		{old: "start_join_wan", key: "retry_join_wan", kind: Strings},
		{old: "ui", key: "ui_config.enabled", kind: Bool},
		{old: "ui_dir", key: "ui_config.dir", kind: String},
		{old: "ui_content_path", key: "ui_config.content_path", kind: String},
		{old: "acl_default_policy", key: "acl.default_policy", kind: String},
		{old: "acl_down_policy", key: "acl.down_policy", kind: String},
		{old: "acl_ttl", key: "acl.token_ttl", kind: Duration},
		{old: "acl_token", key: "acl.tokens.default", kind: String},
		{old: "acl_agent_token", key: "acl.tokens.agent", kind: String},
		{old: "acl_agent_master_token", key: "acl.tokens.agent_recovery", kind: String},
		{old: "acl_master_token", key: "acl.tokens.initial_management", kind: String},
		{old: "acl_replication_token", key: "acl.tokens.replication", kind: String},
		{old: "enable_acl_replication", key: "acl.enable_token_replication", kind: Bool},
		{old: "acl_enable_key_list_policy", key: "acl.enable_key_list_policy", kind: Bool},
		{old: "acl_enforce_version_8", key: "", kind: Bool},
		{old: "acl.tokens.master", key: "acl.tokens.initial_management", kind: String},
		{old: "acl.tokens.agent_master", key: "acl.tokens.agent_recovery", kind: String},
		{old: "ca_file", key: "tls.defaults.ca_file", kind: String},
		{old: "ca_path", key: "tls.defaults.ca_path", kind: String},
		{old: "cert_file", key: "tls.defaults.cert_file", kind: String},
		{old: "key_file", key: "tls.defaults.key_file", kind: String},
		{old: "tls_cipher_suites", key: "tls.defaults.tls_cipher_suites", kind: String},
		{old: "tls_min_version", key: "tls.defaults.tls_min_version", kind: String,
			value: map[string]string{"tls10": "TLSv1_0", "tls11": "TLSv1_1", "tls12": "TLSv1_2", "tls13": "TLSv1_3"}},
		{old: "tls_prefer_server_cipher_suites", key: "", kind: Bool},
		{old: "verify_incoming", key: "tls.defaults.verify_incoming", kind: Bool},
		{old: "verify_incoming_https", key: "tls.https.verify_incoming", kind: Bool},
		{old: "verify_incoming_rpc", key: "tls.internal_rpc.verify_incoming", kind: Bool},
		{old: "verify_outgoing", key: "tls.defaults.verify_outgoing", kind: Bool},
		{old: "verify_server_hostname", key: "tls.internal_rpc.verify_server_hostname", kind: Bool},
	}
}
