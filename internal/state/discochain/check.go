package discochain

import (
	"strings"
)

// Checker validates discovery chains. Its results match Compile's, but it does not build the chains, and caches the
// splitters that it has checked. So validating all services in a sequence of splitters takes linear rather than cubic
// time.
type Checker struct {
	Source
	datacenter    string
	splitterCache map[string]splitterSummary
}

// splitterSummary describes a valid splitter with all others that it leads to.
type splitterSummary struct {
	// protocol is shared by all its services.
	protocol string
	// splits is the number of splits of the node, and total that of all nodes. Nodes that are reached in several ways
	// count several times.
	splits, total int
}

// NewChecker returns a Checker for entries that do not change, and for downstreams in datacenter.
func NewChecker(src Source, datacenter string) *Checker {
	return &Checker{src, datacenter, map[string]splitterSummary{}}
}

// Check returns the protocol of a service's chain and the type of its first node. It fails like Compile.
func (k *Checker) Check(service string) (protocol, first string, err error) {
	r := Request{Service: service, Datacenter: k.datacenter}
	c, err := compileChain(k.Source, r, options{checkOnly: true, splitterCache: k.splitterCache})
	if err != nil {
		// Cached splitters can falsely exceed the split limit, and their names are missing from the error message.
		c, err = compileChain(k.Source, r, options{checkOnly: true})
	}
	if err != nil {
		return "", "", err
	}
	return c.protocol, c.chain.Nodes[c.chain.StartNode].Type, nil
}

// reuseCachedSplitter fills in a splitter's node from the cache, if it is there and has the chain's protocol.
func (c *compiler) reuseCachedSplitter(node *Node) (bool, error) {
	p, ok := c.splitterCache[strings.ToLower(node.key())]
	if !ok || c.protocol != "" && c.protocol != p.protocol {
		return false, nil
	}
	c.protocol = p.protocol
	node.Splits = make([]*Split, p.splits) // only their number matters
	c.chain.Nodes[node.key()] = node
	return true, c.addSplitCountWithinLimit(p.total)
}

// cacheSplitter caches a valid splitter. total is the number of splits that were counted for it. The protocol of a
// splitter without splits is unknown.
func (c *compiler) cacheSplitter(node *Node, totalSplits int) {
	if c.splitterCache != nil && len(node.Splits) > 0 {
		c.splitterCache[strings.ToLower(node.key())] = splitterSummary{c.protocol, len(node.Splits), totalSplits}
	}
}
