package cache

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
)

// Health is the worst status of the checks of an instance and its node.
type Health uint8

// The values of Health, best first.
const (
	Passing Health = iota
	Warning
	Critical
)

// Address is the address of a node or an instance: an IP address or a host name. The zero Address
// means that there is none.
type Address struct {
	Text string
	IP   netip.Addr // not valid if Text is a host name
	Port int        // 0 means the port of the instance
}

// IsZero reports whether there is no address.
func (a Address) IsZero() bool { return a.Text == "" }

// parseAddress parses an address of the catalog.
func parseAddress(text string, port int) Address {
	ip, err := netip.ParseAddr(text)
	if err != nil {
		return Address{Text: text, Port: port}
	}
	return Address{Text: text, IP: ip.Unmap().WithZone(""), Port: port}
}

// Node is a node of the catalog. It is immutable.
type Node struct {
	Name       string
	Datacenter string
	Address    Address
	Tagged     map[string]Address
	Meta       []Pair // sorted by key
}

// Pair is one entry of a node's metadata.
type Pair struct{ Key, Value string }

// Instance is an instance of a service, with its node. It is immutable.
type Instance struct {
	Node    *Node
	ID      string
	Service string
	Address Address // zero means the address of the node
	Tagged  map[string]Address
	Port    int
	Ports   []catalog.NamedPort
	Tags    []string // in lower case
	Health  Health
	Weight  int // depends on the health
}

// HasTag reports whether the instance has the tag, which must be in lower case.
func (i *Instance) HasTag(tag string) bool { return slices.Contains(i.Tags, tag) }

// NamedPort returns the instance's port with the name, ignoring case, or nil.
func (i *Instance) NamedPort(name string) *catalog.NamedPort {
	for n := range i.Ports {
		if strings.EqualFold(i.Ports[n].Name, name) {
			return &i.Ports[n]
		}
	}
	return nil
}

// Service contains all instances of a service in one datacenter, healthy or not. It is immutable.
type Service struct {
	Instances []Instance
	rows      []catalog.Health // from which Instances were converted
}

func newNode(n *catalog.Node) *Node {
	out := &Node{Name: n.Node, Datacenter: n.Datacenter, Address: parseAddress(n.Address, 0), Tagged: make(map[string]Address, len(n.TaggedAddresses))}
	for name, text := range n.TaggedAddresses {
		out.Tagged[name] = parseAddress(text, 0)
	}
	for k, v := range n.Meta {
		out.Meta = append(out.Meta, Pair{k, v})
	}
	slices.SortFunc(out.Meta, func(a, b Pair) int { return cmp.Compare(a.Key, b.Key) })
	return out
}

// newService converts the instances. It copies those whose rows have not changed from old, which may be nil.
func newService(rows []catalog.Health, old *Service) *Service {
	var oldIndex map[*catalog.Service]int
	if old != nil {
		oldIndex = make(map[*catalog.Service]int, len(old.rows))
		for i := range old.rows {
			oldIndex[old.rows[i].Service] = i
		}
	}
	nodes := map[string]*Node{}
	out := &Service{Instances: make([]Instance, 0, len(rows)), rows: rows}
	for i := range rows {
		row := &rows[i]
		if j, ok := oldIndex[row.Service]; ok && old.rows[j].Node == row.Node && slices.Equal(old.rows[j].Checks, row.Checks) {
			out.Instances = append(out.Instances, old.Instances[j])
			continue
		}
		node := nodes[row.Node.Node]
		if node == nil {
			node = newNode(row.Node)
			nodes[row.Node.Node] = node
		}
		out.Instances = append(out.Instances, newInstance(node, row))
	}
	return out
}

func newInstance(node *Node, row *catalog.Health) Instance {
	s := row.Service
	in := Instance{
		Node: node, ID: s.ID, Service: s.Service, Address: parseAddress(s.Address, 0),
		Port: s.Port, Ports: s.Ports, Tagged: map[string]Address{},
	}
	for name, a := range s.TaggedAddresses {
		// Agents also add the service's own address as a tagged address; it needs no second copy
		// here.
		if a.Address != s.Address || a.Port != s.Port {
			in.Tagged[name] = parseAddress(a.Address, a.Port)
		}
	}
	for _, tag := range s.Tags {
		in.Tags = append(in.Tags, strings.ToLower(tag))
	}
	for _, c := range row.Checks {
		in.Health = max(in.Health, parseHealth(c.Status))
	}
	weights := s.Weights
	if weights == (catalog.Weights{}) { // registered without weights
		weights = catalog.Weights{Passing: 1, Warning: 1}
	}
	switch in.Health {
	case Passing:
		in.Weight = weights.Passing
	case Warning:
		in.Weight = weights.Warning
	case Critical:
	}
	return in
}

// parseHealth converts the status of a check; an unknown one counts as critical.
func parseHealth(status string) Health {
	switch status {
	case api.Passing:
		return Passing
	case api.Warning:
		return Warning
	}
	return Critical
}
