package agent

import (
	"fmt"
	"io"
	"net"
	"testing"

	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// TestStopBeforeRun calls Stop right before Run.
func TestStopBeforeRun(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	port := l.Addr().(*net.TCPAddr).Port
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	conf, _, err := config.Load(config.Input{Sources: []hclfile.File{{Name: "test.json", Data: fmt.Appendf(nil,
		`{"node_name": "c1", "bind_addr": "127.0.0.1", "data_dir": %q, "ports": {"serf_lan": %d, "http": -1, "dns": -1}}`, t.TempDir(), port)}}})
	if err != nil {
		t.Fatal(err)
	}
	rt, _, err := conf.Resolve(config.LocalHost())
	if err != nil {
		t.Fatal(err)
	}
	logs, err := logging.Open(logging.Config{Console: io.Discard})
	if err != nil {
		t.Fatal(err)
	}
	a, err := New(Config{Runtime: rt, Logs: logs})
	if err != nil {
		t.Fatal(err)
	}
	a.Stop()
	if err := a.Run(t.Context()); err != nil {
		t.Error(err)
	}
}
