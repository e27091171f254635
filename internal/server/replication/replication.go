package replication

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/server/leader"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Config contains the dependencies of a Replication.
type Config struct {
	// Datacenter is that of this server, and Primary the one to which the shared state belongs. They may be equal.
	Datacenter, Primary string
	Shared              []endpoint.Shared
	DB                  *store.DB
	Reader              endpoint.Reader
	// Do answers a request like one of a client, here or at another agent.
	Do func(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse
	// Guard rejects a primary datacenter that has become another cluster.
	Guard *lineageapi.Guard
	// Token returns the secret of the token for copying.
	Token func() string
	// Abroad returns the secret with which a client of this datacenter is known in others.
	Abroad func(token string) string
	// Progress receives the state of the copies.
	Progress *Progress
	Logger   *slog.Logger
}

// Replication is a server's part in sharing state. In the primary datacenter it answers the others, elsewhere it copies.
type Replication struct {
	cfg Config
	api *client.Client
}

// New returns a Replication.
func New(cfg Config) *Replication {
	return &Replication{cfg, client.New(cfg.Guard.PinningTransport(inprocess.Transport(cfg.Do)))}
}

// Paths of the internal routes.
const (
	sharedPath = "/v1/internal/ctl/shared/"
	passPath   = "/v1/internal/ctl/primary"
)

// Routes returns the routes for servers of other datacenters.
func (r *Replication) Routes() []httpapi.Route {
	const named = sharedPath + "{name}"
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: named, Where: httpapi.Server, Handle: r.list, Internal: true},
		{Method: http.MethodPut, Pattern: named, Where: httpapi.Server, Handle: r.contents, Reads: true, Internal: true},
		{Method: http.MethodPut, Pattern: passPath, Where: httpapi.Leader, Handle: r.passed, Internal: true, RawBody: true, MaxBody: maxPassed},
	}
}

// maxPassed is the maximum size of a request that is passed on. Requests that change shared state have at most 1 MiB.
const maxPassed = 2 << 20

// Duties returns the work of the leader: one copy for each noun.
func (r *Replication) Duties() (duties []leader.Task) {
	if !r.secondary() {
		return nil
	}
	for _, s := range r.cfg.Shared {
		duties = append(duties, leader.Task{Name: "copy of " + s.Name, Run: func(ctx context.Context) error { return r.follow(ctx, s) }})
	}
	return duties
}

// Copies returns the state of the copies that this server makes.
func (r *Replication) Copies() map[string]endpoint.ReplicationStatus { return r.cfg.Progress.Copies() }

func (r *Replication) secondary() bool { return r.cfg.Primary != r.cfg.Datacenter }

// requirePrimary fails unless this is the primary datacenter. Without it, two datacenters that take each other for the
// primary one would send a request back and forth.
func (r *Replication) requirePrimary() error {
	if !r.secondary() {
		return nil
	}
	return failure.Newf(failure.Invalid, "datacenter %s is not the primary one: its primary_datacenter is %s; set the same on all agents of all datacenters", r.cfg.Datacenter, r.cfg.Primary)
}

// hash returns a value that identifies the content of a row.
func hash(body []byte) []byte {
	sum := sha256.Sum256(body)
	return sum[:16]
}

// patience is the time for which a blocking read waits for changes. Shorter costs more reads of all hashes; longer shows
// later that a copy is still complete.
const patience = time.Minute
