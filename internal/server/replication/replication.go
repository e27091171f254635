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

// Config contains the dependencies of a Replicator.
type Config struct {
	// Datacenter is this server's datacenter, and Primary the one that owns the shared state. They may be equal.
	Datacenter, Primary string
	Shared              []endpoint.Shared
	DB                  *store.DB
	Reader              endpoint.Reader
	// Do handles a request as if a client had sent it, locally or on another agent.
	Do func(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse
	// Guard rejects a primary datacenter that has become another cluster.
	Guard *lineageapi.Guard
	// Token returns the secret of the replication token.
	Token func() string
	// TokenForRemoteDC returns the secret that represents a local client's token in other datacenters.
	TokenForRemoteDC func(token string) string
	// Progress receives the replication status.
	Progress *Progress
	Logger   *slog.Logger
}

// Replicator shares state between datacenters. In the primary it serves the secondaries; elsewhere it replicates from
// the primary.
type Replicator struct {
	cfg Config
	api *client.Client
}

// New returns a Replicator.
func New(cfg Config) *Replicator {
	return &Replicator{cfg, client.New(cfg.Guard.PinningTransport(inprocess.Transport(cfg.Do)))}
}

// Paths of the internal routes.
const (
	sharedPath  = "/v1/internal/ctl/shared/"
	forwardPath = "/v1/internal/ctl/primary"
)

// Routes returns the routes for servers of other datacenters.
func (r *Replicator) Routes() []httpapi.Route {
	const named = sharedPath + "{name}"
	return []httpapi.Route{
		{Method: http.MethodGet, Pattern: named, Where: httpapi.Server, Handle: r.handleListRowHashes, Internal: true},
		{Method: http.MethodPut, Pattern: named, Where: httpapi.Server, Handle: r.handleFetchRows, Reads: true, Internal: true},
		{Method: http.MethodPut, Pattern: forwardPath, Where: httpapi.Leader, Handle: r.handleWriteFromSecondary, Internal: true, RawBody: true, MaxBody: maxForwardedBytes},
	}
}

// maxForwardedBytes is the maximum size of a forwarded request. Requests that change shared state have at most 1 MiB.
const maxForwardedBytes = 2 << 20

// LeaderTasks returns one replication task for each resource.
func (r *Replicator) LeaderTasks() (tasks []leader.Task) {
	if !r.isSecondaryDatacenter() {
		return nil
	}
	for _, s := range r.cfg.Shared {
		tasks = append(tasks, leader.Task{Name: "replication of " + s.Name, Run: func(ctx context.Context) error { return r.replicateSharedState(ctx, s) }})
	}
	return tasks
}

func (r *Replicator) isSecondaryDatacenter() bool { return r.cfg.Primary != r.cfg.Datacenter }

// requirePrimaryDatacenter fails unless this is the primary datacenter. Without it, two datacenters that each consider
// the other the primary would send a request back and forth.
func (r *Replicator) requirePrimaryDatacenter() error {
	if !r.isSecondaryDatacenter() {
		return nil
	}
	return failure.Newf(failure.Invalid, "datacenter %s is not the primary datacenter (its primary_datacenter is %s); set the "+
		"same primary_datacenter on all agents in all datacenters", r.cfg.Datacenter, r.cfg.Primary)
}

func hashRow(body []byte) []byte {
	sum := sha256.Sum256(body)
	return sum[:16]
}

// blockingQueryWait is how long a blocking query waits for changes. Shorter costs more reads of all hashes; longer
// confirms less often that a replica is still up to date.
const blockingQueryWait = time.Minute
