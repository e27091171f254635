package envoy

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	rbac "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	matcher "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// RBACRules translates a service's intentions into RBAC rules. isHTTP reports whether the proxy parses HTTP requests;
// if not, an intention with permissions denies all connections. r.Providers lists the providers whose JWTs the proxy
// has verified; requests that need any other JWT are denied.
//
// If the default policy allows traffic, the rules list what to deny, otherwise what to allow. The default applies when
// no rule matches.
//
// Downstreams in peers need certificates that are valid for their trust domain.
func RBACRules(r *intention.Rules, trustDomain string, isHTTP bool, peers ...*proxycfg.Peer) *rbac.RBAC {
	rules := &rbac.RBAC{Action: rbac.RBAC_ALLOW, Policies: map[string]*rbac.Policy{}}
	exception := api.IntentionAllow
	if r.Allow {
		rules.Action, exception = rbac.RBAC_DENY, api.IntentionDeny
	}
	var all []*rbac.Principal // downstreams whose connections are all exceptions
	list := effectiveIntentions(r, "", spiffe.ID{TrustDomain: trustDomain})
	for _, p := range peers {
		list = append(list, effectiveIntentions(r, p.Name, spiffe.ID{TrustDomain: p.Roots.TrustDomain, Datacenter: p.Datacenter})...)
	}
	if r.Allow && len(peers) > 0 {
		all = append(all, unknownClientsPrincipal(trustDomain, peers))
	}
	for n, i := range list {
		from := sourcePrincipal(i, r.Allow)
		if !r.Allow {
			from = principalExcept(from, otherDomainPrincipals(i.scope.TrustDomain, trustDomain, peers)...)
		}
		needsToken := intention.RequiresJWT(i.JWT)
		var token *rbac.Permission
		if needsToken && isHTTP {
			token = verifiedJWTPermission(r, i.JWT)
		}
		var matching []*rbac.Permission
		switch {
		case needsToken && token == nil, len(i.Permissions) > 0 && !isHTTP:
			if r.Allow {
				all = append(all, from)
			}
			continue
		case len(i.Permissions) > 0:
			matching = rbacPermissionsForAction(r, i.Permissions, exception)
		case i.Action == exception && !needsToken:
			all = append(all, from)
			continue
		case i.Action == exception:
			matching = []*rbac.Permission{anyPermission()}
		}
		switch {
		case needsToken && r.Allow:
			matching = append(matching, notPermission(token))
		case needsToken && len(matching) > 0:
			matching = []*rbac.Permission{andPermissions([]*rbac.Permission{token, orPermissions(matching)})}
		}
		if len(matching) > 0 {
			rules.Policies[fmt.Sprintf("consul-intentions-layer7-%d", n)] = &rbac.Policy{Permissions: matching, Principals: []*rbac.Principal{from}}
		}
	}
	if len(all) > 0 {
		rules.Policies["consul-intentions-layer4"] = &rbac.Policy{
			Permissions: []*rbac.Permission{anyPermission()}, Principals: all,
		}
	}
	return rules
}

// effectiveIntention is an intention with the downstreams it applies to: source, or all but those in except.
type effectiveIntention struct {
	*intention.Intention
	source string
	except []string
	// scope has the downstreams' trust domain, and their datacenter unless they can be in any.
	scope spiffe.ID
}

// effectiveIntentions returns the intentions that apply to downstreams in a peer, or in this cluster if peer is "". The
// others are shadowed by a higher precedence.
func effectiveIntentions(r *intention.Rules, peer string, scope spiffe.ID) []effectiveIntention {
	var list []effectiveIntention
	var named []string
	seen := map[string]bool{}
	for n := range r.Intentions {
		i := &r.Intentions[n]
		if !strings.EqualFold(i.SourcePeer, peer) || seen[i.SourceName] {
			continue
		}
		seen[i.SourceName] = true
		if i.SourceName == entry.Wildcard {
			return append(list, effectiveIntention{i, i.SourceName, named, scope})
		}
		named = append(named, i.SourceName)
		list = append(list, effectiveIntention{Intention: i, source: i.SourceName, scope: scope})
	}
	return list
}

// sourcePrincipal matches the certificates that an intention applies to. Only services can be allowed, but agents and
// gateways have certificates from the same CA and must not bypass a deny-all rule.
func sourcePrincipal(d effectiveIntention, denyRule bool) *rbac.Principal {
	p := servicePrincipal(d.source, d.scope)
	if denyRule && d.source == entry.Wildcard && d.scope.Datacenter == "" {
		p = trustDomainPrincipal(d.scope.TrustDomain)
	}
	var others []*rbac.Principal
	for _, name := range d.except {
		others = append(others, servicePrincipal(name, d.scope))
	}
	return principalExcept(p, others...)
}

// servicePrincipal matches the certificates of one service or all services, in one datacenter or any.
func servicePrincipal(source string, scope spiffe.ID) *rbac.Principal {
	// The datacenter is replaced after quoting, as is a wildcard name.
	const any = "any"
	name := source
	if source == entry.Wildcard {
		name = any
	}
	id := regexp.QuoteMeta(spiffe.ID{Kind: spiffe.Service, TrustDomain: scope.TrustDomain, Datacenter: cmp.Or(scope.Datacenter, any), Name: name}.String())
	if scope.Datacenter == "" {
		id = strings.Replace(id, "/dc/any/", "/dc/[^/]+/", 1)
	}
	if source == entry.Wildcard {
		id = strings.TrimSuffix(id, any) + "[^/]+"
	}
	return spiffeRegexPrincipal(id)
}

// spiffeRegexPrincipal matches certificates whose whole SPIFFE ID matches a regular expression.
func spiffeRegexPrincipal(expression string) *rbac.Principal {
	return &rbac.Principal{Identifier: &rbac.Principal_Authenticated_{Authenticated: &rbac.Principal_Authenticated{
		PrincipalName: &matcher.StringMatcher{MatchPattern: &matcher.StringMatcher_SafeRegex{SafeRegex: &matcher.RegexMatcher{Regex: "^" + expression + "$"}}},
	}}}
}

// rbacPermissionsForAction matches the requests that an action applies to. The first matching permission wins, so each
// one excludes those before it. Neither the default nor a later permission can allow a request that lacks the JWT that
// the first one requires.
func rbacPermissionsForAction(r *intention.Rules, all []*entry.Permission, action string) []*rbac.Permission {
	var list, preceding []*rbac.Permission
	for _, p := range all {
		one, decides := httpPermission(p.HTTP), p.Action
		if validatePermissionRegexps(p.HTTP) != nil {
			one, decides = anyPermission(), api.IntentionDeny
		}
		rules := []*rbac.Permission{one}
		if decides == api.IntentionAllow && intention.RequiresJWT(p.JWT) {
			switch token := verifiedJWTPermission(r, p.JWT); {
			case token == nil:
				decides = api.IntentionDeny
			case action == api.IntentionAllow:
				rules = append(rules, token)
			default:
				decides, rules = api.IntentionDeny, append(rules, notPermission(token))
			}
		}
		if decides == action {
			for _, e := range preceding {
				rules = append(rules, notPermission(e))
			}
			list = append(list, andPermissions(rules))
		}
		preceding = append(preceding, one)
	}
	return list
}

// validatePermissionRegexps returns an error if a permission has an invalid regular expression. It would make proxies
// reject all rules, and so miss new ones that deny traffic.
func validatePermissionRegexps(h *entry.PermissionHTTP) error {
	if h == nil {
		return nil
	}
	_, err := regexp.Compile(h.PathRegex)
	for i := range h.Header {
		if err == nil {
			_, err = regexp.Compile(h.Header[i].Regex)
		}
	}
	return err
}

// httpPermission matches the requests that an intention permission describes. The path is compared without the query
// string.
func httpPermission(h *entry.PermissionHTTP) *rbac.Permission {
	if h == nil {
		return anyPermission()
	}
	var rules []*rbac.Permission
	path := &matcher.StringMatcher{}
	switch {
	case h.PathExact != "":
		path.MatchPattern = &matcher.StringMatcher_Exact{Exact: h.PathExact}
	case h.PathPrefix != "":
		path.MatchPattern = &matcher.StringMatcher_Prefix{Prefix: h.PathPrefix}
	case h.PathRegex != "":
		path.MatchPattern = &matcher.StringMatcher_SafeRegex{SafeRegex: &matcher.RegexMatcher{Regex: h.PathRegex}}
	}
	if path.MatchPattern != nil {
		rules = append(rules, &rbac.Permission{Rule: &rbac.Permission_UrlPath{UrlPath: &matcher.PathMatcher{Rule: &matcher.PathMatcher_Path{Path: path}}}})
	}
	headers := buildHeaderMatchers(h.Header)
	if len(h.Methods) > 0 {
		headers = append(headers, httpMethodMatcher(h.Methods))
	}
	for _, m := range headers {
		rules = append(rules, &rbac.Permission{Rule: &rbac.Permission_Header{Header: m}})
	}
	if len(rules) == 0 {
		return anyPermission()
	}
	return andPermissions(rules)
}

func anyPermission() *rbac.Permission { return &rbac.Permission{Rule: &rbac.Permission_Any{Any: true}} }

// andPermissions matches requests that match all rules, and orPermissions those that match any. There must be at least
// one rule.
func andPermissions(rules []*rbac.Permission) *rbac.Permission {
	if len(rules) == 1 {
		return rules[0]
	}
	return &rbac.Permission{Rule: &rbac.Permission_AndRules{AndRules: &rbac.Permission_Set{Rules: rules}}}
}

func orPermissions(rules []*rbac.Permission) *rbac.Permission {
	if len(rules) == 1 {
		return rules[0]
	}
	return &rbac.Permission{Rule: &rbac.Permission_OrRules{OrRules: &rbac.Permission_Set{Rules: rules}}}
}

func notPermission(rule *rbac.Permission) *rbac.Permission {
	return &rbac.Permission{Rule: &rbac.Permission_NotRule{NotRule: rule}}
}

// buildHeaderMatchers returns header matchers for routes and intentions.
func buildHeaderMatchers(all []entry.HeaderMatch) []*route.HeaderMatcher {
	var list []*route.HeaderMatcher
	for i := range all {
		h := &all[i]
		m := &route.HeaderMatcher{Name: h.Name, InvertMatch: h.Invert}
		text := &matcher.StringMatcher{IgnoreCase: h.IgnoreCase}
		switch {
		case h.Exact != "":
			text.MatchPattern = &matcher.StringMatcher_Exact{Exact: h.Exact}
		case h.Prefix != "":
			text.MatchPattern = &matcher.StringMatcher_Prefix{Prefix: h.Prefix}
		case h.Suffix != "":
			text.MatchPattern = &matcher.StringMatcher_Suffix{Suffix: h.Suffix}
		case h.Contains != "":
			text.MatchPattern = &matcher.StringMatcher_Contains{Contains: h.Contains}
		case h.Regex != "":
			text = &matcher.StringMatcher{MatchPattern: &matcher.StringMatcher_SafeRegex{SafeRegex: &matcher.RegexMatcher{Regex: h.Regex}}}
		}
		if text.MatchPattern == nil {
			m.HeaderMatchSpecifier = &route.HeaderMatcher_PresentMatch{PresentMatch: true}
		} else {
			m.HeaderMatchSpecifier = &route.HeaderMatcher_StringMatch{StringMatch: text}
		}
		list = append(list, m)
	}
	return list
}

// httpMethodMatcher matches requests with one of the methods.
func httpMethodMatcher(methods []string) *route.HeaderMatcher {
	return &route.HeaderMatcher{Name: ":method", HeaderMatchSpecifier: &route.HeaderMatcher_StringMatch{StringMatch: &matcher.StringMatcher{
		MatchPattern: &matcher.StringMatcher_SafeRegex{SafeRegex: &matcher.RegexMatcher{Regex: strings.Join(methods, "|")}},
	}}}
}
