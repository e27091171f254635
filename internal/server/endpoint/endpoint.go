// Package endpoint defines the common interface of the HTTP endpoints of all resources: their dependencies, and what
// they provide to an agent.
//
// A resource's endpoint package, such as kvapi, has a function New, which takes Deps and its own Config and returns a
// complete Endpoint; no field is set later. Agents list the resources in one place, one line each, and need no other
// knowledge of them.
package endpoint

import (
	"bytes"
	"context"
	"encoding/json"
	"log/slog"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
)

// Reader performs reads of the state. By default the state includes every
// write that was acknowledged anywhere before the call. See [query.Engine.Read].
type Reader interface {
	Read(ctx context.Context, o query.Options, read query.ReadFunc) (query.Meta, error)
}

// Applier performs writes. Apply proposes a command to the log and returns its result after it has
// been applied on this server. It fails with failure.NoLeader if this server is not the leader, in
// which case the command was not applied, and with failure.OutcomeUnknown if it is unknown whether
// it was.
type Applier interface {
	Apply(ctx context.Context, typ uint8, body codec.Message) (any, error)
}

// RequireGrant returns an Applier that rejects writes of requests that were granted no permission. See authz.Trace.
func RequireGrant(next Applier) Applier { return grantCheckingApplier{next} }

type grantCheckingApplier struct{ next Applier }

// Apply implements Applier.
func (g grantCheckingApplier) Apply(ctx context.Context, typ uint8, body codec.Message) (any, error) {
	if err := authz.TraceFromContext(ctx).RequireGrant(); err != nil {
		return nil, err
	}
	return g.next.Apply(ctx, typ, body)
}

// Deps contains the dependencies of every endpoint. All of them are safe for concurrent use.
//
// A client agent has no state: DB, Reader and Applier are nil. It uses the routes only to determine where a request
// must be handled, and runs no leader tasks.
type Deps struct {
	// Datacenter is the local agent's datacenter.
	Datacenter string
	// Primary is the datacenter that owns the shared state.
	Primary string
	Authz   authz.Resolver
	Logger  *slog.Logger

	// DB is the current state of this server. Requests read it through Reader.
	DB      *store.DB
	Reader  Reader
	Applier Applier
}

// IsSecondary reports whether another datacenter owns the shared state.
func (d *Deps) IsSecondary() bool { return d.Primary != "" && d.Primary != d.Datacenter }

// Endpoint is what a resource provides to an agent.
type Endpoint struct {
	Routes []httpapi.Route
	// Tasks run on the leader.
	Tasks []leader.Task
	// Components run on every server, leader or not.
	Components []lifecycle.Component
	Topics     Topics
	Shared     Shared
}

// Topics are a resource's change stream topics. The zero value has none.
type Topics struct {
	// Names lists the valid names, for messages: "services", "service:NAME".
	Names []string
	// Parse returns the topic for a name such as "service:web", or false if the name belongs to another resource. It
	// fails with BadRequest if the name belongs to this resource but is invalid.
	Parse func(name string) (stream.Topic, bool, error)
	// OpenList authorizes an agent's subscription, and returns the list and a filter for its items' guards. It fails
	// with Unsupported for an unknown kind. Only the catalog has lists.
	OpenList func(context.Context, ListQuery) (list stream.List, canSee func(guard any) bool, err error)
}

// ListQuery selects a [stream.List] for a token.
type ListQuery struct {
	// Kind and Name select the list, for example "health/service" and "web".
	Kind, Name string
	// Peer, if set, selects what that peer exports.
	Peer string
	// TranslateOutside is the value of [httpapi.TranslateOutsideParam].
	TranslateOutside string
	Token            string
}

// Guard is the type of Guard in a [stream.Row]: it determines who may see the row.
type Guard interface {
	Visible(auth authz.Authorizer) bool
}

// DatacenterFromBody returns the datacenter in the body of a write, or "" if there is none or the body is invalid,
// which the handler reports.
func DatacenterFromBody(r *httpapi.Request) string {
	var body struct{ Datacenter string }
	_ = json.NewDecoder(bytes.NewReader(r.Body)).Decode(&body) // like the handler, ignore what follows the object
	return body.Datacenter
}
