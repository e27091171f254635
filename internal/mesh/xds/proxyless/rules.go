package proxyless

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// rules returns the intentions for the service without what gRPC cannot check. A server refuses all its rules because of one
// condition for a header of the protocol, and accepts no calls then.
//
// Source: gRPC proposal A41.
func (t *translation) rules() *intention.Rules {
	r := *t.Rules
	r.Providers = nil
	r.Intentions = slices.Clone(r.Intentions)
	for n := range r.Intentions {
		i := &r.Intentions[n]
		if len(intention.JWTProviderNames(r.Intentions[n:n+1])) > 0 {
			t.problem("the intention %s denies calls that need a JSON Web Token, because gRPC cannot verify one: use Envoy", i)
		}
		var all []*entry.Permission
		for at, p := range i.Permissions {
			checked, unknown := checkable(p)
			if unknown != "" {
				t.problem("permission %d of the intention %s denies all calls that meet its other conditions, because gRPC cannot check the header %s: "+
					"remove that condition, or use Envoy", at+1, i, unknown)
			}
			if checked != nil {
				all = append(all, checked)
			}
		}
		i.Permissions = all
	}
	return &r
}

// checkable returns a permission that gRPC can check, or nil if no call meets its conditions. unknown is the name of a header that
// gRPC cannot check, or "". The permission then denies calls, because others than those that it should allow would meet the rest
// of the conditions.
func checkable(p *entry.Permission) (checked *entry.Permission, unknown string) {
	if p.HTTP == nil {
		return p, ""
	}
	var kept []entry.HeaderMatch
	for _, h := range p.HTTP.Header {
		switch name := strings.ToLower(h.Name); {
		case name == ":scheme":
			if !overTLS(h) {
				return nil, ""
			}
		case strings.HasPrefix(name, "grpc-"):
			unknown = name
		default:
			kept = append(kept, h)
		}
	}
	if len(kept) == len(p.HTTP.Header) {
		return p, ""
	}
	one, http := *p, *p.HTTP
	http.Header, one.HTTP = kept, &http
	if unknown != "" {
		one.Action = intention.Deny
	}
	return &one, unknown
}

// overTLS reports whether calls meet a condition for the scheme. It is always https, because servers require TLS.
func overTLS(h entry.HeaderMatch) bool {
	one := intention.Rules{Intentions: []intention.Intention{{SourceName: entry.Wildcard, Permissions: []*entry.Permission{
		{Action: intention.Allow, HTTP: &entry.PermissionHTTP{Header: []entry.HeaderMatch{h}}},
	}}}}
	return one.AuthorizeRequest("any", intention.Request{Path: "/", Header: map[string][]string{":scheme": {"https"}}}).Allow
}
