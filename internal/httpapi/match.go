package httpapi

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// matchRoute finds the request's route, or returns the response to an unknown path or method, a redirect or OPTIONS.
func (m *Mux) matchRoute(x *exchange) *encodedResponse {
	var method, rawQuery string
	if x.r != nil {
		method, rawQuery = x.r.Method, x.r.URL.RawQuery
		x.path = requestPath{decoded: x.r.URL.Path, raw: x.r.URL.RawPath}
		if !m.cfg.AllowUnprintable && !isPrintable(x.path.decoded) {
			return textResponse(http.StatusBadRequest, "Invalid URL path: contains unprintable characters")
		}
	} else {
		method, rawQuery = x.wire.Method, x.wire.RawQuery
		decoded, err := url.PathUnescape(x.wire.Path)
		if err != nil {
			return textResponse(http.StatusBadRequest, "Invalid URL path: "+err.Error())
		}
		x.path = requestPath{decoded: decoded, raw: x.wire.Path}
	}
	x.match = m.table.matchPath(x.path)
	e := x.match.endpoint
	switch {
	case x.match.redirect != "":
		location := x.match.redirect
		if rawQuery != "" {
			location += "?" + rawQuery
		}
		if method == http.MethodGet {
			return redirectResponse(http.StatusMovedPermanently, location)
		}
		return redirectResponse(http.StatusTemporaryRedirect, location) // after a 301, clients send a GET instead
	case e == nil, e.internal && x.r != nil: // Internal routes do not exist for clients
		return m.unknownPathResponse(x.path.decoded)
	case m.cfg.isPathBlocked(x.path.decoded):
		return textResponse(http.StatusForbidden, failure.TextBlockedEndpoint)
	case method == http.MethodOptions:
		return &encodedResponse{status: http.StatusOK, allow: e.allow}
	}
	if x.route = e.routeForMethod(method); x.route == nil {
		a := textResponse(http.StatusMethodNotAllowed, "method "+method+" not allowed")
		a.allow = e.allow
		return a
	}
	return nil
}

func redirectResponse(status int, location string) *encodedResponse {
	return &encodedResponse{
		status:      status,
		contentType: textType,
		location:    location,
	}
}

func (m *Mux) unknownPathResponse(path string) *encodedResponse {
	switch {
	case strings.HasPrefix(path, "/v1/"):
		if m.cfg.isPathBlocked(path) {
			return textResponse(http.StatusForbidden, failure.TextBlockedEndpoint)
		}
		return textResponse(http.StatusNotFound, failure.TextInvalidPath+"\n")
	case path == "/" && m.cfg.Home != "":
		return redirectResponse(http.StatusMovedPermanently, m.cfg.Home)
	case path == "/":
		return textResponse(http.StatusOK, "ctl agent: the web UI is disabled; the HTTP API is available under /v1/\n")
	case path == "/ui" || strings.HasPrefix(path, "/ui/"):
		return textResponse(http.StatusNotFound, "The web UI is disabled. To enable it, add this to the agent configuration: "+
			"{\"ui_config\": {\"enabled\": true}}\n")
	default:
		return textResponse(http.StatusNotFound, "Invalid URL path: HTTP API paths start with /v1/\n")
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
