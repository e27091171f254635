// Package authz decides what a token may do. Every API asks it before each read or write.
//
// A refusal is failure.PermissionDenied with the text that clients expect. Agents without access control
// use [Open], which allows everything.
package authz

import (
	"context"
	"fmt"
	"slices"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Resource is a type of object for which there are rules.
type Resource string

// The resources. Names are those of the public rule language.
const (
	ACL     Resource = "acl"
	Agent   Resource = "agent"
	Event   Resource = "event"
	Key     Resource = "key"
	Keyring Resource = "keyring"
	Mesh    Resource = "mesh"
	Node    Resource = "node"
	// Intention is who may call a service. Its rules are part of those for services.
	Intention Resource = "intention"
	Operator  Resource = "operator"
	Peering   Resource = "peering"
	Query     Resource = "query"
	Service   Resource = "service"
	Session   Resource = "session"
)

// Resources lists all resources. It must not be modified.
var Resources = []Resource{ACL, Agent, Event, Key, Keyring, Mesh, Node, Intention, Operator, Peering, Query, Service, Session}

// AllServices is the name of an [Intention] that applies to every service. A token may write it if it may write the
// intentions of every service, and read it if it may read those of one.
const AllServices = "*"

// Access is the type of an access to a resource.
type Access string

// The types of access, from the weakest to the strongest.
const (
	List  Access = "list"
	Read  Access = "read"
	Write Access = "write"
)

// Permission is an access to the objects of a resource. The empty resource stands for all of them.
type Permission struct {
	Resource Resource
	Access   Access
}

// Permissions returns the permissions for one type of access to several resources.
func Permissions(a Access, resources ...Resource) []Permission {
	list := make([]Permission, len(resources))
	for i, r := range resources {
		list[i] = Permission{r, a}
	}
	return list
}

// Authorizer has the permissions of one token. Any number of goroutines may use it. Its answers
// never change.
type Authorizer interface {
	// Allow reports whether the token may access the resource with a name. The name is "" for
	// resources without names.
	Allow(r Resource, name string, a Access) bool
	// AllowPrefix reports whether the token may access all resources whose names begin with prefix.
	AllowPrefix(r Resource, prefix string, a Access) bool
}

// Resolver returns the Authorizer for the secret of a token.
type Resolver interface {
	// Resolve returns the Authorizer of token; "" is the anonymous token. It fails with
	// failure.PermissionDenied if the token is unknown.
	Resolve(ctx context.Context, token string) (Authorizer, error)
}

// Open returns an Authorizer that allows everything, for any token.
type Open struct{}

// Resolve implements Resolver.
func (Open) Resolve(ctx context.Context, _ string) (Authorizer, error) {
	trace := TraceOf(ctx)
	trace.RecordResolve()
	trace.RecordDecision(true)
	return all{}, nil
}

type all struct{}

func (all) Allow(Resource, string, Access) bool       { return true }
func (all) AllowPrefix(Resource, string, Access) bool { return true }

// Below is implemented by an Authorizer that can search the rules for names below a prefix.
type Below interface {
	// AllowBelow reports whether the token may access any resource whose name begins with prefix, if there is one.
	AllowBelow(r Resource, prefix string, a Access) bool
}

// AllowAnyBelow reports whether the token may access any resource whose name begins with prefix. It is true if auth
// cannot search its rules, so the caller must still check each name.
func AllowAnyBelow(auth Authorizer, r Resource, prefix string, a Access) bool {
	b, ok := auth.(Below)
	return !ok || b.AllowBelow(r, prefix, a)
}

// ReadsNone reports whether a token certainly may read no object of some resources with names. A list of them is then empty
// whatever the state, and need not be read.
func ReadsNone(auth Authorizer, resources ...Resource) bool {
	below, ok := auth.(Below)
	return ok && !slices.ContainsFunc(resources, func(r Resource) bool { return below.AllowBelow(r, "", Read) })
}

// Lenient is implemented by an Authorizer that also allows what the rules of its token do not, and records that as a refusal.
type Lenient interface {
	// Strict returns the Authorizer with these rules, which records nothing.
	Strict() Authorizer
}

// Subject is implemented by an Authorizer that knows its token.
type Subject interface {
	// Subject returns the accessor of the token, which is no secret, or "" if the request has no token.
	Subject() string
}

// Described is implemented by an Authorizer that knows the description of its token.
type Described interface {
	// Description returns the description, which is for people.
	Description() string
}

// Require fails with failure.PermissionDenied if token may not access the resource with a name.
func Require(ctx context.Context, res Resolver, token string, r Resource, name string, a Access) error {
	auth, err := res.Resolve(ctx, token)
	if err != nil {
		return err
	}
	if !auth.Allow(r, name, a) {
		return Denied(auth, r, name, a)
	}
	return nil
}

// RequirePrefix is like Require, for all resources whose names begin with prefix.
func RequirePrefix(ctx context.Context, res Resolver, token string, r Resource, prefix string, a Access) error {
	auth, err := res.Resolve(ctx, token)
	if err != nil {
		return err
	}
	if !auth.AllowPrefix(r, prefix, a) {
		return Denied(auth, r, prefix, a)
	}
	return nil
}

// ReadsIntention reports whether a token may read an intention: it needs the right for the source or for the destination.
func ReadsIntention(auth Authorizer, source, destination string) bool {
	return auth.Allow(Intention, destination, Read) || auth.Allow(Intention, source, Read)
}

// DeniedStored is like Denied for a name that comes from the state instead of the request. The error contains the name
// only if the token may read the resource.
func DeniedStored(auth Authorizer, r Resource, name string, a Access) error {
	if !auth.Allow(r, name, Read) {
		name = ""
	}
	return Denied(auth, r, name, a)
}

// Denied returns the error for a token that may not access the resource with a name.
func Denied(auth Authorizer, r Resource, name string, a Access) error {
	who, hint := "token", ""
	if s, ok := auth.(Subject); ok {
		who = "token with AccessorID '" + s.Subject() + "'"
		if s.Subject() == "" {
			who, hint = "anonymous token", ". The anonymous token is used implicitly when a request does not specify a token."
		}
	}
	if r == "" {
		return failure.Newf(failure.PermissionDenied, "%s: %s lacks permission to %s anything%s", failure.TextPermissionDenied, who, a, hint)
	}
	on := ""
	if name != "" {
		on = fmt.Sprintf(" on %q", name)
	}
	return failure.Newf(failure.PermissionDenied, "%s: %s lacks permission '%s:%s'%s%s", failure.TextPermissionDenied, who, r, a, on, hint)
}
