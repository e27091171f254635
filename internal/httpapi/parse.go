package httpapi

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
)

// parseRequest parses everything except the body.
func (m *Mux) parseRequest(r *http.Request, route *boundRoute, found match) (*Request, *encodedResponse) {
	q, a := parseQuery(r.URL.RawQuery)
	if a != nil {
		return nil, a
	}
	req := &Request{
		Method: r.Method, Path: r.URL.Path, Query: q, Header: r.Header, RemoteAddr: r.RemoteAddr,
		Agent: m.cfg.NodeName, wildcard: found.endpoint.name, value: found.value,
		newline: q.Has("pretty"),
	}
	req.pretty = m.cfg.Pretty || req.newline
	var err error
	if req.Options, err = m.options.parseOptions(q, r.Header, &route.Route, route.Discovery); err != nil {
		return nil, errorResponse(err)
	}
	if m.cfg.TranslateOutside != "" && route.Addresses {
		if req.Query == nil {
			req.Query = url.Values{}
		}
		req.Query.Set(TranslateOutsideParam, m.cfg.TranslateOutside)
	}
	token, inQuery := extractToken(q, r.Header)
	if token == "" {
		token = m.cfg.DefaultToken()
	}
	if inQuery {
		m.log.Debug("a client sent its token in the query string; use the header X-Consul-Token instead", "path", redactPath(r.URL.Path), "from", r.RemoteAddr)
	}
	req.Options.Token = token
	return req, nil
}

func parseQuery(raw string) (url.Values, *encodedResponse) {
	if raw == "" {
		return nil, nil
	}
	if n := strings.Count(raw, "&"); n >= maxQueryParams {
		return nil, textResponse(http.StatusBadRequest, fmt.Sprintf("Invalid query string: it has %d parameters, the limit is %d", n+1, maxQueryParams))
	}
	q, err := url.ParseQuery(raw)
	if err != nil {
		return nil, textResponse(http.StatusInternalServerError, "Invalid query string: "+err.Error())
	}
	return q, nil
}
