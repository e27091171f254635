package envoy

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	route "github.com/envoyproxy/go-control-plane/envoy/config/route/v3"
	matcher "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/discochain"
)

// routeToCluster returns the action that sends requests to a cluster.
func routeToCluster(name string) *route.RouteAction {
	return &route.RouteAction{ClusterSpecifier: &route.RouteAction_Cluster{Cluster: name}}
}

// matchAllRequests matches every request.
func matchAllRequests() *route.RouteMatch {
	return &route.RouteMatch{PathSpecifier: &route.RouteMatch_Prefix{Prefix: "/"}}
}

// catchAllRouteConfig returns routes that treat all requests alike.
func catchAllRouteConfig(name, host string, action *route.RouteAction) *route.RouteConfiguration {
	return &route.RouteConfiguration{Name: name, VirtualHosts: []*route.VirtualHost{{
		Name:    host,
		Domains: []string{"*"},
		Routes:  []*route.Route{{Match: matchAllRequests(), Action: &route.Route_Route{Route: action}}},
	}}}
}

// addRouteConfig adds an upstream's RDS route configuration.
func (t *translation) addRouteConfig(name string, u *proxycfg.Upstream) {
	list, err := ChainRoutes(u.Chain)
	if err != nil {
		t.addProblem("upstream %s: %w", u.DestinationName, err)
		return
	}
	t.addResource(xds.Routes, name, &route.RouteConfiguration{
		Name:             name,
		VirtualHosts:     []*route.VirtualHost{{Name: name, Domains: []string{"*"}, Routes: list}},
		ValidateClusters: wrapperspb.Bool(true),
	})
}

// ChainRoutes returns the routes for a chain. The last one matches all requests.
func ChainRoutes(c *discochain.Chain) ([]*route.Route, error) {
	start := c.Nodes[c.StartNode]
	if start == nil {
		return nil, fmt.Errorf("node %s not found in the discovery chain", c.StartNode)
	}
	if start.Type != discochain.TypeRouter {
		action, err := routeToChainNode(c, c.StartNode)
		return []*route.Route{{Match: matchAllRequests(), Action: &route.Route_Route{Route: action}}}, err
	}
	var list []*route.Route
	for _, r := range start.Routes {
		action, err := routeToChainNode(c, r.NextNode)
		if err != nil {
			return nil, err
		}
		one := &route.Route{Match: buildRouteMatch(r.Definition.Match), Action: &route.Route_Route{Route: action}}
		if d := r.Definition.Destination; d != nil {
			applyRouteDestination(action, d)
			one.RequestHeadersToAdd, one.RequestHeadersToRemove = toEnvoyHeaderChanges(d.RequestHeaders)
			one.ResponseHeadersToAdd, one.ResponseHeadersToRemove = toEnvoyHeaderChanges(d.ResponseHeaders)
		}
		list = append(list, one)
	}
	return list, nil
}

// routeToChainNode returns the action that sends requests to a splitter or a resolver.
func routeToChainNode(c *discochain.Chain, nodeKey string) (*route.RouteAction, error) {
	n := c.Nodes[nodeKey]
	if n == nil {
		return nil, fmt.Errorf("node %s not found in the discovery chain", nodeKey)
	}
	action := &route.RouteAction{HashPolicy: hashPolicies(n.LoadBalancer)}
	if n.Type == discochain.TypeResolver {
		name := ClusterName(c, n.Resolver.Target)
		if name == "" {
			return nil, fmt.Errorf("target %s is not supported yet", n.Resolver.Target)
		}
		action.ClusterSpecifier = &route.RouteAction_Cluster{Cluster: name}
		action.Timeout = durationOrNil(time.Duration(n.Resolver.RequestTimeout))
		return action, nil
	}
	weighted := &route.WeightedCluster{}
	for _, s := range n.Splits {
		next := c.Nodes[s.NextNode]
		if next == nil || next.Resolver == nil || ClusterName(c, next.Resolver.Target) == "" {
			return nil, fmt.Errorf("the split to %s is not supported yet", s.NextNode)
		}
		one := &route.WeightedCluster_ClusterWeight{
			Name: ClusterName(c, next.Resolver.Target), Weight: uint32Value(int(math.Round(float64(s.Weight) * 100))),
		}
		addSplitHeaders(one, s)
		weighted.Clusters = append(weighted.Clusters, one)
	}
	action.ClusterSpecifier = &route.RouteAction_WeightedClusters{WeightedClusters: weighted}
	return action, nil
}

// addSplitHeaders adds a split's header changes to those that its cluster already has. Requests pass the split last,
// and responses pass it first.
func addSplitHeaders(to *route.WeightedCluster_ClusterWeight, s *discochain.Split) {
	if s.Definition == nil {
		return
	}
	add, remove := toEnvoyHeaderChanges(s.Definition.RequestHeaders)
	to.RequestHeadersToAdd = slices.Concat(to.RequestHeadersToAdd, add)
	to.RequestHeadersToRemove = slices.Concat(to.RequestHeadersToRemove, remove)
	add, remove = toEnvoyHeaderChanges(s.Definition.ResponseHeaders)
	to.ResponseHeadersToAdd = slices.Concat(add, to.ResponseHeadersToAdd)
	to.ResponseHeadersToRemove = slices.Concat(remove, to.ResponseHeadersToRemove)
}

func buildRouteMatch(m *entry.RouteMatch) *route.RouteMatch {
	to := matchAllRequests()
	if m == nil || m.HTTP == nil {
		return to
	}
	h := m.HTTP
	switch {
	case h.PathExact != "":
		to.PathSpecifier = &route.RouteMatch_Path{Path: h.PathExact}
	case h.PathPrefix != "":
		to.PathSpecifier = &route.RouteMatch_Prefix{Prefix: h.PathPrefix}
	case h.PathRegex != "":
		to.PathSpecifier = &route.RouteMatch_SafeRegex{SafeRegex: &matcher.RegexMatcher{Regex: h.PathRegex}}
	}
	if h.CaseInsensitive {
		to.CaseSensitive = wrapperspb.Bool(false)
	}
	to.Headers = buildHeaderMatchers(h.Header)
	if len(h.Methods) > 0 {
		to.Headers = append(to.Headers, httpMethodMatcher(h.Methods))
	}
	for _, q := range h.QueryParam {
		one := &route.QueryParameterMatcher{Name: q.Name, QueryParameterMatchSpecifier: &route.QueryParameterMatcher_PresentMatch{PresentMatch: true}}
		text := &matcher.StringMatcher{}
		switch {
		case q.Exact != "":
			text.MatchPattern = &matcher.StringMatcher_Exact{Exact: q.Exact}
		case q.Regex != "":
			text.MatchPattern = &matcher.StringMatcher_SafeRegex{SafeRegex: &matcher.RegexMatcher{Regex: q.Regex}}
		}
		if text.MatchPattern != nil {
			one.QueryParameterMatchSpecifier = &route.QueryParameterMatcher_StringMatch{StringMatch: text}
		}
		to.QueryParameters = append(to.QueryParameters, one)
	}
	return to
}

// applyRouteDestination sets a route's prefix rewrite, timeouts and retry policy.
func applyRouteDestination(action *route.RouteAction, d *entry.RouteDestination) {
	action.PrefixRewrite = d.PrefixRewrite
	if d.RequestTimeout > 0 {
		action.Timeout = protoDuration(time.Duration(d.RequestTimeout))
	}
	action.IdleTimeout = cmp.Or(durationOrNil(time.Duration(d.IdleTimeout)), action.IdleTimeout)
	on := slices.Clone(d.RetryOn)
	if d.RetryOnConnectFailure {
		on = append(on, "connect-failure")
	}
	if len(d.RetryOnStatusCodes) > 0 {
		on = append(on, "retriable-status-codes")
	}
	if d.NumRetries == 0 && len(on) == 0 {
		return
	}
	action.RetryPolicy = &route.RetryPolicy{RetryOn: strings.Join(on, ","), RetriableStatusCodes: d.RetryOnStatusCodes}
	if d.NumRetries > 0 {
		action.RetryPolicy.NumRetries = uint32Value(d.NumRetries)
	}
}

func toEnvoyHeaderChanges(c *entry.HeaderChanges) (add []*core.HeaderValueOption, remove []string) {
	if c == nil {
		return nil, nil
	}
	for _, change := range []struct {
		values map[string]string
		action core.HeaderValueOption_HeaderAppendAction
	}{
		{c.Add, core.HeaderValueOption_APPEND_IF_EXISTS_OR_ADD},
		{c.Set, core.HeaderValueOption_OVERWRITE_IF_EXISTS_OR_ADD},
	} {
		for _, name := range slices.Sorted(maps.Keys(change.values)) {
			add = append(add, &core.HeaderValueOption{
				Header: &core.HeaderValue{Key: name, Value: change.values[name]}, AppendAction: change.action,
			})
		}
	}
	return add, c.Remove
}

// hashPolicies returns the request attributes that are hashed to select an instance.
func hashPolicies(b *entry.LoadBalancer) []*route.RouteAction_HashPolicy {
	if b == nil {
		return nil
	}
	var list []*route.RouteAction_HashPolicy
	for _, p := range b.HashPolicies {
		one := &route.RouteAction_HashPolicy{Terminal: p.Terminal}
		switch {
		case p.SourceIP:
			one.PolicySpecifier = &route.RouteAction_HashPolicy_ConnectionProperties_{
				ConnectionProperties: &route.RouteAction_HashPolicy_ConnectionProperties{SourceIp: true},
			}
		case p.Field == "header":
			one.PolicySpecifier = &route.RouteAction_HashPolicy_Header_{Header: &route.RouteAction_HashPolicy_Header{HeaderName: p.FieldValue}}
		case p.Field == "query_parameter":
			one.PolicySpecifier = &route.RouteAction_HashPolicy_QueryParameter_{
				QueryParameter: &route.RouteAction_HashPolicy_QueryParameter{Name: p.FieldValue},
			}
		case p.Field == "cookie":
			cookie := &route.RouteAction_HashPolicy_Cookie{Name: p.FieldValue}
			if c := p.CookieConfig; c != nil {
				cookie.Path = c.Path
				if cookie.Ttl = durationOrNil(time.Duration(c.TTL)); c.Session {
					cookie.Ttl = protoDuration(0) // until the browser is closed
				}
			}
			one.PolicySpecifier = &route.RouteAction_HashPolicy_Cookie_{Cookie: cookie}
		default:
			continue
		}
		list = append(list, one)
	}
	return list
}
