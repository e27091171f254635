package httpapi

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/acl"
)

// CountFor attributes the request to a KV key and a service in the usage counts; either may be "". Only a handler that
// finds them in the body must call it: the wildcards {key...} and {service} count without.
func (r *Request) CountFor(key, service string) { r.usageKey, r.usageService = key, service }

// countResponse counts a request that this agent has answered itself. A forwarded one counts where it ran.
func (m *Mux) countResponse(x *exchange, a *encodedResponse) {
	if m.cfg.Count == nil || x.forwarded || a.oversizeBytes > 0 { // an oversized response is requested again
		return
	}
	if x.fromAgent && x.hops > 0 && x.wire.Agent == "" && x.wire.Path == "/v1/status/leader" {
		return // a liveness probe of a connection, which has no caller
	}
	key := m.usageKey(x)
	m.cfg.Count(key, responseUsage(x, a))
	if a.stream != nil {
		key := key // only a stream's key escapes to the heap
		a.countStream = func(bytes int) { m.cfg.Count(key, api.Usage{Bytes: uint64(bytes)}) }
	}
}

// responseUsage returns the counts of a request and its response, without the bytes of a stream.
func responseUsage(x *exchange, a *encodedResponse) api.Usage {
	u := api.Usage{Bytes: uint64(len(a.body))}
	if x.req != nil {
		u.Bytes += uint64(len(x.req.Body))
	}
	switch {
	case x.route == nil, x.overLimit, a.isRejection():
		u.Rejections = 1
	case x.route.Method == http.MethodGet || x.route.Reads:
		u.Reads = 1
	default:
		u.Writes = 1
	}
	return u
}

func (a *encodedResponse) isRejection() bool {
	switch a.status {
	case http.StatusBadRequest, http.StatusForbidden, http.StatusRequestEntityTooLarge, http.StatusTooManyRequests:
		return true
	default:
		return false
	}
}

// countBlockingQuery counts a new blocking query that waits on this agent. Its response may be minutes away.
func (m *Mux) countBlockingQuery(x *exchange) {
	if m.cfg.Count != nil && x.resumed == nil && x.req.isBlocking() {
		m.cfg.Count(m.usageKey(x), api.Usage{Blocking: 1})
	}
}

// usageKey returns the groups of a request, which may have been rejected before it was parsed.
func (m *Mux) usageKey(x *exchange) api.UsageKey {
	k := api.UsageKey{Node: m.cfg.NodeName, Route: "unknown"}
	switch {
	case x.wire == nil:
		k.Address = usageAddress(x.r.RemoteAddr)
		if x.req != nil {
			k.Token = x.req.Options.Token
		}
		if k.Token == "" { // selectToken may not have run
			k.Token, _ = extractToken(nil, x.r.Header)
		}
	case x.fromAgent:
		k.Token, k.Address = x.wire.Token, api.AgentAddress
	default:
		k.Token, k.Address = x.wire.Token, usageAddress(x.wire.RemoteAddr)
	}
	if x.wire != nil && x.hops > 0 {
		k.Node = x.wire.Agent
		if x.wire.Remote || x.wire.From == FromSecondary {
			k.Node += " (remote)" // a node in this datacenter may have the same name
		}
	}
	k.Token = cmp.Or(k.Token, acl.AnonymousSecret)
	if x.route != nil {
		k.Route = x.route.usageName
	}
	switch r := x.req; {
	case r == nil:
	case r.wildcard == "key":
		k.KeyPrefix = keyPrefix(r.value)
	case r.wildcard == "service":
		k.Service = r.value
	case r.usageKey != "":
		k.KeyPrefix, k.Service = keyPrefix(r.usageKey), r.usageService
	default:
		k.Service = r.usageService
	}
	return k
}

// usageAddress returns [Request.RemoteAddr] without the port.
func usageAddress(remoteAddr string) string {
	i := strings.LastIndexByte(remoteAddr, ':')
	if i <= 0 {
		return "unix"
	}
	return strings.TrimSuffix(strings.TrimPrefix(remoteAddr[:i], "["), "]")
}

// keyPrefix returns the [api.UsageKey] KeyPrefix of a KV key.
func keyPrefix(key string) string {
	first := strings.IndexByte(key, '/') + 1
	if first == 0 {
		return cmp.Or(key, "/")
	}
	return key[:first+strings.IndexByte(key[first:], '/')+1]
}
