package httpapi

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// selectRoute converts a route table match to a route, or to the response for an unknown path or method.
func (m *Mux) selectRoute(found match, method string, u *url.URL) (*boundRoute, *encodedResponse) {
	switch {
	case found.redirect != "":
		location := found.redirect
		if u.RawQuery != "" {
			location += "?" + u.RawQuery
		}
		return nil, &encodedResponse{status: http.StatusTemporaryRedirect, contentType: textType, location: location}
	case found.endpoint == nil:
		return nil, m.unknownPathResponse(u.Path)
	case m.cfg.isPathBlocked(u.Path):
		return nil, textResponse(http.StatusForbidden, failure.TextBlockedEndpoint)
	case method == http.MethodOptions:
		return nil, &encodedResponse{status: http.StatusOK, contentType: jsonType, allow: found.endpoint.allow}
	}
	route := found.endpoint.routeForMethod(method)
	if route == nil {
		a := textResponse(http.StatusMethodNotAllowed, "method "+method+" not allowed")
		a.allow = found.endpoint.allow
		return nil, a
	}
	return route, nil
}

func (m *Mux) unknownPathResponse(path string) *encodedResponse {
	switch {
	case strings.HasPrefix(path, "/v1/"):
		if m.cfg.isPathBlocked(path) {
			return textResponse(http.StatusForbidden, failure.TextBlockedEndpoint)
		}
		return textResponse(http.StatusNotFound, failure.TextInvalidPath+"\n")
	case path == "/" && m.cfg.Home != "":
		return &encodedResponse{status: http.StatusMovedPermanently, contentType: textType, location: m.cfg.Home}
	case path == "/":
		return textResponse(http.StatusOK, "ctl agent: the web UI is disabled; the API is below /v1/\n")
	case path == "/ui" || strings.HasPrefix(path, "/ui/"):
		return textResponse(http.StatusNotFound, "The web UI is disabled. To enable it, add this to the configuration: {\"ui_config\": {\"enabled\": true}}\n")
	default:
		return textResponse(http.StatusNotFound, "Invalid URL path: paths of the HTTP API start with /v1/\n")
	}
}

func (c *Config) isPathBlocked(path string) bool {
	return slices.ContainsFunc(c.BlockEndpoints, func(prefix string) bool { return strings.HasPrefix(path, prefix) })
}

func isPrintable(path string) bool {
	for _, c := range path {
		if (c < 0x20 || c > 0x7e) && !unicode.IsPrint(c) {
			return false
		}
	}
	return true
}

// dotsParam is the query parameter for an object named "." or "..", which browsers resolve in paths even when
// percent-encoded. The path has ":" in its place.
const dotsParam = "dots"

// substituteDotSegment returns r with the ":" in its path replaced by the name in dotsParam.
func substituteDotSegment(r *http.Request) *http.Request {
	if !strings.Contains(r.URL.RawQuery, dotsParam+"=") {
		return r
	}
	name := r.URL.Query().Get(dotsParam)
	if name != "." && name != ".." {
		return r
	}
	insert := func(path, name string) string {
		return strings.TrimSuffix(strings.Replace(path+"/", "/:/", "/"+name+"/", 1), "/")
	}
	u := *r.URL
	u.Path, u.RawPath = insert(u.Path, name), insert(u.EscapedPath(), strings.ReplaceAll(name, ".", "%2E"))
	r = r.WithContext(r.Context()) // a copy
	r.URL = &u
	return r
}

func (c *Config) mountedHandler(path string) http.Handler {
	if len(c.Mounts) == 0 || strings.HasPrefix(path, "/v1/") {
		return nil
	}
	var best string
	for prefix := range c.Mounts {
		if strings.HasPrefix(path, prefix) && len(prefix) > len(best) {
			best = prefix
		}
	}
	return c.Mounts[best]
}
