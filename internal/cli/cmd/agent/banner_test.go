package agent

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/config"
)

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
			if got := formatDevHint("bin/ctl", localHTTPAddress(&tt.rt)); !strings.Contains(got, tt.want) {
				t.Errorf("the text\n%s\ndoes not contain %q", got, tt.want)
			}
		})
	}
}
