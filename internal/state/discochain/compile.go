package discochain

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Names that Consul's Community Edition uses for every service.
const (
	defaultNamespace = "default"
	defaultPartition = "default"
)

// defaultConnectTimeout applies to services without a resolver that sets another one.
const defaultConnectTimeout = entry.Duration(5 * time.Second)

// maxSplits limits the splits of a chain. A splitter that leads to splitters contains the product of their splits,
// which grows exponentially with their depth.
const maxSplits = 1 << 16

// Source contains configuration entries. They do not change while a chain is compiled.
type Source interface {
	// Entry returns the entry with a kind and case-insensitive name, or nil.
	Entry(kind, name string) entry.Entry
}

// Request selects a chain.
type Request struct {
	// Service is the name of the upstream service, which need not exist.
	Service string
	// Datacenter is the downstream's datacenter. It applies wherever entries name none.
	Datacenter string
	// TrustDomain is the certificates' trust domain, the suffix of SNI names.
	TrustDomain string
	Overrides   Overrides
}

// Compile returns the chain of a service. It fails with Invalid if the entries contradict each other.
func Compile(src Source, r Request) (*Chain, error) {
	c, err := compileChain(src, r, options{})
	if err != nil {
		return nil, err
	}
	protocol := c.protocol
	if override := r.Overrides.Protocol; override != "" && override != protocol {
		if IsHTTP(override) != IsHTTP(protocol) {
			if c, err = compileChain(src, r, options{resolverOnly: true}); err != nil {
				return nil, err
			}
		}
		c.customized.Protocol, protocol = override, override
	}
	c.chain.Protocol = protocol
	c.chain.CustomizationHash, err = c.customized.hash()
	return c.chain, err
}

// options determines how a chain is compiled.
type options struct {
	// resolverOnly disables routers and splitters.
	resolverOnly bool
	// checkOnly leaves out what is not needed to decide whether the chain is valid: the weights and headers of splits
	// that come from another splitter, and the removal of unused nodes.
	checkOnly bool
	// splitterCache contains the splitters that a Checker has cached, by lower-case node key.
	splitterCache map[string]splitterSummary
}

// compileChain returns a compiler with the chain, whose protocol is not set.
func compileChain(src Source, r Request, o options) (*compiler, error) {
	c := &compiler{
		src:           src,
		request:       r,
		proxyDefaults: findEntry[entry.ProxyDefaults](src, entry.KindProxyDefaults, entry.GlobalName),
		options:       o,
		names:         map[string]string{},
		compiling:     map[string]bool{},
		chain: &Chain{
			ServiceName: r.Service,
			Namespace:   defaultNamespace,
			Partition:   defaultPartition,
			Datacenter:  r.Datacenter,
			Nodes:       map[string]*Node{},
			Targets:     map[string]*Target{},
		},
	}
	if c.proxyDefaults == nil {
		c.proxyDefaults = &entry.ProxyDefaults{}
	}
	c.chain.EnvoyExtensions = c.proxyDefaults.EnvoyExtensions
	if d := findEntry[entry.ServiceDefaults](src, entry.KindServiceDefaults, r.Service); d != nil {
		c.chain.ServiceMeta, c.chain.EnvoyExtensions = d.Meta, slices.Concat(c.chain.EnvoyExtensions, d.EnvoyExtensions)
	}
	start, err := c.compileStartNode()
	if err != nil {
		return nil, err
	}
	if c.chain.Nodes[start].Type != TypeResolver && !IsHTTP(c.protocol) {
		return nil, failure.Newf(failure.Invalid, "discovery chain %q uses a protocol %q that does not permit advanced routing or splitting behavior", r.Service, c.protocol)
	}
	c.chain.StartNode, c.chain.Default = start, !c.usedEntries
	if !c.checkOnly {
		c.removeUnreachable()
	}
	return c, nil
}

// findEntry returns an entry with its type, or nil.
func findEntry[T any](src Source, kind, name string) *T {
	found, _ := any(src.Entry(kind, name)).(*T)
	return found
}

// compiler contains the state of one call of Compile.
type compiler struct {
	options
	src     Source
	request Request
	// proxyDefaults is the proxy-defaults entry, or an empty one.
	proxyDefaults *entry.ProxyDefaults
	// customized reports whether overrides have an effect, as described at Overrides.
	customized Overrides
	// protocol is that of the first service with a router or resolver, without overrides. All others must have the
	// same.
	protocol string
	// names contains the first spelling of each service, by its name in lower case.
	names map[string]string
	// usedEntries reports whether a router, splitter or resolver was used.
	usedEntries bool
	// path and compiling contain the keys of the splitters that are being compiled, path from the outermost.
	path      []string
	compiling map[string]bool
	// splits is the number of splits of all splitters.
	splits int
	chain  *Chain
}

// EffectiveProtocol returns a service's protocol from its service-defaults and the proxy-defaults. Both may be nil. The
// proxy-defaults protocol applies only to services without service-defaults, even if those name no protocol.
func EffectiveProtocol(service *entry.ServiceDefaults, proxies *entry.ProxyDefaults) string {
	if service != nil {
		return cmp.Or(service.Protocol, "tcp")
	}
	return cmp.Or(proxies.DefaultProtocol(), "tcp")
}

// IsHTTP reports whether requests of a protocol can be routed and split.
func IsHTTP(protocol string) bool {
	return protocol == "http" || protocol == "http2" || protocol == "grpc"
}

// setOrCheckProtocol fails if a service has another protocol than the first one.
func (c *compiler) setOrCheckProtocol(service string) error {
	p := EffectiveProtocol(findEntry[entry.ServiceDefaults](c.src, entry.KindServiceDefaults, service), c.proxyDefaults)
	if c.protocol == "" {
		c.protocol = p
	}
	if p != c.protocol {
		return failure.Newf(failure.Invalid, "discovery chain %q uses inconsistent protocols; service %q has %q which is not %q", c.request.Service, service, p, c.protocol)
	}
	return nil
}

// compileStartNode returns the key of the first node.
func (c *compiler) compileStartNode() (string, error) {
	service := c.internServiceName(c.request.Service, "")
	var router *entry.ServiceRouter
	if !c.resolverOnly {
		router = findEntry[entry.ServiceRouter](c.src, entry.KindServiceRouter, service)
	}
	if router == nil {
		return c.compileServiceNode(c.localRef(service, ""))
	}
	c.usedEntries = true
	if err := c.setOrCheckProtocol(service); err != nil {
		return "", err
	}
	node := &Node{Type: TypeRouter, Name: service + "." + defaultNamespace + "." + defaultPartition}
	c.chain.Nodes[node.key()] = node
	for i := range router.Routes {
		route := &router.Routes[i]
		to := c.localRef(service, "")
		if d := route.Destination; d != nil {
			to.service, to.subset = c.internServiceName(d.Service, service), d.ServiceSubset
			to.namespace, to.partition = cmp.Or(d.Namespace, to.namespace), cmp.Or(d.Partition, to.partition)
		}
		next, err := c.compileServiceNode(to)
		if err != nil {
			return "", err
		}
		node.Routes = append(node.Routes, &Route{Definition: route, NextNode: next})
	}
	next, err := c.compileServiceNode(c.localRef(service, ""))
	if err != nil {
		return "", err
	}
	node.Routes = append(node.Routes, &Route{
		Definition: &entry.Route{
			Match: &entry.RouteMatch{HTTP: &entry.HTTPMatch{PathPrefix: "/"}},
			Destination: &entry.RouteDestination{
				Service:   service,
				Namespace: defaultNamespace,
				Partition: defaultPartition,
			},
		},
		NextNode: next,
	})
	return node.key(), nil
}

// compileServiceNode returns the key of the node that receives a service's traffic: a splitter or a resolver.
func (c *compiler) compileServiceNode(p targetRef) (string, error) {
	if p.subset == "" && !c.resolverOnly {
		s, err := c.compileSplitterNode(p.service)
		if err != nil {
			return "", err
		}
		if s != nil {
			return s.key(), nil
		}
	}
	return c.compileResolverNode(p)
}

// removeUnreachable removes the nodes and targets that no path from the first node reaches.
func (c *compiler) removeUnreachable() {
	nodes, targets := map[string]bool{}, map[string]bool{}
	next := []string{c.chain.StartNode}
	for len(next) > 0 {
		key := next[len(next)-1]
		next = next[:len(next)-1]
		if nodes[key] {
			continue
		}
		nodes[key] = true
		n := c.chain.Nodes[key]
		for _, r := range n.Routes {
			next = append(next, r.NextNode)
		}
		for _, s := range n.Splits {
			next = append(next, s.NextNode)
		}
		if n.Resolver != nil {
			targets[n.Resolver.Target] = true
			if n.Resolver.Failover != nil {
				for _, t := range n.Resolver.Failover.Targets {
					targets[t] = true
				}
			}
		}
	}
	maps.DeleteFunc(c.chain.Nodes, func(key string, _ *Node) bool { return !nodes[key] })
	maps.DeleteFunc(c.chain.Targets, func(key string, _ *Target) bool { return !targets[key] })
}

// key returns the key of a node in Chain.Nodes.
func (n *Node) key() string { return n.Type + ":" + n.Name }

// internServiceName returns the first spelling of service in the chain, so that each service has one name, or fallback
// if service is empty.
func (c *compiler) internServiceName(service, fallback string) string {
	if service == "" {
		return fallback
	}
	lower := strings.ToLower(service)
	if c.names[lower] == "" {
		c.names[lower] = service
	}
	return c.names[lower]
}

// formatCycle formats a path and the element that leads back into it.
func formatCycle(path []string, next string) string {
	return fmt.Sprintf("[%s -> %s]", strings.Join(path, " -> "), next)
}
