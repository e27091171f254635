package certgen

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
)

// ValidateClientHostname fails if name is not allowed in a client agent's certificate: invalid host names, wildcards,
// and names that identify servers (server.<datacenter>.<domain>, optionally prefixed with a node name).
func ValidateClientHostname(name string) error {
	labels := strings.Split(strings.ToLower(name), ".")
	if len(name) > 253 {
		return fmt.Errorf("hostname is too long: %d bytes, the limit is 253", len(name))
	}
	for _, l := range labels {
		if l == "" || len(l) > 63 || strings.Trim(l, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
			return fmt.Errorf("%.300q is not a valid hostname (wildcards are not allowed)", name)
		}
	}
	if labels[0] == string(Server) || len(labels) > 1 && labels[1] == string(Server) {
		return fmt.Errorf("the name %q is reserved for servers and cannot be used by a client agent", name)
	}
	return nil
}

// ClientNodeName returns the lower-case node name that a file-based certificate identifies in a datacenter, from the
// first DNS name of the form <node>.client.<datacenter>.<domain>. It returns "" if there is none. A wildcard identifies
// no node.
func ClientNodeName(c *x509.Certificate, datacenter, domain string) string {
	suffix := "." + strings.ToLower(Client.DNSName(datacenter, domain))
	for _, name := range c.DNSNames {
		if node, ok := strings.CutSuffix(strings.ToLower(name), suffix); ok && !strings.Contains(node, "*") {
			return node
		}
	}
	return ""
}

// HasServerName reports whether a certificate has the name server.<datacenter>.<domain> for any datacenter.
func HasServerName(c *x509.Certificate, domain string) bool {
	return slices.ContainsFunc(c.DNSNames, func(name string) bool {
		rest, ok := strings.CutPrefix(strings.ToLower(name), string(Server)+".")
		_, after, _ := strings.Cut(rest, ".") // one label, unlike in the name of a client agent on the node "server"
		return ok && after == NormalizeDomain(domain)
	})
}
