package doctor

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// isNonLoopbackAddress reports whether other hosts can reach an address, based on the address alone.
func isNonLoopbackAddress(address string) bool {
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

func nonLoopbackAddresses(addresses []string) []string {
	return slices.DeleteFunc(slices.Clone(addresses), func(a string) bool { return !isNonLoopbackAddress(a) })
}

// exposureCheck describes an agent interface that may be exposed to the network without protection.
type exposureCheck struct {
	severity, check string
	exposedAt       func(*agentView) []string // exposed addresses; nil if it is protected
	summary         string                    // format; takes the node's name
	evidence        string                    // format; takes the reporting agent and the addresses
	fix             string
}

func (e exposureCheck) findExposedAgents(c *clusterState) []finding {
	var list []finding
	for _, v := range c.reachableViews() {
		if at := e.exposedAt(v); len(at) > 0 {
			list = append(list, finding{
				e.severity, e.check, v.nodeName(), fmt.Sprintf(e.summary, v.nodeName()),
				[]string{fmt.Sprintf(e.evidence, v.nameAndAddress(), strings.Join(at, ", "))}, e.fix,
			})
		}
	}
	return list
}

var (
	plainGossip = exposureCheck{
		severity: warning, check: "encryption",
		exposedAt: func(v *agentView) []string {
			if v.self.Stats["serf_lan"]["encrypted"] != "false" {
				return nil
			}
			return nonLoopbackAddresses([]string{v.settings.serfAddr})
		},
		summary:  "Gossip on %s is not encrypted. Anyone who can reach the gossip port can join the cluster and read the traffic.",
		evidence: "%s has no gossip encryption key and uses gossip address %s",
		fix:      "Generate a key with `ctl keygen` and add it to the encrypt setting on all agents. See docs/how-to/encrypt-gossip.md.",
	}
	plainHTTP = exposureCheck{
		severity: warning, check: "http",
		exposedAt: func(v *agentView) []string { return nonLoopbackAddresses(v.settings.httpAddrs) },
		summary:   "The HTTP API on %s is exposed to the network without TLS.",
		evidence:  "%s listens for HTTP at %s",
		fix: "Bind HTTP to loopback only (set client_addr or addresses.http to \"127.0.0.1\"), and serve remote clients " +
			"over HTTPS (ports.https). See docs/how-to/tls-cluster.md.",
	}
	unverifiedRPC = exposureCheck{
		severity: warning, check: "tls",
		exposedAt: func(v *agentView) []string {
			if rpc := v.settings.tls.InternalRPC; rpc.CertFile == "" || rpc.VerifyIncoming || !v.self.Config.Server {
				return nil
			}
			return []string{"internal_rpc"}
		},
		summary:  "Server %s has a TLS certificate but accepts RPC connections without a client certificate.",
		evidence: "%s has verify_incoming disabled for %s",
		fix:      "Once all agents have certificates, set verify_incoming to true in tls.internal_rpc or tls.defaults.",
	}
	unverifiedHTTPS = exposureCheck{
		severity: note, check: "tls",
		exposedAt: func(v *agentView) []string {
			if https := v.settings.tls.HTTPS; https.CertFile == "" || https.VerifyIncoming || v.settings.needsToken() {
				return nil
			}
			return nonLoopbackAddresses(v.settings.httpsAddrs)
		},
		summary:  "The HTTPS API on %s does not require client certificates.",
		evidence: "%s has verify_incoming disabled for https and listens at %s",
		fix:      "To require client certificates, set tls.https.verify_incoming to true.",
	}
)

// checkRemoteScriptChecks finds agents that run scripts registered over an open HTTP API.
func checkRemoteScriptChecks(c *clusterState) []finding {
	var list []finding
	for _, v := range c.reachableViews() {
		s := v.settings
		open := nonLoopbackAddresses(s.httpAddrs)
		if !s.tls.HTTPS.VerifyIncoming {
			open = append(open, nonLoopbackAddresses(s.httpsAddrs)...)
		}
		if !s.remoteScripts || len(open) == 0 {
			continue
		}
		f := finding{
			critical, "script-checks", v.nodeName(), fmt.Sprintf("Anyone who can reach the HTTP API on %s can run commands on that host.", v.nodeName()),
			[]string{fmt.Sprintf("%s has enable_script_checks set and serves its API at %s", v.nameAndAddress(), strings.Join(open, ", "))},
			"Use enable_local_script_checks instead of enable_script_checks, so that scripts can be defined only in the " +
				"agent's configuration files. Alternatively, bind the API to loopback only (client_addr).",
		}
		if len(s.writeFrom) > 0 {
			f.Severity = warning
			f.Summary = fmt.Sprintf("Anyone with write access to the HTTP API on %s can run commands on that host.", v.nodeName())
			f.Evidence = append(f.Evidence, "allow_write_http_from allows "+strings.Join(s.writeFrom, ", "))
		}
		list = append(list, f)
	}
	return list
}

// checkBrowserAccess finds addresses that API clients can use but browsers cannot.
func checkBrowserAccess(c *clusterState) []finding {
	var list []finding
	for _, v := range c.reachableViews() {
		if v.browserRejection == "" {
			continue
		}
		list = append(list, finding{
			note, "browser", v.nodeName(), fmt.Sprintf("The HTTP API on %s accepts API clients at %s, but rejects browsers.", v.nodeName(), v.address),
			[]string{fmt.Sprintf("%s rejected a browser request: %s", v.nameAndAddress(), v.browserRejection)},
			"To use this address in a browser, add its hostname to http_config.allowed_hosts and run `ctl reload`, or serve " +
				"it over HTTPS. See docs/how-to/tune-http-limits.md.",
		})
	}
	return list
}
