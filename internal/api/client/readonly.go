package client

import (
	"net/http"
	"strings"
)

// IsSafeRequest reports whether a request with this method and path is read-only. The path begins with /v1/; it may
// also be a route pattern. A few queries have a body, so clients send them with POST. Agents record all other
// requests in their audit log, and commands reject them in read-only contexts.
func IsSafeRequest(method, path string) bool {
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
