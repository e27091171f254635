// Package intention decides which services may call which others.
//
// An intention is a rule about calls from one service, or all, to another one, or all. Intentions are stored as
// configuration entries: one entry contains all sources of a destination. The one with the highest precedence decides
// alone; if there is none, the default of the cluster does. An intention allows or denies all calls, or it has permissions
// that decide about each HTTP request.
//
// The package is pure. It does not check the certificates that identify services, nor JSON Web Tokens: its decisions are
// those for requests without one.
//
// Source: the public documentation of intentions, and of Envoy for the normal form of requests.
package intention

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// Namespace is the only namespace.
const Namespace = "default"

// Intention is a rule about calls from a source to a destination. Its JSON is that of the public API.
type Intention struct {
	// ID, Meta and the times are only set if the intention was created with an ID.
	CreatedAt   *time.Time `json:",omitempty"`
	UpdatedAt   *time.Time `json:",omitempty"`
	ID          string     `json:",omitempty"`
	Description string     `json:",omitempty"`
	SourceNS    string
	// SourceName and DestinationName are services, or entry.Wildcard.
	SourceName      string
	SourcePeer      string `json:",omitempty"`
	DestinationNS   string
	DestinationName string
	SourceType      string
	// Action is allow or deny, or "" if there are Permissions.
	Action      string              `json:",omitempty"`
	Permissions []*entry.Permission `json:",omitempty"`
	// JWT lists the tokens of which every request must have one.
	JWT         *entry.IntentionJWT `json:",omitempty"`
	Meta        map[string]string   `json:",omitempty"`
	Precedence  int
	Hash        []byte `json:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64
}

// Actions of an intention or a permission.
const (
	Allow = "allow"
	Deny  = "deny"
)

// Of returns the intentions of an entry, which has the given indexes.
func Of(e *entry.ServiceIntentions, create, modify uint64) []Intention {
	all := make([]Intention, 0, len(e.Sources))
	for _, s := range e.Sources {
		all = append(all, Intention{
			ID: s.LegacyID, Meta: s.LegacyMeta, CreatedAt: s.LegacyCreateTime, UpdatedAt: s.LegacyUpdateTime,
			Description: s.Description, SourceNS: Namespace, SourceName: s.Name, SourcePeer: s.Peer, SourceType: s.Type,
			DestinationNS: Namespace, DestinationName: e.Name, Action: s.Action, Permissions: s.Permissions,
			Precedence: s.Precedence, CreateIndex: create, ModifyIndex: modify, JWT: e.JWT,
		})
	}
	return all
}

// Sort sorts intentions by precedence, the highest first. Those of equal precedence are sorted by name.
func Sort(all []Intention) {
	slices.SortFunc(all, func(a, b Intention) int {
		return cmp.Or(
			cmp.Compare(b.Precedence, a.Precedence),
			strings.Compare(a.SourceName, b.SourceName),
			strings.Compare(a.DestinationName, b.DestinationName),
			strings.Compare(a.SourcePeer, b.SourcePeer),
		)
	})
}

// Covers reports whether a name of an intention stands for the service. Upper and lower case differ, as in certificates.
func Covers(name, service string) bool { return name == entry.Wildcard || name == service }

// Rules contains all that decides about calls to one service.
type Rules struct {
	// Allow is the result for calls without an intention. Own is whether the configuration sets it for intentions alone,
	// and not for access control.
	Allow bool
	Own   bool `json:",omitempty"`
	// Intentions contains those for the service and those for all services, sorted by Sort.
	Intentions []Intention
	// Normalization configures how requests are compared; nil is the default.
	Normalization *entry.RequestNormalization `json:",omitempty"`
	// Providers verify the JSON Web Tokens that intentions require. A proxy refuses the requests that need the token of a
	// missing one.
	Providers []*entry.JWTProvider `json:",omitempty"`
}

// Provider returns a provider of JSON Web Tokens, or nil.
func (r *Rules) Provider(name string) *entry.JWTProvider {
	for _, p := range r.Providers {
		if p.Name == name {
			return p
		}
	}
	return nil
}

// ProvidersOf returns the names of the providers whose JSON Web Tokens intentions require, sorted.
func ProvidersOf(all []Intention) []string {
	names := map[string]bool{}
	add := func(j *entry.IntentionJWT) {
		if j != nil {
			for _, p := range j.Providers {
				names[p.Name] = true
			}
		}
	}
	for n := range all {
		add(all[n].JWT)
		for _, p := range all[n].Permissions {
			add(p.JWT)
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// Decision is the result for a call.
type Decision struct {
	Allow bool
	// Intention is the intention that decided, or nil if the default did.
	Intention *Intention
	// Permission is the number of its permission that decided, from 1. It is 0 if there are none, or if none matched and
	// the default decided.
	Permission int
	// Problem is the reason why the call is refused, whatever the intention allows, or "".
	Problem string
}

// find returns the intention for calls from a service of this cluster or of a peer, or nil.
func (r *Rules) find(source, peer string) *Intention {
	for i := range r.Intentions {
		if x := &r.Intentions[i]; strings.EqualFold(x.SourcePeer, peer) && Covers(x.SourceName, source) {
			return x
		}
	}
	return nil
}

// NeedsToken reports whether every request must have a JSON Web Token.
func NeedsToken(j *entry.IntentionJWT) bool { return j != nil && len(j.Providers) > 0 }

// ReadsRequests reports whether the intention decides about single requests: it has permissions, or requires JSON Web Tokens.
func (i *Intention) ReadsRequests() bool { return len(i.Permissions) > 0 || NeedsToken(i.JWT) }

// Connection decides about a connection from a service. An intention with permissions denies it, because the requests that
// will follow are not known, and so does one that requires JSON Web Tokens.
func (r *Rules) Connection(source string) Decision { return r.ConnectionFrom(source, "") }

// ConnectionFrom decides like Connection about a service of another cluster, whose name is peer. Only intentions that name this
// cluster apply. If peer is "", the service is one of this cluster.
func (r *Rules) ConnectionFrom(source, peer string) Decision {
	i := r.find(source, peer)
	if i == nil {
		return Decision{Allow: r.Allow}
	}
	if NeedsToken(i.JWT) {
		return Decision{Intention: i, Problem: problemToken(i.JWT)}
	}
	return Decision{Allow: i.Action == Allow && len(i.Permissions) == 0, Intention: i}
}

// Texts of Reason that clients compare.
const (
	textDefault    = "Default behavior configured by ACLs"
	textOwnDefault = "Default behavior configured by default_intention_policy"
)

// Reason describes what decided, as in responses of the public API.
func (r *Rules) Reason(d Decision) string {
	switch i := d.Intention; {
	case i == nil && r.Own:
		return textOwnDefault
	case i == nil:
		return textDefault
	case len(i.Permissions) > 0:
		return fmt.Sprintf("Matched L7 intention: %s (Precedence: %d, Permissions: %d)", i, i.Precedence, len(i.Permissions))
	default:
		return fmt.Sprintf("Matched L4 intention: %s (Precedence: %d, Action: %s)", i, i.Precedence, strings.ToUpper(i.Action))
	}
}

// String returns the source and the destination.
func (i *Intention) String() string {
	return i.SourceNS + "/" + i.SourceName + " => " + i.DestinationNS + "/" + i.DestinationName
}
