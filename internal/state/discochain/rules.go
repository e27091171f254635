package discochain

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// Rule is a group of requests with the places where they go.
type Rule struct {
	// Requests describes the requests, such as "GET /admin*"; "all" or "all others" for those that no other rule selects.
	Requests string
	Shares   []Share
}

// Share is a part of the requests of a Rule.
type Share struct {
	Percent float32
	// Targets are keys of Chain.Targets: where the requests go, and then the targets that replace an unhealthy one, in order.
	// A chain that is not complete has the key of a node here.
	Targets []string
}

// Rules returns where the calls to the service go, for people: a rule for each route of a router, or one for all requests.
func (c *Chain) Rules() []Rule {
	start := c.Nodes[c.StartNode]
	if start == nil || start.Type != TypeRouter {
		return []Rule{{Requests: "all", Shares: c.shares(c.StartNode)}}
	}
	var rules []Rule
	for i, r := range start.Routes {
		requests := "all others"
		if i < len(start.Routes)-1 && r.Definition != nil {
			requests = describe(r.Definition.Match)
		}
		rules = append(rules, Rule{Requests: requests, Shares: c.shares(r.NextNode)})
	}
	return rules
}

// shares returns where the requests to a splitter or resolver go.
func (c *Chain) shares(key string) []Share {
	n := c.Nodes[key]
	if n == nil || n.Type != TypeSplitter {
		return []Share{{Percent: 100, Targets: c.targets(key)}}
	}
	var shares []Share
	for _, s := range n.Splits {
		shares = append(shares, Share{Percent: s.Weight, Targets: c.targets(s.NextNode)})
	}
	return shares
}

// targets returns the targets of a resolver.
func (c *Chain) targets(key string) []string {
	n := c.Nodes[key]
	if n == nil || n.Resolver == nil {
		return []string{key}
	}
	targets := []string{n.Resolver.Target}
	if n.Resolver.Failover != nil {
		targets = append(targets, n.Resolver.Failover.Targets...)
	}
	return targets
}

// describe returns the condition of a route, such as "GET /admin*, header x = 1".
func describe(m *entry.RouteMatch) string {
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
		text := "header " + x.Name + condition(x.Exact, x.Prefix, x.Suffix, x.Regex)
		if x.Invert {
			text = "not " + text
		}
		parts = append(parts, text)
	}
	for _, x := range h.QueryParam {
		parts = append(parts, "parameter "+x.Name+condition(x.Exact, "", "", x.Regex))
	}
	if len(parts) == 0 {
		return "all"
	}
	return strings.Join(parts, ", ")
}

// condition returns the required value of a header or parameter, or "" if any is allowed.
func condition(exact, prefix, suffix, regex string) string {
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
