package schema

// serviceKeySpecs returns the keys of a service definition. Source: the service definition reference.
func serviceKeySpecs() []keySpec {
	rows := []keySpec{
		{"id", String, reloadYes, "", "Id, unique on this agent."},
		{"service_id", String, reloadYes, "", "Other name of id."},
		{"name", String, reloadYes, "", "Name of the service."},
		{"tags", Strings, reloadYes, "", "Tags."},
		{"address", String, reloadYes, "", "Address of the instance."},
		{"port", Int, reloadYes, "", "Port of the instance."},
		{"socket_path", String, reloadYes, "", "Unix socket of the instance."},
		{"tagged_addresses", FreeForm, reloadYes, "", "Addresses by name."},
		{"meta", StringMap, reloadYes, "", "Metadata."},
		{"weights", Object, reloadYes, "", "Weights in DNS answers."},
		{"weights.passing", Int, reloadYes, "1", "Weight while passing."},
		{"weights.warning", Int, reloadYes, "1", "Weight while warning."},
		{"enable_tag_override", Bool, reloadYes, "false", "Let the tags in the catalog override those of the agent."},
		{"token", String, reloadYes, "", "Secret the service is registered with."},
		{"check", Object, reloadYes, "", "A check of the service."},
		{"check.*", checkDefinition, reloadYes, "", ""},
		{"checks", Objects, reloadYes, "", "Checks of the service."},
		{"checks.*", checkDefinition, reloadYes, "", ""},
		{"kind", String, reloadYes, "", "Kind of the service."},
		{"connect", Object, reloadYes, "", "Settings of the service in the mesh."},
		{"connect.native", Bool, reloadYes, "false", "The service implements mTLS itself."},
		{"connect.sidecar_service", Object, reloadYes, "", "Proxy that runs next to the service."},
		{"connect.sidecar_service.*", serviceDefinition, reloadYes, "", ""},
		{"locality", FreeForm, reloadYes, "", "Region and zone."},
		{"partition", String, reloadYes, "", "Admin partition."},
		{"namespace", String, reloadYes, "", "Namespace."},
		{"proxy", Object, reloadYes, "", "Settings of a proxy."},
	}
	for _, r := range []keySpec{
		{"destination_service_name", String, reloadYes, "", "Service that the proxy represents."},
		{"destination_service_id", String, reloadYes, "", "Instance that the proxy represents."},
		{"local_service_address", String, reloadYes, "", "Address of that instance."},
		{"local_service_port", Int, reloadYes, "", "Port of that instance."},
		{"local_service_socket_path", String, reloadYes, "", "Unix socket of that instance."},
		{"mode", String, reloadYes, "", "direct or transparent."},
		{"config", FreeForm, reloadYes, "", "Settings of the proxy program."},
		{"mesh_gateway", FreeForm, reloadYes, "", "Use of mesh gateways."},
		{"expose", Object, reloadYes, "", "Paths that are available without mTLS."},
		{"expose.checks", Bool, reloadYes, "false", "Make the paths of the service's health checks available."},
		{"expose.paths", Objects, reloadYes, "", "Other paths."},
		{"expose.paths.path", String, reloadYes, "", "Path in the URL."},
		{"expose.paths.listener_port", Int, reloadYes, "", "Port the proxy listens on."},
		{"expose.paths.local_path_port", Int, reloadYes, "", "Port of the service."},
		{"expose.paths.protocol", String, reloadYes, "http", "http or http2."},
		{"expose.paths.parsed_from_check", Bool, reloadYes, "false", "Set by the agent."},
		{"transparent_proxy", FreeForm, reloadYes, "", "Transparent mode."},
		{"envoy_extensions", Objects, reloadYes, "", "Extensions of Envoy."},
		{"envoy_extensions.*", FreeForm, reloadYes, "", ""},
		{"access_logs", FreeForm, reloadYes, "", "Access logs."},
		{"upstreams", Objects, reloadYes, "", "Services the proxy connects to."},
		{"upstreams.destination_name", String, reloadYes, "", "Name of the destination."},
		{"upstreams.destination_type", String, reloadYes, "", "service or prepared_query."},
		{"upstreams.destination_peer", String, reloadYes, "", "Peer of the destination."},
		{"upstreams.destination_namespace", String, reloadYes, "", "Namespace of the destination."},
		{"upstreams.destination_partition", String, reloadYes, "", "Partition of the destination."},
		{"upstreams.datacenter", String, reloadYes, "", "Datacenter of the destination."},
		{"upstreams.local_bind_address", String, reloadYes, "", "Address the proxy listens on."},
		{"upstreams.local_bind_port", Int, reloadYes, "", "Port the proxy listens on."},
		{"upstreams.local_bind_socket_path", String, reloadYes, "", "Unix socket the proxy listens on."},
		{"upstreams.local_bind_socket_mode", String, reloadYes, "", "Mode of that socket."},
		{"upstreams.config", FreeForm, reloadYes, "", "Settings of the connection."},
		{"upstreams.mesh_gateway", FreeForm, reloadYes, "", "Use of mesh gateways."},
	} {
		r.path = "proxy." + r.path
		rows = append(rows, r)
	}
	return rows
}

// watchKeySpecs returns the keys of a watch. Source: the watches reference.
func watchKeySpecs() []keySpec {
	return []keySpec{
		{"type", String, reloadYes, "", "Type of the watch: key, keyprefix, services, nodes, service, checks, connect_roots, connect_leaf or agent_service."},
		{"key", String, reloadYes, "", "Key, of type key."},
		{"prefix", String, reloadYes, "", "Prefix of the keys, of type keyprefix."},
		{"service", String, reloadYes, "", "Name of the service, of types service, checks and connect_leaf."},
		{"tag", StringOrStrings, reloadYes, "", "Tags an instance must have, of type service."},
		{"passingonly", Bool, reloadYes, "false", "Only instances whose checks all pass, of type service."},
		{"state", String, reloadYes, "any", "State of the checks, of type checks."},
		{"service_id", String, reloadYes, "", "Id of a service of this agent, of type agent_service."},
		{"name", String, reloadYes, "", "Name of the event, of type event."},
		{"filter", String, reloadYes, "", "Filter expression, of types services, nodes, service and checks."},
		{"datacenter", String, reloadYes, "", "Datacenter to query; default: the agent's own."},
		{"token", String, reloadYes, "", "Secret for the queries."},
		{"stale", Bool, reloadYes, "false", "Accept an answer from any server."},
		{"args", Strings, reloadYes, "", "Handler: program and arguments. It receives the result on standard input, as JSON, and the index in CONSUL_INDEX."},
		{"handler", String, reloadYes, "", "Handler: a command line for the shell. Write args instead."},
		{"handler_type", String, reloadYes, "script", "script, or http for a URL that receives the result."},
		{"http_handler_config", Object, reloadYes, "", "Handler of type http."},
		{"http_handler_config.path", String, reloadYes, "", "URL to send to."},
		{"http_handler_config.method", String, reloadYes, "POST", "HTTP method."},
		{"http_handler_config.timeout", Duration, reloadYes, "10s", "Timeout of a request."},
		{"http_handler_config.header", FreeForm, reloadYes, "", "Additional headers: lists of values by name."},
		{"http_handler_config.tls_skip_verify", Bool, reloadYes, "false", "Accept any certificate."},
	}
}

// kvMirrorKeySpecs returns the keys of a KV mirror.
func kvMirrorKeySpecs() []keySpec {
	return []keySpec{
		{"datacenter", String, reloadYes, "", "Datacenter to copy from."},
		{"prefix", String, reloadYes, "", "Beginning of the keys to copy, such as config/."},
		{"target_prefix", String, reloadYes, "", "Beginning of the copies, instead of prefix. All other keys with this beginning are deleted; default: prefix."},
		{"token", String, reloadYes, "", "Secret of a token that may read the keys there and write the copies here; default: that of the agent."},
	}
}

// healthCheckKeySpecs returns the keys of a check definition.
func healthCheckKeySpecs() []keySpec {
	return []keySpec{
		{"id", String, reloadYes, "", "Id, unique on this agent."},
		{"check_id", String, reloadYes, "", "Other name of id."},
		{"name", String, reloadYes, "", "Name of the check."},
		{"notes", String, reloadYes, "", "Notes for operators."},
		{"service_id", String, reloadYes, "", "Service the check belongs to."},
		{"status", String, reloadYes, "critical", "Status before the first result."},
		{"token", String, reloadYes, "", "Secret the check is registered with."},
		{"args", Strings, reloadYes, "", "Program and arguments."},
		{"script_args", Strings, reloadYes, "", "Other name of args."},
		{"shell", String, reloadYes, "", "Shell in the container."},
		{"docker_container_id", String, reloadYes, "", "Container the program runs in."},
		{"http", String, reloadYes, "", "URL to request."},
		{"method", String, reloadYes, "", "HTTP method."},
		{"header", FreeForm, reloadYes, "", "HTTP headers."},
		{"body", String, reloadYes, "", "HTTP body."},
		{"disable_redirects", Bool, reloadYes, "false", "Do not follow redirects."},
		{"tcp", String, reloadYes, "", "Address to connect to."},
		{"tcp_use_tls", Bool, reloadYes, "false", "Connect with TLS."},
		{"udp", String, reloadYes, "", "Address to send a packet to."},
		{"grpc", String, reloadYes, "", "gRPC address to query."},
		{"grpc_use_tls", Bool, reloadYes, "false", "Use TLS for gRPC."},
		{"h2ping", String, reloadYes, "", "Address to ping over HTTP/2."},
		{"h2ping_use_tls", Bool, reloadYes, "true", "Use TLS for the ping."},
		{"os_service", String, reloadYes, "", "Service of the operating system."},
		{"alias_node", String, reloadYes, "", "Node whose status is copied."},
		{"alias_service", String, reloadYes, "", "Service whose status is copied."},
		{"ttl", Duration, reloadYes, "", "Time within which the check must report."},
		{"interval", Duration, reloadYes, "", "Interval between runs."},
		{"timeout", Duration, reloadYes, "", "Timeout of a run."},
		{"tls_server_name", String, reloadYes, "", "Name in the certificate."},
		{"tls_skip_verify", Bool, reloadYes, "false", "Do not verify the certificate."},
		{"success_before_passing", Int, reloadYes, "0", "Number of successes before the status changes to passing."},
		{"failures_before_warning", Int, reloadYes, "", "Number of failures before the status changes to warning."},
		{"failures_before_critical", Int, reloadYes, "0", "Number of failures before the status changes to critical."},
		{"deregister_critical_service_after", Duration, reloadYes, "", "Time after which a critical service is removed."},
		{"output_max_size", Int, reloadYes, "", "Maximum length of the stored output in bytes."},
	}
}
