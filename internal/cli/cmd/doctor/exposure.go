package doctor

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// public reports whether an address can be reached from other machines, judging by the address
// alone.
func public(address string) bool {
	if strings.HasPrefix(address, "unix:") || strings.HasPrefix(address, "/") || address == "" {
		return false
	}
	if _, rest, ok := strings.Cut(address, "://"); ok {
		address = rest
	}
	host := address
	if h, _, err := net.SplitHostPort(address); err == nil {
		host = h
	}
	if a, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		return !a.Unmap().IsLoopback()
	}
	return host != "localhost"
}

// publicOf returns the public ones of addrs.
func publicOf(addresses []string) []string {
	return slices.DeleteFunc(slices.Clone(addresses), func(a string) bool { return !public(a) })
}

// exposure is an interface of an agent that may be open to the network without protection.
type exposure struct {
	severity, check string
	open            func(*view) []string // addresses at which it is open; nil if it is protected
	summary         string               // format; takes the node's name
	seen            string               // format; takes the reporting agent and the addresses
	fix             string
}

func (e exposure) find(c *cluster) []finding {
	var list []finding
	for _, v := range c.ok() {
		if at := e.open(v); len(at) > 0 {
			list = append(list, finding{
				e.severity, e.check, v.node(), fmt.Sprintf(e.summary, v.node()),
				[]string{fmt.Sprintf(e.seen, v.where(), strings.Join(at, ", "))}, e.fix,
			})
		}
	}
	return list
}

var (
	plainGossip = exposure{
		severity: warning, check: "encryption",
		open: func(v *view) []string {
			if v.self.Stats["serf_lan"]["encrypted"] != "false" {
				return nil
			}
			return publicOf([]string{v.settings.serfAddr})
		},
		summary: "Gossip of %s is not encrypted: anyone who can reach its port can join the cluster and read the traffic.",
		seen:    "%s has no gossip key and uses gossip address %s",
		fix:     "Generate a key with `ctl keygen`, and set encrypt on all agents as described in docs/how-to/encrypt-gossip.md.",
	}
	plainHTTP = exposure{
		severity: warning, check: "http",
		open:    func(v *view) []string { return publicOf(v.settings.httpAddrs) },
		summary: "The HTTP API of %s is open to the network, without TLS.",
		seen:    "%s listens for HTTP at %s",
		fix:     "Let HTTP listen on loopback only (client_addr or addresses.http = \"127.0.0.1\"), and open ports.https with certificates for others: docs/how-to/tls-cluster.md.",
	}
	unverifiedRPC = exposure{
		severity: warning, check: "tls",
		open: func(v *view) []string {
			if rpc := v.settings.tls.InternalRPC; rpc.CertFile == "" || rpc.VerifyIncoming || !v.self.Config.Server {
				return nil
			}
			return []string{"internal_rpc"}
		},
		summary: "The server %s has a certificate, but accepts RPC connections without a client certificate.",
		seen:    "%s has verify_incoming off for %s",
		fix:     "Set tls.internal_rpc.verify_incoming (or tls.defaults) to true once all agents have certificates.",
	}
	unverifiedHTTPS = exposure{
		severity: note, check: "tls",
		open: func(v *view) []string {
			if https := v.settings.tls.HTTPS; https.CertFile == "" || https.VerifyIncoming || v.settings.needsToken() {
				return nil
			}
			return publicOf(v.settings.httpsAddrs)
		},
		summary: "The HTTPS API of %s does not require client certificates.",
		seen:    "%s has verify_incoming off for https, at %s",
		fix:     "To allow only clients with a certificate, set tls.https.verify_incoming to true.",
	}
)

// checkScripts finds agents that run scripts registered over an open HTTP API.
func checkScripts(c *cluster) []finding {
	var list []finding
	for _, v := range c.ok() {
		s := v.settings
		open := publicOf(s.httpAddrs)
		if !s.tls.HTTPS.VerifyIncoming {
			open = append(open, publicOf(s.httpsAddrs)...)
		}
		if !s.remoteScripts || len(open) == 0 {
			continue
		}
		f := finding{
			critical, "script-checks", v.node(), fmt.Sprintf("Anyone who can reach the HTTP API of %s can run commands on that machine.", v.node()),
			[]string{fmt.Sprintf("%s has enable_script_checks on, and its API at %s", v.where(), strings.Join(open, ", "))},
			"Set enable_local_script_checks instead of enable_script_checks, so that only the agent's configuration files can define scripts. Or let the API listen on loopback only (client_addr).",
		}
		if len(s.writeFrom) > 0 {
			f.Severity = warning
			f.Summary = fmt.Sprintf("Anyone with write access to the HTTP API of %s can run commands on that machine.", v.node())
			f.Evidence = append(f.Evidence, "allow_write_http_from has "+strings.Join(s.writeFrom, ", "))
		}
		list = append(list, f)
	}
	return list
}

// checkBrowsers finds addresses that programs can use and browsers cannot.
func checkBrowsers(c *cluster) []finding {
	var list []finding
	for _, v := range c.ok() {
		if v.browsers == "" {
			continue
		}
		list = append(list, finding{
			note, "browser", v.node(), fmt.Sprintf("Programs can use the HTTP API of %s at %s, browsers cannot.", v.node(), v.address),
			[]string{fmt.Sprintf("%s answered a browser: %s", v.where(), v.browsers)},
			"If this address is to be opened in a browser, add its name to http_config.allowed_hosts and run `ctl reload`, or serve it over HTTPS: docs/how-to/tune-http-limits.md.",
		})
	}
	return list
}
