// Package config defines the agent's configuration: its settings, and their merging, defaults, validation, address
// resolution and redaction.
//
// It does not contain the CLI's connection settings (address, token, format), and it starts nothing. Package hclfile
// reads the files, package schema checks them against the keys, and package cmdline defines the agent's flags. Rules: a
// setting is defined once, as a field of Config with its name, default, reload tag and comment; everything else
// (merging, flags, JSON Schema, reference page, redaction) is derived from that. Every error contains the setting's
// location and a fix, and all errors are reported together. A setting that would be unsafe to ignore is rejected.
//
// Source: Consul's agent configuration reference. Differences are described in the field comments.
package config

import (
	"reflect"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/config/schema"
)

//go:generate go run ../../scripts/gen/config

var configSchema = sync.OnceValue(func() *schema.Schema { return schema.New(reflect.TypeFor[Config](), comments) })

// Schema returns all configuration keys with their documentation.
func Schema() *schema.Schema { return configSchema() }

// Config is the merged configuration with all defaults applied. The struct tags are: key, the name in files; default,
// the default value, or derived, a description of how it is determined; flag, the equivalent command-line flag; reload,
// if a reload applies a change; secret, if the value must never be shown; later, the unimplemented capability that it
// needs (until then, setting it causes a warning); off, the values that enable nothing and cause no warning; named, if
// the block accepts a label, which is ignored; definition, the type of the definitions in a list; debug, its name in
// /v1/agent/self if different from the field's. The field comments are the reference documentation.
//
// A Config is not modified after Load has returned it, so it may be read concurrently.
type Config struct {
	// Run as a server, which takes part in consensus and stores the state. Otherwise the agent is a
	// client, which forwards requests to servers.
	Server bool `key:"server" default:"false" flag:"server" debug:"ServerMode"`
	// Let this server elect itself as the only member of a new cluster. Set it on at most one
	// server per datacenter; prefer bootstrap_expect.
	Bootstrap bool `key:"bootstrap" default:"false" flag:"bootstrap"`
	// Number of servers that must discover each other before a new cluster's first election. Must be the same on all
	// servers; 1 is the same as bootstrap.
	BootstrapExpect int `key:"bootstrap_expect" default:"0" flag:"bootstrap-expect"`
	// Name of the datacenter. It is converted to lower case and may contain letters, digits, - and
	// _. Names in certificates cannot contain an underscore.
	Datacenter string `key:"datacenter" default:"dc1" flag:"datacenter"`
	// Name of the datacenter that owns ACLs, configuration entries, intentions and the root certificate. The other
	// datacenters replicate them. Must be the same on all agents in all datacenters.
	PrimaryDatacenter string `key:"primary_datacenter" derived:"the value of datacenter"`
	// Directory for this agent's data. Only one agent may use it at a time. With -dev no data is stored. Consul does
	// not start without this setting.
	DataDir string `key:"data_dir" derived:"/var/lib/ctl/<node_name> for root, else ctl/<node_name> in the user's data directory" flag:"data-dir"`
	// Name of this node, unique in its datacenter. Names with characters other than [A-Za-z0-9-],
	// or longer than 63 bytes, cannot be looked up by DNS.
	NodeName string `key:"node_name" derived:"the host name" flag:"node"`
	// ID of this node, a UUID that stays the same when its name or address changes.
	NodeID string `key:"node_id" derived:"the one kept in data_dir, or a random one" flag:"node-id"`
	// Do not derive the node ID from the host ID.
	DisableHostNodeID bool `key:"disable_host_node_id" default:"true" flag:"disable-host-node-id"`
	// Key/value pairs stored with this node in the catalog: at most 64, with keys of at most 128
	// bytes of [A-Za-z0-9_-] that do not begin with consul-, and values of at most 512 bytes.
	NodeMeta map[string]string `key:"node_meta" flag:"node-meta" reload:"yes"`

	// Address for the cluster ports: an IP address, or a template that returns one.
	BindAddr string `key:"bind_addr" default:"0.0.0.0" flag:"bind"`
	// Addresses for HTTP and DNS, separated by spaces. Empty disables both.
	ClientAddr string `key:"client_addr" default:"127.0.0.1" flag:"client"`
	// Address at which other agents reach this one.
	AdvertiseAddr string `key:"advertise_addr" derived:"bind_addr, or the only private IPv4 address" flag:"advertise"`
	// IPv4 address to advertise in addition to advertise_addr.
	AdvertiseAddrIPv4 string `key:"advertise_addr_ipv4" derived:"advertise_addr if it is IPv4"`
	// IPv6 address to advertise in addition to advertise_addr.
	AdvertiseAddrIPv6 string `key:"advertise_addr_ipv6" derived:"advertise_addr if it is IPv6"`
	// Address at which servers in other datacenters reach this one.
	AdvertiseAddrWAN string `key:"advertise_addr_wan" derived:"the value of advertise_addr" flag:"advertise-wan"`
	// IPv4 address to advertise in addition to advertise_addr_wan.
	AdvertiseAddrWANIPv4 string `key:"advertise_addr_wan_ipv4" derived:"advertise_addr_wan if it is IPv4"`
	// IPv6 address to advertise in addition to advertise_addr_wan.
	AdvertiseAddrWANIPv6 string `key:"advertise_addr_wan_ipv6" derived:"advertise_addr_wan if it is IPv6"`
	// Time after which other agents remove this client from the member list once it has failed. 0 uses their own
	// setting.
	AdvertiseReconnectTimeout time.Duration `key:"advertise_reconnect_timeout" default:"0s"`
	// Return WAN addresses for nodes and services in other datacenters, in HTTP API and DNS responses.
	TranslateWANAddrs bool `key:"translate_wan_addrs" default:"false"`
	// Bind address for LAN gossip, within the datacenter.
	SerfLAN string `key:"serf_lan" derived:"the value of bind_addr" flag:"serf-lan-bind" debug:"SerfBindAddrLAN"`
	// Bind address for WAN gossip, between datacenters.
	SerfWAN string `key:"serf_wan" derived:"the value of bind_addr" flag:"serf-wan-bind" debug:"SerfBindAddrWAN"`
	// Networks (CIDR) whose members may join the LAN gossip pool. Empty means any.
	SerfLANAllowedCIDRs []string `key:"serf_lan_allowed_cidrs" flag:"serf-lan-allowed-cidrs" debug:"SerfAllowedCIDRsLAN"`
	// Networks (CIDR) whose members may join the WAN gossip pool. Empty means any.
	SerfWANAllowedCIDRs []string `key:"serf_wan_allowed_cidrs" flag:"serf-wan-allowed-cidrs" debug:"SerfAllowedCIDRsWAN"`
	// Additional addresses of this node by name; lan, wan and their _ipv4 and _ipv6 variants are
	// added automatically.
	TaggedAddresses map[string]string `key:"tagged_addresses"`

	// Addresses of agents to join at startup: an address, host:port, a template, or provider=... to query aws, azure,
	// gce, k8s or a command (exec). They are retried until one responds; the agent's own address may be included.
	RetryJoin []string `key:"retry_join" flag:"retry-join" debug:"RetryJoinLAN"`
	// Maximum interval between join attempts. Unlike in Consul, the interval starts short and backs off to this value.
	RetryInterval time.Duration `key:"retry_interval" default:"30s" flag:"retry-interval" debug:"RetryJoinIntervalLAN"`
	// Number of join attempts before the agent exits. 0 means no limit.
	RetryMax int `key:"retry_max" default:"0" flag:"retry-max" debug:"RetryJoinMaxAttemptsLAN"`
	// Addresses of servers in other datacenters to join at startup, as in retry_join. Servers only.
	RetryJoinWAN []string `key:"retry_join_wan" flag:"retry-join-wan"`
	// Maximum interval between WAN join attempts.
	RetryIntervalWAN time.Duration `key:"retry_interval_wan" default:"30s" flag:"retry-interval-wan" debug:"RetryJoinIntervalWAN"`
	// Number of WAN join attempts before the agent exits. 0 means no limit.
	RetryMaxWAN int `key:"retry_max_wan" default:"0" flag:"retry-max-wan" debug:"RetryJoinMaxAttemptsWAN"`
	// Rejoin the known members at startup even if this node previously left gracefully.
	RejoinAfterLeave bool `key:"rejoin_after_leave" default:"false" flag:"rejoin"`
	// Leave the cluster gracefully on SIGTERM.
	LeaveOnTerminate bool `key:"leave_on_terminate" derived:"true on a client, false on a server" debug:"LeaveOnTerm"`
	// Do not leave the cluster on SIGINT.
	SkipLeaveOnInterrupt bool `key:"skip_leave_on_interrupt" derived:"false on a client, true on a server" debug:"SkipLeaveOnInt"`
	// Time after which a failed LAN member is removed from the member list. At least 8h.
	ReconnectTimeout time.Duration `key:"reconnect_timeout" default:"72h" debug:"ReconnectTimeoutLAN"`
	// Time after which a failed server in another datacenter is removed from the member list. At least 8h.
	ReconnectTimeoutWAN time.Duration `key:"reconnect_timeout_wan" default:"72h"`
	// Maximum time that a server may have been down. After that, it does not start with its old data. At least 6h.
	ServerRejoinAgeMax time.Duration `key:"server_rejoin_age_max" default:"168h"`
	// Gossip encryption key: 16, 24 or 32 bytes in base64, as printed by ctl keygen. Ignored if data_dir already
	// contains a keyring.
	Encrypt string `key:"encrypt" flag:"encrypt" secret:"yes" debug:"EncryptKey"`
	// Reject unencrypted gossip. Disable it only while you roll out encryption.
	EncryptVerifyIncoming bool `key:"encrypt_verify_incoming" default:"true"`
	// Send only encrypted gossip. Disable it only while you roll out encryption.
	EncryptVerifyOutgoing bool `key:"encrypt_verify_outgoing" default:"true"`
	// Do not store a keyring in data_dir; use encrypt at every start.
	DisableKeyringFile bool `key:"disable_keyring_file" default:"false" flag:"disable-keyring-file"`
	// Do not measure network coordinates by gossip.
	DisableCoordinates bool `key:"disable_coordinates" default:"false"`
	// Maximum rate per second, across all agents, at which agents sync their network coordinates with the servers.
	SyncCoordinateRateTarget float64 `key:"sync_coordinate_rate_target" default:"64"`
	// Minimum interval between this agent's coordinate syncs; in a large cluster it is longer. At least 100ms.
	SyncCoordinateIntervalMin time.Duration `key:"sync_coordinate_interval_min" default:"15s"`
	// Minimum session TTL. With a low TTL, the sessions of applications that stall briefly expire. At least 100ms.
	SessionTTLMin time.Duration `key:"session_ttl_min" default:"10s"`
	// Maximum number of previous versions that the servers keep in each KV key's history; 0 keeps none. The leader's
	// setting applies. More versions need more memory.
	KVHistoryMax int `key:"kv_history_max" default:"10"`
	// Maximum total size of the history of all KV keys, in bytes.
	KVHistoryMaxBytes int `key:"kv_history_max_bytes" default:"67108864"`
	// DNS domain of this cluster, also used for names in certificates.
	Domain string `key:"domain" default:"consul." flag:"domain" debug:"DNSDomain"`
	// Second DNS domain with the same names.
	AltDomain string `key:"alt_domain" flag:"alt-domain" debug:"DNSAltDomain"`
	// Upstream DNS servers for other domains: IP addresses, with a port if it is not 53, or templates. Queries for the
	// agent's own domains are never sent to them.
	Recursors []string `key:"recursors" flag:"recursor" reload:"yes" debug:"DNSRecursors"`

	// Minimum log level: TRACE, DEBUG, INFO, WARN or ERROR, ignoring case.
	LogLevel string `key:"log_level" default:"INFO" flag:"log-level" reload:"yes" debug:"Logging.LogLevel"`
	// Write log lines as JSON.
	LogJSON bool `key:"log_json" default:"false" flag:"log-json" debug:"Logging.LogJSON"`
	// Additional log file. If it is an existing directory or ends with a slash, the file is ctl.log inside it; Consul
	// rejects an existing directory without the slash.
	LogFile string `key:"log_file" flag:"log-file" debug:"Logging.LogFilePath"`
	// Maximum size of the log file in bytes before it is rotated. 0 means no limit.
	LogRotateBytes int `key:"log_rotate_bytes" default:"0" flag:"log-rotate-bytes" debug:"Logging.LogRotateBytes"`
	// Maximum age of the log file before it is rotated.
	LogRotateDuration time.Duration `key:"log_rotate_duration" default:"24h" flag:"log-rotate-duration" debug:"Logging.LogRotateDuration"`
	// Number of rotated log files to keep: 0 keeps all, -1 none.
	LogRotateMaxFiles int `key:"log_rotate_max_files" default:"0" flag:"log-rotate-max-files" debug:"Logging.LogRotateMaxFiles"`
	// Also send the log to syslog.
	EnableSyslog bool `key:"enable_syslog" default:"false" flag:"syslog" debug:"Logging.EnableSyslog"`
	// Syslog facility: KERN, USER, DAEMON, LOCAL0 to LOCAL7 and so on.
	SyslogFacility string `key:"syslog_facility" default:"LOCAL0" debug:"Logging.SyslogFacility"`
	// Reload the configuration when one of its files changes, as ctl reload does.
	AutoReloadConfig bool `key:"auto_reload_config" default:"false" flag:"auto-reload-config"`
	// File to write the process ID to.
	PidFile string `key:"pid_file" flag:"pid-file" debug:"PidFile"`

	// Serve profiles at /debug/pprof.
	EnableDebug bool `key:"enable_debug" default:"false" reload:"yes"`
	// Disable remote execution. Has no effect, because remote execution is not implemented yet.
	DisableRemoteExec bool `key:"disable_remote_exec" default:"true" later:"remote execution" off:"true"`
	// Accepted without effect: ctl never checks for updates.
	DisableUpdateCheck bool `key:"disable_update_check" default:"false"`
	// Accepted without effect: ctl never checks for updates.
	DisableAnonymousSignature bool `key:"disable_anonymous_signature" default:"false"`
	// Allow non-printable characters in URL paths.
	DisableHTTPUnprintableCharFilter bool `key:"disable_http_unprintable_char_filter" default:"false"`
	// Default wait time of a blocking query.
	DefaultQueryTime time.Duration `key:"default_query_time" default:"300s" flag:"default-query-time"`
	// Maximum wait time of a blocking query.
	MaxQueryTime time.Duration `key:"max_query_time" default:"600s" flag:"max-query-time"`
	// Let any server serve catalog and health reads that set no consistency mode, if its last contact with the leader
	// is not older than this. 0 keeps them consistent.
	DiscoveryMaxStale time.Duration `key:"discovery_max_stale" default:"0s"`
	// Gossip protocol version, 2 or 3.
	Protocol int `key:"protocol" default:"2" flag:"protocol" debug:"RPCProtocol"`
	// Raft protocol version. Only 3 exists.
	RaftProtocol int `key:"raft_protocol" default:"3" flag:"raft-protocol"`
	// Number of log entries after which a snapshot is created. Lower values make restarts faster,
	// higher ones cause less disk load.
	RaftSnapshotThreshold int `key:"raft_snapshot_threshold" default:"16384" reload:"yes"`
	// Interval between checks for whether a snapshot is due.
	RaftSnapshotInterval time.Duration `key:"raft_snapshot_interval" default:"30s" reload:"yes"`
	// Number of log entries kept after a snapshot, so that a follower can catch up without installing the snapshot.
	RaftTrailingLogs int `key:"raft_trailing_logs" default:"10240" reload:"yes"`
	// Do not use pre-vote before an election.
	RaftPrevoteDisabled bool `key:"raft_prevote_disabled" default:"false"`

	// Services to register. They are registered again at every start and reload.
	Services []schema.Definition `key:"services" definition:"service" reload:"yes"`
	// This agent's health checks, for the node or one of its services.
	Checks []schema.Definition `key:"checks" definition:"check" reload:"yes"`
	// Watches: commands to run, or URLs to notify, when cluster data changes.
	Watches []schema.Definition `key:"watches" definition:"watch" reload:"yes"`
	// Allow script checks, including those registered over HTTP: everyone who can reach the HTTP API can then run
	// commands as the agent's user.
	EnableScriptChecks bool `key:"enable_script_checks" default:"false" flag:"enable-script-checks" debug:"EnableRemoteScriptChecks"`
	// Allow script checks, but only in configuration files.
	EnableLocalScriptChecks bool `key:"enable_local_script_checks" derived:"the value of enable_script_checks" flag:"enable-local-script-checks"`
	// Average delay before an output-only change to a check is synced to the catalog. A failure reason is synced
	// immediately, unless it changes very often. 0 syncs every output immediately.
	CheckUpdateInterval time.Duration `key:"check_update_interval" default:"5m"`
	// Maximum length of a check's stored output in bytes.
	CheckOutputMaxSize int `key:"check_output_max_size" default:"4096" flag:"check_output_max_size"`
	// Let HTTP checks follow redirects to another host or port. A check's target could then read data that only the
	// agent can reach, because the response is in the check's output.
	CheckRedirectsToOtherHosts bool `key:"check_redirects_to_other_hosts" default:"false"`
	// Networks (CIDR) that HTTP, TCP, UDP, gRPC and HTTP/2 checks may connect to; HTTP checks then
	// use no proxy. Empty means any.
	CheckAllowedCIDRs []string `key:"check_allowed_cidrs"`
	// Do not store check output.
	DiscardCheckOutput bool `key:"discard_check_output" default:"false" reload:"yes"`
	// Let TLS checks present this agent's certificate (tls.internal_rpc) and trust its CAs instead of the system's, for
	// services that require client certificates.
	EnableAgentTLSForChecks bool `key:"enable_agent_tls_for_checks" default:"false"`

	// Merge the service-defaults and proxy-defaults configuration entries into the settings of this agent's proxies.
	EnableCentralServiceConfig bool `key:"enable_central_service_config" default:"true"`
	// Allow remote operations on this node through any agent in the datacenter: setting maintenance mode on the node
	// and its services, and reading the agent's log. The agent keeps a connection to a server for this, so its HTTP API
	// need not be reachable. Without ACLs, everyone who can reach any agent's HTTP API can then do this.
	RemoteOperations bool `key:"remote_acts" default:"false" debug:"RemoteActs"`

	// Token-based ACLs.
	ACL ACL `key:"acl"`
	// Audit log, with a line for each change that a client requests from this agent.
	Audit Audit `key:"audit"`
	// Old name of primary_datacenter that also enables ACLs.
	ACLDatacenter string `key:"acl_datacenter" debug:"ACLDatacenter"`
	// The agent's ports. 0 or less disables a listener.
	Ports Ports `key:"ports"`
	// Addresses of individual listeners, overriding client_addr.
	Addresses Addresses `key:"addresses"`
	// DNS responses.
	DNS DNS `key:"dns_config"`
	// Owner and mode of the unix sockets in addresses.
	UnixSockets UnixSockets `key:"unix_sockets"`
	// The HTTP API.
	HTTP HTTP `key:"http_config"`
	// Timing of Raft and of RPCs between agents.
	Performance Performance `key:"performance"`
	// Limits for clients of this agent.
	Limits Limits `key:"limits"`
	// This agent's certificates, and the requirements for its peers' certificates.
	TLS TLS `key:"tls"`
	// Certificates for client agents, issued by the servers instead of read from files.
	AutoEncrypt AutoEncrypt `key:"auto_encrypt"`
	// Connections to other clusters, which share only exported services.
	Peering Peering `key:"peering"`
	// Timing of LAN gossip, within the datacenter.
	GossipLAN GossipLAN `key:"gossip_lan"`
	// Timing of WAN gossip, between datacenters.
	GossipWAN GossipWAN `key:"gossip_wan"`
	// Raft log storage.
	RaftLogStore RaftLogStore `key:"raft_logstore"`
	// Initial autopilot settings; in a running cluster they are changed through the API.
	Autopilot Autopilot `key:"autopilot"`
	// Scheduled snapshots of the servers' state. The leader saves them if local_storage.path or aws_storage.s3_bucket
	// is set. Use the same settings on all servers.
	SnapshotAgent SnapshotAgent `key:"snapshot_agent"`
	// Replicas of KV keys from other datacenters, which the leader keeps up to date. Use the same list on all servers.
	KVMirrors []schema.Definition `key:"kv_mirrors" definition:"mirror" reload:"yes"`
	// The service mesh and its CA.
	Connect Connect `key:"connect"`
	// Configuration that the agent sends to Envoy proxies.
	XDS XDS `key:"xds"`
	// Service mesh configuration entries.
	ConfigEntries Entries `key:"config_entries"`
	// Decision for connections between services that match no intention: allow or deny. If it is unset,
	// acl.default_policy decides when ACLs are enabled; otherwise connections are allowed. Set it on the servers: all
	// agents use their value.
	DefaultIntentionPolicy string `key:"default_intention_policy"`
	// The web UI.
	UI UI `key:"ui_config"`
	// Metrics. The HTTP API always serves them, as JSON and in the Prometheus text format.
	Telemetry Telemetry `key:"telemetry"`

	// DevMode is true with -dev: one server that keeps its data in memory.
	DevMode bool `key:"-"`

	origins map[string]Origin // by key: where it was last set
}
