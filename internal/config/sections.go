package config

import (
	"time"

	"github.com/ctl-sh/ctl/internal/config/schema"
)

// Ports are the agent's ports. A port of 0 or less is disabled.
type Ports struct {
	// DNS, over UDP and TCP.
	DNS int `key:"dns" default:"8600" flag:"dns-port" debug:"DNSPort"`
	// HTTP API.
	HTTP int `key:"http" default:"8500" flag:"http-port" debug:"HTTPPort"`
	// HTTP API over TLS.
	HTTPS int `key:"https" default:"-1" flag:"https-port" debug:"HTTPSPort"`
	// Configuration of Envoy proxies (xDS), without TLS. Usually 8502.
	GRPC int `key:"grpc" default:"-1" flag:"grpc-port" debug:"GRPCPort"`
	// Connections from peered clusters to servers, over TLS, usually 8503. Set it on all servers of a cluster that
	// generates peering tokens. On agents with a certificate (tls.grpc), it also serves the same as grpc.
	GRPCTLS int `key:"grpc_tls" default:"-1" flag:"grpc-tls-port" debug:"GRPCTLSPort"`
	// Gossip inside the datacenter, over UDP and TCP. Cannot be disabled.
	SerfLAN int `key:"serf_lan" default:"8301" flag:"serf-lan-port" debug:"SerfPortLAN"`
	// Gossip between datacenters, over UDP and TCP; servers only.
	SerfWAN int `key:"serf_wan" default:"8302" flag:"serf-wan-port" debug:"SerfPortWAN"`
	// Raft and RPCs between agents, servers only. Cannot be disabled.
	Server int `key:"server" default:"8300" flag:"server-port" debug:"ServerPort"`
	// First port assigned to sidecars that do not set one. 0 in both settings disables automatic assignment, so every
	// sidecar definition needs a port.
	SidecarMin int `key:"sidecar_min_port" default:"21000" debug:"ConnectSidecarMinPort"`
	// Last port assigned to sidecars that do not set one.
	SidecarMax int `key:"sidecar_max_port" default:"21255" debug:"ConnectSidecarMaxPort"`
	// First port on which proxies with expose.checks expose their services' checks. 0 in both settings disables these
	// ports, so checks connect to their services directly.
	ExposeMin int `key:"expose_min_port" default:"21500" debug:"ExposeMinPort"`
	// Last port for exposed checks.
	ExposeMax int `key:"expose_max_port" default:"21755" debug:"ExposeMaxPort"`
}

// Addresses are the addresses of individual listeners for clients. Each is a list of IP addresses,
// templates or unix:// paths, separated by spaces; empty means client_addr.
type Addresses struct {
	// DNS; no unix paths.
	DNS string `key:"dns" derived:"the value of client_addr" debug:"AddressDNS"`
	// HTTP API.
	HTTP string `key:"http" derived:"the value of client_addr" debug:"AddressHTTP"`
	// HTTP API over TLS.
	HTTPS string `key:"https" derived:"the value of client_addr" debug:"AddressHTTPS"`
	// Configuration of Envoy proxies (xDS).
	GRPC string `key:"grpc" derived:"the value of client_addr" debug:"AddressGRPC"`
	// Connections from other clusters, and from proxies over TLS; no unix paths.
	GRPCTLS string `key:"grpc_tls" derived:"the value of client_addr" debug:"AddressGRPCTLS"`
}

// Peering configures connections to other clusters.
type Peering struct {
	// Allow connections to other clusters.
	Enabled bool `key:"enabled" default:"true" debug:"PeeringEnabled"`
}

// Audit configures the audit log. The settings are those of Consul Enterprise, except reads.
type Audit struct {
	// Write a line for every client request to this agent's HTTP API that may change something: who, what, from where
	// and the result, but never secrets or values. Enable it on every agent.
	Enabled bool `key:"enabled" default:"false" debug:"AuditEnabled"`
	// Also write a line for every read-only request. Consul always does so.
	Reads bool `key:"reads" default:"false" debug:"AuditReads"`
	// The file. It may have a name, as in Consul: sink "name" { … }.
	Sink AuditSink `key:"sink" named:"yes"`
}

// AuditSink configures the audit log file.
type AuditSink struct {
	// Type of the destination. Only file exists.
	Type string `key:"type" default:"file" debug:"AuditSinkType"`
	// Format of the lines. Only json exists.
	Format string `key:"format" default:"json" debug:"AuditSinkFormat"`
	// Name of the file. With -dev it is required.
	Path string `key:"path" derived:"audit/audit.json in data_dir" debug:"AuditSinkPath"`
	// Only best-effort exists: requests are still served while the file cannot be written. The metric consul.audit.lost
	// counts missing lines.
	DeliveryGuarantee string `key:"delivery_guarantee" default:"best-effort" debug:"AuditSinkDeliveryGuarantee"`
	// Mode of the file in octal.
	Mode string `key:"mode" default:"0600" debug:"AuditSinkMode"`
	// Maximum size of the file in bytes before it is rotated. 0 means no limit.
	RotateBytes int `key:"rotate_bytes" default:"67108864" debug:"AuditSinkRotateBytes"`
	// Maximum age of the file before it is rotated. 0 means no limit.
	RotateDuration time.Duration `key:"rotate_duration" default:"24h" debug:"AuditSinkRotateDuration"`
	// Number of rotated files to keep: 0 keeps all, -1 none.
	RotateMaxFiles int `key:"rotate_max_files" default:"30" debug:"AuditSinkRotateMaxFiles"`
}

// DNS configures DNS responses.
type DNS struct {
	// Let any server answer. If disabled, every query is sent to the leader, which is slow and
	// fails without a leader.
	AllowStale bool `key:"allow_stale" default:"true" reload:"yes" debug:"DNSAllowStale"`
	// Maximum age of this agent's data; if it is older, a query is sent to the leader.
	MaxStale time.Duration `key:"max_stale" default:"87600h" reload:"yes" debug:"DNSMaxStale"`
	// TTL of responses about nodes and addresses, in whole seconds.
	NodeTTL time.Duration `key:"node_ttl" default:"0s" reload:"yes" debug:"DNSNodeTTL"`
	// TTL of responses about services, by name. A name that ends with * matches all names with that
	// prefix; an exact name has precedence, then the longest prefix.
	ServiceTTL map[string]string `key:"service_ttl" reload:"yes" debug:"DNSServiceTTL"`
	// Set the TC bit in truncated responses, so that clients repeat the query over TCP. Like
	// Consul, ctl does not set it by default.
	EnableTruncate bool `key:"enable_truncate" default:"false" reload:"yes" debug:"DNSEnableTruncate"`
	// Also omit instances with warnings, not only critical ones.
	OnlyPassing bool `key:"only_passing" default:"false" reload:"yes" debug:"DNSOnlyPassing"`
	// Order in which recursors are used: sequential or random.
	RecursorStrategy string `key:"recursor_strategy" default:"sequential" reload:"yes" debug:"DNSRecursorStrategy"`
	// Timeout for each recursor.
	RecursorTimeout time.Duration `key:"recursor_timeout" default:"2s" reload:"yes" debug:"DNSRecursorTimeout"`
	// Do not compress names in responses.
	DisableCompression bool `key:"disable_compression" default:"false" reload:"yes" debug:"DNSDisableCompression"`
	// Maximum number of records in a UDP response to a client without EDNS; never more than 8.
	UDPAnswerLimit int `key:"udp_answer_limit" default:"3" reload:"yes" debug:"DNSUDPAnswerLimit"`
	// Maximum number of address records in a response. 0 means no limit.
	ARecordLimit int `key:"a_record_limit" default:"0" reload:"yes" debug:"DNSARecordLimit"`
	// Add the metadata of nodes as TXT records to their addresses.
	EnableAdditionalNodeMetaTXT bool `key:"enable_additional_node_meta_txt" default:"true" reload:"yes" debug:"DNSNodeMetaTXT"`
	// The SOA record.
	SOA SOA `key:"soa"`
	// Accepted without effect: responses always come from a cache that this agent updates continuously.
	UseCache bool `key:"use_cache" default:"false" reload:"yes" debug:"DNSUseCache"`
	// Accepted without effect, like use_cache.
	CacheMaxAge time.Duration `key:"cache_max_age" default:"0s" reload:"yes" debug:"DNSCacheMaxAge"`
}

// SOA configures the timers in the SOA record.
type SOA struct {
	// Interval in seconds at which secondary servers would check for changes.
	Refresh int `key:"refresh" default:"3600" reload:"yes" debug:"DNSSOA.Refresh"`
	// Seconds after which they would retry.
	Retry int `key:"retry" default:"600" reload:"yes" debug:"DNSSOA.Retry"`
	// Seconds after which they would stop answering.
	Expire int `key:"expire" default:"86400" reload:"yes" debug:"DNSSOA.Expire"`
	// Seconds for which clients may cache that a name does not exist.
	MinTTL int `key:"min_ttl" default:"0" reload:"yes" debug:"DNSSOA.Minttl"`
}

// UnixSockets configures the owner and mode of the unix sockets that the agent creates.
type UnixSockets struct {
	// Owner name or UID.
	User string `key:"user" debug:"UnixSocketUser"`
	// Group name or GID.
	Group string `key:"group" debug:"UnixSocketGroup"`
	// Mode in octal, such as "0770".
	Mode string `key:"mode" debug:"UnixSocketMode"`
}

// HTTP configures the HTTP API.
type HTTP struct {
	// Path prefixes that are rejected with status 403.
	BlockEndpoints []string `key:"block_endpoints" debug:"HTTPBlockEndpoints"`
	// Networks (CIDR) whose clients may use the agent endpoints that make changes. Empty means any.
	AllowWriteHTTPFrom []string `key:"allow_write_http_from" flag:"allow-write-http-from" debug:"AllowWriteHTTPFrom"`
	// Host names by which browsers may reach this agent over plain HTTP: "consul.example.com", or ".example.com" for
	// all subdomains. IP addresses, names without a dot and names under domain, .local, .internal, .localhost and
	// .home.arpa need no entry; non-browser clients never need one. An entry with a scheme, "https://dash.example.com",
	// allows the pages of that origin to use the API.
	AllowedHosts []string `key:"allowed_hosts" reload:"yes" debug:"HTTPAllowedHosts"`
	// Headers added to every response. An origin in Access-Control-Allow-Origin may use the API
	// from its pages.
	ResponseHeaders map[string]string `key:"response_headers" debug:"HTTPResponseHeaders"`
	// Let requests with ?cached use the agent's cache.
	UseCache bool `key:"use_cache" default:"true" debug:"HTTPUseCache"`
	// Maximum total size of request headers in bytes. 0 means 64 KiB.
	MaxHeaderBytes int `key:"max_header_bytes" default:"0" debug:"HTTPMaxHeaderBytes"`
}

// Performance configures the timing of Raft and of RPCs between agents.
type Performance struct {
	// How long a leaving server continues to serve requests, so that clients can switch to another one.
	LeaveDrainTime time.Duration `key:"leave_drain_time" default:"5s" debug:"LeaveDrainTime"`
	// Multiplies Raft's heartbeat, election and leader-lease timeouts (1s, 1s, 500ms), 1 to 10. Lower detects a failed
	// leader sooner but causes spurious elections under load; higher does the reverse. Consul's default is 5.
	RaftMultiplier int `key:"raft_multiplier" default:"1" reload:"yes" debug:"RaftMultiplier"`
	// How long a request waits for a leader before it fails.
	RPCHoldTimeout time.Duration `key:"rpc_hold_timeout" default:"7s" debug:"RPCHoldTimeout"`
	// Idle time after which a connection between agents is probed. At least 1s; less than 10s counts as 10s. Lower
	// detects a failed host sooner. Consul's default is 30s.
	GRPCKeepaliveInterval time.Duration `key:"grpc_keepalive_interval" default:"10s" debug:"GRPCKeepaliveInterval"`
	// Timeout of such a probe. At least 1s. Consul's default is 20s.
	GRPCKeepaliveTimeout time.Duration `key:"grpc_keepalive_timeout" default:"5s" debug:"GRPCKeepaliveTimeout"`
	// Spread xDS streams evenly over the servers.
	EnableXDSLoadBalancing bool `key:"enable_xds_load_balancing" default:"true" debug:"EnableXDSLoadBalancing" later:"balancing of proxies among the servers" off:"true false"`
}

// XDS configures how the agent sends configuration to Envoy proxies.
type XDS struct {
	// Maximum number of configurations per second that the agent generates across all its proxies; changes in the
	// meantime are sent with the next one. Lower saves CPU time when one change affects many proxies; higher lets
	// changes, such as an intention that denies traffic, reach all of them sooner.
	UpdateMaxPerSecond float64 `key:"update_max_per_second" default:"250" reload:"yes" debug:"XDSUpdateRateLimit"`
}

// Limits are the limits for clients of this agent.
type Limits struct {
	// Maximum number of open HTTP connections per client address. 0 or less means no limit.
	HTTPMaxConnsPerClient int `key:"http_max_conns_per_client" default:"200" reload:"yes" debug:"HTTPMaxConnsPerClient"`
	// Maximum total size in bytes of large responses (16 KiB or more) that HTTP clients have not read yet. Above it,
	// further large responses wait, and the connections of stalled clients are closed; small responses are not delayed.
	// Lower protects the agent's memory from slow clients; higher allows more different lists to be read concurrently.
	HTTPMaxUnreadBytes int `key:"http_max_unread_bytes" default:"134217728" reload:"yes" debug:"HTTPMaxUnreadBytes"`
	// Timeout of a TLS handshake on the HTTPS port.
	HTTPSHandshakeTimeout time.Duration `key:"https_handshake_timeout" default:"5s" debug:"HTTPSHandshakeTimeout"`
	// Timeout for the first byte and for the TLS handshake of a connection between agents.
	RPCHandshakeTimeout time.Duration `key:"rpc_handshake_timeout" default:"5s" debug:"RPCHandshakeTimeout"`
	// Timeout of a non-blocking RPC between agents.
	RPCClientTimeout time.Duration `key:"rpc_client_timeout" default:"60s" reload:"yes" debug:"RPCClientTimeout"`
	// Requests per second that this agent sends to servers. -1 means no limit.
	RPCRate float64 `key:"rpc_rate" default:"-1" reload:"yes" debug:"RPCRateLimit"`
	// Burst of requests above that rate.
	RPCMaxBurst int `key:"rpc_max_burst" default:"1000" reload:"yes" debug:"RPCMaxBurst"`
	// Maximum number of open connections to this server per agent address. 0 or less means no
	// limit.
	RPCMaxConnsPerClient int `key:"rpc_max_conns_per_client" default:"100" reload:"yes" debug:"RPCMaxConnsPerClient"`
	// Maximum size of a KV value in bytes, at most 30 MiB; larger values are rejected with 413.
	KVMaxValueSize int `key:"kv_max_value_size" default:"524288" debug:"KVMaxValueSize"`
	// Maximum size of a transaction's body in bytes, at most 30 MiB. kv_max_value_size applies if it is larger.
	TxnMaxReqLen int `key:"txn_max_req_len" default:"524288" debug:"TxnMaxReqLen"`
	// Maximum number of operations in a transaction.
	TxnMaxOps int `key:"txn_max_ops" default:"128"`
	// Rate limits for a server, across all its clients.
	RequestLimits RequestLimits `key:"request_limits"`
}

// RequestLimits configures a server's rate limits across all its clients.
type RequestLimits struct {
	// disabled, permissive (only counts and logs) or enforcing (also rejects).
	Mode string `key:"mode" default:"disabled" reload:"yes" debug:"RequestLimitsMode"`
	// Reads per second that a server serves. -1 means no limit.
	ReadRate float64 `key:"read_rate" default:"-1" reload:"yes" debug:"RequestLimitsReadRate"`
	// Writes per second that the leader accepts. -1 means no limit.
	WriteRate float64 `key:"write_rate" default:"-1" reload:"yes" debug:"RequestLimitsWriteRate"`
}

// GossipLAN is the timing of gossip inside the datacenter.
type GossipLAN struct {
	// Number of random members that receive the messages of each gossip round.
	Nodes int `key:"gossip_nodes" default:"3"`
	// Interval between gossip rounds.
	Interval time.Duration `key:"gossip_interval" default:"200ms"`
	// Interval between probes of a random member.
	ProbeInterval time.Duration `key:"probe_interval" default:"1s"`
	// Timeout of a probe, after which other members are asked to probe, too.
	ProbeTimeout time.Duration `key:"probe_timeout" default:"500ms"`
	// Multiplies the time after which a suspected member is marked as failed.
	SuspicionMult int `key:"suspicion_mult" default:"4"`
	// Multiplies the number of times that a message is retransmitted.
	RetransmitMult int `key:"retransmit_mult" default:"4"`
}

// GossipWAN is the timing of gossip between datacenters.
type GossipWAN struct {
	// Number of random members that receive the messages of each gossip round.
	Nodes int `key:"gossip_nodes" default:"3"`
	// Interval between gossip rounds.
	Interval time.Duration `key:"gossip_interval" default:"500ms"`
	// Interval between probes of a random member.
	ProbeInterval time.Duration `key:"probe_interval" default:"5s"`
	// Timeout of a probe, after which other members are asked to probe, too.
	ProbeTimeout time.Duration `key:"probe_timeout" default:"3s"`
	// Multiplies the time after which a suspected member is marked as failed.
	SuspicionMult int `key:"suspicion_mult" default:"6"`
	// Multiplies the number of times that a message is retransmitted.
	RetransmitMult int `key:"retransmit_mult" default:"4"`
}

// RaftLogStore configures Raft log storage.
type RaftLogStore struct {
	// Format of the log files: default or wal, which are the same here. boltdb is not supported.
	Backend string `key:"backend" default:"default" debug:"RaftLogStoreBackend"`
	// Accepted without effect: the newest log entries are always cached in memory, at most 1024 of
	// them and 16 MiB.
	DisableLogCache bool `key:"disable_log_cache" default:"false" debug:"RaftLogStoreDisableLogCache"`
	// Comparison of the log between servers.
	Verification RaftVerification `key:"verification"`
	// The write-ahead log.
	WAL RaftWAL `key:"wal"`
}

// RaftVerification is the comparison of the log between servers.
type RaftVerification struct {
	// Accepted without effect: each entry has a checksum, and the servers always compare their
	// states every ten minutes.
	Enabled bool `key:"enabled" default:"false" debug:"RaftLogStoreVerificationEnabled"`
	// Accepted without effect, as above.
	Interval time.Duration `key:"interval" default:"0s" debug:"RaftLogStoreVerificationInterval"`
}

// RaftWAL configures the write-ahead log.
type RaftWAL struct {
	// Size of a segment file in MiB, 1 to 1024.
	SegmentSizeMB int `key:"segment_size_mb" default:"64" debug:"RaftLogStoreWALSegmentSizeMB"`
}

// Autopilot holds the initial autopilot settings.
type Autopilot struct {
	// Remove a failed server when a healthy one replaces it.
	CleanupDeadServers bool `key:"cleanup_dead_servers" default:"true"`
	// Maximum time without leader contact for a server to count as healthy.
	LastContactThreshold time.Duration `key:"last_contact_threshold" default:"200ms"`
	// Maximum number of log entries that a healthy server may be behind.
	MaxTrailingLogs int `key:"max_trailing_logs" default:"250"`
	// Do not remove failed servers if fewer voters than this would remain.
	MinQuorum int `key:"min_quorum" default:"0"`
	// How long a new server must be healthy before it becomes a voter.
	ServerStabilizationTime time.Duration `key:"server_stabilization_time" default:"10s"`
}

// UI configures the web UI.
type UI struct {
	// Serve the web UI.
	Enabled bool `key:"enabled" default:"false" flag:"ui" debug:"UIConfig.Enabled"`
	// Serve this directory instead of the built-in files.
	Dir string `key:"dir" flag:"ui-dir" debug:"UIConfig.Dir"`
	// URL path of the web UI.
	ContentPath string `key:"content_path" default:"/ui/" flag:"ui-content-path" debug:"UIConfig.ContentPath"`
	// Links to external dashboards, by kind of object. "service" may contain {{Service.Name}}, {{Service.Namespace}},
	// {{Service.Partition}} and {{Datacenter}}.
	DashboardURLTemplates map[string]string `key:"dashboard_url_templates"`
}

// Telemetry configures metrics.
type Telemetry struct {
	// Prefix of every metric's name.
	MetricsPrefix string `key:"metrics_prefix" default:"consul"`
	// Omit the host name from the names of gauges. The Prometheus text format never contains it.
	DisableHostname bool `key:"disable_hostname" default:"false"`
	// Prefixes of metrics to allow (+name) and to drop (-name).
	PrefixFilter []string `key:"prefix_filter" reload:"yes"`
	// Allow metrics that match no filter.
	FilterDefault bool `key:"filter_default" default:"true"`
	// Accepted without effect: metrics are always available in the Prometheus text format, and
	// series do not expire.
	PrometheusRetentionTime time.Duration `key:"prometheus_retention_time" default:"0s"`
	// Address (host:port) of a statsd server that receives the metrics over UDP every ten seconds.
	StatsdAddr string `key:"statsd_address"`
	// Address (host:port) of a statsite server that receives them over TCP.
	StatsiteAddr string `key:"statsite_address"`
	// Address (host:port, or unix:// and a path) of a DogStatsD server that receives them, with
	// labels as tags.
	DogstatsdAddr string `key:"dogstatsd_addr"`
	// Tags sent to DogStatsD with every metric, such as env:test.
	DogstatsdTags []string `key:"dogstatsd_tags"`
	// Accepted without effect: there are no usage metrics per tenant.
	DisablePerTenancyUsageMetrics bool `key:"disable_per_tenancy_usage_metrics" default:"false"`
}

// Entries is the config_entries block.
type Entries struct {
	// Entries that the leader creates if they do not exist. Use the same list on all servers.
	Bootstrap []schema.Definition `key:"bootstrap" definition:"entry" reload:"yes" debug:"ConfigEntryBootstrap"`
}

// Connect configures the service mesh.
type Connect struct {
	// Run a CA in the cluster that issues certificates for services. Must be the same on all servers.
	Enabled bool `key:"enabled" default:"true" debug:"ConnectEnabled"`
	// Run the built-in proxy in the agent for each sidecar and gateway that is registered there. Leave it false if
	// Envoy or `ctl connect proxy` runs them: both would use the same ports.
	RunProxies bool `key:"run_proxies" default:"false"`
	// CA provider: consul, the built-in one. vault and aws-pca are not supported.
	CAProvider string `key:"ca_provider" default:"consul" debug:"ConnectCAProvider"`
	// Initial CA settings, used by the first leader of a new cluster; in a running cluster they are changed through the
	// API (ctl connect ca set-config).
	CAConfig CAConfig `key:"ca_config"`
}

// CAConfig holds the initial CA settings.
type CAConfig struct {
	// Trust domain of a new cluster, <cluster_id>.consul. Set it to keep the names in certificates
	// when a cluster is created again. Letters, digits, - and _; usually a UUID.
	ClusterID string `key:"cluster_id" derived:"a random UUID" debug:"ConnectCAConfig.ClusterID"`
	// Validity of a service or agent certificate, 1h to 8760h.
	LeafCertTTL time.Duration `key:"leaf_cert_ttl" default:"72h" debug:"ConnectCAConfig.LeafCertTTL"`
	// Validity of intermediate certificates; at least three times leaf_cert_ttl. A cluster with one
	// datacenter has none.
	IntermediateCertTTL time.Duration `key:"intermediate_cert_ttl" default:"8760h" debug:"ConnectCAConfig.IntermediateCertTTL"`
	// Validity of a root certificate; at least intermediate_cert_ttl.
	RootCertTTL time.Duration `key:"root_cert_ttl" default:"87600h" debug:"ConnectCAConfig.RootCertTTL"`
	// Type of the root's key: ec or rsa.
	PrivateKeyType string `key:"private_key_type" default:"ec" debug:"ConnectCAConfig.PrivateKeyType"`
	// Size of the root's key: 224, 256, 384 or 521 for ec, 2048 or 4096 for rsa.
	PrivateKeyBits int `key:"private_key_bits" derived:"256 for ec, 2048 for rsa" debug:"ConnectCAConfig.PrivateKeyBits"`
	// Maximum number of certificates signed per second. 0 means no limit.
	CSRMaxPerSecond float64 `key:"csr_max_per_second" default:"50" debug:"ConnectCAConfig.CSRMaxPerSecond"`
	// Maximum number of certificates signed at the same time. 0 means no limit.
	CSRMaxConcurrent int `key:"csr_max_concurrent" default:"0" debug:"ConnectCAConfig.CSRMaxConcurrent"`
	// Initial root certificate, as PEM; by default the cluster creates one.
	RootCert string `key:"root_cert" debug:"ConnectCAConfig.RootCert"`
	// Private key of root_cert, as PEM.
	PrivateKey string `key:"private_key" secret:"yes" debug:"ConnectCAConfig.PrivateKey"`
}

// ACL configures ACLs.
type ACL struct {
	// Check the token of every request. Must be the same on all agents.
	Enabled bool `key:"enabled" default:"false" debug:"ACLsEnabled"`
	// Decision for requests that match no rule: allow or deny. With allow, everything that no rule denies is allowed,
	// except reading and writing ACLs.
	DefaultPolicy string `key:"default_policy" default:"allow" debug:"ACLResolverSettings.ACLDefaultPolicy"`
	// What a client agent does while no server is reachable: extend-cache uses its cached rules, even beyond token_ttl;
	// async-cache always uses them and refreshes them in the background; deny denies everything, and allow allows
	// everything.
	DownPolicy string `key:"down_policy" default:"extend-cache" debug:"ACLResolverSettings.ACLDownPolicy"`
	// How long a client agent caches a token's rules before it queries a server again. Lower applies changes sooner;
	// higher sends fewer queries.
	TokenTTL time.Duration `key:"token_ttl" default:"30s" debug:"ACLResolverSettings.ACLTokenTTL"`
	// If set, an upper limit for token_ttl: a policy's rules are refreshed with the token's.
	PolicyTTL time.Duration `key:"policy_ttl" default:"30s" debug:"ACLResolverSettings.ACLPolicyTTL"`
	// If set, an upper limit for token_ttl, like policy_ttl.
	RoleTTL time.Duration `key:"role_ttl" default:"30s" debug:"ACLResolverSettings.ACLRoleTTL"`
	// Require the list permission for listing keys. Without it, the list contains the keys that may be read.
	EnableKeyListPolicy bool `key:"enable_key_list_policy" default:"false" debug:"ACLEnableKeyListPolicy"`
	// Replicate the primary datacenter's tokens to this one, so that they work while the primary is unreachable, and
	// allow local tokens here. Without it, servers query the primary datacenter for each token's rules, and cache them
	// for token_ttl. Tokens that this datacenter created before it had a primary are deleted by the first replication.
	// Set it on all servers.
	EnableTokenReplication bool `key:"enable_token_replication" default:"false" debug:"ACLTokenReplication"`
	// Persist tokens that are set through the API, so that they survive a restart.
	EnableTokenPersistence bool `key:"enable_token_persistence" default:"false" debug:"ACLEnableTokenPersistence"`
	// Tokens that this agent uses.
	Tokens ACLTokens `key:"tokens"`
}

// ACLTokens are the secrets of the tokens that an agent uses.
type ACLTokens struct {
	// Secret of a management token that the servers create. Any string.
	InitialManagement string `key:"initial_management" secret:"yes" debug:"ACLInitialManagementToken"`
	// Secrets of the tokens that a new cluster's servers create for its agents, by node name. Any strings. Each token
	// may register its node and read the catalog. They are created together with the initial_management token, and
	// never again.
	InitialAgents map[string]string `key:"initial_agents" secret:"yes"`
	// Token that this agent accepts for its own routes while no server is reachable.
	AgentRecovery string `key:"agent_recovery" reload:"yes" secret:"yes" debug:"ACLTokens.ACLAgentRecoveryToken"`
	// Token for requests that have none.
	Default string `key:"default" reload:"yes" secret:"yes" debug:"ACLTokens.ACLDefaultToken"`
	// Token with which the agent registers its node and reads the catalog. Empty means default.
	Agent string `key:"agent" reload:"yes" secret:"yes" debug:"ACLTokens.ACLAgentToken"`
	// Token with which servers in secondary datacenters replicate ACLs and configuration entries from the primary. It
	// needs permission to read ACLs and all entries, to write ACLs if tokens are replicated, and to write operator
	// settings for the CA.
	Replication string `key:"replication" reload:"yes" secret:"yes" debug:"ACLTokens.ACLReplicationToken"`
	// Token for services and checks in configuration files that have none. Empty means default.
	ConfigFileServiceRegistration string `key:"config_file_service_registration" reload:"yes" secret:"yes" debug:"ACLTokens.ACLConfigFileRegistrationToken"`
	// Token for answering DNS queries. Empty means default.
	DNS string `key:"dns" reload:"yes" secret:"yes" debug:"ACLTokens.ACLDNSToken"`
}
