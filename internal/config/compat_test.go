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

// TestInvalidConfigsAreRejected loads the invalid neighbors of those configurations.
func TestInvalidConfigsAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		`http_config { write_timeout = "soon" }`:               `invalid duration: "soon"`,
		`http_config { body_timeout = "1s" }`:                  "invalid config key",
		`tls { grpc { tls_ecdh_curves = "P-224" } }`:           `tls.grpc.tls_ecdh_curves: unknown key exchange group`,
		`snapshot_agent { backup_destinations { token = 1 } }`: "backup_destinations.token: invalid config key",
		`snapshot_agent { backup_destinations = 1 }`:           "expected an object",
	} {
		if _, _, err := resolveText(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want a problem with %q", text, err, want)
		}
	}
}
