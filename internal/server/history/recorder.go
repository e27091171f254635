package history

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"sync"
	"time"
	"unicode/utf8"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// State is the replicated state of this server.
type State interface {
	Subscribe(f func(store.Commit)) (tx *store.Txn, stop func())
}

// Raft is the consensus node of this server.
type Raft interface {
	Leadership() *watchable.Value[consensus.Leadership]
	Configuration() ([]consensus.Server, uint64, error)
}

// Config contains the dependencies of a Recorder. All fields are required.
type Config struct {
	// Name is the node name of this server.
	Name   string
	Authz  authz.Resolver
	Logger *slog.Logger
	State  State
	// ReadBarrier waits until the state contains all writes that were acknowledged before the call. It fails without a
	// leader.
	ReadBarrier func(ctx context.Context) error
	Raft        Raft
	// Members returns the members of the LAN pool, and a channel that is closed when they change.
	Members func() ([]gossip.Member, <-chan struct{})
	Pool    *rpc.Pool
}

// Recorder records the history of a server. Create it with New and start it with Run.
type Recorder struct {
	cfg Config
	*history
	started time.Time
	missed  historyGap
	queue   changeQueue
	// fetchHistory requests the history of the server at addr and calls receive with each chunk.
	fetchHistory func(ctx context.Context, addr string, req *transferRequest, receive func(*transferChunk) error) error
	lastApplied  time.Time // when the last commit was applied; used only by onCommit
}

// New returns a Recorder that is not running yet.
func New(cfg Config) *Recorder {
	now := time.Now()
	r := &Recorder{cfg: cfg, history: newHistory(now), started: now, missed: historyGap{wake: make(chan struct{}, 1)}}
	r.queue.wake = make(chan struct{}, 1)
	r.fetchHistory = func(ctx context.Context, addr string, req *transferRequest, receive func(*transferChunk) error) error {
		return rpc.OpenStream(ctx, cfg.Pool, addr, transferStream, req, receive)
	}
	r.missed.extendAndSignal(time.Time{}, now)
	return r
}

// pollInterval is the interval at which the Raft configuration, which cannot be watched, is polled, and the interval
// between attempts to fetch another server's history.
const pollInterval = 2 * time.Second

// barrierRetryInterval is the interval between read barrier attempts while there is no leader. Changes in this time are
// missing if all servers have just started.
const barrierRetryInterval = 100 * time.Millisecond

// expireInterval is the interval at which old changes are deleted.
const expireInterval = 10 * time.Minute

// Run records changes until ctx is canceled. It returns nil.
func (r *Recorder) Run(ctx context.Context, ready func()) error {
	ready()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { r.recordCatalogAndRaftChanges(ctx) })
	wg.Go(func() { r.recordMemberChanges(ctx) })
	wg.Go(func() { r.recordLeaderChanges(ctx) })
	wg.Go(func() { r.backfillGaps(ctx) })
	wg.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-r.queue.wake:
				r.drainQueue()
			}
		}
	})
	for backoff.Sleep(ctx, expireInterval) {
		r.deleteBefore(time.Now().Add(-MaxAge))
	}
	return nil
}

// recordCatalogAndRaftChanges records changes of the state and of the Raft configuration once the server has caught up:
// while it starts, it replays old log entries.
func (r *Recorder) recordCatalogAndRaftChanges(ctx context.Context) {
	for r.cfg.ReadBarrier(ctx) != nil {
		if !backoff.Sleep(ctx, barrierRetryInterval) {
			return
		}
	}
	r.lastApplied = time.Now()
	_, stop := r.cfg.State.Subscribe(r.onCommit)
	defer stop()
	r.missed.extendAndSignal(r.started, time.Now())
	r.recordRaftConfigChanges(ctx)
}

// onCommit is called by the goroutine that applies the log.
func (r *Recorder) onCommit(c store.Commit) {
	now := time.Now()
	if c.Restored {
		// The server was so far behind that the leader sent a snapshot instead of the log.
		r.missed.extendAndSignal(r.lastApplied, now)
	}
	r.lastApplied = now
	var list []Change
	for _, change := range c.Changes {
		switch change.Table {
		case catalog.TableChecks:
			before, _ := change.Before.(*catalog.Check)
			after, _ := change.After.(*catalog.Check)
			if found, ok := diffCheck(before, after, now); ok {
				list = append(list, found)
			}
		case catalog.TableServices:
			before, _ := change.Before.(*catalog.Service)
			after, _ := change.After.(*catalog.Service)
			if found, ok := diffServiceRegistration(before, after, now); ok {
				list = append(list, found)
			}
		}
	}
	if len(list) > 0 {
		r.queue.add(list)
	}
}

// changeQueue contains changes of the state that are not in the history yet: the goroutine that applies the
// log must not wait until a request has read the history.
type changeQueue struct {
	wake     chan struct{}
	draining sync.Mutex // held while changes are moved, so that they keep their order

	mu      sync.Mutex
	changes []Change
}

func (q *changeQueue) add(changes []Change) {
	q.mu.Lock()
	q.changes = append(q.changes, changes...)
	q.mu.Unlock()
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// drainQueue moves all queued changes into the history.
func (r *Recorder) drainQueue() {
	q := &r.queue
	q.draining.Lock()
	defer q.draining.Unlock()
	q.mu.Lock()
	changes := q.changes
	q.changes = nil
	q.mu.Unlock()
	if len(changes) > 0 {
		r.add(changes...)
	}
}

// The states of objects other than checks.
const (
	stateRegistered = "registered"
	stateLeader     = "leader"
	stateVoter      = "voter"
	stateNonVoter   = "non-voter"
)

// maxCommitDelay is the delay after which a commit counts as late: the server was partitioned from the leader. Its
// changes then have the time at which the leader recorded them.
const maxCommitDelay = 5 * time.Second

// diffCheck returns the change between two versions of a check, of which one may be nil.
func diffCheck(before, after *catalog.Check, now time.Time) (Change, bool) {
	c := after
	if c == nil {
		c = before
	}
	if c == nil {
		return Change{}, false
	}
	if c.CheckID == api.SerfHealthCheckID {
		// Gossip reports the changes of members. Only their registration comes from the catalog,
		// because a server that restarts finds all members as if they were new.
		return Change{Time: now, Kind: Member, Node: c.Node, After: gossip.StatusAlive.String()}, before == nil && after.Status == api.Passing
	}
	was, is := healthStatusOrMaintenance(before), healthStatusOrMaintenance(after)
	if was == is || was == "" && is == api.Passing || was == api.Passing && is == "" {
		return Change{}, false
	}
	if after != nil && after.Since > 0 {
		if since := time.Unix(after.Since, 0); now.Sub(since) > maxCommitDelay {
			now = since
		}
	}
	found := Change{
		Time:      now,
		Kind:      Health,
		Node:      c.Node,
		Service:   c.ServiceName,
		ServiceID: c.ServiceID,
		Check:     c.CheckID,
		CheckName: c.Name,
		Before:    was,
		After:     is,
	}
	switch {
	case after == nil:
	case after.IsMaintenance():
		found.Reason = truncatedFirstLine(after.Notes)
	default:
		found.Reason = truncatedFirstLine(after.Output)
	}
	return found, true
}

// healthStatusOrMaintenance returns the state of a check, or "" for nil.
func healthStatusOrMaintenance(c *catalog.Check) string {
	switch {
	case c == nil:
		return ""
	case c.IsMaintenance() && c.Status != api.Passing:
		return api.Maintenance
	default:
		return c.Status
	}
}

// truncatedFirstLine returns the first line of text that is not empty, with at most maxReason bytes. It is a copy, so
// that the history does not keep the whole text in memory.
func truncatedFirstLine(text string) string {
	line, _, _ := strings.Cut(strings.TrimSpace(text), "\n")
	if len(line) > maxReason {
		end := maxReason
		for end > 0 && !utf8.RuneStart(line[end]) {
			end--
		}
		line = line[:end]
	}
	return strings.Clone(strings.TrimSpace(line))
}

// diffServiceRegistration returns the change between two versions of an instance, of which one may be nil.
func diffServiceRegistration(before, after *catalog.Service, now time.Time) (Change, bool) {
	switch {
	case before == nil && after != nil:
		return Change{Time: now, Kind: Service, Node: after.Node, Service: after.Service, ServiceID: after.ID, After: stateRegistered}, true
	case before != nil && after == nil:
		return Change{Time: now, Kind: Service, Node: before.Node, Service: before.Service, ServiceID: before.ID, Before: stateRegistered}, true
	}
	return Change{}, false
}

// recordMemberChanges records member changes. A member that this server sees for the first time is not a change: see
// diffCheck.
func (r *Recorder) recordMemberChanges(ctx context.Context) {
	states := map[string]gossip.Status{}
	for {
		members, changed := r.cfg.Members()
		now := time.Now()
		for _, m := range members {
			if was, known := states[m.Name]; known && was != m.Status {
				r.add(Change{Time: now, Kind: Member, Node: m.Name, Before: was.String(), After: m.Status.String()})
			}
			states[m.Name] = m.Status
		}
		if len(states) > len(members) {
			states = make(map[string]gossip.Status, len(members))
			for _, m := range members {
				states[m.Name] = m.Status
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		}
	}
}

func (r *Recorder) serverNamesByRaftID() map[string]string {
	names := map[string]string{}
	members, _ := r.cfg.Members()
	for _, m := range members {
		if s, ok := gossip.ServerFromMember(m); ok {
			names[s.RaftID] = s.Name
		}
	}
	return names
}

// recordLeaderChanges records leader changes. A leader that was elected before this server started is not a change.
func (r *Recorder) recordLeaderChanges(ctx context.Context) {
	last, first := "", true
	for {
		l, changed := r.cfg.Raft.Leadership().Watch()
		name := ""
		if l.LeaderID != "" {
			name = r.serverNamesByRaftID()[l.LeaderID]
		}
		if name != last && (name != "" || l.LeaderID == "") {
			if last != "" {
				r.add(Change{Time: l.Since, Kind: Leader, Node: last, Before: stateLeader})
			}
			if name != "" && (!first || l.IsLeader) {
				r.add(Change{Time: l.Since, Kind: Leader, Node: name, After: stateLeader})
			}
			last, first = name, false
		}
		wait := expireInterval
		if l.LeaderID != "" && name == "" {
			wait = pollInterval // gossip does not know the leader yet
		}
		if backoff.SleepUntilSignal(ctx, changed, wait); ctx.Err() != nil {
			return
		}
	}
}

// recordRaftConfigChanges records changes of the Raft configuration. The initial configuration is not a change.
func (r *Recorder) recordRaftConfigChanges(ctx context.Context) {
	type server struct{ name, vote string }
	var last map[string]server
	for {
		servers, _, err := r.cfg.Raft.Configuration()
		if err == nil && len(servers) > 0 {
			now, names := time.Now(), r.serverNamesByRaftID()
			current := make(map[string]server, len(servers))
			for _, s := range servers {
				was := last[s.ID]
				is := server{name: cmp.Or(names[s.ID], was.name, s.Address), vote: stateNonVoter}
				if s.Voter {
					is.vote = stateVoter
				}
				current[s.ID] = is
				if last != nil && was.vote != is.vote {
					r.add(Change{Time: now, Kind: Configuration, Node: is.name, Before: was.vote, After: is.vote})
				}
			}
			for id, was := range last {
				if _, ok := current[id]; !ok {
					r.add(Change{Time: now, Kind: Configuration, Node: was.name, Before: was.vote})
				}
			}
			last = current
		}
		if !backoff.Sleep(ctx, pollInterval) {
			return
		}
	}
}
