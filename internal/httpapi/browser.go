package httpapi

import (
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// browserPolicy rejects requests that a browser sends on behalf of web pages that do not belong to this agent. Two
// kinds of pages could otherwise use an agent that their authors cannot reach:
//
//   - cross-origin pages, which can submit forms, and send other requests if CORS headers allow it.
//     They are recognized by Origin and Sec-Fetch-Site;
//   - pages whose host name was repointed to the agent after they were loaded (DNS rebinding). The
//     browser treats them as same-origin, so they can also read responses. They are recognized by
//     the Host header.
//
// Non-browser clients do not send the checked headers, so they are not affected.
type browserPolicy struct {
	// hosts are this agent's host names: "name", or ".domain" for all subdomains.
	hosts []string
	// anyOrigin is true if response_headers allows all pages to use the API.
	anyOrigin bool
	origins   http.CrossOriginProtection
}

// reservedDomains are domains under which no public DNS name can be registered, so an attacker's page cannot use one.
// Source: RFC 6761, 6762, 8375; ICANN resolution 2024.07.29.06 for "internal".
var reservedDomains = []string{".localhost", ".local", ".home.arpa", ".internal"}

// newBrowserPolicy builds a policy from http_config.allowed_hosts entries and the configured response headers. An
// origin named in those headers is also allowed.
func newBrowserPolicy(allowed []string, headers map[string]string) (*browserPolicy, error) {
	b := &browserPolicy{hosts: slices.Clone(reservedDomains)}
	for _, entry := range allowed {
		if !strings.Contains(entry, "://") {
			b.hosts = append(b.hosts, canonicalHost(entry))
		} else if err := b.origins.AddTrustedOrigin(entry); err != nil {
			return nil, fmt.Errorf("http_config.allowed_hosts: %w", err)
		}
	}
	for key, value := range headers {
		if http.CanonicalHeaderKey(key) != "Access-Control-Allow-Origin" {
			continue
		}
		if b.anyOrigin = value == "*"; !b.anyOrigin {
			_ = b.origins.AddTrustedOrigin(value) // "null" and invalid values allow no origin
		}
	}
	return b, nil
}

// rejectUntrustedPage returns an error response if r comes from an untrusted web page, or nil if r is allowed.
func (b *browserPolicy) rejectUntrustedPage(r *http.Request) *encodedResponse {
	switch {
	case b.mayBeDNSRebinding(r):
		return textResponse(http.StatusMisdirectedRequest, fmt.Sprintf("Host %q is not an allowed hostname for this agent. The "+
			"request was blocked to prevent DNS rebinding attacks. If the hostname belongs to this agent, add it to "+
			"the agent configuration: %s\n", canonicalHost(r.Host), allowedHostsSnippet(canonicalHost(r.Host))))
	case b.isForbiddenCrossOrigin(r):
		origin := firstHeaderValue(r.Header, "Origin")
		if u, err := url.Parse(origin); err != nil || u.Host == "" {
			return textResponse(http.StatusForbidden, "Blocked a cross-origin request from a web page with an unknown origin. "+
				"The request was not processed.\n")
		}
		return textResponse(http.StatusForbidden, fmt.Sprintf("Blocked a cross-origin request from %s. The request was not "+
			"processed. To allow this origin, add it to the agent configuration: %s\n", origin, allowedHostsSnippet(origin)))
	}
	return nil
}

func allowedHostsSnippet(entry string) string {
	return fmt.Sprintf(`{"http_config": {"allowed_hosts": [%q]}}`, entry)
}

// mayBeDNSRebinding reports whether r may come from a page whose host name is not one of this agent's.
//
// All browsers send Accept-Language, and pages cannot suppress it. Browsers send Sec-Fetch headers, which pages cannot
// set, only over HTTPS, where a certificate has authenticated the host name of this agent or of a proxy in front of it.
func (b *browserPolicy) mayBeDNSRebinding(r *http.Request) bool {
	if _, browser := r.Header["Accept-Language"]; !browser || r.TLS != nil {
		return false
	}
	return firstHeaderValue(r.Header, "Sec-Fetch-Mode") == "" && firstHeaderValue(r.Header, "Sec-Fetch-Site") == "" && !b.isAllowedHost(r.Host)
}

// isAllowedHost reports whether hostport contains an IP address, a name that an attacker cannot register, or one of
// this agent's names.
func (b *browserPolicy) isAllowedHost(hostport string) bool {
	name := canonicalHost(hostport)
	if _, err := netip.ParseAddr(name); err == nil || !strings.Contains(name, ".") {
		return true
	}
	return slices.ContainsFunc(b.hosts, func(known string) bool {
		return name == known || strings.HasPrefix(known, ".") && strings.HasSuffix(name, known)
	})
}

// canonicalHost returns the name or address in a Host header in canonical form.
func canonicalHost(hostport string) string {
	if host, _, err := net.SplitHostPort(hostport); err == nil {
		hostport = host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(hostport, "[]"), "."))
}

// isForbiddenCrossOrigin reports whether r was sent by a cross-origin page. Links to this agent and CORS preflight
// requests are allowed. Other reads are rejected too: the page could not read the response, but they would cost the
// agent as much as any other read.
func (b *browserPolicy) isForbiddenCrossOrigin(r *http.Request) bool {
	site := firstHeaderValue(r.Header, "Sec-Fetch-Site")
	if site == "" && firstHeaderValue(r.Header, "Origin") == "" || b.anyOrigin {
		return false
	}
	switch r.Method {
	case http.MethodOptions:
		return false
	case http.MethodGet, http.MethodHead:
		if site != "cross-site" || firstHeaderValue(r.Header, "Sec-Fetch-Mode") == "navigate" {
			return false
		}
	}
	asWrite := http.Request{Method: http.MethodPost, Header: r.Header, Host: r.Host}
	if b.origins.Check(&asWrite) == nil {
		return false
	}
	// A proxy may have replaced Host. A cross-origin page cannot set the header that carries the original name.
	asWrite.Host = firstHeaderValue(r.Header, "X-Forwarded-Host")
	return site != "" || asWrite.Host == "" || b.origins.Check(&asWrite) != nil
}
