package httpapi

import (
	"net/http"
	"net/netip"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Origin is where a [WireRequest] came from. It determines the routes that the request may use.
type Origin uint8

// The origins.
const (
	// InProcess is a request that this agent created. It may use all routes.
	InProcess Origin = iota
	// FromClient is an RPC request from a caller that has not authenticated as a server.
	FromClient
	// FromServer is an RPC request from a server in this or another datacenter.
	FromServer
	// FromSecondary is a request that a secondary datacenter wrapped in another request, to change replicated state.
	FromSecondary
)

// maxForwardedHeaders limits the header lines of a forwarded request. It allows later versions to forward more than
// forwardedHeaders.
const maxForwardedHeaders = 32

// rejectDisallowedSender rejects a request whose sender is not allowed to use its route, whatever its token.
func (m *Mux) rejectDisallowedSender(x *exchange) *encodedResponse {
	if x.r != nil {
		return m.rejectWriteByAddress(x.r)
	}
	if err := checkWireOrigin(x.wire, x.route); err != nil {
		return errorResponse(err)
	}
	return nil
}

// checkWireOrigin returns an error if w's origin is not allowed to use route. It runs on every hop before the request
// is forwarded, so that a client agent cannot borrow a server's identity.
func checkWireOrigin(w *WireRequest, route *boundRoute) error {
	var reason string
	switch {
	case w.From == InProcess:
		return nil
	case route.Where == Local && route.WhereOf == nil:
		// Over RPC they would bypass client_addr, http_config and the audit log.
		reason = "this endpoint is only available on the agent's HTTP API and cannot be forwarded"
	case w.From == FromSecondary && route.OwnedByPrimary == nil:
		reason = "a secondary datacenter can only forward changes to state that the primary datacenter owns"
	case w.From == FromClient && route.Internal && !route.ClientAgents:
		reason = "only servers are allowed to send this request"
	case strings.Count(w.Header, "\n") > maxForwardedHeaders:
		return failure.Newf(failure.BadRequest, "forwarded request has more than %d headers", maxForwardedHeaders)
	case route.Public && int64(len(w.Body)) > route.maxRequestBodyBytes():
		return failure.Newf(failure.TooLarge, "request body is too large: %d bytes, the limit is %d", len(w.Body), route.maxRequestBodyBytes())
	default:
		return nil
	}
	return failure.Newf(failure.PermissionDenied, "%s: %s %s: %s", failure.TextPermissionDenied, route.Method, route.Pattern, reason)
}

// rejectWriteByAddress returns an error response for a write from outside AllowWriteFrom, or nil.
func (m *Mux) rejectWriteByAddress(r *http.Request) *encodedResponse {
	if len(m.cfg.AllowWriteFrom) == 0 || r.Method == http.MethodGet {
		return nil
	}
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err == nil {
		ip := from.Addr().Unmap().WithZone("")
		if slices.ContainsFunc(m.cfg.AllowWriteFrom, func(p netip.Prefix) bool { return p.Contains(ip) }) {
			return nil
		}
	}
	return textResponse(http.StatusForbidden, failure.TextRestricted)
}
