package agent

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/util/buildinfo"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
)

func TestBannerShowsWebUI(t *testing.T) {
	for settings, want := range map[string]string{
		`client_addr = "0.0.0.0"`:                     "http://127.0.0.1:8500/ui/",
		`ui_config { content_path = "/a/b" }`:         "http://127.0.0.1:8500/a/b/",
		`ui_config { enabled = false }`:               "",
		`ports { http = -1 }`:                         "",
		`addresses { http = "unix:///run/ctl.sock" }`: "",
	} {
		cfg, _, err := config.Load(config.Input{Dev: true, Sources: []hclfile.File{{Name: "a.hcl", Data: []byte(settings)}}})
		if err != nil {
			t.Fatal(err)
		}
		rt, _, err := cfg.Resolve(config.LocalHost())
		if err != nil {
			t.Fatal(err)
		}
		var banner strings.Builder
		printBanner(&banner, rt, buildinfo.Info{})
		_, rest, _ := strings.Cut(banner.String(), "Web UI: ")
		if got, _, _ := strings.Cut(rest, "\n"); got != want {
			t.Errorf("web UI with %s = %q, want %q", settings, got, want)
		}
	}
}

func TestBannerShowsReadReplica(t *testing.T) {
	cfg, _, err := config.Load(config.Input{Dev: true})
	if err != nil {
		t.Fatal(err)
	}
	rt, _, err := cfg.Resolve(config.LocalHost())
	if err != nil {
		t.Fatal(err)
	}
	for _, rt.ReadReplica = range []bool{false, true} {
		var banner strings.Builder
		printBanner(&banner, rt, buildinfo.Info{})
		if got := strings.Contains(banner.String(), "Read Replica: true"); got != rt.ReadReplica {
			t.Errorf("read_replica = %t: got the banner\n%s", rt.ReadReplica, &banner)
		}
	}
}

func TestFormatDevHint(t *testing.T) {
	tests := []struct {
		name string
		rt   config.Runtime
		want string
	}{
		{"the default address is left out", config.Runtime{HTTP: []config.Listener{{Network: "tcp", Address: "127.0.0.1:8500"}}}, "bin/ctl members\n"},
		{"all addresses include 127.0.0.1", config.Runtime{HTTP: []config.Listener{{Network: "tcp", Address: "0.0.0.0:8500"}}}, "bin/ctl members\n"},
		{"all IPv6 addresses", config.Runtime{HTTP: []config.Listener{{Network: "tcp", Address: "[::]:18500"}}}, "bin/ctl members -http-addr='http://[::1]:18500'\n"},
		{"a socket", config.Runtime{HTTP: []config.Listener{{Network: "unix", Address: "/run/ctl.sock"}}}, "bin/ctl members -http-addr=unix:///run/ctl.sock\n"},
		{"only HTTPS", config.Runtime{HTTPS: []config.Listener{{Network: "tcp", Address: "10.0.0.1:8501"}}}, "bin/ctl members -http-addr=https://10.0.0.1:8501\n"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			if got := formatDevHint("bin/ctl", localHTTPAddress(&tt.rt), ""); !strings.Contains(got, tt.want) {
				t.Errorf("the text\n%s\ndoes not contain %q", got, tt.want)
			}
		})
	}
}
