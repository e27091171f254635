package discochain

import (
	"strings"
)

// Checker decides whether the chains of services are valid. Its results are those of Compile, but it does not build the
// chains, and remembers the splitters that it has checked. So the time for all services in a row of splitters grows with the
// length of the row, not with its cube.
type Checker struct {
	Source
	datacenter string
	known      map[string]part
}

// part describes a valid splitter with all others that it leads to.
type part struct {
	// protocol is that of all services.
	protocol string
	// splits is the number of splits of the node, and total that of all nodes. Nodes that are reached in several ways count
	// several times.
	splits, total int
}

// NewChecker returns a Checker for entries that do not change, and for callers in a datacenter.
func NewChecker(src Source, datacenter string) *Checker {
	return &Checker{src, datacenter, map[string]part{}}
}

// Check returns the protocol of a service's chain and the type of its first node. It fails like Compile.
func (k *Checker) Check(service string) (protocol, first string, err error) {
	r := Request{Service: service, Datacenter: k.datacenter}
	c, err := compile(k.Source, r, options{check: true, known: k.known})
	if err != nil {
		// Known parts can exceed the limit of splits by mistake, and their names are missing in the text of the error.
		c, err = compile(k.Source, r, options{check: true})
	}
	if err != nil {
		return "", "", err
	}
	return c.protocol, c.chain.Nodes[c.chain.StartNode].Type, nil
}

// reuse completes the node of a splitter if it is known and has the protocol of the chain.
func (c *compiler) reuse(node *Node) (bool, error) {
	p, ok := c.known[strings.ToLower(node.key())]
	if !ok || c.protocol != "" && c.protocol != p.protocol {
		return false, nil
	}
	c.protocol = p.protocol
	node.Splits = make([]*Split, p.splits) // only their number matters
	c.chain.Nodes[node.key()] = node
	return true, c.count(p.total)
}

// remember makes a valid splitter known. total is the number of splits that were counted for it. The protocol of a splitter
// without splits is unknown.
func (c *compiler) remember(node *Node, total int) {
	if c.known != nil && len(node.Splits) > 0 {
		c.known[strings.ToLower(node.key())] = part{c.protocol, len(node.Splits), total}
	}
}
