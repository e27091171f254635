package config

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// resolveText loads and resolves one file, and returns the warnings as text.
func resolveText(t *testing.T, text string) (*Runtime, string, error) {
	t.Helper()
	c, warnings, err := loadTexts(t, Input{}, `{"bind_addr":"127.0.0.2"}`, text)
	if err != nil {
		return nil, "", err
	}
	rt, more, err := c.Resolve(newTestHost())
	return rt, fmt.Sprint(warnings, more), err
}

// TestConsulConfigsAreAccepted loads configurations with which Consul's agent starts.
func TestConsulConfigsAreAccepted(t *testing.T) {
	for _, c := range []struct {
		text, warning string
		get           func(*Runtime) any // may be nil
		want          any
	}{
		{text: `reap = true`, warning: "reap: ignored"},
		{text: `ui_config { hcp_enabled = true }`, warning: "no effect"},
		{text: `http_config { read_timeout = "15m" write_timeout = "15m" }`, warning: "write_timeout: ignored"},
		{text: `disable_kv_key_validation = true`},
		{text: `telemetry { certificate { enabled = true warning_threshold_days = 30 } }`, warning: "always reported"},
		{text: `revision = "a" version_prerelease = "b" license_poll_max_time = "1s" audit { rpc_enabled = true }`},
		{
			text: `http_config { read_header_timeout = "0s" idle_timeout = "1m" }`,
			get:  func(r *Runtime) any { return []any{r.Config.HTTP.ReadHeaderTimeout, r.Config.HTTP.IdleTimeout} },
			want: []any{5 * time.Second, time.Minute},
		},
		{
			text: `tls { defaults { tls_ecdh_curves = ["X25519", "P-256"] } https { tls_ecdh_curves = "P-384" } }`,
			get: func(r *Runtime) any {
				return []string{r.TLSConfig(nil).InternalRPC.ECDHCurves, r.TLSConfig(nil).HTTPS.ECDHCurves}
			},
			want: []string{"X25519,P-256", "P-384"},
		},
		{
			text:    `snapshot_agent { backup_destinations { local_storage = [{ path = "/a" }, { path = "/b" }] } }`,
			warning: "local_storage[1]: ignored: this version of ctl does not support more than one snapshot destination",
			get:     func(r *Runtime) any { return r.SnapshotAgent.LocalStorage.Path },
			want:    "/a",
		},
		{
			text: `{"snapshot_agent":{"backup_destinations":{"aws_storage":{"s3_bucket":"b"},"google_storage":[]}}}`,
			get:  func(r *Runtime) any { return r.SnapshotAgent.AWSStorage.Bucket },
			want: "b",
		},
		{`ports { http = 85.5 }`, "using 85", func(r *Runtime) any { return r.Ports.HTTP }, 85},
		{`node_name = ["a"]`, "", func(r *Runtime) any { return r.NodeName }, "a"},
		{`retry_join = [["a"]]`, "", func(r *Runtime) any { return r.RetryJoin }, []string{"a"}},
		{text: `connect { ca_config { leaf_cert_ttl = "x" private_key_bits = "y" } }`, warning: "leaf_cert_ttl: ignored"},
		{`alt_domain = "."`, "ignoring", func(r *Runtime) any { return r.AltDomain }, ""},
		{`alt_domain = "ingress.example"`, "", func(r *Runtime) any { return r.AltDomain }, "ingress.example."},
		{`alt_domain = "dc1"`, "", func(r *Runtime) any { return r.AltDomain }, "dc1."},
		{`auto_encrypt { ip_san = ["x", "::1"] }`, "ignoring", func(r *Runtime) any { return r.AutoEncrypt.IPSAN }, []string{"::1"}},
		{text: `watches = [{ type = "nodes" args = "true" }]`},
		{text: `dns_config { service_ttl { a = "-1s" } }`},
		{text: `ui_config { dashboard_url_templates { service = "HTTPS://a" } }`},
		{text: `watches = [{ type = "nodes" handler_type = "http" http_handler_config { path = "/" x = 1 } }]`, warning: "x: ignored"},
		{
			text: `recursors = ["dns.example", "dns:54", "1.1.1.1:domain", "0.0.0.0:53"]`,
			get:  func(r *Runtime) any { return r.Recursors },
			want: []string{"dns.example:53", "dns:54", "1.1.1.1:53", "0.0.0.0:53"},
		},
		{
			text: `serf_lan_allowed_cidrs = [" 10.0.0.0/8", "127.0.0.1/08"]`,
			get:  func(r *Runtime) any { return r.SerfLANAllowedCIDRs },
			want: []string{"10.0.0.0/8", "127.0.0.1/8"},
		},
		{
			text: `connect { ca_config { private_key_bits = "384" leaf_cert_ttl = 7200000000000 } }`,
			get:  func(r *Runtime) any { return []any{r.Connect.CAConfig.PrivateKeyBits, r.Connect.CAConfig.LeafCertTTL} },
			want: []any{384, 2 * time.Hour},
		},
		{
			text: `server = true connect { enabled = false } auto_encrypt { allow_tls = true }`,
			get:  func(r *Runtime) any { return r.Connect.Enabled },
			want: true,
		},
		{
			text: `addresses { grpc = "unix:///x" } unix_sockets { user = "54321" group = "54322" mode = "1770" }`,
			get:  func(r *Runtime) any { return r.Sockets },
			want: SocketOwner{UID: 54321, GID: 54322, Mode: 0o770},
		},
		{
			text: `server = true ports { grpc_tls = 8503 } addresses { grpc_tls = "unix:///x" }`,
			get:  func(r *Runtime) any { return []any{r.GRPCTLS, r.Sockets} },
			want: []any{[]Listener{{"unix", "/x"}}, SocketOwner{UID: -1, GID: -1}},
		},
		// The agent does not use these settings.
		{text: `connect { ca_provider = "vault" ca_config { root_cert = "x" } }`, warning: "does not run the CA"},
		{text: `raft_logstore { backend = "x" wal { segment_size_mb = 2000 } }`},
		{text: `snapshot_agent { snapshot { retain = 0 } }`, warning: "ignored on client agents"},
		{text: `audit { sink "a" { name = "a" type = "x" } }`},
		{text: `unix_sockets { mode = "x" }`},
		{text: `auto_encrypt { dns_san = ["*.example"] }`},
		{text: `addresses { dns = "unix:///x" } ports { dns = -1 }`},
	} {
		t.Run(c.text, func(t *testing.T) {
			rt, warnings, err := resolveText(t, c.text)
			if err != nil {
				t.Fatal(err)
			}
			if !strings.Contains(warnings, c.warning) {
				t.Errorf("got warnings %s, want one with %q", warnings, c.warning)
			}
			if c.get == nil {
				return
			}
			if d := cmp.Diff(c.get(rt), c.want); d != "" {
				t.Errorf("got - want +:\n%s", d)
			}
		})
	}
}

func TestKeysOfConfigEntriesAreRedacted(t *testing.T) {
	const text = `config_entries { bootstrap = [{ private_key = "s3cret" }, { PrivateKey = "s3cret" }] }`
	rt, _, err := resolveText(t, text)
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(rt.Redacted()["ConfigEntryBootstrap"]); strings.Contains(got, "s3cret") {
		t.Errorf("%s: got %s, want no key", text, got)
	}
}

// TestInvalidConfigsAreRejected loads the invalid neighbors of those configurations.
func TestInvalidConfigsAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		`http_config { write_timeout = "soon" }`:                                              `invalid duration: "soon"`,
		`http_config { body_timeout = "1s" }`:                                                 "invalid config key",
		`tls { grpc { tls_ecdh_curves = "P-224" } }`:                                          `tls.grpc.tls_ecdh_curves: unknown key exchange group`,
		`snapshot_agent { backup_destinations { token = 1 } }`:                                "backup_destinations.token: invalid config key",
		`snapshot_agent { backup_destinations = 1 }`:                                          "expected an object",
		`recursors = ["1.1.1.1,8.8.8.8"]`:                                                     "invalid DNS server address",
		`recursors = ["1.1.1.1:70000"]`:                                                       "invalid DNS server address",
		`node_name = ["a", "b"]`:                                                              "expected a string",
		`server = true raft_logstore { backend = "x" }`:                                       "unknown backend",
		`server = true raft_logstore { wal { segment_size_mb = 0 } }`:                         "between 1 and 1024",
		`addresses { grpc = "unix:///x" } unix_sockets { mode = "x" }`:                        "invalid file mode",
		`acl { enabled = true default_policy = "" }`:                                          `acl.default_policy: unknown policy ""`,
		`acl { enabled = true down_policy = "" }`:                                             `acl.down_policy: unknown policy ""`,
		`acl { tokens { initial_prometheus = "p" } }`:                                         "requires acl.tokens.initial_management",
		`acl { tokens { initial_management = "m" initial_prometheus = "m" } }`:                "another token has this SecretID",
		`acl { tokens { initial_management = "m" initial_prometheus = "anonymous" } }`:        "another token has this SecretID",
		`acl { tokens { initial_prometheus = "p" initial_agents { n = "p" } master = "m" } }`: "another token has this SecretID",
		`acl { tokens { initial_management = "m" initial_agents { n = "anonymous" } } }`:      "anonymous token",
		`acl_datacenter = "a b"`:                                                              "primary_datacenter can only contain",
		`advertise_addr_ipv4 = "::1"`:                                                         "wrong address family",
		`advertise_addr_wan_ipv6 = "10.0.0.1"`:                                                "wrong address family",
		`dns_config { recursor_strategy = "best" }`:                                           `unknown strategy "best"`,
		`dns_config { soa { retry = -1 } }`:                                                   "must be at least 0, got -1",
		`autopilot { min_quorum = -1 }`:                                                       "must be at least 0, got -1",
		`performance { grpc_keepalive_timeout = "1ms" }`:                                      "must be at least 1s",
		`protocol = 1`: "must be between 2 and 3",
	} {
		if _, _, err := resolveText(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want a problem with %q", text, err, want)
		}
	}
}
