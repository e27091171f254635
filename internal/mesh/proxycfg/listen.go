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

// ListenAddress is an address at which a gateway accepts connections.
type ListenAddress struct {
	// Name is "default" for the registration's address.
	Name string
	// Host is an IP address.
	Host string
	Port int
}

// anyHost is the wildcard address.
const anyHost = "0.0.0.0"

// configPort is a port in proxy config, which may be a string.
type configPort int

// UnmarshalJSON implements json.Unmarshaler.
func (p *configPort) UnmarshalJSON(text []byte) error {
	n, err := strconv.ParseUint(strings.Trim(string(text), `"`), 10, 16)
	*p = configPort(n)
	return err
}

// ListenAddresses returns the addresses that a mesh or terminating gateway listens on: the registration's first, then
// the others sorted by name. It also returns the names of invalid settings, which are ignored.
//
// Source: the public documentation of the gateway options for Envoy.
func (r *Registration) ListenAddresses() (all []ListenAddress, invalid []string) {
	var (
		host              string
		number            configPort
		tagged, noDefault bool
		others            map[string]struct {
			Address string
			Port    configPort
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
			host = anyHost // a hostname may be a load balancer's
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
	return dedupeListenAddresses(all), invalid
}

// dedupeListenAddresses removes duplicates, and addresses covered by the wildcard address on the same port.
func dedupeListenAddresses(all []ListenAddress) (list []ListenAddress) {
	for i, a := range all {
		included := slices.ContainsFunc(all, func(b ListenAddress) bool { return b.Port == a.Port && b.Host == anyHost && a.Host != anyHost }) ||
			slices.ContainsFunc(all[:i], func(b ListenAddress) bool { return b.Port == a.Port && b.Host == a.Host })
		if !included {
			list = append(list, a)
		}
	}
	return list
}
