package proxycfg

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Config describes a Watcher. API and ID are required.
type Config struct {
	// API sends requests to the agent at which the proxy is registered.
	API   *client.Client
	Token string
	// ID is that of the proxy's registration.
	ID string
	// Registration is used for a proxy that is not registered at the agent. It must not be modified.
	Registration *Registration
	// Connections leaves out everything that decides about single requests, for a proxy that does not read HTTP: chains
	// have no routers and splitters.
	Connections bool
	// Cache shares queries with other Watchers that have the same API and token. If it is nil, the Watcher shares none.
	Cache  *Cache
	Logger *slog.Logger
}

// State is the newest result of a Watcher.
type State struct {
	// Snapshot is nil until everything has been read once. It becomes nil again when the proxy must no longer accept
	// connections: its certificate has expired, or it has not been registered for Grace.
	Snapshot *Snapshot
	// Err is the reason why there is no newer Snapshot, or nil. Its failure kind is that of the agent: NotFound for a proxy
	// that is not registered, PermissionDenied for a token without the right.
	//
	// Problems of a single upstream are in Upstream.Err.
	Err error
}

// Grace is how long the Snapshot of a proxy remains after its deregistration. A proxy that is registered again in the
// meantime keeps its connections.
const Grace = 10 * time.Second

// settle is the longest time that the first Snapshot waits for chains and instances.
const settle = time.Second

// Watcher keeps the snapshot of one proxy up to date.
//
// While the agent, the servers or another datacenter cannot be reached, everything that was read last remains in force; a
// certificate until it expires. The same applies if the token loses its rights.
type Watcher struct {
	// State contains the newest state.
	State watchable.Value[State]

	c Config
	// changed receives a value after each change of a used object.
	changed chan struct{}

	mu sync.Mutex
	// needed contains the arguments of Need, in the order of the first calls, and isNeeded the same as a set.
	needed   []string
	isNeeded map[string]bool
	// changes contains the objects that have changed since the last update, and nil for everything else.
	changes []*follower

	// The other fields are only used by Run.

	// fixed contains Config.Registration.
	fixed   *registered
	objects map[key]*object
	// round counts the updates, and pending the objects of the current one that have no value and no error.
	round   uint64
	pending int
	// upstreams contains the upstreams of the current update, and last those of the previous one.
	upstreams, last map[identity]*built
	base            base
	// building is the upstream that is being created, or nil.
	building *built
	// order contains the upstreams of the snapshot in its order, and users their places by the objects that determine them. Both
	// are nil while they are not known.
	order []*built
	users map[*follower][]int
	// complete and missing are the times since when everything essential is known, and since when the proxy is not registered.
	complete, missing time.Time
}

// object is an object that a Watcher follows.
type object struct {
	*follower
	round uint64 // of the last update that has read it
}

// New returns a Watcher without a snapshot.
func New(c Config) *Watcher {
	if c.Cache == nil {
		c.Cache = &Cache{}
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	return &Watcher{c: c, changed: make(chan struct{}, 1), isNeeded: map[string]bool{}, objects: map[key]*object{}}
}

// Run follows the configuration until ctx ends. It continues after all errors, which State contains.
func (w *Watcher) Run(ctx context.Context) error {
	defer func() {
		w.c.Cache.drop(w, w.objects)
		clear(w.objects)
	}()
	due := time.NewTimer(0)
	defer due.Stop()
	for {
		var changes []*follower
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
		if w.patch(ctx, changes) {
			continue
		}
		if next := w.update(ctx); next > 0 {
			due.Reset(next)
		}
	}
}

// Need adds an upstream for a service to the snapshots of a transparent proxy, or of a service without a proxy; for a mesh
// gateway, the argument is a server name among Gateway.Names, and Need adds its instances. It remains
// until Run ends. A proxy calls Need for the first connection to a virtual address, so that it follows only services that its
// application uses, and not all that it may call. Need may be called at any time, also again for the same service; it does
// not block.
func (w *Watcher) Need(service string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.isNeeded[service] {
		w.isNeeded[service] = true
		w.needed, w.changes = append(w.needed, service), append(w.changes, nil)
		w.wake()
	}
}

// wake makes Run update the state.
func (w *Watcher) wake() {
	select {
	case w.changed <- struct{}{}:
	default: // it has not yet processed an earlier change
	}
}

// update publishes the state that results from the objects, and follows exactly the objects that it needs. It returns the
// time after which the state changes even if no object does, or 0.
func (w *Watcher) update(ctx context.Context) time.Duration {
	w.round, w.pending = w.round+1, 0
	old := w.State.Get()
	next, due := w.state(ctx, old.Snapshot)
	unused := map[key]*object{}
	for k, o := range w.objects {
		if o.round < w.round {
			unused[k] = o
			delete(w.objects, k)
		}
	}
	if len(unused) > 0 {
		w.c.Cache.drop(w, unused)
	}
	if next.Snapshot != old.Snapshot || !sameError(next.Err, old.Err) {
		w.report(old, next)
		w.State.Set(next)
	}
	w.ordered(next.Snapshot)
	return due
}

// report logs when updates begin and cease to fail. While the agent is lost, each read fails with another text, of which the
// first is enough; a refusal needs an action.
func (w *Watcher) report(old, next State) {
	switch log := w.c.Logger.With("proxy", w.c.ID); {
	case next.Err != nil && (old.Err == nil || next.Snapshot == nil && old.Snapshot != nil || refused(next.Err) && !sameError(next.Err, old.Err)):
		log.Warn("the configuration of a proxy cannot be updated; will retry", logging.KeyError, next.Err, "usable", next.Snapshot != nil)
	case next.Err == nil && old.Err != nil:
		log.Info("the configuration of a proxy is updated again")
	}
}

// get returns the newest value of an object and the error of the last read. The value is nil if it is not known yet.
func get[T any](ctx context.Context, w *Watcher, k key) (value *T, err error) {
	k.api, k.token = w.c.API, w.c.Token
	o := w.objects[k]
	if o == nil {
		o = &object{follower: w.c.Cache.use(ctx, k, w)}
		w.objects[k] = o
	}
	o.round = w.round
	r := o.newest.Load()
	if w.building != nil {
		w.building.uses = append(w.building.uses, use{o, r})
	}
	if r == nil {
		w.pending++
		return nil, nil
	}
	value, _ = r.value.(*T)
	return value, r.err
}

// state returns the state that results from the objects, and the time until it changes by itself, or 0.
func (w *Watcher) state(ctx context.Context, old *Snapshot) (State, time.Duration) {
	now := time.Now()
	r, err := w.registration(ctx)
	if err != nil {
		err = fmt.Errorf("read the registration %s: %w", w.c.ID, err)
	}
	due := w.grace(now, failure.Is(err, failure.NotFound))
	if r == nil || due < 0 {
		return State{Err: err}, max(due, 0)
	}
	s, problem := w.assemble(ctx, r, old)
	if err == nil {
		err = problem
	}
	if s == nil {
		return State{Err: err}, due
	}
	valid := s.Leaf.Certificate.Leaf.NotAfter.Sub(now)
	if valid <= 0 {
		if err == nil {
			err = failure.New(failure.Unavailable, "the certificate has expired")
		}
		return State{Err: err}, due
	}
	if due == 0 || valid < due {
		due = valid
	}
	if w.complete.IsZero() {
		w.complete = now
	}
	if rest := w.complete.Add(settle).Sub(now); old == nil && w.pending > 0 && rest > 0 {
		return State{Err: err}, min(due, rest)
	}
	return State{Snapshot: s, Err: err}, due
}

// grace returns the rest of the time for which a proxy that is not registered keeps its snapshot, or a negative value if it
// is over. It is 0 for a registered proxy.
func (w *Watcher) grace(now time.Time, missing bool) time.Duration {
	if !missing {
		w.missing = time.Time{}
		return 0
	}
	if w.missing.IsZero() {
		w.missing = now
	}
	if rest := w.missing.Add(Grace).Sub(now); rest > 0 {
		return rest
	}
	w.complete = time.Time{}
	return -1
}

// assemble returns a snapshot for a registration, and the first error of its parts. It is old if nothing has changed or if
// something essential has not been read yet.
func (w *Watcher) assemble(ctx context.Context, r *registered, old *Snapshot) (s *Snapshot, problem error) {
	check := func(what string, err error) {
		if err == nil || problem != nil {
			return
		}
		if problem = fmt.Errorf("read %s: %w", what, err); failure.Is(err, failure.NotFound) {
			problem = failure.Wrap(failure.Unsupported, problem) // an older version has no such route
		}
	}
	s = &Snapshot{Registration: &r.Registration, Datacenter: r.Datacenter}
	service := r.Service // of a gateway, or of a service that supports the mesh itself
	if r.Kind == Sidecar {
		service = r.Proxy.DestinationServiceName
	}
	var err error
	s.Roots, err = get[Roots](ctx, w, key{kind: roots})
	check("the root certificates", err)
	s.Leaf, err = get[Leaf](ctx, w, key{kind: leaves, name: service})
	check("the certificate of "+service, err)
	mesh, err := get[configured](ctx, w, key{kind: entries, name: entry.KindMesh + "/" + entry.MeshName})
	check("the settings of the mesh", err)
	complete := s.Roots != nil && s.Leaf != nil && mesh != nil
	if mesh != nil {
		s.Mesh, _ = mesh.entry.(*entry.Mesh)
	}
	if a, _ := get[agent](ctx, w, key{kind: agents}); a != nil {
		s.Node, s.AgentAddress = a.Config.NodeName, a.Member.Addr
	}
	s.Peers, _ = get[Peers](ctx, w, key{kind: peers, name: service}) // without them, only services of this cluster can be reached
	represents := r.Kind == Sidecar || r.Kind == ""
	if represents {
		s.Rules, err = get[intention.Rules](ctx, w, key{kind: rules, name: service})
		check("the intentions for "+service, err)
		complete = complete && s.Rules != nil
	}
	if r.Kind == Sidecar && r.Proxy.Mode == proxydefaults.ModeTransparent {
		s.Virtual, err = get[Virtual](ctx, w, key{kind: virtuals, name: service})
		check("the services that "+service+" may call", err)
		complete = complete && s.Virtual != nil
	}
	w.last, w.upstreams = w.upstreams, map[identity]*built{}
	switch err := checkExtensions(r.Kind, r.Proxy.EnvoyExtensions); {
	case err != nil && represents:
		problem, s.Rules = cmp.Or(problem, err), denyAll
	case err != nil:
		problem, s.Gateway = cmp.Or(problem, err), closedGateway
	default:
		w.addUpstreams(ctx, s)
		if !represents {
			check("the configuration of the gateway "+service, w.addGateway(ctx, s, old))
		}
	}
	if !complete || old != nil && s.equal(old) {
		s = old
	}
	return s, problem
}

// equal reports whether all parts of two snapshots are the same.
func (s *Snapshot) equal(o *Snapshot) bool {
	return s.EqualBase(o) && slices.Equal(s.Upstreams, o.Upstreams)
}

// EqualBase reports whether all parts of two snapshots except the upstreams are the same.
func (s *Snapshot) EqualBase(o *Snapshot) bool {
	return s.Registration == o.Registration && s.Node == o.Node && s.AgentAddress == o.AgentAddress && s.Datacenter == o.Datacenter && s.Roots == o.Roots &&
		s.Leaf == o.Leaf && s.Rules == o.Rules && s.Mesh == o.Mesh && s.Virtual == o.Virtual && s.Peers == o.Peers && s.Gateway == o.Gateway
}
