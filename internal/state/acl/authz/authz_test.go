package authz_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// grants is a token that has exactly the listed permissions, as "resource:access:name". A prefix ends with "*".
type grants []string

func (g grants) Allow(r authz.Resource, name string, a authz.Access) bool {
	return slices.Contains(g, string(r)+":"+string(a)+":"+name)
}

func (g grants) AllowPrefix(r authz.Resource, prefix string, a authz.Access) bool {
	return g.Allow(r, prefix+"*", a)
}

var errUnknownToken = errors.New("unknown token")

func (g grants) Resolve(_ context.Context, token string) (authz.Authorizer, error) {
	if token != "secret" {
		return g, errUnknownToken
	}
	return g, nil
}

type searchable struct{ grants }

func (s searchable) AllowBelow(r authz.Resource, prefix string, a authz.Access) bool {
	return s.AllowPrefix(r, prefix, a)
}

type identified struct {
	grants
	accessor string
}

func (i identified) Subject() string { return i.accessor }

func TestRequireNeedsTheExactPermission(t *testing.T) {
	t.Parallel()
	g := grants{"key:read:a", "key:write:b/*"}
	for _, c := range []struct {
		rule    string
		require func(context.Context, authz.Resolver, string, authz.Resource, string, authz.Access) error
		name    string
		access  authz.Access
		allowed bool
	}{
		{"a granted name", authz.Require, "a", authz.Read, true},
		{"another name", authz.Require, "c", authz.Read, false},
		{"another access", authz.Require, "a", authz.Write, false},
		{"a granted prefix", authz.RequirePrefix, "b/", authz.Write, true},
		{"a name does not grant the names below it", authz.RequirePrefix, "a", authz.Read, false},
	} {
		err := c.require(t.Context(), g, "secret", authz.Key, c.name, c.access)
		if (err == nil) != c.allowed || err != nil && !failure.Is(err, failure.PermissionDenied) {
			t.Errorf("%s: %s on %q: got %v, want allowed = %t", c.rule, c.access, c.name, err, c.allowed)
		}
		if err := c.require(t.Context(), g, "other", authz.Key, c.name, c.access); !errors.Is(err, errUnknownToken) {
			t.Errorf("%s, with an unknown token: got %v, want %v", c.rule, err, errUnknownToken)
		}
	}
}

func TestDenialTexts(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rule string
		err  error
		want string
	}{
		{
			"names are quoted", authz.DeniedError(grants{}, authz.Key, "a\n\x1b", authz.Read),
			`token lacks permission 'key:read' on "a\n\x1b"`,
		},
		{
			"the accessor is named", authz.DeniedError(identified{accessor: "id"}, authz.ACL, "", authz.Write),
			"token with AccessorID 'id' lacks permission 'acl:write'",
		},
		{
			"the anonymous token is explained", authz.DeniedError(identified{}, "", "", authz.Read),
			"anonymous token lacks permission to read anything. " +
				"The anonymous token is used implicitly when a request does not specify a token.",
		},
		{
			"an unreadable name is not revealed", authz.DeniedErrorRedacted(grants{}, authz.Node, "n", authz.Write),
			"token lacks permission 'node:write'",
		},
		{
			"a readable name is shown", authz.DeniedErrorRedacted(grants{"node:read:n"}, authz.Node, "n", authz.Write),
			`token lacks permission 'node:write' on "n"`,
		},
	} {
		want := "Permission denied: " + c.want
		if !failure.Is(c.err, failure.PermissionDenied) || c.err.Error() != want {
			t.Errorf("%s: got %v, want the denial %q", c.rule, c.err, want)
		}
	}
}

func TestShortcutsNeverHideReadableObjects(t *testing.T) {
	t.Parallel()
	nodes := searchable{grants{"node:read:*"}}
	for _, c := range []struct {
		rule      string
		got, want bool
	}{
		{"unknown rules may allow something", authz.AllowAnyBelow(grants{}, authz.Key, "", authz.Read), true},
		{"known rules decide", authz.AllowAnyBelow(nodes, authz.Key, "", authz.Read), false},
		{"unknown rules do not empty a list", authz.CanReadNone(grants{}, authz.Node), false},
		{"one readable resource is enough", authz.CanReadNone(nodes, authz.Service, authz.Node), false},
		{"no readable resource empties a list", authz.CanReadNone(nodes, authz.Service, authz.Key), true},
		{"the source reads an intention", authz.CanReadIntention(grants{"intention:read:a"}, "a", "b"), true},
		{"so does the destination", authz.CanReadIntention(grants{"intention:read:b"}, "a", "b"), true},
		{"a third service does not", authz.CanReadIntention(grants{"intention:read:c"}, "a", "b"), false},
	} {
		if c.got != c.want {
			t.Errorf("%s: got %t, want %t", c.rule, c.got, c.want)
		}
	}
}

func TestTraceFailsClosed(t *testing.T) {
	t.Parallel()
	decide := func(decisions ...bool) func(context.Context) {
		return func(ctx context.Context) {
			authz.TraceFromContext(ctx).RecordResolve()
			for _, allowed := range decisions {
				authz.TraceFromContext(ctx).RecordDecision(allowed)
			}
		}
	}
	resolveOpen := func(ctx context.Context) { _, _ = authz.Open{}.Resolve(ctx, "") }
	for _, c := range []struct {
		rule           string
		handle         func(context.Context)
		respond, write bool
	}{
		{"a handler that forgets gets nothing", func(context.Context) {}, false, false},
		{"a denial allows no write", decide(false), true, false},
		{"a later denial does not revoke a grant", decide(true, false), true, true},
		{"delegation allows no local write", authz.Delegate, true, false},
		{"without ACLs everything is allowed", resolveOpen, true, true},
		{
			"internal work does not count",
			func(ctx context.Context) { resolveOpen(authz.WithTrace(ctx, nil)) }, false, false,
		},
	} {
		trace := new(authz.Trace)
		c.handle(authz.WithTrace(t.Context(), trace))
		respond, write := trace.RequireResolve() == nil, trace.RequireGrant() == nil
		if respond != c.respond || write != c.write {
			t.Errorf("%s: respond, write = %t, %t; want %t, %t", c.rule, respond, write, c.respond, c.write)
		}
	}
}
