package envoy

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"

	rbac "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	matcher "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// AccessRules returns the rules for calls to a service. requests reports whether the proxy reads HTTP requests; otherwise
// an intention with permissions denies all connections, because the requests are not known. r.Providers contains the providers
// whose JSON Web Tokens the proxy has verified; requests that need another token are denied.
//
// If the default allows calls, the rules list those to deny, else those to allow. Without matching rules the default
// decides.
//
// Callers of other clusters need certificates that are valid for their trust domain.
func AccessRules(r *intention.Rules, trustDomain string, requests bool, callers ...*proxycfg.Peer) *rbac.RBAC {
	rules := &rbac.RBAC{Action: rbac.RBAC_ALLOW, Policies: map[string]*rbac.Policy{}}
	exception := intention.Allow
	if r.Allow {
		rules.Action, exception = rbac.RBAC_DENY, intention.Deny
	}
	var all []*rbac.Principal // callers whose connections are all exceptions
	list := deciding(r, "", spiffe.ID{TrustDomain: trustDomain})
	for _, p := range callers {
		list = append(list, deciding(r, p.Name, spiffe.ID{TrustDomain: p.Roots.TrustDomain, Datacenter: p.Datacenter})...)
	}
	if r.Allow && len(callers) > 0 {
		all = append(all, unknownCallers(trustDomain, callers))
	}
	for n, i := range list {
		from := caller(i, r.Allow)
		if !r.Allow {
			from = except(from, otherDomains(i.in.TrustDomain, trustDomain, callers)...)
		}
		needsToken := intention.RequiresJWT(i.JWT)
		var token *rbac.Permission
		if needsToken && requests {
			token = verified(r, i.JWT)
		}
		var matching []*rbac.Permission
		switch {
		case needsToken && token == nil, len(i.Permissions) > 0 && !requests:
			if r.Allow {
				all = append(all, from)
			}
			continue
		case len(i.Permissions) > 0:
			matching = permissions(r, i.Permissions, exception)
		case i.Action == exception && !needsToken:
			all = append(all, from)
			continue
		case i.Action == exception:
			matching = []*rbac.Permission{anyRequest()}
		}
		switch {
		case needsToken && r.Allow:
			matching = append(matching, not(token))
		case needsToken && len(matching) > 0:
			matching = []*rbac.Permission{and([]*rbac.Permission{token, or(matching)})}
		}
		if len(matching) > 0 {
			rules.Policies[fmt.Sprintf("consul-intentions-layer7-%d", n)] = &rbac.Policy{Permissions: matching, Principals: []*rbac.Principal{from}}
		}
	}
	if len(all) > 0 {
		rules.Policies["consul-intentions-layer4"] = &rbac.Policy{
			Permissions: []*rbac.Permission{anyRequest()}, Principals: all,
		}
	}
	return rules
}

// decision is an intention with the callers about which it decides: source, or all except some.
type decision struct {
	*intention.Intention
	source string
	except []string
	// in has the trust domain of the callers, and their datacenter unless they can be in any.
	in spiffe.ID
}

// deciding returns the intentions that decide about a caller of another cluster, or of this one if peer is "". The others have
// a lower precedence.
func deciding(r *intention.Rules, peer string, in spiffe.ID) []decision {
	var list []decision
	var named []string
	seen := map[string]bool{}
	for n := range r.Intentions {
		i := &r.Intentions[n]
		if !strings.EqualFold(i.SourcePeer, peer) || seen[i.SourceName] {
			continue
		}
		seen[i.SourceName] = true
		if i.SourceName == entry.Wildcard {
			return append(list, decision{i, i.SourceName, named, in})
		}
		named = append(named, i.SourceName)
		list = append(list, decision{Intention: i, source: i.SourceName, in: in})
	}
	return list
}

// caller returns a condition for the certificates about which an intention decides. Only services may be allowed to call, but
// agents and gateways have certificates of the same authority, and must not get around a rule that denies calls of all.
func caller(d decision, denies bool) *rbac.Principal {
	p := certificate(d.source, d.in)
	if denies && d.source == entry.Wildcard && d.in.Datacenter == "" {
		p = inDomain(d.in.TrustDomain)
	}
	var others []*rbac.Principal
	for _, name := range d.except {
		others = append(others, certificate(name, d.in))
	}
	return except(p, others...)
}

// certificate returns a condition for certificates of a service, or of all services, in a datacenter or in any.
func certificate(source string, in spiffe.ID) *rbac.Principal {
	// The datacenter is replaced after quoting, as is the name if it stands for all.
	const any = "any"
	name := source
	if source == entry.Wildcard {
		name = any
	}
	id := regexp.QuoteMeta(spiffe.ID{Kind: spiffe.Service, TrustDomain: in.TrustDomain, Datacenter: cmp.Or(in.Datacenter, any), Name: name}.String())
	if in.Datacenter == "" {
		id = strings.Replace(id, "/dc/any/", "/dc/[^/]+/", 1)
	}
	if source == entry.Wildcard {
		id = strings.TrimSuffix(id, any) + "[^/]+"
	}
	return identity(id)
}

// identity returns a condition for the SPIFFE ID in a certificate, which must match a regular expression as a whole.
func identity(expression string) *rbac.Principal {
	return &rbac.Principal{Identifier: &rbac.Principal_Authenticated_{Authenticated: &rbac.Principal_Authenticated{
		PrincipalName: &matcher.StringMatcher{MatchPattern: &matcher.StringMatcher_SafeRegex{SafeRegex: &matcher.RegexMatcher{Regex: "^" + expression + "$"}}},
	}}}
}

// permissions returns a condition for the requests that an action applies to. The first matching permission decides, so
// that each one excludes those before it. Neither the default nor a later permission may allow a request without a token that the
// first one requires.
func permissions(r *intention.Rules, all []*entry.Permission, action string) []*rbac.Permission {
	var list, earlier []*rbac.Permission
	for _, p := range all {
		one, decides := requests(p.HTTP), p.Action
		if invalid(p.HTTP) != nil {
			one, decides = anyRequest(), intention.Deny
		}
		rules := []*rbac.Permission{one}
		if decides == intention.Allow && intention.RequiresJWT(p.JWT) {
			switch token := verified(r, p.JWT); {
			case token == nil:
				decides = intention.Deny
			case action == intention.Allow:
				rules = append(rules, token)
			default:
				decides, rules = intention.Deny, append(rules, not(token))
			}
		}
		if decides == action {
			for _, e := range earlier {
				rules = append(rules, not(e))
			}
			list = append(list, and(rules))
		}
		earlier = append(earlier, one)
	}
	return list
}

// invalid returns the error of a permission with an invalid regular expression, or nil. Proxies would refuse all rules because
// of it, and would not learn of new ones that deny calls.
func invalid(h *entry.PermissionHTTP) error {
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

// requests returns the condition of a permission. Its path is compared without the query string.
func requests(h *entry.PermissionHTTP) *rbac.Permission {
	if h == nil {
		return anyRequest()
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
	headers := headerMatches(h.Header)
	if len(h.Methods) > 0 {
		headers = append(headers, methodMatch(h.Methods))
	}
	for _, m := range headers {
		rules = append(rules, &rbac.Permission{Rule: &rbac.Permission_Header{Header: m}})
	}
	if len(rules) == 0 {
		return anyRequest()
	}
	return and(rules)
}

func anyRequest() *rbac.Permission { return &rbac.Permission{Rule: &rbac.Permission_Any{Any: true}} }

// and returns a condition for requests that meet all rules, and or one for those that meet any. There must be at least one rule.
func and(rules []*rbac.Permission) *rbac.Permission {
	if len(rules) == 1 {
		return rules[0]
	}
	return &rbac.Permission{Rule: &rbac.Permission_AndRules{AndRules: &rbac.Permission_Set{Rules: rules}}}
}

func or(rules []*rbac.Permission) *rbac.Permission {
	if len(rules) == 1 {
		return rules[0]
	}
	return &rbac.Permission{Rule: &rbac.Permission_OrRules{OrRules: &rbac.Permission_Set{Rules: rules}}}
}

func not(rule *rbac.Permission) *rbac.Permission {
	return &rbac.Permission{Rule: &rbac.Permission_NotRule{NotRule: rule}}
}

// headerMatches returns conditions for headers, of routes and of intentions.
func headerMatches(all []entry.HeaderMatch) []*route.HeaderMatcher {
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

// methodMatch returns a condition for requests with one of the methods.
func methodMatch(methods []string) *route.HeaderMatcher {
	return &route.HeaderMatcher{Name: ":method", HeaderMatchSpecifier: &route.HeaderMatcher_StringMatch{StringMatch: &matcher.StringMatcher{
		MatchPattern: &matcher.StringMatcher_SafeRegex{SafeRegex: &matcher.RegexMatcher{Regex: strings.Join(methods, "|")}},
	}}}
}
