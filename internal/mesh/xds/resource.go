// Package xds serves configuration to proxies and gRPC applications over Envoy's xDS v3 protocol.
//
// It handles subscriptions, ACKs and NACKs, and the order in which resources are sent. A Source generates the
// resources; package xds/envoy is the one for proxies. All resource types share one stream (ADS), as changes (delta,
// which Envoy uses) or as complete lists (state of the world, which gRPC uses).
//
// Invariants: a resource is validated before it is sent. A rejected resource is resent only after it has changed. The
// client's version is not checked.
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

// Type is a resource's type URL.
type Type string

// The types, in the order in which new resources are sent.
const (
	Clusters  Type = "type.googleapis.com/envoy.config.cluster.v3.Cluster"
	Endpoints Type = "type.googleapis.com/envoy.config.endpoint.v3.ClusterLoadAssignment"
	Listeners Type = "type.googleapis.com/envoy.config.listener.v3.Listener"
	Routes    Type = "type.googleapis.com/envoy.config.route.v3.RouteConfiguration"
)

// dependentType returns the type of the resources that a resource of this type makes a client request, or "".
func (t Type) dependentType() Type {
	switch t {
	case Clusters:
		return Endpoints
	case Listeners:
		return Routes
	default:
		return ""
	}
}

// Resource is an encoded resource, as clients receive it. It is immutable.
type Resource struct {
	Name string
	// Version is a hash of the body, so that all agents send the same version of the same resource.
	Version string
	Body    *anypb.Any
	// Children are the names of dependent resources: a cluster's endpoints or a listener's routes. Clients drop them
	// when this resource changes, so they are resent.
	Children []string
}

// Resources holds a client's resources by type and name. It is immutable.
//
// A proxy can have thousands of resources, of which only one changes. Replace therefore puts new versions in a small
// overlay map; after that, look resources up with Find.
type Resources map[Type]map[string]*Resource

// maxOverlaySize is the size at which the overlay is merged into the main map.
const maxOverlaySize = 64

// overlayKey returns the key of this type's overlay in Resources. It does not allocate, because each change to a proxy
// with thousands of resources calls it thousands of times.
func (t Type) overlayKey() Type {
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

// Replace returns a copy of r in which the given resources replace those with the same names. The others are shared.
func (r Resources) Replace(t Type, replacements map[string]*Resource) Resources {
	next, changed := maps.Clone(r), maps.Clone(r[t.overlayKey()])
	if changed == nil {
		changed = map[string]*Resource{}
	}
	maps.Copy(changed, replacements)
	next[t.overlayKey()] = changed
	if len(changed) >= maxOverlaySize {
		next[t] = next.allOfType(t)
		delete(next, t.overlayKey())
	}
	return next
}

// Find returns a resource, or nil if it does not exist.
func (r Resources) Find(t Type, name string) *Resource {
	if x := r[t.overlayKey()][name]; x != nil {
		return x
	}
	return r[t][name]
}

// allOfType returns all resources of a type, which must not be modified.
func (r Resources) allOfType(t Type) map[string]*Resource {
	changed := r[t.overlayKey()]
	if changed == nil {
		return r[t]
	}
	all := maps.Clone(r[t])
	maps.Copy(all, changed)
	return all
}

// Message is a protobuf message with Envoy's validation rules.
type Message interface {
	proto.Message
	ValidateAll() error
}

// NewResource encodes a resource. It fails if a client would reject the message.
func NewResource(name string, m Message, children ...string) (*Resource, error) {
	if err := validateMessage(m); err != nil {
		return nil, fmt.Errorf("resource %s is invalid: %w", name, err)
	}
	body := &anypb.Any{}
	if err := anypb.MarshalFrom(body, m, proto.MarshalOptions{Deterministic: true}); err != nil {
		return nil, fmt.Errorf("encode resource %s: %w", name, err)
	}
	sum := sha256.Sum256(body.GetValue())
	return &Resource{Name: name, Version: hex.EncodeToString(sum[:16]), Body: body, Children: children}, nil
}

// validateMessage validates a message and the extensions in it, which the generated validators skip.
func validateMessage(m Message) error {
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
