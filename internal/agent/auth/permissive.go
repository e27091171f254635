package auth

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
)

type clientKey struct{}

// WithClientAddress returns a context for a request's handler. While denials are recorded, it contains the client's
// address.
func (r *Resolver) WithClientAddress(ctx context.Context, remoteAddr string) context.Context {
	if r.Phase() != acl.Permissive {
		return ctx
	}
	host, _, err := net.SplitHostPort(remoteAddr)
	if err != nil {
		host = remoteAddr // a Unix socket
	}
	return context.WithValue(ctx, clientKey{}, host)
}

// permissiveAuthorizer allows everything but access to ACLs, and records what the token's rules would deny.
type permissiveAuthorizer struct {
	authz.Authorizer
	trace      *authz.Trace
	denials    *denialLog
	clientAddr string
}

// Strict implements authz.Lenient.
func (l *permissiveAuthorizer) Strict() authz.Authorizer { return l.Authorizer }

// Subject implements authz.Subject.
func (l *permissiveAuthorizer) Subject() string {
	if s, ok := l.Authorizer.(authz.Subject); ok {
		return s.Subject()
	}
	return ""
}

// Explain returns the decision of the rules.
func (l *permissiveAuthorizer) Explain(r authz.Resource, name string, a authz.Access) rules.Decision {
	if e, ok := l.Authorizer.(rules.Explainer); ok {
		return e.Explain(r, name, a)
	}
	return rules.Decision{Allow: l.Authorizer.Allow(r, name, a)}
}

// Allow implements authz.Authorizer.
func (l *permissiveAuthorizer) Allow(r authz.Resource, name string, a authz.Access) bool {
	return l.Authorizer.Allow(r, name, a) || l.recordDenialAndAllow(r, name, a)
}

// AllowPrefix implements authz.Authorizer.
func (l *permissiveAuthorizer) AllowPrefix(r authz.Resource, prefix string, a authz.Access) bool {
	return l.Authorizer.AllowPrefix(r, prefix, a) || l.recordDenialAndAllow(r, prefix+"…", a)
}

func (l *permissiveAuthorizer) recordDenialAndAllow(r authz.Resource, name string, a authz.Access) bool {
	if r == authz.ACL {
		return false // tokens must stay secret
	}
	l.denials.record(l.Subject(), l.clientAddr, r, name, a)
	return l.trace.RecordDecision(true)
}

// Denial is a permission that a client's requests need and its token lacks.
type Denial struct {
	// Accessor is the token's accessor ID, or "" for requests without a token. Client is the client's address.
	Accessor, Client string
	Resource         authz.Resource
	Access           authz.Access
	// Names are some of the names that were requested.
	Names []string
	// Requests is the number of decisions, and Last the time of the last one.
	Requests int
	Last     time.Time
}

const (
	// maxDenials is the number of distinct denials that are recorded, and maxNames the number of names in each.
	maxDenials = 1000
	maxNames   = 5
)

type denialLog struct {
	mu   sync.Mutex
	list []*Denial
}

func (r *denialLog) record(accessor, client string, resource authz.Resource, name string, access authz.Access) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.list, func(f *Denial) bool {
		return f.Accessor == accessor && f.Client == client && f.Resource == resource && f.Access == access
	})
	if i < 0 {
		if len(r.list) >= maxDenials {
			return
		}
		i = len(r.list)
		r.list = append(r.list, &Denial{Accessor: accessor, Client: client, Resource: resource, Access: access})
	}
	f := r.list[i]
	f.Requests++
	f.Last = time.Now()
	if name != "" && len(f.Names) < maxNames && !slices.Contains(f.Names, name) {
		f.Names = append(f.Names, name)
	}
}

// clearForClient removes a client's denials, or all if clientAddr is "".
func (r *denialLog) clearForClient(clientAddr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = slices.DeleteFunc(r.list, func(f *Denial) bool { return clientAddr == "" || f.Client == clientAddr })
}

// sortedDenials returns copies of the denials, sorted by client.
func (r *denialLog) sortedDenials() []Denial {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := make([]Denial, len(r.list))
	for i, f := range r.list {
		list[i] = *f
		list[i].Names = slices.Sorted(slices.Values(f.Names))
	}
	slices.SortStableFunc(list, func(a, b Denial) int {
		return cmp.Or(cmp.Compare(a.Client, b.Client), cmp.Compare(a.Accessor, b.Accessor))
	})
	return list
}

// Denials returns the permissions that requests lacked in the permissive phase, sorted by client.
func (r *Resolver) Denials() []Denial { return r.denials.sortedDenials() }

// Routes returns the route that reports what this agent would deny.
func (r *Resolver) Routes() []httpapi.Route {
	return []httpapi.Route{{Method: http.MethodGet, Pattern: "/v1/ctl/acl/refused", Where: httpapi.Local, Handle: func(ctx context.Context, req *httpapi.Request) (*httpapi.Response, error) {
		if err := authz.Require(ctx, r.Strict(), req.Options.Token, authz.Agent, r.cfg.Node, authz.Read); err != nil {
			return nil, err
		}
		return &httpapi.Response{Body: r.Denials()}, nil
	}}}
}
