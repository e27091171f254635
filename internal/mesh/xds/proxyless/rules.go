package proxyless

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// enforceableIntentions returns the service's intentions without what gRPC cannot check. A single match on a reserved
// header makes a server reject all its rules and accept no RPCs.
//
// Source: gRPC proposal A41.
func (t *translation) enforceableIntentions() *intention.Rules {
	r := *t.Rules
	r.Providers = nil
	r.Intentions = slices.Clone(r.Intentions)
	for n := range r.Intentions {
		i := &r.Intentions[n]
		if len(intention.JWTProviderNames(r.Intentions[n:n+1])) > 0 {
			t.addProblem("intention %s denies requests that require a JWT because gRPC cannot verify JWTs; use Envoy instead", i)
		}
		var all []*entry.Permission
		for at, p := range i.Permissions {
			checked, unsupportedHeader := enforceablePermission(p)
			if unsupportedHeader != "" {
				t.addProblem("permission %d of intention %s cannot be fully enforced because gRPC cannot match on header %s. "+
					"All requests that match the permission's other conditions are denied; remove the header condition, or use Envoy", at+1, i, unsupportedHeader)
			}
			if checked != nil {
				all = append(all, checked)
			}
		}
		i.Permissions = all
	}
	return &r
}

// enforceablePermission returns a permission that gRPC can check, or nil if it matches no RPC. unsupportedHeader names
// a header that gRPC cannot check, or is "". The permission then becomes a deny, because its remaining conditions would
// match more RPCs than it should allow.
func enforceablePermission(p *entry.Permission) (checked *entry.Permission, unsupportedHeader string) {
	if p.HTTP == nil {
		return p, ""
	}
	var kept []entry.HeaderMatch
	for _, h := range p.HTTP.Header {
		switch name := strings.ToLower(h.Name); {
		case name == ":scheme":
			if !matchesHTTPSScheme(h) {
				return nil, ""
			}
		case strings.HasPrefix(name, "grpc-"):
			unsupportedHeader = name
		default:
			kept = append(kept, h)
		}
	}
	if len(kept) == len(p.HTTP.Header) {
		return p, ""
	}
	one, http := *p, *p.HTTP
	http.Header, one.HTTP = kept, &http
	if unsupportedHeader != "" {
		one.Action = api.IntentionDeny
	}
	return &one, unsupportedHeader
}

// matchesHTTPSScheme reports whether a :scheme match accepts https, the only scheme, because servers require TLS.
func matchesHTTPSScheme(h entry.HeaderMatch) bool {
	one := intention.Rules{Intentions: []intention.Intention{{SourceName: entry.Wildcard, Permissions: []*entry.Permission{
		{Action: api.IntentionAllow, HTTP: &entry.PermissionHTTP{Header: []entry.HeaderMatch{h}}},
	}}}}
	return one.AuthorizeRequest("any", intention.Request{Path: "/", Header: map[string][]string{":scheme": {"https"}}}).Allow
}
