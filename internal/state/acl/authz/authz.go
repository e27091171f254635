// Package authz defines how requests are authorized. Every API consults it before each read or write.
//
// A denial is failure.PermissionDenied with the text that clients expect. Agents without ACLs use [Open], which allows
// everything.
package authz

import (
	"context"
	"fmt"
	"slices"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Resource is a type of object that ACL rules apply to.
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
	// Intention covers the intentions whose destination is a service. Its rules are part of the service rules.
	Intention Resource = "intention"
	Operator  Resource = "operator"
	Peering   Resource = "peering"
	Query     Resource = "query"
	Service   Resource = "service"
	Session   Resource = "session"
)

// Resources lists all resources. It must not be modified.
var Resources = []Resource{ACL, Agent, Event, Key, Keyring, Mesh, Node, Intention, Operator, Peering, Query, Service, Session}

// AllServices is the name of an [Intention] that applies to every service. Writing it requires write access to the
// intentions of every service; reading it requires read access to those of any service.
const AllServices = "*"

// Access is a type of access to a resource.
type Access string

// The types of access, from the weakest to the strongest.
const (
	List  Access = "list"
	Read  Access = "read"
	Write Access = "write"
)

// Permission is a type of access to a resource. The empty resource means all resources.
type Permission struct {
	Resource Resource
	Access   Access
}

// PermissionsFor returns the permissions for one type of access to several resources.
func PermissionsFor(a Access, resources ...Resource) []Permission {
	list := make([]Permission, len(resources))
	for i, r := range resources {
		list[i] = Permission{r, a}
	}
	return list
}

// Authorizer has the permissions of one token. It is safe for concurrent use, and its decisions never change.
type Authorizer interface {
	// Allow reports whether the token is allowed to access the named resource. The name is "" for resources without
	// names.
	Allow(r Resource, name string, a Access) bool
	// AllowPrefix reports whether the token is allowed to access all resources whose names begin with prefix.
	AllowPrefix(r Resource, prefix string, a Access) bool
}

// Resolver returns the Authorizer for a token's secret.
type Resolver interface {
	// Resolve returns the Authorizer of token; "" is the anonymous token. It fails with
	// failure.PermissionDenied if the token is unknown.
	Resolve(ctx context.Context, token string) (Authorizer, error)
}

// Open is a Resolver that allows everything, for any token.
type Open struct{}

// Resolve implements Resolver.
func (Open) Resolve(ctx context.Context, _ string) (Authorizer, error) {
	trace := TraceFromContext(ctx)
	trace.RecordResolve()
	trace.RecordDecision(true)
	return allowAll{}, nil
}

type allowAll struct{}

func (allowAll) Allow(Resource, string, Access) bool       { return true }
func (allowAll) AllowPrefix(Resource, string, Access) bool { return true }

// PrefixSearcher is implemented by an Authorizer that can search the rules for names below a prefix.
type PrefixSearcher interface {
	// AllowBelow reports whether the token is allowed to access at least one name that begins with prefix.
	AllowBelow(r Resource, prefix string, a Access) bool
}

// AllowAnyBelow reports whether the token is allowed to access any resource whose name begins with prefix. It is true
// if auth cannot search its rules, so the caller must still check each name.
func AllowAnyBelow(auth Authorizer, r Resource, prefix string, a Access) bool {
	b, ok := auth.(PrefixSearcher)
	return !ok || b.AllowBelow(r, prefix, a)
}

// CanReadNone reports whether the token is known to have no read access to any object of the given named resources. A
// list of them is then empty whatever the state, and need not be read.
func CanReadNone(auth Authorizer, resources ...Resource) bool {
	below, ok := auth.(PrefixSearcher)
	return ok && !slices.ContainsFunc(resources, func(r Resource) bool { return below.AllowBelow(r, "", Read) })
}

// Lenient is implemented by an Authorizer that also allows what its token's rules deny, and records the would-be
// denial.
type Lenient interface {
	// Strict returns the Authorizer with these rules, which records nothing.
	Strict() Authorizer
}

// Subject is implemented by an Authorizer that knows its token.
type Subject interface {
	// Subject returns the token's accessor ID, which is not secret, or "" if the request has no token.
	Subject() string
}

// Describer is implemented by an Authorizer that knows its token's description.
type Describer interface {
	// Description returns the token's human-readable description.
	Description() string
}

// Require fails with failure.PermissionDenied unless token is allowed to access the named resource.
func Require(ctx context.Context, res Resolver, token string, r Resource, name string, a Access) error {
	auth, err := res.Resolve(ctx, token)
	if err != nil {
		return err
	}
	if !auth.Allow(r, name, a) {
		return DeniedError(auth, r, name, a)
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
		return DeniedError(auth, r, prefix, a)
	}
	return nil
}

// CanReadIntention reports whether a token is allowed to read an intention: it needs permission on the source or the
// destination.
func CanReadIntention(auth Authorizer, source, destination string) bool {
	return auth.Allow(Intention, destination, Read) || auth.Allow(Intention, source, Read)
}

// DeniedErrorRedacted is like DeniedError for a name that comes from the state instead of the request. The error
// contains the name only if the token can read the resource.
func DeniedErrorRedacted(auth Authorizer, r Resource, name string, a Access) error {
	if !auth.Allow(r, name, Read) {
		name = ""
	}
	return DeniedError(auth, r, name, a)
}

// DeniedError returns the error for a token that is denied access to the named resource.
func DeniedError(auth Authorizer, r Resource, name string, a Access) error {
	subject, hint := "token", ""
	if s, ok := auth.(Subject); ok {
		subject = "token with AccessorID '" + s.Subject() + "'"
		if s.Subject() == "" {
			subject, hint = "anonymous token", ". The anonymous token is used implicitly when a request does not specify a token."
		}
	}
	if r == "" {
		return failure.Newf(failure.PermissionDenied, "%s: %s lacks permission to %s anything%s", failure.TextPermissionDenied, subject, a, hint)
	}
	on := ""
	if name != "" {
		on = fmt.Sprintf(" on %q", name)
	}
	return failure.Newf(failure.PermissionDenied, "%s: %s lacks permission '%s:%s'%s%s", failure.TextPermissionDenied, subject, r, a, on, hint)
}
