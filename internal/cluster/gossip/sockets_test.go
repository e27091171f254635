package gossip_test

import (
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
)

// TestRealSockets joins two pools over loopback TCP and UDP.
func TestRealSockets(t *testing.T) {
	if testing.Short() {
		t.Skip("opens sockets")
	}
	run := func(name, addr string) *gossip.Pool {
		conf := gossip.DefaultConfig(gossip.LAN)
		conf.NodeName, conf.Identity.Datacenter, conf.Identity.ID = name, "dc1", name
		conf.BindAddr, conf.BindPort = addr, 0
		conf.EncryptKey = redKey
		p, err := gossip.New(conf)
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(context.Background())
		ready, done := make(chan struct{}), make(chan error, 1)
		go func() { done <- p.Run(ctx, func() { close(ready) }) }()
		select {
		case <-ready:
		case err := <-done:
			t.Fatal(err)
		}
		t.Cleanup(func() {
			cancel()
			if err := <-done; err != nil {
				t.Error(err)
			}
		})
		return p
	}
	a, b := run("a", "127.0.0.1"), run("b", "127.0.0.1")
	self := a.LocalMember()
	addr := func(m gossip.Member) string { return m.Addr + ":" + portString(m) }
	if n, err := a.Join(t.Context(), []string{addr(self)}); n != 0 || err == nil {
		t.Errorf("joined itself: %d, %v", n, err)
	}
	n, err := b.Join(t.Context(), []string{addr(self), "127.0.0.1:1"})
	if n != 1 || err != nil {
		t.Fatalf("got %d, %v", n, err)
	}
	for {
		_, changed := a.Changes().Watch()
		if len(a.Members()) == 2 {
			break
		}
		<-changed
	}
	conf := gossip.DefaultConfig(gossip.LAN)
	conf.NodeName, conf.Identity.Datacenter = "c", "dc1"
	conf.BindAddr, conf.BindPort = "127.0.0.1", int(self.Port)
	c, err := gossip.New(conf)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Run(t.Context(), func() {}); err == nil || !strings.Contains(err.Error(), "is in use") {
		t.Errorf("a port in use: %v", err)
	}
}

func portString(m gossip.Member) string {
	b, _ := json.Marshal(m.Port) // encoding a number cannot fail
	return string(b)
}
