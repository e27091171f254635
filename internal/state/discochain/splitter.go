package discochain

import (
	"maps"
	"math"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// splitter returns the node that divides the calls to a service, or nil. Its splits lead to resolvers only: those of
// another splitter replace the split that leads to it.
func (c *compiler) splitter(service string) (*Node, error) {
	e := find[entry.ServiceSplitter](c.src, entry.KindServiceSplitter, service)
	if e == nil {
		return nil, nil
	}
	c.entries = true
	node := &Node{Type: TypeSplitter, Name: service + "." + defaultNamespace + "." + defaultPartition}
	key := node.key()
	if ok, err := c.reuse(node); ok {
		return node, err
	}
	if done := c.chain.Nodes[key]; done != nil {
		return done, nil
	}
	if c.compiling[key] {
		return nil, failure.Newf(failure.Invalid, "detected circular reference: %s", circle(c.path, key))
	}
	c.path, c.compiling[key] = append(c.path, key), true
	before := c.splits
	for i := range e.Splits {
		if err := c.split(node, service, &e.Splits[i]); err != nil {
			return nil, err
		}
	}
	c.path, c.compiling[key] = c.path[:len(c.path)-1], false
	c.chain.Nodes[key] = node
	c.remember(node, c.splits-before)
	return node, nil
}

// split adds a split of a service's splitter to its node.
func (c *compiler) split(node *Node, service string, s *entry.Split) error {
	destination := c.name(s.Service, service)
	if s.ServiceSubset == "" && destination != service {
		inner, err := c.splitter(destination)
		if err != nil {
			return err
		}
		if inner != nil && c.check {
			return c.add(node, inner.Splits...)
		}
		if inner != nil {
			for _, i := range inner.Splits {
				definition := *i.Definition
				definition.RequestHeaders = merge(s.RequestHeaders, definition.RequestHeaders)
				definition.ResponseHeaders = merge(definition.ResponseHeaders, s.ResponseHeaders)
				if err := c.add(node, &Split{Definition: &definition, Weight: share(i.Weight, s.Weight), NextNode: i.NextNode}); err != nil {
					return err
				}
			}
			return nil
		}
	}
	next, err := c.resolver(place{service: destination, subset: s.ServiceSubset, datacenter: c.request.Datacenter})
	if err != nil {
		return err
	}
	if lb := c.chain.Nodes[next].LoadBalancer; node.LoadBalancer == nil && lb != nil && (lb.Policy == "ring_hash" || lb.Policy == "maglev") {
		node.LoadBalancer = lb
	}
	return c.add(node, &Split{Definition: s, Weight: s.Weight, NextNode: next})
}

// add adds splits to a node.
func (c *compiler) add(node *Node, splits ...*Split) error {
	node.Splits = append(node.Splits, splits...)
	return c.count(len(splits))
}

// count fails if the chain has too many splits with n more.
func (c *compiler) count(n int) error {
	if c.splits += n; c.splits > maxSplits {
		return failure.Newf(failure.Invalid, "discovery chain %q has more than %d splits; use fewer splitters that lead to other splitters", c.request.Service, maxSplits)
	}
	return nil
}

// share returns a percentage of another percentage, rounded to 0.01.
func share(a, b float32) float32 {
	return float32(math.Round(float64(a)*float64(b)) / 100)
}

// merge returns the header changes of two splits that a request or response passes in this order. The later one decides
// about headers that both change.
func merge(earlier, later *entry.HeaderChanges) *entry.HeaderChanges {
	if earlier == nil {
		return later
	}
	if later == nil {
		return earlier
	}
	merged := &entry.HeaderChanges{
		Add:    overlay(earlier.Add, later.Add),
		Set:    overlay(earlier.Set, later.Set),
		Remove: slices.Clone(earlier.Remove),
	}
	for _, name := range later.Remove {
		if !slices.Contains(earlier.Remove, name) {
			merged.Remove = append(merged.Remove, name)
		}
	}
	return merged
}

// overlay returns the values of both maps. Those of top have precedence.
func overlay(base, top map[string]string) map[string]string {
	if len(base) == 0 {
		return top
	}
	all := maps.Clone(base)
	maps.Copy(all, top)
	return all
}
