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

// WithClient returns a context for the handler of a request, which contains the address of the client while refusals are
// recorded.
func (r *Resolver) WithClient(ctx context.Context, remote string) context.Context {
	if r.Phase() != acl.Permissive {
		return ctx
	}
	host, _, err := net.SplitHostPort(remote)
	if err != nil {
		host = remote // a Unix socket
	}
	return context.WithValue(ctx, clientKey{}, host)
}

// lenient allows everything but access to ACLs, and records what the token may not do.
type lenient struct {
	authz.Authorizer
	trace   *authz.Trace
	refused *refusals
	from    string
}

// Strict implements authz.Lenient.
func (l *lenient) Strict() authz.Authorizer { return l.Authorizer }

// Subject implements authz.Subject.
func (l *lenient) Subject() string {
	if s, ok := l.Authorizer.(authz.Subject); ok {
		return s.Subject()
	}
	return ""
}

// Explain returns the decision of the rules.
func (l *lenient) Explain(r authz.Resource, name string, a authz.Access) rules.Decision {
	if e, ok := l.Authorizer.(rules.Explainer); ok {
		return e.Explain(r, name, a)
	}
	return rules.Decision{Allow: l.Authorizer.Allow(r, name, a)}
}

// Allow implements authz.Authorizer.
func (l *lenient) Allow(r authz.Resource, name string, a authz.Access) bool {
	return l.Authorizer.Allow(r, name, a) || l.forgive(r, name, a)
}

// AllowPrefix implements authz.Authorizer.
func (l *lenient) AllowPrefix(r authz.Resource, prefix string, a authz.Access) bool {
	return l.Authorizer.AllowPrefix(r, prefix, a) || l.forgive(r, prefix+"…", a)
}

func (l *lenient) forgive(r authz.Resource, name string, a authz.Access) bool {
	if r == authz.ACL {
		return false // tokens must stay secret
	}
	l.refused.add(l.Subject(), l.from, r, name, a)
	return l.trace.RecordDecision(true)
}

// Refused is what requests of a client need, and its token does not permit.
type Refused struct {
	// Accessor is that of the token, or "" for requests without one. Client is its address.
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
	// maxRefused is the number of different refusals that are recorded, and maxNames the number of names of each.
	maxRefused = 1000
	maxNames   = 5
)

type refusals struct {
	mu   sync.Mutex
	list []*Refused
}

func (r *refusals) add(accessor, client string, resource authz.Resource, name string, access authz.Access) {
	r.mu.Lock()
	defer r.mu.Unlock()
	i := slices.IndexFunc(r.list, func(f *Refused) bool {
		return f.Accessor == accessor && f.Client == client && f.Resource == resource && f.Access == access
	})
	if i < 0 {
		if len(r.list) >= maxRefused {
			return
		}
		i = len(r.list)
		r.list = append(r.list, &Refused{Accessor: accessor, Client: client, Resource: resource, Access: access})
	}
	f := r.list[i]
	f.Requests++
	f.Last = time.Now()
	if name != "" && len(f.Names) < maxNames && !slices.Contains(f.Names, name) {
		f.Names = append(f.Names, name)
	}
}

// clear removes the refusals of a client, or all if client is "".
func (r *refusals) clear(client string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.list = slices.DeleteFunc(r.list, func(f *Refused) bool { return client == "" || f.Client == client })
}

// all returns copies, sorted by client.
func (r *refusals) all() []Refused {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := make([]Refused, len(r.list))
	for i, f := range r.list {
		list[i] = *f
		list[i].Names = slices.Sorted(slices.Values(f.Names))
	}
	slices.SortStableFunc(list, func(a, b Refused) int {
		return cmp.Or(cmp.Compare(a.Client, b.Client), cmp.Compare(a.Accessor, b.Accessor))
	})
	return list
}

// Refused returns what requests lacked in the permissive phase, by client.
func (r *Resolver) Refused() []Refused { return r.refused.all() }

// Routes returns the route that reports what this agent would refuse.
func (r *Resolver) Routes() []httpapi.Route {
	return []httpapi.Route{{Method: http.MethodGet, Pattern: "/v1/ctl/acl/refused", Where: httpapi.Local, Handle: func(ctx context.Context, req *httpapi.Request) (*httpapi.Response, error) {
		if err := authz.Require(ctx, r.Strict(), req.Options.Token, authz.Agent, r.cfg.Node, authz.Read); err != nil {
			return nil, err
		}
		return &httpapi.Response{Body: r.Refused()}, nil
	}}}
}
