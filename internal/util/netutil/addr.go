// Package netutil parses address settings, including go-sockaddr templates, and helps to open listeners: Unix
// sockets, and a port that several TLS protocols share. It does not resolve host names.
//
// Everything that depends on the host's interfaces goes through [Host], so tests never see real ones. If several
// addresses qualify, the result is an error that lists them, never a guess.
package netutil

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// ErrNoAddress is wrapped by ParseAddr and DetectAdvertiseAddr if they find no address.
var ErrNoAddress = errors.New("no address")

// ErrMultipleAddresses is wrapped by ParseAddr and DetectAdvertiseAddr if they find several.
var ErrMultipleAddresses = errors.New("multiple addresses found")

// Host provides access to the host's network interfaces. SystemHost is the real one.
type Host interface {
	// Expand evaluates a go-sockaddr template.
	Expand(template string) (string, error)
	// PrivateIPv4 lists the private (RFC 1918 and RFC 6598) IPv4 addresses of the host's interfaces, without
	// duplicates; 127.0.0.1 if the host has only loopback addresses.
	PrivateIPv4() ([]netip.Addr, error)
	// PublicIPv6 lists the global unicast IPv6 addresses of the host's interfaces that are not unique-local, without
	// duplicates; ::1 if the host has only loopback addresses.
	PublicIPv6() ([]netip.Addr, error)
}

// ExpandTemplate evaluates the template in text with h. Text without "{{" is returned unchanged, without calling h.
func ExpandTemplate(h Host, text string) (string, error) {
	if !strings.Contains(text, "{{") {
		return text, nil
	}
	out, err := h.Expand(text)
	if err != nil {
		return "", fmt.Errorf("address template %q: %w", text, err)
	}
	return strings.TrimSpace(out), nil
}

// ParseAddr expands text, which must name exactly one IP address. It fails with
// ErrNoAddress when the text is or expands to nothing, and with ErrMultipleAddresses when it
// names several.
func ParseAddr(h Host, text string) (netip.Addr, error) {
	out, err := ExpandTemplate(h, text)
	if err != nil {
		return netip.Addr{}, err
	}
	fields := strings.Fields(out)
	switch {
	case len(fields) == 0:
		return netip.Addr{}, fmt.Errorf("%q does not resolve to an address: %w", text, ErrNoAddress)
	case len(fields) > 1:
		return netip.Addr{}, fmt.Errorf("%q resolves to %s: %w", text, strings.Join(fields, " and "), ErrMultipleAddresses)
	case isUnixSocketURL(fields[0]):
		return netip.Addr{}, fmt.Errorf("%q is a Unix socket, but an IP address is required", fields[0])
	}
	return parseIP(fields[0])
}

// Endpoint is a client listener's address: an IP address or the path of a unix socket. Exactly one of the two is set.
type Endpoint struct {
	IP   netip.Addr
	Unix string
}

// ParseEndpoints expands text, a space-separated list of IP addresses and unix:// paths, in order and without
// duplicates. Empty input, or a template without results, yields an empty list and no error. Text that begins with
// unix:// and has no other such element is one path even if it contains spaces.
func ParseEndpoints(h Host, text string) ([]Endpoint, error) {
	out, err := ExpandTemplate(h, text)
	if err != nil {
		return nil, err
	}
	fields := strings.Fields(out)
	if isUnixSocketURL(strings.TrimSpace(out)) && strings.Count(out, "unix://") == 1 && !hasIPAfterFirst(fields) {
		fields = []string{strings.TrimSpace(out)}
	}
	var list []Endpoint
	seen := map[Endpoint]bool{}
	for _, f := range fields {
		var e Endpoint
		if isUnixSocketURL(f) {
			if e.Unix = strings.TrimPrefix(f, "unix://"); e.Unix == "" {
				return nil, fmt.Errorf("%q is missing a path; use the form unix:///path/to/socket", f)
			}
		} else if e.IP, err = parseIP(f); err != nil {
			return nil, err
		}
		if !seen[e] {
			seen[e] = true
			list = append(list, e)
		}
	}
	return list, nil
}

// hasIPAfterFirst reports whether a list that begins with a unix path continues with IP addresses.
func hasIPAfterFirst(fields []string) bool {
	for _, f := range fields[1:] {
		if _, err := parseIP(f); err == nil {
			return true
		}
	}
	return false
}

// SplitHostPort parses the address of another agent: host, host:port, IPv6, [IPv6] or [IPv6]:port. If it has no port,
// port is defaultPort.
func SplitHostPort(text string, defaultPort uint16) (host string, port uint16, err error) {
	bare := strings.TrimSuffix(strings.TrimPrefix(text, "["), "]")
	if _, err := netip.ParseAddr(bare); err == nil {
		return bare, defaultPort, nil
	}
	if text == "" || strings.ContainsAny(text, " \t\n/") {
		return "", 0, fmt.Errorf("%q is not a valid address; use host or host:port", text)
	}
	if !strings.Contains(text, ":") {
		return text, defaultPort, nil
	}
	host, digits, err := net.SplitHostPort(text)
	if err != nil || host == "" {
		return "", 0, fmt.Errorf("%q is not a valid address; use host or host:port", text)
	}
	n, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || n == 0 {
		return "", 0, fmt.Errorf("%q: the port must be between 1 and 65535", text)
	}
	return host, uint16(n), nil
}

// DetectAdvertiseAddr finds the address at which others can reach this host when it binds to the wildcard address bind:
// the only private IPv4 address for 0.0.0.0, the only public IPv6 address for [::]. It fails with ErrNoAddress or
// ErrMultipleAddresses when there is not exactly one.
func DetectAdvertiseAddr(h Host, bind netip.Addr) (netip.Addr, error) {
	kind, list, err := "private IPv4", []netip.Addr(nil), error(nil)
	if bind.Is4() {
		list, err = h.PrivateIPv4()
	} else {
		kind = "public IPv6"
		list, err = h.PublicIPv6()
	}
	switch {
	case err != nil:
		return netip.Addr{}, fmt.Errorf("list this host's addresses: %w", err)
	case len(list) == 0:
		return netip.Addr{}, detectError{text: fmt.Sprintf("No %s address found. Please configure one with 'bind' and/or 'advertise'.", kind), kind: ErrNoAddress}
	case len(list) > 1:
		return netip.Addr{}, detectError{text: fmt.Sprintf("Multiple %s addresses found. Please configure one with 'bind' and/or 'advertise'. Found: %s.", kind, joinAddrs(list)), kind: ErrMultipleAddresses}
	}
	return list[0], nil
}

// detectError has its own message but still supports errors.Is.
type detectError struct {
	text string
	kind error
}

func (e detectError) Error() string { return e.text }
func (e detectError) Unwrap() error { return e.kind }

// AddrsOverlap reports whether listeners on a and b with the same port would conflict: the addresses are equal, or one
// is a wildcard that covers the other. [::] covers IPv4 too, as a dual-stack socket does.
func AddrsOverlap(a, b netip.Addr) bool {
	covers := func(w, x netip.Addr) bool {
		return w.IsUnspecified() && (w.Is6() || x.Is4())
	}
	return a == b || covers(a, b) || covers(b, a)
}

func parseIP(text string) (netip.Addr, error) {
	bare := text
	if strings.HasPrefix(text, "[") && strings.HasSuffix(text, "]") {
		bare = text[1 : len(text)-1]
	}
	ip, err := netip.ParseAddr(bare)
	if err != nil {
		return netip.Addr{}, fmt.Errorf("%q is not an IP address", text)
	}
	return ip.Unmap(), nil
}

func isUnixSocketURL(text string) bool { return strings.HasPrefix(text, "unix://") }

func joinAddrs(list []netip.Addr) string {
	texts := make([]string, len(list))
	for i, a := range list {
		texts[i] = a.String()
	}
	return strings.Join(texts, ", ")
}
