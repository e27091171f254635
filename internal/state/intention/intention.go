// Package intention evaluates intentions, which authorize traffic between services.
//
// An intention is a rule about traffic from a source service to a destination service; either can be the wildcard.
// Intentions are stored as config entries: one entry contains all sources of a destination. Only the intention with the
// highest precedence applies; if there is none, the cluster's default does. An intention allows or denies all
// connections (L4), or it has permissions that are evaluated for each HTTP request (L7).
//
// The package is pure. It does not verify the certificates that identify services, nor JWTs: it evaluates requests as
// if they had no JWT.
//
// Source: the public documentation of intentions, and of Envoy for request normalization.
package intention

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
)

// Namespace is the only namespace.
const Namespace = "default"

// Intention is a rule about traffic from a source to a destination. Its JSON matches the public API.
type Intention struct {
	// ID and the times are set only if the intention was created with an ID. Otherwise, Meta is that of its entry.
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
	// JWT lists the providers of which every request must present a token.
	JWT         *entry.IntentionJWT `json:",omitempty"`
	Meta        map[string]string   `json:",omitempty"`
	Precedence  int
	Hash        []byte `json:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64
}

// FromEntry returns the intentions of an entry, which has the given indexes.
func FromEntry(e *entry.ServiceIntentions, create, modify uint64) []Intention {
	all := make([]Intention, 0, len(e.Sources))
	for _, s := range e.Sources {
		meta := e.Meta
		if s.LegacyID != "" {
			meta = s.LegacyMeta
		}
		all = append(all, Intention{
			ID: s.LegacyID, Meta: meta, CreatedAt: s.LegacyCreateTime, UpdatedAt: s.LegacyUpdateTime,
			Description: s.Description, SourceNS: Namespace, SourceName: s.Name, SourcePeer: s.Peer, SourceType: s.Type,
			DestinationNS: Namespace, DestinationName: e.Name, Action: s.Action, Permissions: s.Permissions,
			Precedence: s.Precedence, CreateIndex: create, ModifyIndex: modify, JWT: e.JWT,
		})
	}
	return all
}

// Sort sorts intentions by precedence, the highest first. Those of equal precedence are sorted by peer and name.
func Sort(all []Intention) {
	slices.SortFunc(all, func(a, b Intention) int {
		return cmp.Or(
			cmp.Compare(b.Precedence, a.Precedence),
			strings.Compare(a.SourcePeer, b.SourcePeer),
			strings.Compare(a.SourceName, b.SourceName),
			strings.Compare(a.DestinationName, b.DestinationName),
		)
	})
}

// NameMatches reports whether an intention's source or destination name matches service. The comparison is
// case-sensitive, as in certificates.
func NameMatches(name, service string) bool { return name == entry.Wildcard || name == service }

// Rules contains everything needed to authorize traffic to one service.
type Rules struct {
	// Allow is the result when no intention matches. Own reports whether it comes from default_intention_policy rather
	// than the ACL default policy.
	Allow bool
	Own   bool `json:",omitempty"`
	// Intentions contains those for the service and those for all services, sorted by Sort.
	Intentions []Intention
	// Normalization configures how requests are compared; nil is the default.
	Normalization *entry.RequestNormalization `json:",omitempty"`
	// Providers verify the JWTs that intentions require. A proxy rejects requests that need a token from a missing
	// provider.
	Providers []*entry.JWTProvider `json:",omitempty"`
}

// Provider returns the named JWT provider, or nil.
func (r *Rules) Provider(name string) *entry.JWTProvider {
	for _, p := range r.Providers {
		if p.Name == name {
			return p
		}
	}
	return nil
}

// JWTProviderNames returns the names of the providers whose JSON Web Tokens intentions require, sorted.
func JWTProviderNames(all []Intention) []string {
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

// Decision is the authorization result for a connection or request.
type Decision struct {
	Allow bool
	// Intention is the intention that decided, or nil if the default did.
	Intention *Intention
	// Permission is the 1-based number of the permission that decided. It is 0 if there are none, or if none matched
	// and the default decided.
	Permission int
	// Problem is the reason why the traffic is denied regardless of what the intention allows, or "".
	Problem string
}

// matchIntention returns the intention that matches a source service in this cluster or a peer, or nil.
func (r *Rules) matchIntention(source, sourcePeer string) *Intention {
	for i := range r.Intentions {
		if x := &r.Intentions[i]; strings.EqualFold(x.SourcePeer, sourcePeer) && NameMatches(x.SourceName, source) {
			return x
		}
	}
	return nil
}

// RequiresJWT reports whether every request must have a JSON Web Token.
func RequiresJWT(j *entry.IntentionJWT) bool { return j != nil && len(j.Providers) > 0 }

// IsL7 reports whether the intention is evaluated per request: it has permissions, or requires JWTs.
func (i *Intention) IsL7() bool { return len(i.Permissions) > 0 || RequiresJWT(i.JWT) }

// AuthorizeConnection evaluates a connection from a service. An intention with permissions denies it, because the
// requests on it are not known yet, and so does one that requires JWTs.
func (r *Rules) AuthorizeConnection(source string) Decision {
	return r.AuthorizePeerConnection(source, "")
}

// AuthorizePeerConnection is like AuthorizeConnection for a service in the named peer. Only intentions that name this
// peer apply. If peer is "", the service is local.
func (r *Rules) AuthorizePeerConnection(source, peer string) Decision {
	i := r.matchIntention(source, peer)
	if i == nil {
		return Decision{Allow: r.Allow}
	}
	if RequiresJWT(i.JWT) {
		return Decision{Intention: i, Problem: missingJWTReason(i.JWT)}
	}
	return Decision{Allow: i.Action == api.IntentionAllow && len(i.Permissions) == 0, Intention: i}
}

// Texts of Reason that clients compare.
const (
	textDefault                = "Default behavior configured by ACLs"
	textIntentionPolicyDefault = "Default behavior configured by default_intention_policy"
)

// Reason describes what decided, as in responses of the public API.
func (r *Rules) Reason(d Decision) string {
	switch i := d.Intention; {
	case i == nil && r.Own:
		return textIntentionPolicyDefault
	case i == nil:
		return textDefault
	case i.ID != "": // such an intention has no permissions
		return fmt.Sprintf("Matched L4 intention: %s (ID: %s, Precedence: %d, Action: %s)",
			i, i.ID, i.Precedence, strings.ToUpper(i.Action))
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
