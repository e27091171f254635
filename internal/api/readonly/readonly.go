// Package readonly determines which requests of the HTTP API change nothing. Agents record the others in their audit log, and
// commands refuse them in read-only contexts.
package readonly

import (
	"net/http"
	"strings"
)

// Request reports whether requests with a method and a path change nothing. The path begins with /v1/; it may also be the
// pattern of a route. A few questions have a body, so clients send them with POST.
func Request(method, path string) bool {
	switch method {
	case http.MethodGet, http.MethodHead, http.MethodOptions:
		return true
	case http.MethodPost:
		return path == "/v1/internal/acl/authorize" || path == "/v1/agent/connect/authorize" ||
			path == "/v1/ctl/config/check" ||
			strings.HasPrefix(path, "/v1/acl/templated-policy/") || strings.HasPrefix(path, "/v1/discovery-chain/")
	}
	return false
}
