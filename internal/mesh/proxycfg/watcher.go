package proxycfg

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Config describes a Watcher. API and ID are required.
type Config struct {
	// API sends requests to the agent at which the proxy is registered.
	API   *client.Client
	Token string
	// GatewayToken, if not nil, returns the token that registered a terminating gateway, or "". The certificates and
	// intentions of the gateway's linked services are read with that token where it permits, and otherwise with Token.
	// Token still needs service:write on the gateway.
	GatewayToken func(id, service string) string
	// ID is the proxy's service ID.
	ID string
	// Node, if set, is the catalog node on which the proxy is registered, instead of at the agent.
	Node string
	// Registration is used for a proxy that is not registered at the agent. It must not be modified.
	Registration *Registration
	// UpstreamDatacenter, if set, is the datacenter of upstreams that specify neither a datacenter nor a peer.
	UpstreamDatacenter string
	// L4Only omits all L7 configuration, for a proxy that does not parse HTTP: chains have no routers or splitters.
	L4Only bool
	// Cache provides instances, and shares all other objects among Watchers with the same API and token. It is nil
	// outside an agent, where the Watcher reads everything from API.
	Cache Cache
	// ResolveToken, if not nil, returns the token that API currently sends in place of a given one. Cache needs it.
	ResolveToken func(string) string
	Logger       *slog.Logger
}

// State is the newest result of a Watcher.
type State struct {
	// Snapshot is nil until everything has been read once. It becomes nil again when the proxy must stop accepting
	// connections: its certificate has expired, it has been deregistered for DeregistrationGrace, or it has been
	// replaced by the proxy of a service for which the token lacks permission.
	Snapshot *Snapshot
	// Err is why there is no newer Snapshot, or nil. It keeps the agent's failure kind: NotFound for an unregistered
	// proxy, PermissionDenied for a token that lacks permission.
	//
	// Errors of a single upstream are in Upstream.Err.
	Err error
}

// DeregistrationGrace is how long a proxy's Snapshot outlives its deregistration. A proxy that is re-registered in that
// time keeps its connections.
const DeregistrationGrace = 10 * time.Second

// firstSnapshotWait is how long the first Snapshot waits at most for chains and instances.
const firstSnapshotWait = time.Second

// Watcher keeps the snapshot of one proxy up to date.
//
// While the agent, the servers or another datacenter are unreachable, the last values read remain in effect, a
// certificate until it expires. The same applies if the token loses its permissions.
type Watcher struct {
	// State contains the newest state.
	State watchable.Value[State]

	c Config
	// changed receives a value after each change of a used object.
	changed chan struct{}

	mu sync.Mutex
	// requested holds the arguments of RequestService in first-call order, and isRequested the same as a set.
	requested   []string
	isRequested map[string]bool
	// changes lists the objects that have changed since the last update; nil stands for any other change.
	changes []*object

	// The other fields are only used by Run.

	// staticRegistration holds Config.Registration.
	staticRegistration *registrationResponse
	objects            map[objectKey]*object
	// unshared holds the goroutines that watch objects if there is no Cache.
	unshared sync.WaitGroup
	// round counts the updates, and pending the objects of the current one that have no value and no error.
	round   uint64
	pending int
	// upstreams contains the upstreams of the current update, and last those of the previous one.
	upstreams, last map[upstreamID]*builtUpstream
	base            upstreamInputs
	// building is the upstream that is being created, or nil.
	building *builtUpstream
	// order lists the snapshot's upstreams in order, and dependents maps each object to the indexes of the upstreams
	// that depend on it. Both are nil while unknown.
	order      []*builtUpstream
	dependents map[*object][]int
	// completeSince is when everything essential became known, and missingSince when the proxy was found unregistered.
	completeSince, missingSince time.Time
}

// object is an API object that a Watcher watches.
type object struct {
	latest atomic.Pointer[result] // nil until the first read has finished
	stop   func()
	round  uint64 // of the last update that has read it
}

// New returns a Watcher without a snapshot.
func New(c Config) *Watcher {
	if c.ResolveToken == nil {
		c.ResolveToken = func(token string) string { return token }
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return &Watcher{c: c, changed: make(chan struct{}, 1), isRequested: map[string]bool{}, objects: map[objectKey]*object{}}
}

// Run watches the configuration until ctx is done. It keeps running after errors, which it reports in State.
func (w *Watcher) Run(ctx context.Context) error {
	defer func() {
		for _, o := range w.objects {
			o.stop()
		}
		clear(w.objects)
		w.unshared.Wait()
	}()
	due := time.NewTimer(0)
	defer due.Stop()
	for {
		var changes []*object
		select {
		case <-w.changed:
			w.mu.Lock()
			changes, w.changes = w.changes, nil
			w.mu.Unlock()
			if len(changes) == 0 {
				continue // the previous update has already processed them
			}
		case <-due.C:
		case <-ctx.Done():
			return nil
		}
		if w.tryRebuildChangedUpstreams(ctx, changes) {
			continue
		}
		if next := w.recomputeAndPublish(ctx); next > 0 {
			due.Reset(next)
		}
	}
}

// RequestService adds an upstream for a service to the snapshots of a transparent proxy or a proxyless service. For a
// mesh gateway, the argument is a server name in Gateway.EndpointsBySNI, whose instances it adds. The request lasts
// until Run returns. A proxy calls it on the first connection to a virtual address, so that it watches only the
// services its application uses, not all that it is allowed to reach. It does not block, and may be called at any time
// and repeatedly.
func (w *Watcher) RequestService(service string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isRequested[service] {
		w.isRequested[service] = true
		w.requested, w.changes = append(w.requested, service), append(w.changes, nil)
		w.wake()
	}
}

// wake makes Run update the state.
func (w *Watcher) wake() {
	select {
	case w.changed <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// recomputeAndPublish publishes the state computed from the objects, and watches exactly the objects it needs. It
// returns the time until the state changes even if no object does, or 0.
func (w *Watcher) recomputeAndPublish(ctx context.Context) time.Duration {
	w.round, w.pending = w.round+1, 0
	old := w.State.Get()
	next, due := w.computeState(ctx, old.Snapshot)
	for k, o := range w.objects {
		if o.round < w.round {
			o.stop()
			delete(w.objects, k)
		}
	}
	if next.Snapshot != old.Snapshot || !sameError(next.Err, old.Err) {
		w.logErrorTransition(old, next)
		w.State.Set(next)
	}
	w.dropStaleUpstreamOrder(next.Snapshot)
	return due
}

// logErrorTransition logs when updates start and stop failing. While the agent is unreachable, each read fails with a
// different message, and the first is enough; a rejection needs operator action.
func (w *Watcher) logErrorTransition(old, next State) {
	switch log := w.c.Logger.With("proxy", w.c.ID); {
	case next.Err != nil && (old.Err == nil || next.Snapshot == nil && old.Snapshot != nil || isPermanentAPIError(next.Err) && !sameError(next.Err, old.Err)):
		log.Warn("failed to update proxy configuration, will retry", logging.KeyError, next.Err, "usable", next.Snapshot != nil)
	case next.Err == nil && old.Err != nil:
		log.Info("proxy configuration updates resumed")
	}
}

// watchAndGetLatest returns an object's latest value and the last read error, starting a watch if necessary. The value
// is nil while it is unknown.
func watchAndGetLatest[T any](ctx context.Context, w *Watcher, k objectKey) (value *T, err error) {
	k.api, k.token = w.c.API, cmp.Or(k.token, w.c.Token)
	o := w.objects[k]
	if o == nil {
		o = w.startWatch(ctx, k)
		w.objects[k] = o
	}
	o.round = w.round
	r := o.latest.Load()
	if w.building != nil {
		w.building.deps = append(w.building.deps, dependency{o, r})
	}
	if r == nil {
		w.pending++
		return nil, nil
	}
	value, _ = r.value.(*T)
	return value, r.err
}

// computeState returns the state computed from the objects, and the time until it changes by itself, or 0.
func (w *Watcher) computeState(ctx context.Context, old *Snapshot) (State, time.Duration) {
	now := time.Now()
	r, err := w.currentRegistration(ctx)
	if err != nil {
		err = fmt.Errorf("read service registration %s: %w", w.c.ID, err)
	}
	due := w.trackDeregistrationGrace(now, failure.Is(err, failure.NotFound))
	if r == nil || due < 0 {
		return State{Err: err}, max(due, 0)
	}
	s, problem := w.buildSnapshot(ctx, r, old)
	if err == nil {
		err = problem
	}
	if s == nil {
		return State{Err: err}, due
	}
	valid := s.Leaf.Certificate.Leaf.NotAfter.Sub(now)
	if valid <= 0 {
		if err == nil {
			err = failure.New(failure.Unavailable, "the leaf certificate has expired")
		}
		return State{Err: err}, due
	}
	if due == 0 || valid < due {
		due = valid
	}
	if w.completeSince.IsZero() {
		w.completeSince = now
	}
	if rest := w.completeSince.Add(firstSnapshotWait).Sub(now); old == nil && w.pending > 0 && rest > 0 {
		return State{Err: err}, min(due, rest)
	}
	return State{Snapshot: s, Err: err}, due
}

// trackDeregistrationGrace returns how much longer an unregistered proxy keeps its snapshot, or a negative value once
// the grace period is over. It returns 0 for a registered proxy.
func (w *Watcher) trackDeregistrationGrace(now time.Time, deregistered bool) time.Duration {
	if !deregistered {
		w.missingSince = time.Time{}
		return 0
	}
	if w.missingSince.IsZero() {
		w.missingSince = now
	}
	if rest := w.missingSince.Add(DeregistrationGrace).Sub(now); rest > 0 {
		return rest
	}
	w.completeSince = time.Time{}
	return -1
}

// buildSnapshot returns a snapshot for a registration, and the first read error. It returns old if nothing has changed
// or something essential has not been read yet, and nil if the proxy now represents a service that the token cannot.
func (w *Watcher) buildSnapshot(ctx context.Context, r *registrationResponse, old *Snapshot) (s *Snapshot, problem error) {
	check := func(what string, err error) {
		if err == nil || problem != nil {
			return
		}
		if problem = fmt.Errorf("read %s: %w", what, err); failure.Is(err, failure.NotFound) {
			problem = failure.Wrap(failure.Unsupported, problem) // an older version has no such route
		}
	}
	s = &Snapshot{Registration: &r.Registration, Datacenter: r.Datacenter}
	service := r.MeshService()
	var err error
	s.Roots, err = watchAndGetLatest[Roots](ctx, w, objectKey{kind: kindRoots})
	check("the root certificates", err)
	s.Leaf, err = watchAndGetLatest[Leaf](ctx, w, objectKey{kind: kindLeaf, name: service})
	check("the leaf certificate for "+service, err)
	mesh, err := watchAndGetLatest[optionalEntry](ctx, w, objectKey{kind: kindConfigEntry, name: entry.KindMesh + "/" + entry.MeshName})
	check("the mesh config entry", err)
	complete := s.Roots != nil && s.Leaf != nil && mesh != nil
	if mesh != nil {
		s.Mesh, _ = mesh.entry.(*entry.Mesh)
	}
	if a, _ := watchAndGetLatest[agentSelfResponse](ctx, w, objectKey{kind: kindAgent}); a != nil {
		s.Node, s.AgentAddress = a.Config.NodeName, a.Member.Addr
	}
	s.Peers, _ = watchAndGetLatest[Peers](ctx, w, objectKey{kind: kindPeers, name: service}) // without them, only services of this cluster can be reached
	represents := r.Kind == api.KindConnectProxy || r.Kind == ""
	if represents {
		s.Rules, err = watchAndGetLatest[intention.Rules](ctx, w, objectKey{kind: kindIntentions, name: service})
		check("the intentions for "+service, err)
		complete = complete && s.Rules != nil
	}
	if r.Kind == api.KindConnectProxy && r.Proxy.Mode == api.ProxyModeTransparent {
		s.Virtual, err = watchAndGetLatest[VirtualAddresses](ctx, w, objectKey{kind: kindVirtualAddresses, name: service})
		check("the allowed upstreams of "+service, err)
		complete = complete && s.Virtual != nil
	}
	w.last, w.upstreams = w.upstreams, map[upstreamID]*builtUpstream{}
	switch err := rejectRequiredExtensions(r.Kind, r.Proxy.EnvoyExtensions); {
	case err != nil && represents:
		problem, s.Rules = cmp.Or(problem, err), denyAll
	case err != nil:
		problem, s.Gateway = cmp.Or(problem, err), closedGateway
	default:
		w.addUpstreams(ctx, s)
		if !represents {
			check("the configuration for gateway "+service, w.addGateway(ctx, s, old))
		}
	}
	if !complete && old != nil && old.Registration.MeshService() != service && failure.Is(problem, failure.PermissionDenied) {
		return nil, problem // the intentions in old are no longer watched
	}
	if !complete || old != nil && s.equal(old) {
		s = old
	}
	return s, problem
}

// equal reports whether two snapshots have identical fields.
func (s *Snapshot) equal(o *Snapshot) bool {
	return s.EqualExceptUpstreams(o) && slices.Equal(s.Upstreams, o.Upstreams)
}

// EqualExceptUpstreams reports whether two snapshots have identical fields, ignoring Upstreams.
func (s *Snapshot) EqualExceptUpstreams(o *Snapshot) bool {
	return s.Registration == o.Registration && s.Node == o.Node && s.AgentAddress == o.AgentAddress && s.Datacenter == o.Datacenter && s.Roots == o.Roots &&
		s.Leaf == o.Leaf && s.Rules == o.Rules && s.Mesh == o.Mesh && s.Virtual == o.Virtual && s.Peers == o.Peers && s.Gateway == o.Gateway
}
