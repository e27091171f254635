package catalogapi

import (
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

// matchingNodes returns the nodes that match, sorted by name.
func (m nodeMetaFilter) matchingNodes(tx *store.Txn) ([]*catalog.Node, error) {
	if len(m) == 0 {
		nodes, _, err := catalog.Nodes(nil, tx)
		return nodes, err
	}
	nodes, err := catalog.NodesWithMeta(tx, m[0][0], m[0][1])
	return slices.DeleteFunc(nodes, func(n *catalog.Node) bool { return !m[1:].matchesNode(n) }), err
}

// matchingInstances returns the instances on the nodes that match, sorted by node.
func (m nodeMetaFilter) matchingInstances(tx *store.Txn) (instances []catalog.Instance, err error) {
	if len(m) == 0 {
		instances, _, err = catalog.AllInstances(nil, tx)
		return instances, err
	}
	nodes, err := m.matchingNodes(tx)
	for _, n := range nodes {
		services, err := catalog.ServicesOnNode(tx, n.Node)
		if err != nil {
			return nil, err
		}
		for _, s := range services {
			instances = append(instances, catalog.Instance{Node: n, Service: s})
		}
	}
	return instances, err
}

// filterChecks removes the checks whose node does not match.
func (m nodeMetaFilter) filterChecks(tx *store.Txn, checks []*catalog.Check) (_ []*catalog.Check, err error) {
	if len(m) == 0 {
		return checks, nil
	}
	var node *catalog.Node
	matching := checks[:0]
	for _, c := range checks {
		if node == nil || node.Node != c.Node {
			if node, err = catalog.NodeByName(tx, c.Node); err != nil {
				return nil, err
			}
		}
		if node != nil && m.matchesNode(node) {
			matching = append(matching, c)
		}
	}
	return matching, nil
}

// checksInState returns the result of [catalog.ChecksInState] for the nodes that match. It starts with the nodes if the
// state includes almost all checks, and otherwise with the checks.
func (m nodeMetaFilter) checksInState(tx *store.Txn, state string) ([]*catalog.Check, error) {
	if len(m) == 0 || !catalog.IncludesPassing(state) {
		checks, _, err := catalog.ChecksInState(nil, tx, state)
		if err != nil {
			return nil, err
		}
		return m.filterChecks(tx, checks)
	}
	nodes, err := m.matchingNodes(tx)
	if err != nil {
		return nil, err
	}
	var all []*catalog.Check
	for _, n := range nodes {
		checks, err := catalog.ChecksOnNode(tx, n.Node)
		if err != nil {
			return nil, err
		}
		all = append(all, checks...)
	}
	return slices.DeleteFunc(all, func(c *catalog.Check) bool { return !c.InState(state) }), nil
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

// emptyIfNil returns list, or an empty slice for nil, which JSON would encode as null.
func emptyIfNil(list []string) []string {
	if list == nil {
		return []string{}
	}
	return list
}
