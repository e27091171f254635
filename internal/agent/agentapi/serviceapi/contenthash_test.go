package serviceapi

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/api"
)

// TestContentHash compares hashes with those of AgentService in the official client. The first one
// is from the tests of that client.
func TestContentHash(t *testing.T) {
	foo := local.Service{
		ID: "foo", Service: "foo", Tags: []string{"bar", "baz"}, Port: 8000, Meta: map[string]string{}, Weights: api.Weights{Passing: 1, Warning: 1},
	}
	connected, moved, proxy, otherProxy := foo, foo, foo, foo
	connected.Connect = &api.ConnectNative{}
	moved.Locality = &api.Locality{Region: "r"}
	proxy.Proxy, otherProxy.Proxy = &local.Proxy{Mode: "direct"}, &local.Proxy{Mode: "transparent"}
	for _, c := range []struct {
		name string
		s    local.Service
		want string
	}{
		{"a service", foo, "3e352f348d44f7eb"},
		{"a service in the mesh", connected, "db2134c0c5c45e95"},
		{"the address has no influence", moved, "3e352f348d44f7eb"},
	} {
		if got, err := contentHash(&c.s); err != nil || got != c.want {
			t.Errorf("%s: got %s, %v; want %s", c.name, got, err, c.want)
		}
	}
	one, _ := contentHash(&proxy)
	if other, err := contentHash(&otherProxy); err != nil || one == other {
		t.Errorf("two proxies have the hash %s, %v", one, err)
	}
}
