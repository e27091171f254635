package agentconn

import (
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"strings"
)

// agentAddresses returns the addresses of the agents, in the order to try them.
func (s *resolvedSettings) agentAddresses() []string {
	if o := s.originOf("http-addr"); o == s.context.origin && s.activeContext() != nil {
		return s.activeContext().Addresses
	}
	return []string{s.getString("http-addr")}
}

// resolveAddressScheme returns the scheme of an agent's address and the part after it.
func (s *resolvedSettings) resolveAddressScheme(address string) (scheme, rest string, err error) {
	ssl, err := s.getBool("http-ssl")
	if err != nil {
		return "", "", err
	}
	if scheme, rest, err = cutScheme(address); err != nil {
		return "", "", fmt.Errorf("address %q from %s: %w", address, s.describeSource("http-addr"), err)
	}
	if scheme == "http" && ssl {
		scheme = "https"
	}
	return scheme, strings.TrimSuffix(rest, "/"), nil
}

// cutScheme returns the scheme of an address, http if it has none, and the part after it.
func cutScheme(address string) (scheme, rest string, err error) {
	scheme, rest, found := strings.Cut(address, "://")
	if !found {
		scheme, rest = "http", address
	}
	switch {
	case rest == "":
		return "", "", errors.New("missing host after the scheme")
	case scheme != "http" && scheme != "https" && scheme != "unix":
		return "", "", fmt.Errorf("unknown scheme %q; use http://, https:// or unix://", scheme)
	}
	return scheme, rest, nil
}

// IsLocalAddress reports whether an agent address is a Unix socket or a loopback address.
func IsLocalAddress(address string) bool {
	scheme, rest, _ := cutScheme(address) // an invalid address has no host
	if scheme == "unix" {
		return true
	}
	u, err := url.Parse("//" + rest)
	if err != nil {
		return false
	}
	ip, err := netip.ParseAddr(u.Hostname())
	return u.Hostname() == "localhost" || err == nil && ip.IsLoopback()
}

// CheckAddress returns an error if address is not a valid agent address, in the form that
// --http-addr accepts. It does not connect.
func CheckAddress(address string) error {
	scheme, rest, err := cutScheme(address)
	if err != nil {
		return fmt.Errorf("address %q: %w", address, err)
	}
	if scheme == "unix" {
		return nil
	}
	if strings.ContainsAny(rest, ", ") {
		return fmt.Errorf("%q contains multiple addresses; repeat --http-addr for each one", address)
	}
	// The message of url.Parse repeats the address.
	if _, err := url.Parse(scheme + "://" + rest); err != nil {
		return fmt.Errorf("invalid address %q (expected HOST:PORT, http://HOST:PORT, https://HOST:PORT or unix:///PATH): %w", address, errors.Unwrap(err))
	}
	return nil
}
