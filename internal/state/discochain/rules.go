package discochain

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// Rule is a group of requests with their destinations.
type Rule struct {
	// Requests describes the requests, such as "GET /admin*"; "all" or "all others" for those that no other rule
	// selects.
	Requests string
	Shares   []Share
}

// Share is a fraction of a Rule's requests.
type Share struct {
	Percent float32
	// Targets are keys of Chain.Targets: the primary target, then the failover targets in order. An incomplete chain
	// has a node key here.
	Targets []string
}

// Rules returns a human-readable summary of where the service's traffic goes: a rule for each route of a router, or one
// for all requests.
func (c *Chain) Rules() []Rule {
	start := c.Nodes[c.StartNode]
	if start == nil || start.Type != TypeRouter {
		return []Rule{{Requests: "all", Shares: c.trafficShares(c.StartNode)}}
	}
	var rules []Rule
	for i, r := range start.Routes {
		requests := "all others"
		if i < len(start.Routes)-1 && r.Definition != nil {
			requests = describeRouteMatch(r.Definition.Match)
		}
		rules = append(rules, Rule{Requests: requests, Shares: c.trafficShares(r.NextNode)})
	}
	return rules
}

// trafficShares returns where the requests to a splitter or resolver go.
func (c *Chain) trafficShares(nodeKey string) []Share {
	n := c.Nodes[nodeKey]
	if n == nil || n.Type != TypeSplitter {
		return []Share{{Percent: 100, Targets: c.resolverTargets(nodeKey)}}
	}
	var shares []Share
	for _, s := range n.Splits {
		shares = append(shares, Share{Percent: s.Weight, Targets: c.resolverTargets(s.NextNode)})
	}
	return shares
}

// resolverTargets returns the targets of a resolver.
func (c *Chain) resolverTargets(nodeKey string) []string {
	n := c.Nodes[nodeKey]
	if n == nil || n.Resolver == nil {
		return []string{nodeKey}
	}
	targets := []string{n.Resolver.Target}
	if n.Resolver.Failover != nil {
		targets = append(targets, n.Resolver.Failover.Targets...)
	}
	return targets
}

// describeRouteMatch returns the condition of a route, such as "GET /admin*, header x = 1".
func describeRouteMatch(m *entry.RouteMatch) string {
	if m == nil || m.HTTP == nil {
		return "all"
	}
	h := m.HTTP
	first := strings.Join(h.Methods, "|")
	switch {
	case h.PathExact != "":
		first += " " + h.PathExact
	case h.PathPrefix != "":
		first += " " + h.PathPrefix + "*"
	case h.PathRegex != "":
		first += " path matches " + h.PathRegex
	}
	var parts []string
	if first = strings.TrimSpace(first); first != "" {
		parts = append(parts, first)
	}
	for _, x := range h.Header {
		text := "header " + x.Name + describeValueMatch(x.Exact, x.Prefix, x.Suffix, x.Regex)
		if x.Invert {
			text = "not " + text
		}
		parts = append(parts, text)
	}
	for _, x := range h.QueryParam {
		parts = append(parts, "parameter "+x.Name+describeValueMatch(x.Exact, "", "", x.Regex))
	}
	if len(parts) == 0 {
		return "all"
	}
	return strings.Join(parts, ", ")
}

// describeValueMatch returns the required value of a header or parameter, or "" if any is allowed.
func describeValueMatch(exact, prefix, suffix, regex string) string {
	switch {
	case exact != "":
		return " = " + exact
	case prefix != "":
		return " = " + prefix + "*"
	case suffix != "":
		return " = *" + suffix
	case regex != "":
		return " matches " + regex
	default:
		return ""
	}
}
