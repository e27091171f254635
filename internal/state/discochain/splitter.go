package discochain

import (
	"maps"
	"math"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// compileSplitterNode returns the node that splits a service's traffic, or nil. Its splits lead only to resolvers:
// nested splitters are flattened.
func (c *compiler) compileSplitterNode(service string) (*Node, error) {
	e := findEntry[entry.ServiceSplitter](c.src, entry.KindServiceSplitter, service)
	if e == nil {
		return nil, nil
	}
	c.usedEntries = true
	node := &Node{Type: TypeSplitter, Name: service + "." + defaultNamespace + "." + defaultPartition}
	key := node.key()
	if ok, err := c.reuseCachedSplitter(node); ok {
		return node, err
	}
	if done := c.chain.Nodes[key]; done != nil {
		return done, nil
	}
	if c.compiling[key] {
		return nil, failure.Newf(failure.Invalid, "detected circular reference: %s",
			formatCycle(c.path[slices.Index(c.path, key):], key))
	}
	c.path, c.compiling[key] = append(c.path, key), true
	before := c.splits
	for i := range e.Splits {
		if err := c.compileSplit(node, service, &e.Splits[i]); err != nil {
			return nil, err
		}
	}
	c.path, c.compiling[key] = c.path[:len(c.path)-1], false
	c.chain.Nodes[key] = node
	c.cacheSplitter(node, c.splits-before)
	return node, nil
}

// compileSplit adds a split of a service's splitter to its node.
func (c *compiler) compileSplit(node *Node, service string, s *entry.Split) error {
	destination := c.internServiceName(s.Service, service)
	if s.ServiceSubset == "" && destination != service {
		inner, err := c.compileSplitterNode(destination)
		if err != nil {
			return err
		}
		if inner != nil && c.checkOnly {
			return c.appendSplits(node, inner.Splits...)
		}
		if inner != nil {
			for _, i := range inner.Splits {
				definition := *i.Definition
				definition.RequestHeaders = mergeHeaderChanges(s.RequestHeaders, definition.RequestHeaders)
				definition.ResponseHeaders = mergeHeaderChanges(definition.ResponseHeaders, s.ResponseHeaders)
				if err := c.appendSplits(node, &Split{Definition: &definition, Weight: multiplyPercentages(i.Weight, s.Weight), NextNode: i.NextNode}); err != nil {
					return err
				}
			}
			return nil
		}
	}
	next, err := c.compileResolverNode(c.localRef(destination, s.ServiceSubset))
	if err != nil {
		return err
	}
	if lb := c.chain.Nodes[next].LoadBalancer; node.LoadBalancer == nil && lb != nil && (lb.Policy == "ring_hash" || lb.Policy == "maglev") {
		node.LoadBalancer = lb
	}
	return c.appendSplits(node, &Split{Definition: s, Weight: s.Weight, NextNode: next})
}

// appendSplits adds splits to a node.
func (c *compiler) appendSplits(node *Node, splits ...*Split) error {
	node.Splits = append(node.Splits, splits...)
	return c.addSplitCountWithinLimit(len(splits))
}

// addSplitCountWithinLimit adds n to the number of splits, and fails if that exceeds maxSplits.
func (c *compiler) addSplitCountWithinLimit(n int) error {
	if c.splits += n; c.splits > maxSplits {
		return failure.Newf(failure.Invalid, "discovery chain %q has more than %d splits; use fewer nested splitters", c.request.Service, maxSplits)
	}
	return nil
}

// multiplyPercentages returns a percentage of another percentage, rounded to 0.01.
func multiplyPercentages(a, b float32) float32 {
	return float32(math.Round(float64(a)*float64(b)) / 100)
}

// mergeHeaderChanges combines the header changes of two splits that a request or response passes in this order. second
// wins for headers that both change.
func mergeHeaderChanges(first, second *entry.HeaderChanges) *entry.HeaderChanges {
	if first == nil {
		return second
	}
	if second == nil {
		return first
	}
	merged := &entry.HeaderChanges{
		Add:    mergeMaps(first.Add, second.Add),
		Set:    mergeMaps(first.Set, second.Set),
		Remove: slices.Clone(first.Remove),
	}
	for _, name := range second.Remove {
		if !slices.Contains(first.Remove, name) {
			merged.Remove = append(merged.Remove, name)
		}
	}
	return merged
}

// mergeMaps returns the values of both maps. Those of top have precedence.
func mergeMaps(base, top map[string]string) map[string]string {
	if len(base) == 0 {
		return top
	}
	all := maps.Clone(base)
	maps.Copy(all, top)
	return all
}
