package proxycfg

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// TaggedAddress is an additional address of a registration, such as the one for other datacenters.
type TaggedAddress struct {
	Address string
	Port    int
}

// ListenAddress is an address at which a gateway accepts connections.
type ListenAddress struct {
	// Name is "default" for that of the registration.
	Name string
	// Host is an IP address.
	Host string
	Port int
}

// anyHost stands for all addresses of the machine.
const anyHost = "0.0.0.0"

// port is a port in settings, which may be a text.
type port int

// UnmarshalJSON implements json.Unmarshaler.
func (p *port) UnmarshalJSON(text []byte) error {
	n, err := strconv.ParseUint(strings.Trim(string(text), `"`), 10, 16)
	*p = port(n)
	return err
}

// ListenAddresses returns the addresses at which a mesh or terminating gateway accepts connections: that of the registration
// first, and the others by name. It also returns the names of settings that are invalid, which have no effect.
//
// Source: the public documentation of the gateway options for Envoy.
func (r *Registration) ListenAddresses() (all []ListenAddress, invalid []string) {
	var (
		host              string
		number            port
		tagged, noDefault bool
		others            map[string]struct {
			Address string
			Port    port
		}
	)
	for name, to := range map[string]any{
		"bind_address":                        &host,
		"bind_port":                           &number,
		"envoy_gateway_bind_addresses":        &others,
		"envoy_gateway_bind_tagged_addresses": &tagged,
		"envoy_gateway_no_default_bind":       &noDefault,
	} {
		value, exists := r.Proxy.Config[name]
		if !exists {
			continue
		}
		text, err := json.Marshal(value)
		if err == nil {
			err = json.Unmarshal(text, to)
		}
		if err != nil {
			invalid = append(invalid, name)
		}
	}
	slices.Sort(invalid)
	add := func(name, host string, port int) {
		if _, err := netip.ParseAddr(host); err != nil {
			host = anyHost // a host name may be that of a load balancer
		}
		all = append(all, ListenAddress{Name: name, Host: host, Port: port})
	}
	if !noDefault {
		add("default", cmp.Or(host, r.Address), cmp.Or(int(number), r.Port))
	}
	if tagged {
		for _, name := range slices.Sorted(maps.Keys(r.TaggedAddresses)) {
			add(name, r.TaggedAddresses[name].Address, r.TaggedAddresses[name].Port)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(others)) {
		add(name, others[name].Address, int(others[name].Port))
	}
	return distinct(all), invalid
}

// distinct removes the addresses that an earlier one, or all addresses of the machine with the same port, include.
func distinct(all []ListenAddress) (list []ListenAddress) {
	for i, a := range all {
		included := slices.ContainsFunc(all, func(b ListenAddress) bool { return b.Port == a.Port && b.Host == anyHost && a.Host != anyHost }) ||
			slices.ContainsFunc(all[:i], func(b ListenAddress) bool { return b.Port == a.Port && b.Host == a.Host })
		if !included {
			list = append(list, a)
		}
	}
	return list
}
