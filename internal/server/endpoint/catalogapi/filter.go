package catalogapi

import (
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// nearAgent is the value of "near" for the agent that received the request.
const nearAgent = "_agent"

// distanceOrigin returns the origin for sorting by distance. It is the zero value if the request has none or
// the node has no coordinate.
func distanceOrigin(tx *store.Txn, r *httpapi.Request) (coordinate.Origin, error) {
	node := r.Query.Get("near")
	if node == nearAgent {
		node = r.Agent
	}
	return coordinate.NewOrigin(tx, node)
}

// nodeMetaFilter holds a request's node-meta parameters, all of which must match.
type nodeMetaFilter [][2]string

func parseNodeMetaFilter(r *httpapi.Request) nodeMetaFilter {
	var pairs nodeMetaFilter
	for _, p := range r.Query["node-meta"] {
		key, value, _ := strings.Cut(p, ":")
		pairs = append(pairs, [2]string{key, value})
	}
	return pairs
}

func (m nodeMetaFilter) matchesNode(n *catalog.Node) bool {
	for _, p := range m {
		if v, ok := n.Meta[p[0]]; !ok || v != p[1] {
			return false
		}
	}
	return true
}

// filterChecks returns the checks whose node matches.
func (m nodeMetaFilter) filterChecks(checks []*catalog.Check, nodes []*catalog.Node) []*catalog.Check {
	matching := make(map[string]bool, len(nodes))
	for _, n := range nodes {
		matching[strings.ToLower(n.Node)] = m.matchesNode(n)
	}
	return filterRows(checks, func(c *catalog.Check) bool { return matching[strings.ToLower(c.Node)] })
}

// filterRows returns the rows for which keep returns true, in a new slice that is not nil.
func filterRows[Row any](rows []*Row, keep func(*Row) bool) []*Row {
	out := make([]*Row, 0, len(rows))
	for _, row := range rows {
		if keep(row) {
			out = append(out, row)
		}
	}
	return out
}

// hasAllTags reports whether the instance has all tags, ignoring case.
func hasAllTags(s *catalog.Service, tags []string) bool {
	for _, want := range tags {
		if !slices.ContainsFunc(s.Tags, func(tag string) bool { return strings.EqualFold(tag, want) }) {
			return false
		}
	}
	return true
}

// tagsByService collects the tags of all instances of each service.
type tagsByService map[string]map[string]struct{}

func (t tagsByService) add(s *catalog.Service) {
	tags := t[s.Service]
	if tags == nil {
		tags = make(map[string]struct{}, len(s.Tags))
		t[s.Service] = tags
	}
	for _, tag := range s.Tags {
		tags[tag] = struct{}{}
	}
}

// sortedTags returns the tags of each service, sorted.
func (t tagsByService) sortedTags() map[string][]string {
	lists := make(map[string][]string, len(t))
	for name, tags := range t {
		lists[name] = slices.AppendSeq(make([]string, 0, len(tags)), maps.Keys(tags))
		slices.Sort(lists[name])
	}
	return lists
}

// emptyIfNil returns list, or an empty slice for nil, which JSON would encode as null.
func emptyIfNil(list []string) []string {
	if list == nil {
		return []string{}
	}
	return list
}
