package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// Origins of copied nodes. They are the values of originKey, and the ends of the names.
const (
	originOld = "old"
	originNew = "new"
)

// originKey is the metadata of the copies of nodes. Its value is the cluster in which the original is.
const originKey = "ctl-migrate"

const (
	// serfHealth is the check of nodes with an agent. The leader deletes nodes that have it and are no members, so copies have
	// another one.
	serfHealth = "serfHealth"
	agentCheck = "agent"
	// servers is the service of the servers themselves. Agents find their own servers by it, so it is not copied.
	servers = "consul"
	// maxOperations is the number of services and checks that are written at once. Agents accept 64 operations.
	maxOperations = 50
)

// catalogLists returns the lists that change with each service, node and check.
func catalogLists() []string {
	return []string{"/v1/catalog/services", "/v1/catalog/nodes", "/v1/health/state/any"}
}

// copies registers the services of one cluster in another one, as external nodes.
type copies struct {
	from, to manifest.Agent
	origin   string
	// written are the copies in the other cluster, or nil if they must be read.
	written map[string]manifest.Document
}

// instance is an instance of a service in responses.
type instance struct {
	Node struct {
		Node, Address   string
		TaggedAddresses map[string]string
		Meta            map[string]string
		Locality        *manifest.Locality
	}
	Service struct {
		manifest.ExternalService
		Kind string
	}
	Checks []struct {
		CheckID, Name, Notes, Status, ServiceID string
	}
}

// pass makes the copies equal to the services of the other cluster.
func (c *copies) pass(ctx context.Context) error {
	wanted, err := c.read(ctx)
	if err != nil {
		return fmt.Errorf("read the services: %w", err)
	}
	if c.written == nil {
		if c.written, err = copiesIn(ctx, c.to, c.origin); err != nil {
			return fmt.Errorf("read the copies of services: %w", err)
		}
	}
	changes := manifest.Plan(slices.Collect(maps.Values(wanted)), slices.Collect(maps.Values(c.written)))
	errs := make([]error, len(changes))
	group := errgroup.Group{}
	group.SetLimit(parallel)
	for i, change := range changes {
		group.Go(func() error {
			errs[i] = writeNode(ctx, c.to, change)
			return nil
		})
	}
	_ = group.Wait() // errs has the errors
	c.written = wanted
	if err := errors.Join(errs...); err != nil {
		c.written = nil
		return fmt.Errorf("write the copies of services: %w", errs[slices.IndexFunc(errs, func(err error) bool { return err != nil })])
	}
	return nil
}

// read returns the nodes with their services, as documents by name. The parts of the mesh are not among them, because the
// clusters have different certificate authorities.
func (c *copies) read(ctx context.Context) (map[string]manifest.Document, error) {
	var names map[string][]string
	if _, err := get(ctx, c.from, "/v1/catalog/services", nil, &names); err != nil {
		return nil, err
	}
	delete(names, servers)
	services := slices.Sorted(maps.Keys(names))
	lists := make([][]instance, len(services))
	group, asked := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for i, name := range services {
		group.Go(func() error {
			_, err := get(asked, c.from, "/v1/health/service/"+name, nil, &lists[i])
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	nodes := map[string]*manifest.ExternalNode{}
	for _, i := range slices.Concat(lists...) {
		c.add(nodes, &i)
	}
	documents := make(map[string]manifest.Document, len(nodes))
	kind := manifest.Find(manifest.KindExternalNode)
	for name, n := range nodes {
		text, err := json.Marshal(n)
		if err != nil {
			return nil, fmt.Errorf("encode node %s: %w", name, err)
		}
		d := manifest.Document{Kind: manifest.KindExternalNode, Name: name}
		if d.Spec, err = kind.Check(name, text); err != nil {
			return nil, fmt.Errorf("copy node %s: %w", name, err)
		}
		documents[name] = d
	}
	return documents, nil
}

// add adds an instance to the copy of its node, unless its node has no agent or is a copy itself.
func (c *copies) add(nodes map[string]*manifest.ExternalNode, i *instance) {
	if i.Service.Kind != "" || i.Node.Meta[originKey] != "" {
		return
	}
	var own, ofNode []manifest.ExternalCheck
	member := false
	for _, check := range i.Checks {
		copied := manifest.ExternalCheck{CheckID: check.CheckID, Name: check.Name, Notes: check.Notes, Status: check.Status}
		switch {
		case check.CheckID == serfHealth:
			member = true
			copied.CheckID, copied.Name = agentCheck, "Agent in the "+c.origin+" cluster"
			ofNode = append(ofNode, copied)
		case check.ServiceID == "":
			ofNode = append(ofNode, copied)
		default:
			own = append(own, copied)
		}
	}
	if !member {
		return // external nodes are copied as objects
	}
	name := i.Node.Node + "-" + c.origin
	n := nodes[name]
	if n == nil {
		meta := maps.Clone(i.Node.Meta)
		maps.DeleteFunc(meta, func(key, _ string) bool { return strings.HasPrefix(key, "consul-") }) // reserved for agents
		if meta == nil {
			meta = map[string]string{}
		}
		meta[originKey] = c.origin
		n = &manifest.ExternalNode{Address: i.Node.Address, TaggedAddresses: i.Node.TaggedAddresses, Meta: meta, Locality: i.Node.Locality, Checks: ofNode}
		nodes[name] = n
	}
	service := i.Service.ExternalService
	service.Checks, service.EnableTagOverride = own, false
	n.Services = append(n.Services, service)
}

// copiesIn returns the copies of nodes in a cluster.
func copiesIn(ctx context.Context, a manifest.Agent, origin string) (map[string]manifest.Document, error) {
	all, _, err := manifest.List(ctx, a, []string{manifest.KindExternalNode}, "")
	if err != nil {
		return nil, err
	}
	found := map[string]manifest.Document{}
	for _, d := range all {
		if originOf(d) == origin {
			found[d.Name] = d
		}
	}
	return found, nil
}

// originOf returns the cluster of which an external node is a copy, or "" for all other objects.
func originOf(d manifest.Document) string {
	var n struct{ Meta map[string]string }
	if d.Kind != manifest.KindExternalNode || json.Unmarshal(d.Spec, &n) != nil {
		return ""
	}
	return n.Meta[originKey]
}

// writeNode makes a change of an external node. A node with many services is written in steps.
func writeNode(ctx context.Context, to manifest.Agent, c manifest.Change) error {
	kind := manifest.Find(manifest.KindExternalNode)
	if c.Want == nil {
		return kind.Delete(ctx, to, *c.Have)
	}
	list, err := steps(*c.Want, c.Have)
	if err != nil {
		return err
	}
	have := c.Have
	for i := range list {
		if err := kind.Write(ctx, to, list[i], have); err != nil {
			return err
		}
		have = &list[i]
	}
	return nil
}

// steps returns the documents that lead from one state of a node to another, so that each step needs only some operations.
func steps(want manifest.Document, have *manifest.Document) ([]manifest.Document, error) {
	var target, now manifest.ExternalNode
	if err := json.Unmarshal(want.Spec, &target); err != nil {
		return nil, fmt.Errorf("decode node %s: %w", want.Name, err)
	}
	if have != nil {
		if err := json.Unmarshal(have.Spec, &now); err != nil {
			return nil, fmt.Errorf("decode node %s: %w", want.Name, err)
		}
	}
	services := map[string]manifest.ExternalService{}
	for _, s := range now.Services {
		services[s.ID] = s
	}
	var list []manifest.Document
	operations := 0
	step := func(id string, s *manifest.ExternalService, n int) error {
		if operations += n; operations > maxOperations && operations > n {
			part := target
			part.Services = slices.Collect(maps.Values(services))
			text, err := json.Marshal(part)
			if err != nil {
				return fmt.Errorf("encode node %s: %w", want.Name, err)
			}
			d := manifest.Document{Kind: want.Kind, Name: want.Name}
			if d.Spec, err = manifest.Find(want.Kind).Check(want.Name, text); err != nil {
				return fmt.Errorf("copy node %s: %w", want.Name, err)
			}
			list, operations = append(list, d), n
		}
		if delete(services, id); s != nil {
			services[id] = *s
		}
		return nil
	}
	kept := map[string]bool{}
	for _, s := range target.Services {
		kept[s.ID] = true
		if old, exists := services[s.ID]; !exists || !equal(s, old) {
			if err := step(s.ID, &s, 1+max(len(s.Checks), len(old.Checks))); err != nil {
				return nil, err
			}
		}
	}
	for _, s := range now.Services {
		if !kept[s.ID] {
			if err := step(s.ID, nil, 1); err != nil {
				return nil, err
			}
		}
	}
	return append(list, want), nil
}

func equal(a, b manifest.ExternalService) bool {
	x, errA := json.Marshal(a)
	y, errB := json.Marshal(b)
	return errA == nil && errB == nil && string(x) == string(y)
}
