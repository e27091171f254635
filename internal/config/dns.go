package config

import (
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// validateDNS validates the domains and the DNS response settings.
func (v validator) validateDNS() {
	c := v.c
	reserved := []string{"service", "connect", "node", "query", "addr", c.Datacenter}
	if first, _, hasDot := strings.Cut(c.AltDomain, "."); hasDot && slices.Contains(reserved, first) {
		v.addProblem([]string{"alt_domain"}, "use a domain that starts with a different label", "alt_domain cannot start with {service,connect,node,query,addr,%s}", c.Datacenter)
	}
	c.Domain, c.AltDomain = canonicalDomain(c.Domain), canonicalDomain(c.AltDomain)
	if !isValidDomain(c.Domain) {
		v.warnAndUseDefault("domain", "%q is not a valid DNS domain", c.Domain)
	}
	if c.AltDomain != "" && !isValidDomain(c.AltDomain) {
		v.addWarning("alt_domain", "ignoring %q because it is not a valid DNS domain", c.AltDomain)
		c.AltDomain = ""
	}
	if s := c.DNS.RecursorStrategy; s != "sequential" && s != "random" {
		const key = "dns_config.recursor_strategy"
		if s == "" {
			v.warnAndUseDefault(key, "the strategy is empty")
		} else {
			v.addProblem([]string{key}, "use sequential or random", "unknown strategy %q", s)
		}
	}
	if _, bad := c.DNS.ParseServiceTTLs(); bad != "" {
		v.addProblem([]string{"dns_config.service_ttl"}, `use a duration such as "10s"`, "invalid TTL for %q: %q", bad, c.DNS.ServiceTTL[bad])
	}
}

// isValidDomain reports whether a domain, with a final dot, is valid in DNS. Source: RFC 1035, section
// 2.3.4.
func isValidDomain(domain string) bool {
	for label := range strings.SplitSeq(strings.TrimSuffix(domain, "."), ".") {
		if label == "" || len(label) > 63 {
			return false
		}
	}
	return len(domain) < 254
}

// ParseServiceTTLs returns service_ttl with parsed durations. A name with an invalid TTL is omitted, and bad is
// the first of them; a Config returned by Load has none.
func (d DNS) ParseServiceTTLs() (ttls map[string]time.Duration, bad string) {
	ttls = make(map[string]time.Duration, len(d.ServiceTTL))
	for _, name := range slices.Sorted(maps.Keys(d.ServiceTTL)) {
		ttl, err := time.ParseDuration(d.ServiceTTL[name])
		if err == nil {
			ttls[name] = max(ttl, 0)
		} else if bad == "" {
			bad = name
		}
	}
	return ttls, bad
}

// dnsPort is the standard port of DNS servers.
const dnsPort = "53"

// resolveRecursors resolves the addresses of the DNS servers for other domains.
func (r *resolver) resolveRecursors() {
	const key = "recursors"
	for _, t := range r.c.Recursors {
		text, err := netutil.ExpandTemplate(r.host, t)
		if err != nil {
			r.addProblem([]string{key}, "fix the template", "%s", err.Error())
			continue
		}
		for one := range strings.FieldsSeq(text) {
			switch address, ok := parseRecursor(one); {
			case !ok:
				r.addProblem([]string{key}, "specify an IP address or a hostname, with an optional port", "invalid DNS server address %q", one)
			case one == "0.0.0.0" || one == "::" || one == "[::]":
				r.addProblem([]string{key}, "specify the address of a DNS server", "recursor address cannot be 0.0.0.0, :: or [::]")
			case !slices.Contains(r.rt.Recursors, address):
				r.rt.Recursors = append(r.rt.Recursors, address)
			}
		}
	}
}

// hostnamePattern matches hostnames, but not mistyped IPv4 addresses.
var hostnamePattern = lazyregexp.New(`^([\w-]+\.)*[\w-]*[A-Za-z][\w-]*\.?$`)

// parseRecursor returns host:port for an IP address or hostname with an optional port, which may be a service name.
func parseRecursor(text string) (address string, ok bool) {
	host, service, err := net.SplitHostPort(text)
	if err != nil {
		host, service = strings.Trim(text, "[]"), dnsPort
	}
	port, err := net.LookupPort("tcp", service)
	if ip, notIP := netip.ParseAddr(host); notIP == nil {
		host = ip.String()
	} else if !hostnamePattern().MatchString(host) {
		return "", false
	}
	return net.JoinHostPort(host, strconv.Itoa(port)), err == nil
}
