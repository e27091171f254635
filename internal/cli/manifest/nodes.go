package manifest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"github.com/hashicorp/consul/api"
)

// nodes is the Kind of nodes without an agent. Like the leader, it recognises the others by the check serfHealth.
type nodes struct{}

const serfHealth = "serfHealth"

// nodeJSON is a node in responses and requests.
type nodeJSON struct {
	ID              string `json:",omitempty"`
	Node            string
	Address         string
	TaggedAddresses map[string]string `json:",omitempty"`
	Meta            map[string]string `json:",omitempty"`
	Locality        *Locality         `json:",omitempty"`
	ModifyIndex     uint64
}

// serviceJSON is a service in responses.
type serviceJSON struct {
	ExternalService
	Kind        string
	Connect     struct{ Native bool }
	ModifyIndex uint64
}

// checkJSON is a check in responses.
type checkJSON struct {
	ExternalCheck
	Node, Output, ServiceID string
	ModifyIndex             uint64
}

// registered is a node as the catalog contains it.
type registered struct {
	nodeJSON
	spec     ExternalNode
	services map[string]serviceJSON
	checks   map[string]checkJSON
	omitted  string // the reason to omit it, or ""
}

func (r *registered) document() Document {
	return Document{Kind: KindExternalNode, Name: r.Node, Spec: encode(r.spec), Index: r.ModifyIndex}
}

func (nodes) Kind() string { return KindExternalNode }
func (nodes) Spec() any    { return ExternalNode{} }

func (nodes) Check(_ string, spec json.RawMessage) (json.RawMessage, error) {
	var n ExternalNode
	if err := strict(spec, &n); err != nil {
		return nil, err
	}
	err := n.complete()
	return encode(n), err
}

// read returns a node, or nil if there is none.
func (nodes) read(ctx context.Context, a Agent, name string) (*registered, error) {
	var found *struct {
		Node     *nodeJSON
		Services map[string]serviceJSON
	}
	if ok, err := get(ctx, a, "/v1/catalog/node/"+name, &found); !ok || found == nil || found.Node == nil {
		return nil, err
	}
	var checks []checkJSON
	if err := call(ctx, a, http.MethodGet, "/v1/health/node/"+name, nil, nil, &checks); err != nil {
		return nil, err
	}
	r := &registered{nodeJSON: *found.Node, services: found.Services, checks: map[string]checkJSON{}}
	r.spec = ExternalNode{Address: r.Address, TaggedAddresses: r.TaggedAddresses, Meta: r.Meta, Locality: r.Locality}
	of := map[string][]ExternalCheck{}
	for _, c := range checks {
		r.checks[c.CheckID] = c
		if c.CheckID == serfHealth {
			r.omitted = "it has an agent, which registers its services"
		}
		if !isZero(c.Definition) {
			c.Status = ""
		}
		of[c.ServiceID] = append(of[c.ServiceID], c.ExternalCheck)
	}
	r.spec.Checks = of[""]
	for _, s := range r.services {
		if s.Kind != "" || s.Connect.Native {
			r.omitted = fmt.Sprintf("its service %s is a part of the mesh, which a program registers", s.ID)
		}
		s.Checks = of[s.ID]
		r.spec.Services = append(r.spec.Services, s.ExternalService)
	}
	if err := r.spec.complete(); err != nil {
		r.omitted = "it breaks the rules of documents: " + err.Error()
	}
	return r, nil
}

func (k nodes) List(ctx context.Context, a Agent) (found []Document, omitted []Omitted, err error) {
	var list []nodeJSON
	if err := call(ctx, a, http.MethodGet, "/v1/catalog/nodes", nil, nil, &list); err != nil {
		return nil, nil, err
	}
	var checks []checkJSON
	if err := call(ctx, a, http.MethodGet, "/v1/health/state/any", nil, nil, &checks); err != nil {
		return nil, nil, err
	}
	members := map[string]bool{}
	for _, c := range checks {
		if c.CheckID == serfHealth {
			members[c.Node] = true
		}
	}
	list = slices.DeleteFunc(list, func(n nodeJSON) bool { return members[n.Node] })
	all, err := each(ctx, list, func(ctx context.Context, n nodeJSON) (*registered, error) { return k.read(ctx, a, n.Node) })
	for _, r := range all {
		if r.omitted == "" {
			found = append(found, r.document())
		} else {
			omitted = append(omitted, Omitted{KindExternalNode, r.Node, r.omitted})
		}
	}
	slices.SortFunc(found, byName)
	return found, omitted, err
}

func (k nodes) Read(ctx context.Context, a Agent, names []string) ([]Document, error) {
	return each(ctx, names, func(ctx context.Context, name string) (*Document, error) {
		r, err := k.read(ctx, a, name)
		switch {
		case r == nil || err != nil:
			return nil, err
		case r.omitted != "":
			return nil, fmt.Errorf("node %s is no external node: %s", name, r.omitted)
		}
		d := r.document()
		return &d, nil
	})
}

// change applies the operations that make returns for the current state of a node, all or none. It fails with
// failure.Conflict if the node is not as have describes it. Each operation is a check-and-set, which is repeated if only the
// status of a check has changed.
func (k nodes) change(ctx context.Context, a Agent, d Document, have *Document, operations func(*registered) []any) error {
	var refused error
	for range attempts {
		now, err := k.read(ctx, a, d.Name)
		switch {
		case err != nil:
			return err
		case (now == nil) != (have == nil), now != nil && string(now.document().Spec) != string(have.Spec):
			return conflict(d)
		case now == nil:
			now = &registered{}
		}
		refused = call(ctx, a, http.MethodPut, pathTransaction, nil, operations(now), nil)
		if status, ok := errors.AsType[api.StatusError](refused); !ok || status.Code != http.StatusConflict {
			return refused
		}
	}
	return refused
}

// Write registers only what differs. A transaction has at most 64 operations, so that this is the limit for the changed
// services and checks of a node.
func (k nodes) Write(ctx context.Context, a Agent, want Document, have *Document) error {
	var n ExternalNode
	if err := strict(want.Spec, &n); err != nil {
		return err
	}
	if err := n.complete(); err != nil {
		return err
	}
	return k.change(ctx, a, want, have, func(now *registered) []any {
		node := nodeJSON{now.ID, want.Name, n.Address, n.TaggedAddresses, n.Meta, n.Locality, now.ModifyIndex}
		ops := []any{operation("Node", "cas", "", node)}
		services, checks := n.services(), n.checks()
		oldServices, oldChecks := now.spec.services(), now.spec.checks()
		for _, id := range slices.Sorted(maps.Keys(services)) {
			if s := services[id]; !same(s, oldServices[id]) {
				ops = append(ops, operation("Service", "cas", want.Name, s.request(now.services[id].ModifyIndex)))
			}
		}
		for _, id := range slices.Sorted(maps.Keys(checks)) {
			if c := checks[id]; !same(c, oldChecks[id]) {
				ops = append(ops, operation("Check", "cas", "", c.request(want.Name, now.checks[id])))
			}
		}
		for _, id := range slices.Sorted(maps.Keys(oldChecks)) {
			_, kept := services[oldChecks[id].ServiceID]
			if _, wanted := checks[id]; !wanted && (kept || oldChecks[id].ServiceID == "") { // others end with their service
				ops = append(ops, operation("Check", "delete-cas", "", map[string]any{"Node": want.Name, "CheckID": id, "ModifyIndex": now.checks[id].ModifyIndex}))
			}
		}
		for _, id := range slices.Sorted(maps.Keys(oldServices)) {
			if _, wanted := services[id]; !wanted {
				ops = append(ops, operation("Service", "delete-cas", want.Name, map[string]any{"ID": id, "Service": oldServices[id].Service, "ModifyIndex": now.services[id].ModifyIndex}))
			}
		}
		return ops
	})
}

func (k nodes) Delete(ctx context.Context, a Agent, have Document) error {
	return k.change(ctx, a, have, &have, func(now *registered) []any {
		return []any{operation("Node", "delete-cas", "", nodeJSON{ID: now.ID, Node: now.Node, Address: now.Address, ModifyIndex: now.ModifyIndex})}
	})
}

// operation returns an operation of a transaction. node is that of a service.
func operation(kind, verb, node string, object any) any {
	o := map[string]any{"Verb": verb, kind: object}
	if node != "" {
		o["Node"] = node
	}
	return map[string]any{kind: o}
}

// request returns the service for a request, with its weights, which agents do not complete.
func (s ExternalService) request(index uint64) any {
	if s.Weights == (Weights{}) {
		s.Weights = Weights{1, 1}
	}
	return withMembers(s, map[string]any{"ModifyIndex": index})
}

// request returns the check for a request. It keeps the status and the output that a program has set.
func (c placedCheck) request(node string, now checkJSON) any {
	if c.Status == "" {
		c.Status = now.Status
	}
	if c.Status == "" {
		c.Status = "critical"
	}
	return withMembers(c, map[string]any{"Node": node, "Output": now.Output, "ModifyIndex": now.ModifyIndex})
}

// withMembers returns the JSON object of a spec with more members.
func withMembers(spec any, more map[string]any) any {
	members, err := fields(encode(spec))
	if err != nil {
		panic("manifest: " + err.Error()) // encode returns an object
	}
	maps.Copy(members, more)
	return members
}

// same reports whether two specs have the same canonical form.
func same(a, b any) bool { return string(encode(a)) == string(encode(b)) }

// isZero reports whether a spec has no field.
func isZero(spec any) bool { return string(encode(spec)) == "{}" }
