package config

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

func TestTLSBlocksInheritDefaults(t *testing.T) {
	of := func(set func(*TLS)) TLS {
		want := TLS{Defaults: TLSDefaults{MinVersion: "TLSv1_2"}, InternalRPC: TLSInternalRPC{MinVersion: "TLSv1_2"}, HTTPS: TLSHTTPS{MinVersion: "TLSv1_2"}}
		set(&want)
		return want
	}
	for _, c := range []struct {
		name  string
		texts []string
		want  TLS
	}{
		{"nothing is set", nil, of(func(*TLS) {})},
		{"every block takes from defaults", []string{`{"tls":{"defaults":{"ca_file":"a","verify_outgoing":true,"verify_server_hostname":true,"tls_min_version":"TLSv1_3"}}}`}, of(func(t *TLS) {
			t.Defaults.CAFile, t.InternalRPC.CAFile, t.HTTPS.CAFile = "a", "a", "a"
			t.Defaults.VerifyOutgoing, t.InternalRPC.VerifyOutgoing, t.HTTPS.VerifyOutgoing = true, true, true
			t.Defaults.VerifyServerHostname, t.InternalRPC.VerifyServerHostname = true, true
			t.Defaults.MinVersion, t.InternalRPC.MinVersion, t.HTTPS.MinVersion = "TLSv1_3", "TLSv1_3", "TLSv1_3"
		})},
		{"a setting in a block has precedence, even false", []string{`{"tls":{"defaults":{"verify_incoming":true},"https":{"verify_incoming":false,"cert_file":"h"}}}`}, of(func(t *TLS) {
			t.Defaults.VerifyIncoming, t.InternalRPC.VerifyIncoming = true, true
			t.HTTPS.CertFile = "h"
		})},
		{"old names", []string{`{"ca_file":"a","cert_file":"c","key_file":"k","verify_incoming_rpc":true,"verify_server_hostname":true,"tls_min_version":"tls13"}`}, of(func(t *TLS) {
			t.Defaults.CAFile, t.InternalRPC.CAFile, t.HTTPS.CAFile = "a", "a", "a"
			t.Defaults.CertFile, t.InternalRPC.CertFile, t.HTTPS.CertFile = "c", "c", "c"
			t.Defaults.KeyFile, t.InternalRPC.KeyFile, t.HTTPS.KeyFile = "k", "k", "k"
			t.InternalRPC.VerifyIncoming, t.InternalRPC.VerifyServerHostname = true, true
			t.Defaults.MinVersion, t.InternalRPC.MinVersion, t.HTTPS.MinVersion = "TLSv1_3", "TLSv1_3", "TLSv1_3"
		})},
		{"a new name overrides an old one, in any order", []string{`{"tls":{"defaults":{"ca_file":"new"}}}`, `{"ca_file":"old","verify_incoming":true,"verify_incoming_https":false}`}, of(func(t *TLS) {
			t.Defaults.CAFile, t.InternalRPC.CAFile, t.HTTPS.CAFile = "new", "new", "new"
			t.Defaults.VerifyIncoming, t.InternalRPC.VerifyIncoming = true, true
		})},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, _, err := loadTexts(t, Input{}, c.texts...)
			if err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(c.want, got.TLS, cmpopts.IgnoreFields(TLS{}, "GRPC")); d != "" {
				t.Errorf("want - got +:\n%s", d)
			}
		})
	}
}

func TestGRPCInheritsSettings(t *testing.T) {
	for _, c := range []struct {
		name, tls string
		want      TLSGRPC
	}{
		{
			"own settings before defaults, not those of https",
			`"defaults":{"ca_file":"d","cert_file":"d"},"https":{"ca_file":"h","tls_min_version":"TLSv1_0"},"grpc":{"cert_file":"g","verify_incoming":true}`,
			TLSGRPC{CAFile: "d", CertFile: "g", MinVersion: "TLSv1_2", VerifyIncoming: true},
		},
		{
			"settings of https without the block",
			`"defaults":{"cert_file":"d"},"https":{"ca_file":"h","cert_file":"h","verify_incoming":true,"tls_min_version":"TLSv1_3"}`,
			TLSGRPC{CAFile: "h", CertFile: "h", MinVersion: "TLSv1_3", VerifyIncoming: true},
		},
		{
			"files of https if there are no others",
			`"https":{"ca_file":"h","cert_file":"h"},"grpc":{"verify_incoming":true}`,
			TLSGRPC{CAFile: "h", CertFile: "h", MinVersion: "TLSv1_2", VerifyIncoming: true},
		},
		{
			"https cannot turn verification off",
			`"defaults":{"verify_incoming":true},"https":{"verify_incoming":false}`,
			TLSGRPC{MinVersion: "TLSv1_2", VerifyIncoming: true},
		},
		{"the block can", `"defaults":{"verify_incoming":true},"grpc":{"verify_incoming":false}`, TLSGRPC{MinVersion: "TLSv1_2"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, _, err := loadTexts(t, Input{}, `{"tls":{`+c.tls+`}}`)
			if err != nil {
				t.Fatal(err)
			}
			if got.TLS.GRPC != c.want {
				t.Errorf("%s: got %+v, want %+v", c.tls, got.TLS.GRPC, c.want)
			}
		})
	}
}

func TestPolicyTTLLimitsTokenTTL(t *testing.T) {
	for acl, want := range map[string]time.Duration{
		`"policy_ttl":"5s"`:                  5 * time.Second,
		`"token_ttl":"1h","role_ttl":"1m"`:   time.Minute,
		`"token_ttl":"1h"`:                   time.Hour,
		`"token_ttl":"1s","policy_ttl":"1m"`: time.Second,
	} {
		got, _, err := loadTexts(t, Input{}, `{"acl":{`+acl+`}}`)
		if err != nil {
			t.Fatal(err)
		}
		if got.ACL.TokenTTL != want {
			t.Errorf("%s: tokens are cached for %s, want %s", acl, got.ACL.TokenTTL, want)
		}
	}
}
