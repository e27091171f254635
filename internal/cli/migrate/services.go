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

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// Origins of mirrored nodes. They are the values of originMetaKey and the suffixes of the node names.
const (
	originOld = "old"
	originNew = "new"
)

// originMetaKey is the node metadata key that marks a mirrored node. Its value names the cluster that has the original.
const originMetaKey = "ctl-migrate"

const (
	// agentCheck replaces the serfHealth check on mirrored nodes, because the leader deletes nodes that have that check
	// but are not members.
	agentCheck = "agent"
	// maxOperations is the number of services and checks that are written at once. Agents accept 64 operations.
	maxOperations = 50
)

// catalogWatchPaths returns the paths to watch for changes to services, nodes and checks.
func catalogWatchPaths() []string {
	return []string{"/v1/catalog/services", "/v1/catalog/nodes", "/v1/health/state/any"}
}

// serviceMirror registers one cluster's services in another, as external nodes.
type serviceMirror struct {
	from, to manifest.Agent
	origin   string
	// written holds the mirrored nodes in the target cluster, or nil if they must be read.
	written map[string]manifest.Document
}

// serviceInstance is an instance of a service in responses.
type serviceInstance struct {
	Node struct {
		Node, Address   string
		TaggedAddresses map[string]string
		Meta            map[string]string
		Locality        *api.Locality
	}
	Service struct {
		manifest.ExternalService
		Kind string
	}
	Checks []struct {
		CheckID, Name, Notes, Status, ServiceID string
	}
}

// sync makes the mirrored nodes match the source cluster's services.
func (c *serviceMirror) sync(ctx context.Context) error {
	wanted, err := c.buildMirroredNodes(ctx)
	if err != nil {
		return fmt.Errorf("read the services: %w", err)
	}
	if c.written == nil {
		if c.written, err = listMirroredNodes(ctx, c.to, c.origin); err != nil {
			return fmt.Errorf("read mirrored services: %w", err)
		}
	}
	changes := manifest.Plan(slices.Collect(maps.Values(wanted)), slices.Collect(maps.Values(c.written)))
	errs := make([]error, len(changes))
	group := errgroup.Group{}
	group.SetLimit(maxConcurrency)
	for i, change := range changes {
		group.Go(func() error {
			errs[i] = applyExternalNodeChange(ctx, c.to, change)
			return nil
		})
	}
	_ = group.Wait() // errs has the errors
	c.written = wanted
	if err := errors.Join(errs...); err != nil {
		c.written = nil
		return fmt.Errorf("write mirrored services: %w", errs[slices.IndexFunc(errs, func(err error) bool { return err != nil })])
	}
	return nil
}

// buildMirroredNodes returns the nodes with their services, as documents by name. Mesh services are excluded, because
// the clusters have different CAs.
func (c *serviceMirror) buildMirroredNodes(ctx context.Context) (map[string]manifest.Document, error) {
	var names map[string][]string
	if _, err := getJSON(ctx, c.from, "/v1/catalog/services", nil, &names); err != nil {
		return nil, err
	}
	delete(names, api.ConsulService) // agents use it to find their own servers
	services := slices.Sorted(maps.Keys(names))
	lists := make([][]serviceInstance, len(services))
	group, reqCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrency)
	for i, name := range services {
		group.Go(func() error {
			_, err := getJSON(reqCtx, c.from, "/v1/health/service/"+name, nil, &lists[i])
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	nodes := map[string]*manifest.ExternalNode{}
	for _, i := range slices.Concat(lists...) {
		c.addInstance(nodes, &i)
	}
	documents := make(map[string]manifest.Document, len(nodes))
	kind := manifest.FindKind(manifest.KindExternalNode)
	for name, n := range nodes {
		text, err := json.Marshal(n)
		if err != nil {
			return nil, fmt.Errorf("encode node %s: %w", name, err)
		}
		d := manifest.Document{Kind: manifest.KindExternalNode, Name: name}
		if d.Spec, err = kind.Canonicalize(name, text); err != nil {
			return nil, fmt.Errorf("copy node %s: %w", name, err)
		}
		documents[name] = d
	}
	return documents, nil
}

// addInstance adds an instance to its mirrored node, unless its node has no agent or is itself a mirror.
func (c *serviceMirror) addInstance(nodes map[string]*manifest.ExternalNode, i *serviceInstance) {
	if i.Service.Kind != "" || i.Node.Meta[originMetaKey] != "" {
		return
	}
	var serviceChecks, nodeChecks []manifest.ExternalCheck
	member := false
	for _, check := range i.Checks {
		copied := manifest.ExternalCheck{CheckID: check.CheckID, Name: check.Name, Notes: check.Notes, Status: check.Status}
		switch {
		case check.CheckID == api.SerfHealthCheckID:
			member = true
			copied.CheckID, copied.Name = agentCheck, "Agent in the "+c.origin+" cluster"
			nodeChecks = append(nodeChecks, copied)
		case check.ServiceID == "":
			nodeChecks = append(nodeChecks, copied)
		default:
			serviceChecks = append(serviceChecks, copied)
		}
	}
	if !member {
		return // external nodes are copied as objects
	}
	name := i.Node.Node + "-" + c.origin
	n := nodes[name]
	if n == nil {
		meta := maps.Clone(i.Node.Meta)
		maps.DeleteFunc(meta, func(key, _ string) bool { return strings.HasPrefix(key, api.ReservedMetaPrefix) }) // reserved for agents
		if meta == nil {
			meta = map[string]string{}
		}
		meta[originMetaKey] = c.origin
		n = &manifest.ExternalNode{Address: i.Node.Address, TaggedAddresses: i.Node.TaggedAddresses, Meta: meta, Locality: i.Node.Locality, Checks: nodeChecks}
		nodes[name] = n
	}
	service := i.Service.ExternalService
	service.Checks, service.EnableTagOverride = serviceChecks, false
	n.Services = append(n.Services, service)
}

// listMirroredNodes returns the nodes in a cluster that are mirrored from origin.
func listMirroredNodes(ctx context.Context, a manifest.Agent, origin string) (map[string]manifest.Document, error) {
	all, _, err := manifest.List(ctx, a, []string{manifest.KindExternalNode}, "")
	if err != nil {
		return nil, err
	}
	found := map[string]manifest.Document{}
	for _, d := range all {
		if mirrorOrigin(d) == origin {
			found[d.Name] = d
		}
	}
	return found, nil
}

// mirrorOrigin returns the cluster from which an external node is mirrored, or "" for all other objects.
func mirrorOrigin(d manifest.Document) string {
	var n struct{ Meta map[string]string }
	if d.Kind != manifest.KindExternalNode || json.Unmarshal(d.Spec, &n) != nil {
		return ""
	}
	return n.Meta[originMetaKey]
}

// applyExternalNodeChange makes a change of an external node. A node with many services is written in steps.
func applyExternalNodeChange(ctx context.Context, to manifest.Agent, c manifest.Change) error {
	kind := manifest.FindKind(manifest.KindExternalNode)
	if c.Want == nil {
		return kind.Delete(ctx, to, *c.Have)
	}
	list, err := splitNodeUpdate(*c.Want, c.Have)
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

// splitNodeUpdate returns the intermediate documents that lead from have to want, so that each step needs a limited
// number of operations.
func splitNodeUpdate(want manifest.Document, have *manifest.Document) ([]manifest.Document, error) {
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
			if d.Spec, err = manifest.FindKind(want.Kind).Canonicalize(want.Name, text); err != nil {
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
		if old, exists := services[s.ID]; !exists || !equalServices(s, old) {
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

func equalServices(a, b manifest.ExternalService) bool {
	x, errA := json.Marshal(a)
	y, errB := json.Marshal(b)
	return errA == nil && errB == nil && string(x) == string(y)
}
