// Package endpoint defines the common interface of the HTTP edges of all nouns: their dependencies, and
// what they provide to an agent.
//
// The edge of a noun, such as kvapi, has a function New, which takes Deps and its own Config and
// returns a complete Edge; no field is set later. Agents list the nouns in one place, one line
// each, and need no other knowledge of them.
package endpoint

import (
	"context"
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

// RequireGrant returns an Applier that rejects the write of a request to which no permission was granted. See authz.Trace.
func RequireGrant(next Applier) Applier { return grantedApplier{next} }

type grantedApplier struct{ next Applier }

// Apply implements Applier.
func (g grantedApplier) Apply(ctx context.Context, typ uint8, body codec.Message) (any, error) {
	if err := authz.TraceOf(ctx).RequireGrant(); err != nil {
		return nil, err
	}
	return g.next.Apply(ctx, typ, body)
}

// Deps contains the dependencies of every edge. All of them may be used concurrently.
//
// A client agent has no state: DB, Reader and Applier are nil. It uses the routes only to
// determine where a request must be handled, and performs no duties.
type Deps struct {
	// Datacenter is that of the agent.
	Datacenter string
	// Primary is the datacenter to which the shared state belongs.
	Primary string
	Authz   authz.Resolver
	Logger  *slog.Logger

	// DB is the current state of this server. Requests read it through Reader.
	DB      *store.DB
	Reader  Reader
	Applier Applier
}

// Secondary reports whether the shared state belongs to another datacenter.
func (d *Deps) Secondary() bool { return d.Primary != "" && d.Primary != d.Datacenter }

// Edge is what a noun provides to an agent.
type Edge struct {
	// Module contains the noun's tables and commands. The zero value has none. It does not depend
	// on Deps.
	Module store.Module
	Routes []httpapi.Route
	// Duties are performed by the leader.
	Duties []leader.Duty
	// Parts run on every server, whether it leads or not.
	Parts  []lifecycle.Component
	Topics Topics
	Shared Shared
}

// Topics are the noun's topics of the change stream. The zero value has none.
type Topics struct {
	// Names lists the valid names, for messages: "services", "service:NAME".
	Names []string
	// Of returns the topic for a name such as "service:web", or false if the name belongs to
	// another noun. It fails as BadRequest if the name belongs to this noun but is invalid.
	Of func(name string) (stream.Topic, bool, error)
}

// Guard is the type of Guard in a [stream.Row]: it determines who may see the row.
type Guard interface {
	Visible(auth authz.Authorizer) bool
}
