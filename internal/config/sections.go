package config

import (
	"time"

	"github.com/ctl-sh/ctl/internal/config/schema"
)

// Ports are the agent's ports. A port of 0 or less is disabled.
type Ports struct {
	// DNS server port (UDP and TCP).
	DNS int `key:"dns" default:"8600" flag:"dns-port" debug:"DNSPort"`
	// HTTP API port.
	HTTP int `key:"http" default:"8500" flag:"http-port" debug:"HTTPPort"`
	// HTTPS API port.
	HTTPS int `key:"https" default:"-1" flag:"https-port" debug:"HTTPSPort"`
	// Plaintext gRPC port that serves xDS to Envoy proxies. Typically 8502, which is the default with -dev.
	GRPC int `key:"grpc" default:"-1" flag:"grpc-port" debug:"GRPCPort"`
	// gRPC TLS port that servers use for cluster peering. Typically 8503, which is the default with -dev. To generate
	// peering tokens, set this port on all servers. If the agent has a certificate (tls.grpc), this port also serves
	// xDS.
	GRPCTLS int `key:"grpc_tls" default:"-1" flag:"grpc-tls-port" debug:"GRPCTLSPort"`
	// LAN gossip port (UDP and TCP). Cannot be disabled.
	SerfLAN int `key:"serf_lan" default:"8301" flag:"serf-lan-port" debug:"SerfPortLAN"`
	// WAN gossip port (UDP and TCP). Servers only.
	SerfWAN int `key:"serf_wan" default:"8302" flag:"serf-wan-port" debug:"SerfPortWAN"`
	// Port for Raft and RPC traffic. Servers only. Cannot be disabled.
	Server int `key:"server" default:"8300" flag:"server-port" debug:"ServerPort"`
	// Start of the port range for sidecar proxies that do not specify a port. To disable automatic port assignment, set
	// both sidecar_min_port and sidecar_max_port to 0.
	SidecarMin int `key:"sidecar_min_port" default:"21000" debug:"ConnectSidecarMinPort"`
	// End of the port range for sidecar proxies that do not specify a port.
	SidecarMax int `key:"sidecar_max_port" default:"21255" debug:"ConnectSidecarMaxPort"`
	// Start of the port range for health checks exposed through a proxy with expose.checks. If expose_min_port and
	// expose_max_port are both 0, checks bypass the proxy and connect directly to the service.
	ExposeMin int `key:"expose_min_port" default:"21500" debug:"ExposeMinPort"`
	// End of the port range for exposed health checks.
	ExposeMax int `key:"expose_max_port" default:"21755" debug:"ExposeMaxPort"`
}

// Addresses are the addresses of individual listeners for clients. Each is a list of IP addresses,
// templates or unix:// paths, separated by spaces; empty means client_addr.
type Addresses struct {
	// Bind addresses for the DNS server. Unix sockets are not supported.
	DNS string `key:"dns" derived:"the value of client_addr" debug:"AddressDNS"`
	// Bind addresses for the HTTP API.
	HTTP string `key:"http" derived:"the value of client_addr" debug:"AddressHTTP"`
	// Bind addresses for the HTTPS API.
	HTTPS string `key:"https" derived:"the value of client_addr" debug:"AddressHTTPS"`
	// Bind addresses for plaintext gRPC (xDS).
	GRPC string `key:"grpc" derived:"the value of client_addr" debug:"AddressGRPC"`
	// Bind addresses for gRPC over TLS (cluster peering and xDS).
	GRPCTLS string `key:"grpc_tls" derived:"the value of client_addr" debug:"AddressGRPCTLS"`
}

// Peering configures connections to other clusters.
type Peering struct {
	// Enable cluster peering.
	Enabled bool `key:"enabled" default:"true" debug:"PeeringEnabled"`
}

// Audit configures the audit log. The settings are those of Consul Enterprise, except reads.
type Audit struct {
	// Record every write request to this agent's HTTP API in an audit log. Each entry records the caller, operation,
	// source address and result, but never secrets or values. Enable this on every agent.
	Enabled bool `key:"enabled" default:"false" debug:"AuditEnabled"`
	// Also log read-only requests. Consul always logs them.
	Reads bool `key:"reads" default:"false" debug:"AuditReads"`
	// Audit log destination. As in Consul, the block can have a label: sink "name" { … }.
	Sink AuditSink `key:"sink" named:"yes"`
}

// AuditSink configures the audit log file.
type AuditSink struct {
	// Sink type. Only file is supported.
	Type string `key:"type" default:"file" debug:"AuditSinkType"`
	// Audit log format. Only json is supported.
	Format string `key:"format" default:"json" debug:"AuditSinkFormat"`
	// Path to the audit log file. Required with -dev.
	Path string `key:"path" derived:"audit/audit.json in data_dir" debug:"AuditSinkPath"`
	// Only best-effort is supported: the agent keeps serving requests if it cannot write to the audit log. The
	// consul.audit.lost metric counts dropped entries.
	DeliveryGuarantee string `key:"delivery_guarantee" default:"best-effort" debug:"AuditSinkDeliveryGuarantee"`
	// Audit log file permissions, in octal.
	Mode string `key:"mode" default:"0600" debug:"AuditSinkMode"`
	// Rotate the audit log when it reaches this size in bytes. 0 means no limit.
	RotateBytes int `key:"rotate_bytes" default:"67108864" debug:"AuditSinkRotateBytes"`
	// Rotate the audit log when it reaches this age. 0 means no limit.
	RotateDuration time.Duration `key:"rotate_duration" default:"24h" debug:"AuditSinkRotateDuration"`
	// Number of rotated audit log files to retain. Use 0 to retain all files, or -1 to retain none.
	RotateMaxFiles int `key:"rotate_max_files" default:"30" debug:"AuditSinkRotateMaxFiles"`
}

// DNS configures DNS responses.
type DNS struct {
	// Answer DNS queries from the agent's cache. If disabled, every query is a linearizable read on a server, which is
	// slower and fails when there is no leader.
	AllowStale bool `key:"allow_stale" default:"true" reload:"yes" debug:"DNSAllowStale"`
	// How long the agent keeps answering DNS queries from a cache entry that it cannot update. After that, each query
	// is a linearizable read on a server.
	MaxStale time.Duration `key:"max_stale" default:"87600h" reload:"yes" debug:"DNSMaxStale"`
	// TTL for node and address lookups, in whole seconds.
	NodeTTL time.Duration `key:"node_ttl" default:"0s" reload:"yes" debug:"DNSNodeTTL"`
	// TTLs for service lookups, keyed by service name. A key such as "web*" matches every service whose name starts
	// with web. If several keys match, an exact name takes precedence over prefixes, and a longer prefix over a shorter
	// one.
	ServiceTTL map[string]string `key:"service_ttl" reload:"yes" debug:"DNSServiceTTL"`
	// Set the TC bit on truncated responses so that clients retry over TCP. Disabled by default, as in Consul.
	EnableTruncate bool `key:"enable_truncate" default:"false" reload:"yes" debug:"DNSEnableTruncate"`
	// Return only passing service instances. By default, instances in the warning state are included.
	OnlyPassing bool `key:"only_passing" default:"false" reload:"yes" debug:"DNSOnlyPassing"`
	// Order in which to try recursors: sequential or random.
	RecursorStrategy string `key:"recursor_strategy" default:"sequential" reload:"yes" debug:"DNSRecursorStrategy"`
	// Timeout for a query to a single recursor.
	RecursorTimeout time.Duration `key:"recursor_timeout" default:"2s" reload:"yes" debug:"DNSRecursorTimeout"`
	// Disable name compression in DNS responses.
	DisableCompression bool `key:"disable_compression" default:"false" reload:"yes" debug:"DNSDisableCompression"`
	// Maximum number of records in a UDP response to a client that does not support EDNS. Values above 8 are treated as
	// 8.
	UDPAnswerLimit int `key:"udp_answer_limit" default:"3" reload:"yes" debug:"DNSUDPAnswerLimit"`
	// Maximum number of address records in a response. 0 means no limit.
	ARecordLimit int `key:"a_record_limit" default:"0" reload:"yes" debug:"DNSARecordLimit"`
	// Include node metadata as TXT records alongside node addresses.
	EnableAdditionalNodeMetaTXT bool `key:"enable_additional_node_meta_txt" default:"true" reload:"yes" debug:"DNSNodeMetaTXT"`
	// SOA record settings.
	SOA SOA `key:"soa"`
	// Has no effect: DNS responses always come from a cache that the agent keeps up to date.
	UseCache bool `key:"use_cache" default:"false" reload:"yes" debug:"DNSUseCache"`
	// Has no effect: the agent keeps its DNS cache up to date.
	CacheMaxAge time.Duration `key:"cache_max_age" default:"0s" reload:"yes" debug:"DNSCacheMaxAge"`
}

// SOA configures the timers in the SOA record.
type SOA struct {
	// Refresh interval in the SOA record, in seconds.
	Refresh int `key:"refresh" default:"3600" reload:"yes" debug:"DNSSOA.Refresh"`
	// Retry interval in the SOA record, in seconds.
	Retry int `key:"retry" default:"600" reload:"yes" debug:"DNSSOA.Retry"`
	// Expire time in the SOA record, in seconds.
	Expire int `key:"expire" default:"86400" reload:"yes" debug:"DNSSOA.Expire"`
	// How long clients can cache negative responses, in seconds.
	MinTTL int `key:"min_ttl" default:"0" reload:"yes" debug:"DNSSOA.Minttl"`
}

// UnixSockets configures the owner and mode of the unix sockets that the agent creates.
type UnixSockets struct {
	// User that owns the sockets, as a name or UID.
	User string `key:"user" debug:"UnixSocketUser"`
	// Group that owns the sockets, as a name or GID.
	Group string `key:"group" debug:"UnixSocketGroup"`
	// Socket permissions in octal, such as "0770".
	Mode string `key:"mode" debug:"UnixSocketMode"`
}

// HTTP configures the HTTP API.
type HTTP struct {
	// URL path prefixes to block. Matching requests get a 403 response.
	BlockEndpoints []string `key:"block_endpoints" debug:"HTTPBlockEndpoints"`
	// CIDR ranges that are allowed to call the agent's write endpoints. If empty, all addresses are allowed.
	AllowWriteHTTPFrom []string `key:"allow_write_http_from" flag:"allow-write-http-from" debug:"AllowWriteHTTPFrom"`
	// Hostnames that browsers can use to reach this agent over plain HTTP, such as "consul.example.com". Use
	// ".example.com" to allow all subdomains. You do not have to list IP addresses, names without a dot, or names that
	// end in .local, .internal, .localhost, .home.arpa or the cluster's DNS domain. To let another website call the
	// API, list its origin, such as "https://dash.example.com". This setting affects only browsers.
	AllowedHosts []string `key:"allowed_hosts" reload:"yes" debug:"HTTPAllowedHosts"`
	// Headers to add to every HTTP response. To let another website call the API, set the Access-Control-Allow-Origin
	// header to the website's origin.
	ResponseHeaders map[string]string `key:"response_headers" debug:"HTTPResponseHeaders"`
	// Serve requests that specify ?cached from the agent cache.
	UseCache bool `key:"use_cache" default:"true" debug:"HTTPUseCache"`
	// Maximum total size of request headers, in bytes. If 0, the limit is 64 KiB.
	MaxHeaderBytes int `key:"max_header_bytes" default:"0" debug:"HTTPMaxHeaderBytes"`
	// Timeout for reading the request line and headers. Higher values let slow clients hold connections for longer.
	ReadHeaderTimeout time.Duration `key:"read_header_timeout" default:"5s"`
	// How long a connection stays open between requests. If this is shorter than a client's own idle timeout, the
	// client can send a request on a connection that is being closed.
	IdleTimeout time.Duration `key:"idle_timeout" default:"5m"`
}

// Performance configures the timing of Raft and of RPCs between agents.
type Performance struct {
	// How long a server keeps serving requests while leaving the cluster, so that clients can switch to another server.
	LeaveDrainTime time.Duration `key:"leave_drain_time" default:"5s" debug:"LeaveDrainTime"`
	// Multiplier for Raft timeouts, from 1 to 10. At 1, the heartbeat and election timeouts are 1s, and the leader
	// lease timeout is 500ms. Lower values detect leader failure sooner but can cause spurious elections under load.
	// Higher values are more stable but fail over more slowly. Consul's default is 5.
	RaftMultiplier int `key:"raft_multiplier" default:"1" reload:"yes" debug:"RaftMultiplier"`
	// How long a request waits for a leader before it fails.
	RPCHoldTimeout time.Duration `key:"rpc_hold_timeout" default:"7s" debug:"RPCHoldTimeout"`
	// How long a connection between agents can be idle before a keepalive probe is sent. Lower values detect failed
	// hosts sooner. The effective minimum is 10s: values from 1s to 10s are rounded up, and shorter values are invalid.
	// Consul's default is 30s.
	GRPCKeepaliveInterval time.Duration `key:"grpc_keepalive_interval" default:"10s" debug:"GRPCKeepaliveInterval"`
	// Timeout for a keepalive probe. Must be at least 1s. Consul's default is 20s.
	GRPCKeepaliveTimeout time.Duration `key:"grpc_keepalive_timeout" default:"5s" debug:"GRPCKeepaliveTimeout"`
	// Balance xDS streams across servers.
	EnableXDSLoadBalancing bool `key:"enable_xds_load_balancing" default:"true" debug:"EnableXDSLoadBalancing" later:"xDS load balancing" off:"true false"`
}

// XDS configures how the agent sends configuration to Envoy proxies.
type XDS struct {
	// Maximum number of proxy configuration updates the agent generates per second, across all proxies. If changes
	// arrive faster than this rate, the agent combines several changes into one update. Lower values save CPU when a
	// change affects many proxies. Higher values propagate changes, such as a new deny intention, faster.
	UpdateMaxPerSecond float64 `key:"update_max_per_second" default:"250" reload:"yes" debug:"XDSUpdateRateLimit"`
}

// Limits are the limits for clients of this agent.
type Limits struct {
	// Maximum number of concurrent HTTP connections from a single client address. 0 or a negative value means no limit.
	HTTPMaxConnsPerClient int `key:"http_max_conns_per_client" default:"200" reload:"yes" debug:"HTTPMaxConnsPerClient"`
	// Maximum memory, in bytes, for HTTP responses that clients have not read yet. Only responses of 16 KiB or more
	// count toward the limit. At the limit, the agent delays new large responses and disconnects clients that have
	// stopped reading. Lower values protect the agent from slow clients. Higher values let it send more large responses
	// at once.
	HTTPMaxUnreadBytes int `key:"http_max_unread_bytes" default:"134217728" reload:"yes" debug:"HTTPMaxUnreadBytes"`
	// Timeout for TLS handshakes on the HTTPS port.
	HTTPSHandshakeTimeout time.Duration `key:"https_handshake_timeout" default:"5s" debug:"HTTPSHandshakeTimeout"`
	// How long to wait for the first byte on a new RPC connection. The same timeout applies to the TLS handshake.
	RPCHandshakeTimeout time.Duration `key:"rpc_handshake_timeout" default:"5s" debug:"RPCHandshakeTimeout"`
	// Timeout for non-blocking RPCs between agents.
	RPCClientTimeout time.Duration `key:"rpc_client_timeout" default:"60s" reload:"yes" debug:"RPCClientTimeout"`
	// Maximum number of RPC requests per second that this agent sends to servers. -1 means no limit.
	RPCRate float64 `key:"rpc_rate" default:"-1" reload:"yes" debug:"RPCRateLimit"`
	// Maximum burst size for the rpc_rate limit.
	RPCMaxBurst int `key:"rpc_max_burst" default:"1000" reload:"yes" debug:"RPCMaxBurst"`
	// Maximum number of concurrent RPC connections to this server from a single address. 0 or a negative value means no
	// limit.
	RPCMaxConnsPerClient int `key:"rpc_max_conns_per_client" default:"100" reload:"yes" debug:"RPCMaxConnsPerClient"`
	// Maximum size of a KV value in bytes, up to 30 MiB. Larger values are rejected with status 413.
	KVMaxValueSize int `key:"kv_max_value_size" default:"524288" debug:"KVMaxValueSize"`
	// Maximum size of a transaction request body in bytes, up to 30 MiB. If kv_max_value_size is larger than this
	// setting, transactions can be as large as kv_max_value_size.
	TxnMaxReqLen int `key:"txn_max_req_len" default:"524288" debug:"TxnMaxReqLen"`
	// Maximum number of operations in a transaction.
	TxnMaxOps int `key:"txn_max_ops" default:"128"`
	// Server-wide rate limits, shared by all clients.
	RequestLimits RequestLimits `key:"request_limits"`
}

// RequestLimits configures a server's rate limits across all its clients.
type RequestLimits struct {
	// Rate limiting mode: disabled, permissive or enforcing. Permissive mode counts and logs requests that exceed the
	// limit. Enforcing mode also rejects them.
	Mode string `key:"mode" default:"disabled" reload:"yes" debug:"RequestLimitsMode"`
	// Maximum number of reads per second on each server. -1 means no limit.
	ReadRate float64 `key:"read_rate" default:"-1" reload:"yes" debug:"RequestLimitsReadRate"`
	// Maximum number of writes per second on the leader. -1 means no limit.
	WriteRate float64 `key:"write_rate" default:"-1" reload:"yes" debug:"RequestLimitsWriteRate"`
}

// GossipLAN is the timing of gossip inside the datacenter.
type GossipLAN struct {
	// Number of random members to gossip to in each round.
	Nodes int `key:"gossip_nodes" default:"3" debug:"GossipLANGossipNodes"`
	// Interval between gossip rounds.
	Interval time.Duration `key:"gossip_interval" default:"200ms" debug:"GossipLANGossipInterval"`
	// Interval between failure detection probes. Each probe targets a random member.
	ProbeInterval time.Duration `key:"probe_interval" default:"1s"`
	// How long to wait for a probe response before trying indirect probes through other members.
	ProbeTimeout time.Duration `key:"probe_timeout" default:"500ms"`
	// Multiplier for how long a member stays suspect before it is marked as failed.
	SuspicionMult int `key:"suspicion_mult" default:"4"`
	// Multiplier for the number of times a gossip message is retransmitted.
	RetransmitMult int `key:"retransmit_mult" default:"4"`
}

// GossipWAN is the timing of gossip between datacenters.
type GossipWAN struct {
	// Number of random members to gossip to in each round.
	Nodes int `key:"gossip_nodes" default:"3" debug:"GossipWANGossipNodes"`
	// Interval between gossip rounds.
	Interval time.Duration `key:"gossip_interval" default:"500ms" debug:"GossipWANGossipInterval"`
	// Interval between failure detection probes. Each probe targets a random member.
	ProbeInterval time.Duration `key:"probe_interval" default:"5s"`
	// How long to wait for a probe response before trying indirect probes through other members.
	ProbeTimeout time.Duration `key:"probe_timeout" default:"3s"`
	// Multiplier for how long a member stays suspect before it is marked as failed.
	SuspicionMult int `key:"suspicion_mult" default:"6"`
	// Multiplier for the number of times a gossip message is retransmitted.
	RetransmitMult int `key:"retransmit_mult" default:"4"`
}

// RaftLogStore configures Raft log storage.
type RaftLogStore struct {
	// Raft log storage backend: default or wal, which are equivalent. boltdb is not supported.
	Backend string `key:"backend" default:"default" debug:"RaftLogStoreConfig.Backend"`
	// Has no effect: the most recent log entries (up to 1024 entries or 16 MiB) are always cached in memory.
	DisableLogCache bool `key:"disable_log_cache" default:"false" debug:"RaftLogStoreConfig.DisableLogCache"`
	// Raft log verification settings.
	Verification RaftVerification `key:"verification"`
	// Write-ahead log (WAL) settings.
	WAL RaftWAL `key:"wal"`
}

// RaftVerification is the comparison of the log between servers.
type RaftVerification struct {
	// Has no effect: log entries are always checksummed, and servers compare their state every ten minutes.
	Enabled bool `key:"enabled" default:"false" debug:"RaftLogStoreConfig.Verification.Enabled"`
	// Has no effect: servers always compare their state every ten minutes.
	Interval time.Duration `key:"interval" default:"0s" debug:"RaftLogStoreConfig.Verification.Interval"`
}

// RaftWAL configures the write-ahead log.
type RaftWAL struct {
	// Size of each WAL segment file in MiB, from 1 to 1024.
	SegmentSizeMB int `key:"segment_size_mb" default:"64" debug:"RaftLogStoreConfig.WAL.SegmentSizeMB"`
}

// Autopilot holds the initial autopilot settings.
type Autopilot struct {
	// Automatically remove a failed server when a healthy server replaces it.
	CleanupDeadServers bool `key:"cleanup_dead_servers" default:"true"`
	// Maximum time a server can go without contact with the leader before it is considered unhealthy.
	LastContactThreshold time.Duration `key:"last_contact_threshold" default:"200ms"`
	// Maximum number of log entries a server can lag behind the leader before it is considered unhealthy.
	MaxTrailingLogs int `key:"max_trailing_logs" default:"250"`
	// Minimum number of voters. Autopilot does not remove a failed server or demote a read replica if the number of
	// voters would drop below this minimum.
	MinQuorum int `key:"min_quorum" default:"0"`
	// How long a new server must be healthy before it becomes a voter.
	ServerStabilizationTime time.Duration `key:"server_stabilization_time" default:"10s"`
}

// UI configures the web UI.
type UI struct {
	// Enable the web UI.
	Enabled bool `key:"enabled" default:"false" flag:"ui" debug:"UIConfig.Enabled"`
	// Serve the web UI from this directory instead of the built-in files.
	Dir string `key:"dir" flag:"ui-dir" debug:"UIConfig.Dir"`
	// URL path to serve the web UI at.
	ContentPath string `key:"content_path" default:"/ui/" flag:"ui-content-path" debug:"UIConfig.ContentPath"`
	// URL templates for links to external dashboards, keyed by object type. The "service" template can use
	// {{Service.Name}}, {{Service.Namespace}}, {{Service.Partition}} and {{Datacenter}}.
	DashboardURLTemplates map[string]string `key:"dashboard_url_templates" debug:"UIConfig.DashboardURLTemplates"`
}

// Telemetry configures metrics.
type Telemetry struct {
	// Prefix for all metric names.
	MetricsPrefix string `key:"metrics_prefix" default:"consul"`
	// Omit the hostname from gauge names. Prometheus output never includes it.
	DisableHostname bool `key:"disable_hostname" default:"false"`
	// Metric name prefixes to allow (+name) or block (-name).
	PrefixFilter []string `key:"prefix_filter" reload:"yes"`
	// Allow metrics that do not match any prefix_filter rule.
	FilterDefault bool `key:"filter_default" default:"true"`
	// Has no effect: Prometheus metrics are always available, and series do not expire.
	PrometheusRetentionTime time.Duration `key:"prometheus_retention_time" default:"0s" debug:"Telemetry.PrometheusOpts.Expiration"`
	// Address (host:port) of a statsd server. Metrics are sent over UDP every ten seconds.
	StatsdAddr string `key:"statsd_address"`
	// Address (host:port) of a statsite server. Metrics are sent over TCP.
	StatsiteAddr string `key:"statsite_address"`
	// Address of a DogStatsD server, as host:port or a unix:// path. Metric labels are sent as tags.
	DogstatsdAddr string `key:"dogstatsd_addr"`
	// Tags to add to every DogStatsD metric, such as env:test.
	DogstatsdTags []string `key:"dogstatsd_tags"`
	// Has no effect: ctl does not report per-tenant usage metrics.
	DisablePerTenancyUsageMetrics bool `key:"disable_per_tenancy_usage_metrics" default:"false"`
}

// Entries is the config_entries block.
type Entries struct {
	// Config entries that the leader creates if they do not already exist. Use the same list on all servers.
	Bootstrap []schema.Definition `key:"bootstrap" definition:"entry" reload:"yes" debug:"ConfigEntryBootstrap"`
}

// Connect configures the service mesh.
type Connect struct {
	// Enable the service mesh CA, which issues certificates to services. Must be the same on all servers.
	Enabled bool `key:"enabled" default:"true" debug:"ConnectEnabled"`
	// Run sidecar proxies and gateways inside the agent process, using the built-in proxy. This applies to every
	// sidecar and gateway registered with the agent. Leave this disabled if you use Envoy or `ctl connect proxy`,
	// because the ports would conflict.
	RunProxies bool `key:"run_proxies" default:"false"`
	// CA provider. Only consul, the built-in CA, is supported; vault and aws-pca are not.
	CAProvider string `key:"ca_provider" default:"consul" debug:"ConnectCAProvider"`
	// Initial CA settings for a new cluster. To change them in a running cluster, use the API or ctl connect ca
	// set-config.
	CAConfig CAConfig `key:"ca_config"`
}

// CAConfig holds the initial CA settings.
type CAConfig struct {
	// Cluster ID for a new cluster. The service mesh trust domain is <cluster_id>.consul. When you recreate a cluster,
	// set the old ID to keep the same names in certificates. The ID is usually a UUID, but can be any string of
	// letters, digits, dashes and underscores.
	ClusterID string `key:"cluster_id" derived:"a random UUID" debug:"ConnectCAConfig.ClusterID"`
	// Lifetime of service and agent leaf certificates, from 1h to 8760h.
	LeafCertTTL time.Duration `key:"leaf_cert_ttl" default:"72h" debug:"ConnectCAConfig.LeafCertTTL"`
	// Lifetime of intermediate certificates. Must be at least three times leaf_cert_ttl. Single-datacenter clusters do
	// not use intermediate certificates.
	IntermediateCertTTL time.Duration `key:"intermediate_cert_ttl" default:"8760h" debug:"ConnectCAConfig.IntermediateCertTTL"`
	// Lifetime of the root certificate. Must be at least intermediate_cert_ttl.
	RootCertTTL time.Duration `key:"root_cert_ttl" default:"87600h" debug:"ConnectCAConfig.RootCertTTL"`
	// Key type for the root certificate: ec or rsa.
	PrivateKeyType string `key:"private_key_type" default:"ec" debug:"ConnectCAConfig.PrivateKeyType"`
	// Key size for the root certificate: 224, 256, 384 or 521 for ec; 2048 or 4096 for rsa.
	PrivateKeyBits int `key:"private_key_bits" derived:"256 for ec, 2048 for rsa" debug:"ConnectCAConfig.PrivateKeyBits"`
	// Maximum number of certificates to sign per second. 0 means no limit.
	CSRMaxPerSecond float64 `key:"csr_max_per_second" default:"50" debug:"ConnectCAConfig.CSRMaxPerSecond"`
	// Maximum number of certificates to sign concurrently. 0 means no limit.
	CSRMaxConcurrent int `key:"csr_max_concurrent" default:"0" debug:"ConnectCAConfig.CSRMaxConcurrent"`
	// PEM-encoded initial root certificate. If unset, the cluster generates one.
	RootCert string `key:"root_cert" debug:"ConnectCAConfig.RootCert"`
	// PEM-encoded private key for the initial root. If root_cert is unset, the cluster creates the certificate.
	PrivateKey string `key:"private_key" secret:"yes" debug:"ConnectCAConfig.PrivateKey"`
}

// ACL configures ACLs.
type ACL struct {
	// Enable ACLs. Must be the same on all agents.
	Enabled bool `key:"enabled" default:"false" debug:"ACLsEnabled"`
	// Whether to allow or deny requests that do not match any ACL rule. Reading or changing ACLs always requires an
	// explicit rule.
	DefaultPolicy string `key:"default_policy" default:"allow" debug:"ACLResolverSettings.ACLDefaultPolicy"`
	// How a client agent authorizes requests when no server is reachable. With "extend-cache", it uses cached
	// permissions even after token_ttl expires. With "async-cache", it always uses cached permissions and refreshes
	// them in the background. With "deny" or "allow", it denies or allows every request.
	DownPolicy string `key:"down_policy" default:"extend-cache" debug:"ACLResolverSettings.ACLDownPolicy"`
	// How long a client agent caches token permissions. Lower values apply changes sooner; higher values reduce load on
	// the servers.
	TokenTTL time.Duration `key:"token_ttl" default:"30s" debug:"ACLResolverSettings.ACLTokenTTL"`
	// Policies are cached together with their tokens. If you set both policy_ttl and token_ttl, the shorter duration
	// applies.
	PolicyTTL time.Duration `key:"policy_ttl" default:"30s" debug:"ACLResolverSettings.ACLPolicyTTL"`
	// Roles are cached together with their tokens. If you set both role_ttl and token_ttl, the shorter duration
	// applies.
	RoleTTL time.Duration `key:"role_ttl" default:"30s" debug:"ACLResolverSettings.ACLRoleTTL"`
	// Require the list permission to list KV keys. If disabled, listings include the keys that the token can read.
	EnableKeyListPolicy bool `key:"enable_key_list_policy" default:"false" debug:"ACLEnableKeyListPolicy"`
	// Replicate tokens from the primary datacenter, so that they keep working when the primary is unreachable. Local
	// tokens require this setting. Without replication, servers look up each token in the primary and cache the result
	// for token_ttl. If this datacenter used to run on its own, the first replication deletes the tokens from that
	// time. Set this on all servers.
	EnableTokenReplication bool `key:"enable_token_replication" default:"false" debug:"ACLTokenReplication"`
	// Save agent tokens that are set through the API, so that they survive a restart.
	EnableTokenPersistence bool `key:"enable_token_persistence" default:"false" debug:"ACLTokens.EnablePersistence"`
	// Tokens used by this agent.
	Tokens ACLTokens `key:"tokens"`
}

// ACLTokens are the secrets of the tokens that an agent uses.
type ACLTokens struct {
	// SecretID of the initial management token that the servers create. Can be any string.
	InitialManagement string `key:"initial_management" secret:"yes" debug:"ACLInitialManagementToken"`
	// Agent tokens to create in a new cluster, as a map from node name to SecretID. A SecretID can be any string. Each
	// token allows an agent to register its node and read the catalog. The tokens are created only once, together with
	// the initial_management token.
	InitialAgents map[string]string `key:"initial_agents" secret:"yes"`
	// SecretID of a token for Prometheus to create in a new cluster. It must differ from all other SecretIDs. The token
	// has read access to agents, nodes and services. It is created only once, together with the initial_management token.
	InitialPrometheus string `key:"initial_prometheus" secret:"yes"`
	// Token that grants access to this agent's own endpoints when no server is reachable.
	AgentRecovery string `key:"agent_recovery" reload:"yes" secret:"yes" debug:"ACLTokens.ACLAgentRecoveryToken"`
	// Token to use for requests that do not include a token.
	Default string `key:"default" reload:"yes" secret:"yes" debug:"ACLTokens.ACLDefaultToken"`
	// Token the agent uses to register its node and read the catalog. If unset, the default token is used.
	Agent string `key:"agent" reload:"yes" secret:"yes" debug:"ACLTokens.ACLAgentToken"`
	// Token that servers in secondary datacenters use to replicate ACLs and config entries from the primary. The token
	// must be able to read ACLs and all config entries. It also requires operator:write for the service mesh CA. Token
	// replication additionally requires acl:write.
	Replication string `key:"replication" reload:"yes" secret:"yes" debug:"ACLTokens.ACLReplicationToken"`
	// Token used to register services and checks from configuration files, unless the definition includes a token. If
	// unset, the default token is used.
	ConfigFileServiceRegistration string `key:"config_file_service_registration" reload:"yes" secret:"yes" debug:"ACLTokens.ACLConfigFileRegistrationToken"`
	// Token used for DNS queries. If unset, the default token is used.
	DNS string `key:"dns" reload:"yes" secret:"yes" debug:"ACLTokens.ACLDNSToken"`
}
