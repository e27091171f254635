package proxy

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// TestExitedProxyIsReported waits for a proxy that exits instead of accepting connections.
func TestExitedProxyIsReported(t *testing.T) {
	t.Parallel()
	p, err := agentproc.Start(agentproc.Spec{
		Name:   "client",
		Dir:    t.TempDir(),
		Binary: "sh",
		Args:   []string{"-c", "exit 3"},
	})
	if err != nil {
		t.Fatal(err)
	}
	o := &Config{Host: "127.0.0.9"} // no bench uses it
	err = o.awaitProxies(proxyPair{p})
	if want := "the client proxy exited: exit status 3"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("await returned %v, want %s", err, want)
	}
}

func TestCheckGoals(t *testing.T) {
	t.Parallel()
	haproxy := []result{{100, 10, 50}}
	for _, c := range []struct {
		name             string
		builtIn, haproxy []result
		want             string
	}{
		{"one slow round", []result{{100, 10, 32}, {1, 1, 99}, {200, 20, 20}}, haproxy, "<nil>"},
		{"only HAProxy", nil, haproxy, "<nil>"},
		{"slower streams", []result{{99, 10, 24}}, haproxy, "the built-in proxy reached 99 MiB/s, but HAProxy reached 100"},
		{"fewer connections", []result{{100, 9, 24}}, haproxy, "the built-in proxy reached 9 connections/s, but HAProxy reached 10"},
		{"too much memory", []result{{1, 1, 33}}, nil, "the built-in proxy uses 33.0 KiB per idle connection; the goal is 32"},
	} {
		if got := fmt.Sprint(checkGoals(c.builtIn, c.haproxy)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}
