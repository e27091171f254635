package certgen

import (
	"crypto/x509"
	"fmt"
	"slices"
	"strings"
)

// CheckHost fails if a name is not allowed in the certificate of a client agent. These are invalid
// host names, wildcards, and the names that identify servers: server.<datacenter>.<domain>, with or
// without the name of a node before it.
func CheckHost(name string) error {
	labels := strings.Split(strings.ToLower(name), ".")
	if len(name) > 253 {
		return fmt.Errorf("a host name has %d bytes, the limit is 253", len(name))
	}
	for _, l := range labels {
		if l == "" || len(l) > 63 || strings.Trim(l, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
			return fmt.Errorf("%.300q is not a host name; wildcards are not allowed", name)
		}
	}
	if labels[0] == string(Server) || len(labels) > 1 && labels[1] == string(Server) {
		return fmt.Errorf("the name %q identifies a server; a client agent cannot have it", name)
	}
	return nil
}

// ClientNode returns the node that a certificate from files identifies in a datacenter, in lower case: the first DNS name
// of the form <node>.client.<datacenter>.<domain>. It returns "" if there is none. A wildcard identifies no node.
func ClientNode(c *x509.Certificate, datacenter, domain string) string {
	suffix := "." + strings.ToLower(Client.Name(datacenter, domain))
	for _, name := range c.DNSNames {
		if node, ok := strings.CutSuffix(strings.ToLower(name), suffix); ok && !strings.Contains(node, "*") {
			return node
		}
	}
	return ""
}

// NamesServer reports whether a certificate has the name server.<datacenter>.<domain> for any datacenter.
func NamesServer(c *x509.Certificate, domain string) bool {
	return slices.ContainsFunc(c.DNSNames, func(name string) bool {
		rest, ok := strings.CutPrefix(strings.ToLower(name), string(Server)+".")
		_, after, _ := strings.Cut(rest, ".") // one label, unlike in the name of a client agent on the node "server"
		return ok && after == Domain(domain)
	})
}
