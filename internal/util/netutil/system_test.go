package netutil

import (
	"slices"
	"testing"
)

func TestAddressesToAdvertise(t *testing.T) {
	for _, c := range []struct {
		name        string
		all, v4, v6 []string
	}{
		{"loopback alone", []string{"127.0.0.1", "::1"}, []string{"127.0.0.1"}, []string{"::1"}},
		{"loopback without IPv6", []string{"127.0.0.1", "127.0.0.2"}, []string{"127.0.0.1"}, nil},
		{"loopback and link-local", []string{"127.0.0.1", "::1", "fe80::1", "169.254.0.7"}, []string{"127.0.0.1"}, []string{"::1"}},
		{"no interface is up", nil, []string{"127.0.0.1"}, nil},
		{"a private address", []string{"127.0.0.1", "10.0.0.7", "::1"}, []string{"10.0.0.7"}, nil},
		{"carrier-grade NAT", []string{"127.0.0.1", "100.64.0.7"}, []string{"100.64.0.7"}, nil},
		{"a public address alone is not guessed", []string{"127.0.0.1", "203.0.113.7"}, nil, nil},
		{"IPv6 of both kinds", []string{"::1", "fd00::1", "2001:db8::1"}, nil, []string{"2001:db8::1"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := privateIPv4OrLoopback(parseAddrs(c.all...)); !slices.Equal(got, parseAddrs(c.v4...)) {
				t.Errorf("private IPv4 of %v = %v, want %v", c.all, got, c.v4)
			}
			if got := publicIPv6OrLoopback(parseAddrs(c.all...)); !slices.Equal(got, parseAddrs(c.v6...)) {
				t.Errorf("public IPv6 of %v = %v, want %v", c.all, got, c.v6)
			}
		})
	}
}
