package schema

// unsupportedKeyGroups lists the Consul keys that have no effect here. When their capability is implemented, they
// become fields of config.Config. rejectUnsafeToIgnore rejects keys that would be unsafe to ignore.
//
// def is Consul's default. Setting a key to its default, to false, zero or an empty value enables nothing and causes no
// warning; neither does a block with enabled = false.
func unsupportedKeyGroups() []keyGroup {
	return []keyGroup{
		{capability: "managed proxies", rows: []keySpec{
			{"ports.proxy_min_port", Int, reloadNo, "20000", "Start of the port range for managed proxies."},
			{"ports.proxy_max_port", Int, reloadNo, "20255", "End of the port range for managed proxies."},
		}},
		{status: Ignored, capability: "the version is built into the binary", rows: []keySpec{
			{"version", String, reloadNo, "", "Agent version. Some test tools set this key."},
			{"version_prerelease", String, reloadNo, "", "Prerelease part of the agent version."},
			{"version_metadata", String, reloadNo, "", "Build metadata of the agent version."},
			{"revision", String, reloadNo, "", "Commit that the agent was built from."},
		}},
		{status: Ignored, capability: "a transfer can take any time, but fails if the client stalls for 30s", rows: []keySpec{
			{"http_config.read_timeout", Duration, reloadNo, "", "Timeout for reading an entire request."},
			{"http_config.write_timeout", Duration, reloadNo, "", "Timeout for writing an entire response."},
		}},
		{status: Ignored, capability: "ctl does not restrict KV key names", rows: []keySpec{
			{"disable_kv_key_validation", Bool, reloadNo, "true", "Allow all KV key names."},
		}},
		{status: Ignored, capability: "certificate expiry metrics are always reported", rows: []keySpec{
			{"telemetry.certificate", FreeForm, reloadNo, "", "Metrics and log messages about certificate expiry."},
		}},
		{status: Ignored, capability: "server certificates are always verified against server.<datacenter>.<domain>", rows: []keySpec{
			{"server_name", String, reloadNo, "", "Name in this server's certificate."},
		}},
		{capability: "automatic configuration", rows: autoConfigKeySpecs()},
		{
			capability: "WAN federation through mesh gateways",
			instead: "make sure that servers in all datacenters can reach each other on ports.server and ports.serf_wan, or " +
				"use cluster peering, which works through mesh gateways",
			rows: gatewayFederationKeySpecs(),
		},
		{capability: "charts in the web UI", rows: []keySpec{
			{"ui_config.metrics_provider", String, reloadYes, "", "Metrics provider for web UI charts."},
			{"ui_config.metrics_provider_files", Strings, reloadYes, "", "JavaScript files that implement the metrics provider."},
			{"ui_config.metrics_provider_options_json", String, reloadYes, "", "Metrics provider options, as JSON."},
			{"ui_config.metrics_proxy", Object, reloadYes, "", "Proxy requests to a metrics server through the agent."},
			{"ui_config.metrics_proxy.base_url", String, reloadYes, "", "URL of the metrics server."},
			{"ui_config.metrics_proxy.add_headers", Objects, reloadYes, "", "Headers to add to proxied requests."},
			{"ui_config.metrics_proxy.add_headers.name", String, reloadYes, "", "Header name."},
			{"ui_config.metrics_proxy.add_headers.value", String, reloadYes, "", "Header value."},
			{"ui_config.metrics_proxy.path_allowlist", Strings, reloadYes, "", "Paths that can be proxied."},
		}},
		{status: Ignored, capability: "connections to metrics servers are always retried", rows: []keySpec{
			{"telemetry.retry_failed_connection", Bool, reloadNo, "true", "Retry connecting to a metrics server that is unreachable at startup."},
		}},
		{status: Ignored, capability: "use a dedicated exporter for host metrics", rows: []keySpec{
			{"telemetry.enable_host_metrics", Bool, reloadNo, "false", "Report host metrics."},
		}},
		{status: Ignored, capability: "the agent cache always receives changes automatically", rows: []keySpec{
			{"cache", Object, reloadYes, "", "Agent cache settings."},
			{"cache.entry_fetch_rate", Float, reloadYes, "", "Maximum number of refreshes per second for a cache entry."},
			{"cache.entry_fetch_max_burst", Int, reloadYes, "2", "Maximum burst size for entry_fetch_rate."},
			{"use_streaming_backend", Bool, reloadNo, "true", "Use streaming to keep cached results up to date."},
			{"rpc", Object, reloadNo, "", "RPC settings."},
			{"rpc.enable_streaming", Bool, reloadNo, "true", "Enable streaming on the server."},
		}},
		{status: Ignored, capability: "ctl does not use BoltDB", rows: []keySpec{
			{"raft_logstore.boltdb", Object, reloadNo, "", "BoltDB log store settings."},
			{"raft_logstore.boltdb.no_freelist_sync", Bool, reloadNo, "false", "Do not sync the BoltDB freelist to disk."},
			{"raft_boltdb", Object, reloadNo, "", "Deprecated alias for raft_logstore.boltdb."},
			{"raft_boltdb.no_freelist_sync", Bool, reloadNo, "false", "Do not sync the BoltDB freelist to disk."},
		}},
		{status: Ignored, capability: "this setting is obsolete", rows: []keySpec{
			{"telemetry.disable_compat_1.9", Bool, reloadNo, "", "Omit the metric names used until Consul 1.9. Removed in Consul 1.13."},
			{"telemetry.enable_deprecated_names", Bool, reloadNo, "", "Keep the metric names used until Consul 0.9. Removed in Consul 1.1."},
			{"reap", Bool, reloadNo, "", "Reap child processes. ctl always does this if it is process 1."},
			{"ports.rpc", Int, reloadNo, "", "CLI RPC port used by Consul 0.7. Removed in Consul 1.0."},
			{"addresses.rpc", String, reloadNo, "", "CLI RPC address used by Consul 0.7. Removed in Consul 1.0."},
			{"connect.proxy", FreeForm, reloadNo, "", "Managed proxy settings. Removed in Consul 1.6."},
			{"connect.proxy_defaults", FreeForm, reloadNo, "", "Defaults for managed proxies. Removed in Consul 1.6."},
		}},
		{status: Ignored, capability: "ctl does not support Circonus", rows: circonusKeySpecs()},
		{status: Ignored, capability: "this test-only setting is not configurable in ctl", rows: testOnlyKeySpecs()},
		{status: Ignored, capability: "the leader saves snapshots itself, without a separate snapshot agent", rows: snapshotProcessKeySpecs()},
		{capability: "snapshot storage other than local directories and S3", rows: []keySpec{
			{"snapshot_agent.azure_blob_storage", FreeForm, reloadYes, "", "Store snapshots in Azure Blob Storage."},
			{"snapshot_agent.google_storage", FreeForm, reloadYes, "", "Store snapshots in Google Cloud Storage."},
		}},
		{capability: "more than one snapshot destination", rows: []keySpec{
			{backupDestinations, FreeForm, reloadYes, "", "Lists of local_storage and aws_storage blocks. The first block " +
				"of each list is used as if it were set directly in snapshot_agent."},
		}},
		{capability: "static snapshot names", rows: []keySpec{
			{"snapshot_agent.aws_storage.s3_static_snapshot_name", String, reloadYes, "", "Save every snapshot under the same name."},
		}},
		{status: Enterprise, rows: enterpriseKeySpecs()},
		{status: Forbidden, capability: "admin partitions are a Consul Enterprise feature, and this agent would not be isolated without them", rows: []keySpec{
			{"partition", String, reloadNo, "default", "Admin partition."},
		}},
		{status: Forbidden, capability: "this is a Consul Enterprise feature (to prevent ACL bootstrapping, set " +
			"acl.tokens.initial_management)", rows: []keySpec{
			{"acl.msp_disable_bootstrap", Bool, reloadNo, "false", "Disable ACL bootstrapping."},
		}},
		{status: Forbidden, capability: "network segments are a Consul Enterprise feature, and nodes would not be isolated without them", rows: []keySpec{
			{"segment", String, reloadNo, "", "Network segment this client agent belongs to."},
			{"segments", Objects, reloadNo, "", "Network segments this server hosts."},
			{"segments.*", FreeForm, reloadNo, "", ""},
		}},
	}
}

func autoConfigKeySpecs() []keySpec {
	const static = "auto_config.authorization.static"
	return []keySpec{
		{"auto_config", Object, reloadNo, "", "Automatic configuration of client agents by the servers."},
		{"auto_config.enabled", Bool, reloadNo, "false", "Enable automatic configuration."},
		{"auto_config.intro_token", String, reloadNo, "", "JWT that this client agent authenticates with."},
		{"auto_config.intro_token_file", String, reloadNo, "", "Path to a file that contains the intro token."},
		{"auto_config.server_addresses", Strings, reloadNo, "", "Server addresses."},
		{"auto_config.dns_sans", Strings, reloadNo, "", "Additional DNS names in the certificate."},
		{"auto_config.ip_sans", Strings, reloadNo, "", "Additional IP addresses in the certificate."},
		{"auto_config.authorization", Object, reloadNo, "", "How servers authorize auto_config requests."},
		{"auto_config.authorization.enabled", Bool, reloadNo, "false", "Serve auto_config requests from client agents."},
		{static, Object, reloadNo, "", "JWT validation settings."},
		{static + ".claim_assertions", Strings, reloadNo, "", "Expressions the claims must satisfy."},
		{static + ".allow_reuse", Bool, reloadNo, "false", "Allow a JWT to be used more than once."},
		{static + ".jwt_supported_algs", Strings, reloadNo, "", "Allowed signature algorithms."},
		{static + ".bound_audiences", Strings, reloadNo, "", "Allowed audiences."},
		{static + ".claim_mappings", StringMap, reloadNo, "", "Mappings from claims to variables."},
		{static + ".list_claim_mappings", StringMap, reloadNo, "", "Mappings from list claims to variables."},
		{static + ".oidc_discovery_url", String, reloadNo, "", "URL of the OIDC provider."},
		{static + ".oidc_discovery_ca_cert", String, reloadNo, "", "PEM-encoded CA certificate for the OIDC provider."},
		{static + ".jwks_url", String, reloadNo, "", "JSON Web Key Set (JWKS) URL."},
		{static + ".jwks_ca_cert", String, reloadNo, "", "PEM-encoded CA certificate for the JWKS URL."},
		{static + ".jwt_validation_pub_keys", Strings, reloadNo, "", "PEM-encoded public keys for verifying JWTs."},
		{static + ".bound_issuer", String, reloadNo, "", "Allowed issuer."},
		{static + ".expiration_leeway", Duration, reloadNo, "0s", "Leeway for the expiration time."},
		{static + ".not_before_leeway", Duration, reloadNo, "0s", "Leeway for the not-before time."},
		{static + ".clock_skew_leeway", Duration, reloadNo, "0s", "Leeway for clock skew."},
	}
}

func gatewayFederationKeySpecs() []keySpec {
	return []keySpec{
		{"connect.enable_mesh_gateway_wan_federation", Bool, reloadNo, "false", "Federate datacenters through mesh gateways."},
		{"primary_gateways", Strings, reloadNo, "", "Addresses of mesh gateways in the primary datacenter."},
		{"primary_gateways_interval", Duration, reloadNo, "30s", "Interval between attempts to reach the primary gateways."},
	}
}

// snapshotProcessKeySpecs returns the settings of Consul's snapshot agent that concern its own process.
func snapshotProcessKeySpecs() []keySpec {
	const p = "snapshot_agent."
	return []keySpec{
		{p + "http_addr", String, reloadYes, "", "Address of the agent to take snapshots through."},
		{p + "token", String, reloadYes, "", "ACL token for snapshot requests."},
		{p + "datacenter", String, reloadYes, "", "Datacenter to take snapshots of."},
		{p + "ca_file", String, reloadYes, "", "Path to a CA certificate file."},
		{p + "ca_path", String, reloadYes, "", "Path to a directory of CA certificates."},
		{p + "cert_file", String, reloadYes, "", "Path to the client certificate."},
		{p + "key_file", String, reloadYes, "", "Path to the client private key."},
		{p + "tls_server_name", String, reloadYes, "", "Server name to expect in the agent's certificate."},
		{p + "license_path", String, reloadYes, "", "Path to the license file."},
		{p + "log", FreeForm, reloadYes, "", "Snapshot agent log settings."},
		{p + "login", FreeForm, reloadYes, "", "Snapshot agent login settings."},
		{p + "snapshot.stale", Bool, reloadYes, "false", "Allow snapshots from any server, not just the leader."},
		{p + "snapshot.service", String, reloadYes, "consul-snapshot", "Service name that the snapshot agent registers under."},
		{p + "snapshot.deregister_after", Duration, reloadYes, "72h", "Deregister the snapshot agent after it has been unhealthy for this long."},
		{p + "snapshot.lock_key", String, reloadYes, "consul-snapshot/lock", "KV key for leader election among snapshot agents."},
		{p + "snapshot.max_failures", Int, reloadYes, "3", "Number of failures before another snapshot agent takes over."},
		{p + "snapshot.local_scratch_path", String, reloadYes, "", "Directory for in-progress snapshots."},
	}
}

func circonusKeySpecs() []keySpec {
	var rows []keySpec
	for _, k := range []struct{ name, comment string }{
		{"api_token", "API token."},
		{"api_app", "Application name for the API token."},
		{"api_url", "API URL."},
		{"broker_id", "Broker to use."},
		{"broker_select_tag", "Tag that selects a broker."},
		{"check_display_name", "Display name of the check."},
		{"check_force_metric_activation", "Reactivate disabled metrics."},
		{"check_id", "Check to use."},
		{"check_instance_id", "Instance ID that identifies the metrics source."},
		{"check_search_tag", "Tag used to search for the check."},
		{"check_tags", "Tags to add to a new check."},
		{"submission_interval", "Interval between submissions."},
		{"submission_url", "URL to submit metrics to."},
	} {
		rows = append(rows, keySpec{"telemetry.circonus_" + k.name, String, reloadNo, "", k.comment})
	}
	return rows
}

func testOnlyKeySpecs() []keySpec {
	return []keySpec{
		{"ae_interval", Duration, reloadNo, "1m", "Interval between anti-entropy syncs."},
		{"check_reap_interval", Duration, reloadNo, "30s", "How often to look for critical services to deregister."},
		{"check_deregister_interval_min", Duration, reloadNo, "1m", "Minimum time before a critical service is deregistered."},
		{"segment_limit", Int, reloadNo, "64", "Maximum number of network segments."},
		{"segment_name_limit", Int, reloadNo, "64", "Maximum length of a segment name."},
		{"connect.test_ca_leaf_root_change_spread", Duration, reloadNo, "", "Time to renew certificates after a CA rotation."},
		{"peering.test_allow_peer_registrations", Bool, reloadNo, "false", "Allow catalog registrations for a peer."},
		{"consul", FreeForm, reloadNo, "", "Network coordinate and Raft timing."},
	}
}

func enterpriseKeySpecs() []keySpec {
	return []keySpec{
		{"license_path", String, reloadNo, "", "Path to the license file."},
		{"license_poll_base_time", Duration, reloadNo, "", "Initial interval between attempts to get the license."},
		{"license_poll_max_time", Duration, reloadNo, "", "Maximum interval between attempts to get the license."},
		{"license_update_base_time", Duration, reloadNo, "", "Initial interval between attempts to update the license."},
		{"license_update_max_time", Duration, reloadNo, "", "Maximum interval between attempts to update the license."},
		{"audit.rpc_enabled", Bool, reloadNo, "false", "Record RPCs between agents in the audit log."},
		{"audit.sink.name", String, reloadNo, "", "Name of the audit log destination."},
		{"ui_config.hcp_enabled", Bool, reloadNo, "false", "Show HashiCorp Cloud Platform features in the web UI."},
		{"cloud", FreeForm, reloadNo, "", "HashiCorp Cloud Platform settings."},
		{"reporting", FreeForm, reloadNo, "", "Usage reporting."},
		{"experiments", Strings, reloadNo, "", "Experimental features."},
		{"locality", FreeForm, reloadNo, "", "Region and zone of this agent."},
		{"dns_config.prefer_namespace", Bool, reloadNo, "false", "Interpret ambiguous DNS labels as namespaces."},
		{"acl.tokens.managed_service_provider", Objects, reloadNo, "", "Tokens for a managed service provider."},
		{"acl.tokens.managed_service_provider.*", FreeForm, reloadNo, "", ""},
		{"autopilot.redundancy_zone_tag", String, reloadNo, "", "Tag that identifies a server's redundancy zone."},
		{"autopilot.upgrade_version_tag", String, reloadNo, "", "Tag that identifies a server's version during upgrades."},
		{"autopilot.disable_upgrade_migration", Bool, reloadNo, "false", "Disable automated voter migration during upgrades."},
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
		{old: "non_voting_server", key: "read_replica", kind: Bool},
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
		{old: "remote_acts", key: "remote_operations", kind: Bool},
	}
}
