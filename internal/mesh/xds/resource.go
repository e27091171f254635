// Package xds sends configurations to proxies and to gRPC programs, with the protocol of Envoy (xDS v3).
//
// It contains the conversation with the clients: subscriptions, acknowledgements, and the order in which resources are
// sent. A Source makes the resources; package xds/envoy is the one for proxies. All types of resources are on one stream
// (ADS), as changes (delta, which Envoy uses) or as complete lists (state of the world, which gRPC uses).
//
// Rules: a resource is validated before it is sent. A resource that a client has refused is sent again only after it has
// changed. There is no check of the client's version.
//
// Source: the public documentation of the xDS protocol.
package xds

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/types/known/anypb"
)

// Type is the type of a resource: the URL of its message.
type Type string

// The types, in the order in which new resources are sent.
const (
	Clusters  Type = "type.googleapis.com/envoy.config.cluster.v3.Cluster"
	Endpoints Type = "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"
	Listeners Type = "type.googleapis.com/envoy.config.listener.v3.Listener"
	Routes    Type = "type.googleapis.com/envoy.config.route.v3.RouteConfiguration"
)

// child is the type of the resources that a client requests because of one with this type, or "".
func (t Type) child() Type {
	switch t {
	case Clusters:
		return Endpoints
	case Listeners:
		return Routes
	default:
		return ""
	}
}

// Resource is a resource in the form in which clients receive it. It never changes.
type Resource struct {
	Name string
	// Version is a hash of the body, so that all agents send the same version of the same resource.
	Version string
	Body    *anypb.Any
	// Children are the names of the resources that belong to this one: the endpoints of a cluster, or the routes of a
	// listener. Clients forget them when this one changes, so that they are sent again.
	Children []string
}

// Resources contains all resources of a client by type and name. It never changes.
//
// A proxy can have thousands of resources, of which one changes. Replace therefore puts new versions into a separate small map:
// after it, use Find.
type Resources map[Type]map[string]*Resource

// maxReplaced is the size from which on the map of replaced resources is merged with that of the others.
const maxReplaced = 64

// replaced returns the key of the replaced resources with this type. It allocates nothing: each change of a proxy with thousands
// of resources calls it thousands of times.
func (t Type) replaced() Type {
	switch t {
	case Clusters:
		return "replaced " + Clusters
	case Endpoints:
		return "replaced " + Endpoints
	case Listeners:
		return "replaced " + Listeners
	default:
		return "replaced " + Routes
	}
}

// Replace returns resources in which those with the names of the given ones are replaced. The others are shared.
func (r Resources) Replace(t Type, with map[string]*Resource) Resources {
	next, changed := maps.Clone(r), maps.Clone(r[t.replaced()])
	if changed == nil {
		changed = map[string]*Resource{}
	}
	maps.Copy(changed, with)
	next[t.replaced()] = changed
	if len(changed) >= maxReplaced {
		next[t] = next.all(t)
		delete(next, t.replaced())
	}
	return next
}

// Find returns a resource, or nil if it does not exist.
func (r Resources) Find(t Type, name string) *Resource {
	if x := r[t.replaced()][name]; x != nil {
		return x
	}
	return r[t][name]
}

// all returns all resources of a type, which must not be modified.
func (r Resources) all(t Type) map[string]*Resource {
	changed := r[t.replaced()]
	if changed == nil {
		return r[t]
	}
	all := maps.Clone(r[t])
	maps.Copy(all, changed)
	return all
}

// Message is a message with the official rules for its fields.
type Message interface {
	proto.Message
	ValidateAll() error
}

// NewResource returns a resource. It fails if a client would refuse the message.
func NewResource(name string, m Message, children ...string) (*Resource, error) {
	if err := validate(m); err != nil {
		return nil, fmt.Errorf("resource %s is invalid: %w", name, err)
	}
	body := &anypb.Any{}
	if err := anypb.MarshalFrom(body, m, proto.MarshalOptions{Deterministic: true}); err != nil {
		return nil, fmt.Errorf("encode resource %s: %w", name, err)
	}
	sum := sha256.Sum256(body.GetValue())
	return &Resource{Name: name, Version: hex.EncodeToString(sum[:16]), Body: body, Children: children}, nil
}

// validate applies the official rules to a message, and to the extensions in it, which the generated functions leave out.
func validate(m Message) error {
	if err := m.ValidateAll(); err != nil {
		return err
	}
	return protorange.Range(m.ProtoReflect(), func(v protopath.Values) error {
		last := v.Index(-1)
		if last.Step.Kind() != protopath.AnyExpandStep {
			return nil
		}
		if extension, ok := last.Value.Message().Interface().(Message); ok {
			return extension.ValidateAll()
		}
		return nil
	})
}

// Add adds a resource.
func (r Resources) Add(t Type, x *Resource) {
	if r[t] == nil {
		r[t] = map[string]*Resource{}
	}
	r[t][x.Name] = x
}
