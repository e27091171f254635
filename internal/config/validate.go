package config

import (
	"encoding/base64"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

var (
	datacenterName = lazyregexp.New(`^[a-z0-9_-]+$`)
	dnsLabel       = lazyregexp.New(`^[A-Za-z0-9-]+$`)
	metaKey        = lazyregexp.New(`^[A-Za-z0-9_-]+$`)
	uiPath         = lazyregexp.New(`^[A-Za-z0-9/_-]*$`)
)

// Limits on node_meta, as in the catalog.
const (
	maxMetaPairs    = 64
	maxMetaKeyLen   = 128
	maxMetaValueLen = 512
)

// validator reports violated rules. It ignores settings whose value could not be parsed.
type validator struct {
	c   *Config
	out *hclfile.Report
}

// addProblem reports a violated rule about keys, at the location of the first one.
func (v validator) addProblem(keys []string, advice, format string, args ...any) {
	if v.out.AnyUnknown(keys...) {
		return
	}
	v.out.Problems = append(v.out.Problems, Problem{Where: v.originOfSetting(keys[0]), Key: keys[0], What: fmt.Sprintf(format, args...), Do: advice})
}

// warnAndUseDefault warns about an invalid value and replaces it with the default. It is for settings whose default is
// neither unsafe nor loses data: Consul's agent starts with such values, so this one must, too.
func (v validator) warnAndUseDefault(key, format string, args ...any) {
	if v.out.AnyUnknown(key) {
		return
	}
	k := Schema().Key(key)
	v.addWarning(key, format+"; using the default ("+k.Default+")", args...)
	k.Set(v.c, k.DefaultValue())
}

func (v validator) addWarning(key, text string, args ...any) {
	v.out.Warn(v.originOfSetting(key), key, text, args...)
}

// originOfSetting returns where a value was set; if it was derived from another setting, where that one was
// set.
func (v validator) originOfSetting(key string) Origin {
	if v.c.isExplicitlySet(key) {
		return v.c.Origin(key)
	}
	for _, block := range []string{"tls.internal_rpc.", "tls.https.", "tls.grpc."} {
		if name, ok := strings.CutPrefix(key, block); ok {
			return v.c.Origin("tls.defaults." + name)
		}
	}
	return Origin{}
}

// validate performs the checks that do not depend on the host.
func (c *Config) validate(out *hclfile.Report) {
	v := validator{c, out}
	v.validateServerAndBootstrap()
	v.validateNodeAndDatacenter()
	v.validateNodeMeta()
	v.validateGossipKey()
	v.validateLogging()
	v.validateAudit()
	v.warnInvalidMetricsSinks()
	v.validateAndFixNumbers()
	v.validateNetworkAccess()
	v.warnRemoteScriptChecks()
	v.validatePorts()
	v.validateRaftLogStore()
	v.validateEnumsAndUI()
	v.validateDNS()
	v.validateAndFixCAConfig()
	v.validateTLS()
	v.validateAutoEncrypt()
	v.validateSnapshotAgent()
	v.validateKVMirrors()
}

// validateServerAndBootstrap validates server, bootstrap and the settings that depend on them.
func (v validator) validateServerAndBootstrap() {
	c := v.c
	expect := []string{"bootstrap_expect", "server", "bootstrap"}
	switch {
	case c.BootstrapExpect < 0:
		v.addProblem(expect[:1], "set it to the number of servers, or remove it", "bootstrap_expect cannot be %d. Must be greater than or equal to zero", c.BootstrapExpect)
	case c.DevMode && c.BootstrapExpect > 0:
		v.addProblem(expect[:1], "remove bootstrap_expect or -dev (dev mode always runs a single server)", "'bootstrap_expect > 0' not allowed in dev mode")
	case c.BootstrapExpect > 0 && !c.Server || !c.Server && c.isExplicitlySet("bootstrap_expect") && c.Bootstrap:
		v.addProblem(expect, "set server = true, or remove this setting from client agents", "'bootstrap_expect > 0' requires 'server = true'")
	case c.BootstrapExpect > 0 && c.Bootstrap:
		v.addProblem(expect, "remove bootstrap", "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive")
	case c.Bootstrap && !c.Server:
		v.addProblem([]string{"bootstrap", "server"}, "set server = true, or remove this setting from client agents", "'bootstrap = true' requires 'server = true'")
	}
	v.validateReadReplica()
	if c.BootstrapExpect > 1 && c.Server {
		v.warnBootstrapExpect()
	}
	if c.Server && c.AdvertiseReconnectTimeout > 0 {
		v.addProblem([]string{"advertise_reconnect_timeout", "server"}, "remove it from servers", "advertise_reconnect_timeout can only be used on a client")
	}
	if !c.Server && len(c.RetryJoinWAN) > 0 {
		v.addWarning("retry_join_wan", "ignored on client agents; only servers join other datacenters")
	}
}

func (v validator) validateReadReplica() {
	switch c := v.c; {
	case !c.ReadReplica:
	case !c.Server:
		v.addProblem([]string{"read_replica", "server"}, "set server = true, or remove this setting from client agents",
			"'read_replica = true' requires 'server = true'")
	case c.DevMode:
		v.addProblem([]string{"read_replica"}, "remove read_replica or -dev (dev mode always runs a single server)",
			"'read_replica = true' not allowed in dev mode")
	case c.Bootstrap:
		v.addProblem([]string{"read_replica", "bootstrap", "bootstrap_expect"},
			"remove bootstrap and bootstrap_expect, and list the voting servers in retry_join",
			"a read replica cannot bootstrap a cluster ('bootstrap = true' or 'bootstrap_expect = 1')")
	}
}

func (v validator) warnBootstrapExpect() {
	n := v.c.BootstrapExpect
	if n == 2 {
		v.addWarning("bootstrap_expect", "a cluster with 2 servers loses quorum if either one fails; use 3 or 5 servers")
	} else if n%2 == 0 {
		v.addWarning("bootstrap_expect", "a cluster of %d servers has the same failure tolerance as a cluster of %d; use an "+
			"odd number of servers", n, n-1)
	}
}

// validateNodeAndDatacenter validates the names of this agent and its datacenter.
func (v validator) validateNodeAndDatacenter() {
	c := v.c
	if c.DataDir == "" && !c.DevMode && c.isExplicitlySet("data_dir") {
		v.addProblem([]string{"data_dir"}, "set data_dir (or -data-dir) to a writable directory, or use -dev", "data_dir cannot be empty")
	}
	for key, name := range map[string]string{"datacenter": c.Datacenter, "primary_datacenter": c.PrimaryDatacenter} {
		if datacenterName().MatchString(name) || (key == "primary_datacenter" && name == c.Datacenter) {
			continue
		}
		v.addProblem([]string{key}, "use a different name", "%s can only contain lowercase alphanumeric, - or _ characters. received: %q", key, name)
	}
	if strings.Contains(c.Datacenter, "_") {
		v.addWarning("datacenter", "`ctl tls cert create` cannot issue certificates for this datacenter because %q contains "+
			"an underscore; use a hyphen instead if you plan to enable TLS", c.Datacenter)
	}
	if c.NodeID != "" {
		if id, err := uuid.Parse(c.NodeID); err != nil || len(c.NodeID) != 36 {
			v.addProblem([]string{"node_id"}, "remove it to generate a node ID automatically", "%q is not a UUID", c.NodeID)
		} else {
			c.NodeID = id.String()
		}
	}
	if strings.TrimSpace(c.NodeName) == "" {
		c.NodeName = "" // use the host name
	} else {
		v.warnNodeNameInvalidForDNS(c.NodeName)
	}
}

// warnNodeNameInvalidForDNS warns about names that DNS does not support.
func (v validator) warnNodeNameInvalidForDNS(name string) {
	switch {
	case !dnsLabel().MatchString(name):
		v.addWarning("node_name", "Node name %q will not be discoverable via DNS due to invalid characters. Valid characters include all alpha-numerics and dashes.", name)
	case len(name) > 63:
		v.addWarning("node_name", "Node name %q will not be discoverable via DNS due to it being too long. Valid lengths are between 1 and 63 bytes.", name)
	}
}

func (v validator) validateNodeMeta() {
	const key = "node_meta"
	m := v.c.NodeMeta
	if len(m) > maxMetaPairs {
		v.addProblem([]string{key}, "remove some pairs", "too many key/value pairs: got %d, but the limit is %d", len(m), maxMetaPairs)
	}
	for _, k := range slices.Sorted(maps.Keys(m)) {
		switch {
		case !metaKey().MatchString(k):
			v.addProblem([]string{key}, "use letters, digits, - and _", "key %q contains invalid characters", k)
		case len(k) > maxMetaKeyLen:
			v.addProblem([]string{key}, "use a shorter key", "key %q is longer than %d bytes", k, maxMetaKeyLen)
		case strings.HasPrefix(k, api.ReservedMetaPrefix):
			v.addProblem([]string{key}, "rename the key", "key %q uses the reserved prefix consul-", k)
		case len(m[k]) > maxMetaValueLen:
			v.addProblem([]string{key}, "use a shorter value", "value for %q is longer than %d bytes", k, maxMetaValueLen)
		case !utf8.ValidString(m[k]):
			v.addProblem([]string{key}, "encode it as UTF-8", "value for %q contains invalid bytes", k)
		}
	}
}

func (v validator) validateGossipKey() {
	if v.c.Encrypt == "" {
		return
	}
	key, err := base64.StdEncoding.DecodeString(v.c.Encrypt)
	const advice = "run `ctl keygen` to generate a key"
	switch {
	case err != nil:
		v.addProblem([]string{"encrypt"}, advice, "gossip encryption key is not valid base64")
	case len(key) != 16 && len(key) != 24 && len(key) != 32:
		v.addProblem([]string{"encrypt"}, advice, "Invalid key: key size must be 16, 24 or 32 bytes, got %d", len(key))
	}
}

func (v validator) validateLogging() {
	c := v.c
	if !slices.Contains([]string{"TRACE", "DEBUG", "INFO", "WARN", "ERROR"}, c.LogLevel) {
		v.addProblem([]string{"log_level"}, "use one of the listed levels", "Invalid log level: %s. Valid log levels are: [TRACE DEBUG INFO WARN ERROR]", strings.ToLower(c.LogLevel))
	}
	facilities := strings.Fields("KERN USER MAIL DAEMON AUTH SYSLOG LPR NEWS UUCP CRON AUTHPRIV FTP LOCAL0 LOCAL1 LOCAL2 LOCAL3 LOCAL4 LOCAL5 LOCAL6 LOCAL7")
	if c.EnableSyslog && !slices.Contains(facilities, strings.ToUpper(c.SyslogFacility)) {
		v.addProblem([]string{"syslog_facility"}, "use one of "+strings.Join(facilities, " "), "unknown facility %q", c.SyslogFacility)
	}
	for _, f := range c.Telemetry.PrefixFilter {
		if f == "" || (f[0] != '+' && f[0] != '-') {
			v.addWarning("telemetry.prefix_filter", "Filter rule must begin with either '+' or '-': %q", f)
		}
	}
}

func (v validator) validateAudit() {
	if !v.c.Audit.Enabled {
		return
	}
	sink := v.c.Audit.Sink
	for _, s := range []struct{ name, value, only string }{
		{"type", sink.Type, "file"}, {"format", sink.Format, "json"}, {"delivery_guarantee", sink.DeliveryGuarantee, "best-effort"},
	} {
		if s.value != s.only {
			v.addProblem([]string{"audit.sink." + s.name}, "remove it or set it to "+s.only, "%q is not supported (the only supported value is %q)", s.value, s.only)
		}
	}
	if mode, err := strconv.ParseUint(sink.Mode, 8, 32); err != nil || mode&0o200 == 0 || mode > 0o777 {
		v.addProblem([]string{"audit.sink.mode"}, `use an octal mode that is writable by the owner, such as "0600"`, "invalid mode %q", sink.Mode)
	}
	if v.c.DevMode && sink.Path == "" {
		v.addProblem([]string{"audit.sink.path", "audit.enabled"}, `set a file path with sink { path = "…" }`, "the audit log has no default path in dev mode")
	}
}

// warnInvalidMetricsSinks warns about invalid addresses of metrics servers. The agent starts without them.
func (v validator) warnInvalidMetricsSinks() {
	t := v.c.Telemetry
	for _, s := range []struct{ key, network, address string }{
		{"telemetry.statsd_address", "udp", t.StatsdAddr},
		{"telemetry.statsite_address", "tcp", t.StatsiteAddr},
		{"telemetry.dogstatsd_addr", "udp", t.DogstatsdAddr},
	} {
		path, socket := strings.CutPrefix(s.address, "unix://")
		switch socket = socket && s.key == "telemetry.dogstatsd_addr"; {
		case s.address == "" || socket && path != "" && len(path) <= maxSocketPath:
			continue
		case socket:
			v.addWarning(s.key, "not sending metrics: unix socket paths must be 1 to %d bytes long, but %q is %d bytes", maxSocketPath, path, len(path))
			continue
		}
		host, name, err := net.SplitHostPort(s.address)
		port := 0
		if err == nil {
			port, err = net.LookupPort(s.network, name)
		}
		if err != nil || port == 0 || strings.ContainsAny(host, " \t\n/") {
			v.addWarning(s.key, "not sending metrics: %q is not a host:port address such as 127.0.0.1:8125", s.address)
		}
	}
}

// warnRemoteScriptChecks warns about an agent that runs scripts registered over HTTP.
func (v validator) warnRemoteScriptChecks() {
	if v.c.EnableScriptChecks && len(v.c.HTTP.AllowWriteHTTPFrom) == 0 {
		v.addWarning("enable_script_checks", "anyone who can reach the HTTP API can run commands on this host; set "+
			"http_config.allow_write_http_from, or use enable_local_script_checks instead")
	}
}

// validateAndFixNumbers rejects the out-of-range values that Consul rejects, and replaces the others with their
// defaults.
func (v validator) validateAndFixNumbers() {
	c := v.c
	type bound struct {
		key           string
		value, lo, hi int
	}
	for _, b := range []bound{
		{"performance.raft_multiplier", c.Performance.RaftMultiplier, 1, 10},
		{"raft_protocol", c.RaftProtocol, 3, 3},
		{"protocol", c.Protocol, 2, 3},
		{"autopilot.max_trailing_logs", c.Autopilot.MaxTrailingLogs, 0, 0},
		{"autopilot.min_quorum", c.Autopilot.MinQuorum, 0, 0},
		{"limits.kv_max_value_size", c.Limits.KVMaxValueSize, 0, 0},
		{"limits.txn_max_req_len", c.Limits.TxnMaxReqLen, 0, 0},
		{"dns_config.soa.refresh", c.DNS.SOA.Refresh, 0, 0},
		{"dns_config.soa.retry", c.DNS.SOA.Retry, 0, 0},
		{"dns_config.soa.expire", c.DNS.SOA.Expire, 0, 0},
		{"dns_config.soa.min_ttl", c.DNS.SOA.MinTTL, 0, 0},
		{"check_output_max_size", c.CheckOutputMaxSize, 1, 0},
		{"dns_config.udp_answer_limit", c.DNS.UDPAnswerLimit, 0, 0},
		{"dns_config.a_record_limit", c.DNS.ARecordLimit, 0, 0},
	} {
		switch {
		case b.hi == b.lo && b.hi != 0 && b.value != b.hi:
			v.addProblem([]string{b.key}, "remove it", "%d is not supported (the only supported value is %d)", b.value, b.hi)
		case b.hi > 0 && (b.value < b.lo || b.value > b.hi):
			v.addProblem([]string{b.key}, "use a value in that range", "must be between %[2]d and %[3]d, got %[1]d", b.value, b.lo, b.hi)
		case b.value < b.lo:
			v.addProblem([]string{b.key}, "use a larger value", "must be at least %[2]d, got %[1]d", b.value, b.lo)
		}
	}
	if rate := c.XDS.UpdateMaxPerSecond; !(rate > 0) {
		v.warnAndUseDefault("xds.update_max_per_second", "must be greater than 0, got %v", rate)
	}
	for _, b := range []bound{
		{"log_rotate_bytes", c.LogRotateBytes, 0, 0},
		{"log_rotate_max_files", c.LogRotateMaxFiles, -1, 0},
		{"audit.sink.rotate_bytes", c.Audit.Sink.RotateBytes, 0, 0},
		{"audit.sink.rotate_max_files", c.Audit.Sink.RotateMaxFiles, -1, 0},
		{"raft_snapshot_threshold", c.RaftSnapshotThreshold, 1, 0},
		{"raft_trailing_logs", c.RaftTrailingLogs, 1, 0},
		{"kv_history_max", c.KVHistoryMax, 0, 1000},
		{"kv_history_max_bytes", c.KVHistoryMaxBytes, 0, 1 << 40},
		{"limits.kv_max_value_size", c.Limits.KVMaxValueSize, 1, 0},
		{"limits.http_max_unread_bytes", c.Limits.HTTPMaxUnreadBytes, 1 << 20, 0},
		{"limits.rpc_max_burst", c.Limits.RPCMaxBurst, 1, 0},
		{"http_config.max_header_bytes", c.HTTP.MaxHeaderBytes, 0, 0},
		{"retry_max", c.RetryMax, 0, 0},
		{"retry_max_wan", c.RetryMaxWAN, 0, 0},
		{"gossip_lan.gossip_nodes", c.GossipLAN.Nodes, 1, 0},
		{"gossip_lan.suspicion_mult", c.GossipLAN.SuspicionMult, 1, 0},
		{"gossip_lan.retransmit_mult", c.GossipLAN.RetransmitMult, 1, 0},
		{"gossip_wan.gossip_nodes", c.GossipWAN.Nodes, 1, 0},
		{"gossip_wan.suspicion_mult", c.GossipWAN.SuspicionMult, 1, 0},
		{"gossip_wan.retransmit_mult", c.GossipWAN.RetransmitMult, 1, 0},
		{"dns_config.soa.refresh", c.DNS.SOA.Refresh, 0, math.MaxInt32},
		{"dns_config.soa.retry", c.DNS.SOA.Retry, 0, math.MaxInt32},
		{"dns_config.soa.expire", c.DNS.SOA.Expire, 0, math.MaxInt32},
		{"dns_config.soa.min_ttl", c.DNS.SOA.MinTTL, 0, math.MaxInt32},
	} {
		switch {
		case b.value < b.lo:
			v.warnAndUseDefault(b.key, "must be at least %[2]d, got %[1]d", b.value, b.lo)
		case b.hi > 0 && b.value > b.hi:
			v.warnAndUseDefault(b.key, "must be at most %[2]d, got %[1]d", b.value, b.hi)
		}
	}
	v.clampRequestSize("limits.kv_max_value_size", &c.Limits.KVMaxValueSize)
	v.clampRequestSize("limits.txn_max_req_len", &c.Limits.TxnMaxReqLen)
	v.validateAndFixDurations()
}

// maxRequestSize is the size of the largest value or transaction that fits into one Raft log command.
const maxRequestSize = 30 << 20

// clampRequestSize lowers a limit to maxRequestSize. The default would reject writes that the operator wants to allow.
func (v validator) clampRequestSize(key string, size *int) {
	if *size > maxRequestSize {
		v.addWarning(key, "%d is too large; using the maximum (%d)", *size, maxRequestSize)
		*size = maxRequestSize
	}
}

func (v validator) validateAndFixDurations() {
	c := v.c
	type bound struct {
		key       string
		value, lo time.Duration
	}
	for _, b := range []bound{
		{"server_rejoin_age_max", c.ServerRejoinAgeMax, 6 * time.Hour},
		{"performance.grpc_keepalive_interval", c.Performance.GRPCKeepaliveInterval, time.Second},
		{"performance.grpc_keepalive_timeout", c.Performance.GRPCKeepaliveTimeout, time.Second},
	} {
		if b.value < b.lo {
			v.addProblem([]string{b.key}, "use a longer duration", "must be at least %[2]v, got %[1]v", b.value, b.lo)
		}
	}
	for _, b := range []bound{
		{"http_config.read_header_timeout", c.HTTP.ReadHeaderTimeout, time.Millisecond},
		{"http_config.idle_timeout", c.HTTP.IdleTimeout, time.Millisecond},
		{"retry_interval", c.RetryInterval, time.Millisecond},
		{"retry_interval_wan", c.RetryIntervalWAN, time.Millisecond},
		{"raft_snapshot_interval", c.RaftSnapshotInterval, time.Millisecond},
		{"gossip_lan.gossip_interval", c.GossipLAN.Interval, time.Millisecond},
		{"gossip_lan.probe_interval", c.GossipLAN.ProbeInterval, time.Millisecond},
		{"gossip_lan.probe_timeout", c.GossipLAN.ProbeTimeout, time.Millisecond},
		{"gossip_wan.gossip_interval", c.GossipWAN.Interval, time.Millisecond},
		{"gossip_wan.probe_interval", c.GossipWAN.ProbeInterval, time.Millisecond},
		{"gossip_wan.probe_timeout", c.GossipWAN.ProbeTimeout, time.Millisecond},
		{"default_query_time", c.DefaultQueryTime, time.Millisecond},
		{"max_query_time", c.MaxQueryTime, time.Millisecond},
		{"dns_config.recursor_timeout", c.DNS.RecursorTimeout, time.Millisecond},
		{"sync_coordinate_interval_min", c.SyncCoordinateIntervalMin, 100 * time.Millisecond},
		{"session_ttl_min", c.SessionTTLMin, 100 * time.Millisecond},
		{"acl.token_ttl", c.ACL.TokenTTL, time.Millisecond},
	} {
		if b.value < b.lo {
			v.warnAndUseDefault(b.key, "must be at least %[2]v, got %[1]v", b.value, b.lo)
		}
	}
	if rate := c.SyncCoordinateRateTarget; rate <= 0 {
		v.warnAndUseDefault("sync_coordinate_rate_target", "must be greater than 0, got %v (to turn coordinates off, set disable_coordinates)", rate)
	}
	for key, d := range map[string]time.Duration{"reconnect_timeout": c.ReconnectTimeout, "reconnect_timeout_wan": c.ReconnectTimeoutWAN} {
		if d < 8*time.Hour {
			v.addWarning(key, "%v is below the recommended minimum of 8h; members that are down for longer than this are removed", d)
		}
	}
}

// validateNetworkAccess validates lists of networks and paths.
func (v validator) validateNetworkAccess() {
	c := v.c
	for key, list := range map[string][]string{
		"serf_lan_allowed_cidrs": c.SerfLANAllowedCIDRs, "serf_wan_allowed_cidrs": c.SerfWANAllowedCIDRs,
		"http_config.allow_write_http_from": c.HTTP.AllowWriteHTTPFrom, "check_allowed_cidrs": c.CheckAllowedCIDRs,
	} {
		for i, text := range list {
			ip, network, err := net.ParseCIDR(strings.TrimSpace(text))
			if err != nil {
				v.addProblem([]string{key}, "use CIDR notation, such as 10.0.0.0/8", "invalid CIDR range %q", text)
			} else if _, err := netip.ParsePrefix(text); err != nil { // the stricter parser, which the agent uses
				bits, _ := network.Mask.Size()
				list[i] = fmt.Sprintf("%s/%d", ip, bits)
			}
		}
	}
	for _, p := range c.HTTP.BlockEndpoints {
		// The rest of the path, such as a key, may contain capital letters.
		parts := strings.SplitN(p, "/", 4)
		endpoint := strings.Join(parts[:min(3, len(parts))], "/")
		switch {
		case !strings.HasPrefix(p, "/"):
			v.addProblem([]string{"http_config.block_endpoints"}, "start the path with /", "%q does not match any endpoint", p)
		case p != strings.TrimSpace(p), endpoint != strings.ToLower(endpoint):
			v.addProblem([]string{"http_config.block_endpoints"}, "use lowercase and remove any surrounding whitespace", "%q does not match any endpoint", p)
		}
	}
	v.validateAllowedHostsAndCORS()
}

func (v validator) validatePorts() {
	p := v.c.Ports
	for _, x := range []struct {
		key    string
		port   int
		needed bool
	}{
		{"ports.dns", p.DNS, false}, {"ports.http", p.HTTP, false}, {"ports.https", p.HTTPS, false}, {"ports.grpc", p.GRPC, false},
		{"ports.grpc_tls", p.GRPCTLS, false}, {"ports.serf_lan", p.SerfLAN, true}, {"ports.serf_wan", p.SerfWAN, false}, {"ports.server", p.Server, true},
	} {
		switch {
		case x.port > 65535:
			v.addProblem([]string{x.key}, "the maximum is 65535", "invalid port: %d", x.port)
		case x.needed && x.port <= 0:
			v.addProblem([]string{x.key}, "use a port from 1 to 65535", "invalid port: %d. Must be > 0", x.port)
		}
	}
	for _, r := range []struct {
		name        string
		first, last int
	}{{"sidecar", p.SidecarMin, p.SidecarMax}, {"expose", p.ExposeMin, p.ExposeMax}} {
		first, last := "ports."+r.name+"_min_port", "ports."+r.name+"_max_port"
		switch {
		case r.first > r.last:
			v.addProblem([]string{first, last}, "fix the range, or set both to 0 to disable it", "%[1]s_min_port must be less than %[1]s_max_port", r.name)
		case r.last > 65535:
			v.addProblem([]string{last}, "the maximum is 65535", "invalid port: %d", r.last)
		}
	}
}

// validateRaftLogStore validates the log storage of a server. Client agents do not use these settings.
func (v validator) validateRaftLogStore() {
	if !v.c.Server {
		return
	}
	switch backend := v.c.RaftLogStore.Backend; backend {
	case "default", "wal", "":
	case "boltdb":
		v.addWarning("raft_logstore.backend", "the BoltDB backend is not supported; using the write-ahead log instead")
	default:
		v.addProblem([]string{"raft_logstore.backend"}, "use default or wal", "unknown backend %q", backend)
	}
	if size := v.c.RaftLogStore.WAL.SegmentSizeMB; size < 1 || size > 1024 {
		v.addProblem([]string{"raft_logstore.wal.segment_size_mb"}, "use a value in that range",
			"must be between 1 and 1024, got %d", size)
	}
}

// validateEnumsAndUI validates settings with a fixed set of values.
func (v validator) validateEnumsAndUI() {
	c := v.c
	if m := c.Limits.RequestLimits.Mode; !slices.Contains([]string{"", "disabled", "permissive", "enforcing"}, m) {
		v.addProblem([]string{"limits.request_limits.mode"}, "use disabled, permissive or enforcing", "unknown mode %q", m)
	}
	if p := c.DefaultIntentionPolicy; p != "allow" && p != "deny" && p != "" {
		v.addProblem([]string{"default_intention_policy"}, "use allow or deny", "unknown policy %q", p)
	}
	if c.ACL.Enabled {
		// "Deny" and "dney" are most likely meant as "deny", and "" comes from an unset template variable, so none of
		// them may be treated as "allow".
		if p := c.ACL.DefaultPolicy; p != "allow" && p != "deny" {
			v.addProblem([]string{"acl.default_policy"}, "use allow or deny", "unknown policy %q", p)
		}
		if p := c.ACL.DownPolicy; !slices.Contains([]string{"allow", "deny", "extend-cache", "async-cache"}, p) {
			v.addProblem([]string{"acl.down_policy"}, "use extend-cache, async-cache, deny or allow", "unknown policy %q", p)
		}
	}
	v.validateInitialTokens(&c.ACL.Tokens)
	// A dev agent always has the UI enabled, so a directory may replace it there.
	if c.UI.Enabled && c.UI.Dir != "" && c.isExplicitlySet("ui_config.enabled") && !c.DevMode {
		v.addProblem([]string{"ui_config.dir", "ui_config.enabled"}, "remove one of them", "'ui_config.enabled' and 'ui_config.dir' are mutually exclusive")
	}
	switch path := c.UI.ContentPath; {
	case !uiPath().MatchString(path):
		v.addProblem([]string{"ui_config.content_path"}, "use letters, digits, /, - and _", "path %q contains invalid characters", path)
	case strings.HasPrefix(strings.Trim(path, "/")+"/", "v1/"):
		v.addProblem([]string{"ui_config.content_path"}, "use a different path, such as /ui/", "path %q conflicts with the HTTP API", path)
	}
	for kind, link := range c.UI.DashboardURLTemplates {
		if scheme, _, ok := strings.Cut(strings.ToLower(link), "://"); !ok || scheme != "http" && scheme != "https" {
			v.addProblem([]string{"ui_config.dashboard_url_templates"}, "start it with https:// or http://", "invalid URL %q for %s", link, kind)
		}
	}
}

// validateAllowedHostsAndCORS validates the settings that allow web pages to use the HTTP API.
func (v validator) validateAllowedHostsAndCORS() {
	for _, entry := range v.c.HTTP.AllowedHosts {
		var err error
		if strings.Contains(entry, "://") {
			err = new(http.CrossOriginProtection).AddTrustedOrigin(entry)
		} else if strings.Trim(entry, ".") == "" || strings.ContainsAny(entry, "/* ") {
			err = errors.New("not a valid hostname")
		}
		if err != nil {
			v.addProblem([]string{"http_config.allowed_hosts"}, `use a hostname such as "consul.example.com", ".example.com" for all subdomains, or an origin such as "https://dash.example.com"`,
				"invalid entry %q: %v", entry, err)
		}
	}
	for key, value := range v.c.HTTP.ResponseHeaders {
		if strings.EqualFold(key, "Access-Control-Allow-Origin") && strings.TrimSpace(value) == "*" {
			v.addWarning("http_config.response_headers", "\"%s: *\" allows any website to call this API; list only the origins that need access", key)
		}
	}
}

// validateInitialTokens rejects SecretIDs that would give a new cluster's tokens to the wrong clients, or be ignored.
func (v validator) validateInitialTokens(t *ACLTokens) {
	const anonymous, fix = "anonymous", "use a random UUID"
	agents := slices.Collect(maps.Values(t.InitialAgents))
	if slices.Contains(agents, anonymous) {
		v.addProblem([]string{"acl.tokens.initial_agents"}, fix, "a SecretID is that of the anonymous token")
	}
	switch key := []string{"acl.tokens.initial_prometheus"}; {
	case t.InitialPrometheus == "":
	case t.InitialManagement == "":
		v.addProblem(key, "set both, or run `ctl init -prometheus` later", "requires acl.tokens.initial_management")
	case slices.Contains(append(agents, anonymous, t.InitialManagement), t.InitialPrometheus):
		v.addProblem(key, fix, "another token has this SecretID")
	}
}
