package gossip

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/netutil"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

const (
	// firstRetry is the backoff after the first failed attempt. Agents that start together find each other within this
	// time; Consul agents wait for retry_interval.
	firstRetry = 250 * time.Millisecond
	// rejoinRetry is the maximum backoff for a client agent in a small cluster that has lost all servers.
	rejoinRetry = 3 * time.Second
	// nameTakenRetry and nameTakenRetrySlow are the maximum backoffs while another agent has this agent's name. If this
	// agent moved, its old address holds the name until the other members notice the move, which takes seconds. After
	// nameTakenGrace the holder is probably another host, and frequent attempts would be wasted.
	nameTakenRetry     = time.Second
	nameTakenRetrySlow = 10 * time.Second
	nameTakenGrace     = 30 * time.Second
	// isolationTime is how long this agent stays isolated after it yielded its name. By then the
	// other members have noticed, and have admitted the agent that has the name.
	isolationTime = 90 * time.Second
	// separatedRetry is the interval at which a server retries addresses that no alive member has. A lower value costs
	// connections to hosts that no longer exist; a higher one keeps servers that restarted in two groups separated for
	// longer.
	separatedRetry = 30 * time.Second
	// maxPreviousPerAttempt is how many of the members in the snapshot file an attempt contacts. One alive
	// member is enough, and all agents of a large cluster may start together.
	maxPreviousPerAttempt = 16
	// DefaultRetryInterval is the default of retry_interval.
	DefaultRetryInterval = 30 * time.Second
)

// RetryJoinConfig has the addresses of the first members, and the times between attempts.
type RetryJoinConfig struct {
	// Addresses are the retry_join addresses. They may contain this agent's own.
	Addresses []string
	// Sources return further addresses. An attempt queries them only if it reaches none of the known addresses, because
	// sources may be slow or fail.
	Sources []Source
	// Interval is the maximum backoff between attempts (retry_interval).
	Interval time.Duration
	// MaxAttempts is retry_max: Run fails when that many intervals have passed without success. 0
	// means no limit.
	MaxAttempts int
}

// JoinState is the state of a [RetryJoin].
type JoinState uint8

const (
	// JoinIdle means that there are no addresses and no previous members to join.
	JoinIdle JoinState = iota
	// JoinTrying means that no attempt has succeeded yet.
	JoinTrying
	// JoinAlone means that this agent has only reached itself, because its own address is in the
	// list. That is normal for the first agent of a cluster.
	JoinAlone
	// JoinDone means that another member was joined.
	JoinDone
	// JoinGaveUp means that retry_max is exceeded.
	JoinGaveUp
)

// String returns the name of the state in the HTTP API.
func (s JoinState) String() string {
	return [...]string{"idle", "trying", "alone", "joined", "gave-up"}[s]
}

// JoinProgress is the progress of a [RetryJoin].
type JoinProgress struct {
	State JoinState
	// Pool is the pool to join.
	Pool PoolKind
	// Attempts is the number of attempts.
	Attempts int
	// Failures are the addresses that the last attempt did not reach.
	Failures []AddressError
	// NextTry is the time of the next attempt; zero if there is none.
	NextTry time.Time
}

// String returns one line for the status in a service manager.
func (p JoinProgress) String() string {
	switch p.State {
	case JoinTrying:
		if p.Attempts == 0 {
			return "joining the " + p.Pool.String() + " pool"
		}
		return fmt.Sprintf("joining the %s pool: attempt %d could not reach %s", p.Pool, p.Attempts, p.formatFailedAddrs())
	case JoinAlone:
		return fmt.Sprintf("waiting for other agents in the %s pool (attempt %d)", p.Pool, p.Attempts)
	case JoinDone:
		return "joined the " + p.Pool.String() + " pool"
	case JoinGaveUp:
		return fmt.Sprintf("gave up joining the %s pool after %d attempts", p.Pool, p.Attempts)
	default:
		return ""
	}
}

func (p JoinProgress) formatFailedAddrs() string {
	addrs := make([]string, len(p.Failures))
	for i, f := range p.Failures {
		addrs[i] = f.Addr
	}
	return formatTruncatedList(addrs, ", ")
}

// RetryJoin joins a pool after startup, and retries until it has reached another agent.
//
// The backoff between attempts starts short and grows to the interval, so that agents that start together form a pool
// immediately. The join is complete when an address in the list belongs to an alive member, even if that member joined
// this agent. The members in the snapshot file count as addresses too; each attempt selects some at random. An agent
// that finds only itself in its list keeps trying, and retry_max does not apply.
//
// RetryJoin rejoins, without a limit, after the agent has yielded its name, and when a client agent has no alive server
// left: the servers may have new addresses or belong to a rebuilt cluster.
//
// A server also keeps trying the addresses in its list that no alive member has. After a restart of all servers, some
// may have joined each other while the others were down, and Serf does not look for members that had failed before the
// restart. A client agent does the same until it has found a server.
type RetryJoin struct {
	pool     *Pool
	cfg      RetryJoinConfig
	log      *slog.Logger
	progress watchable.Value[JoinProgress]
}

// NewRetryJoin returns a RetryJoin for pool. It fails with Invalid if an address is malformed.
func NewRetryJoin(pool *Pool, cfg RetryJoinConfig) (*RetryJoin, error) {
	for _, a := range cfg.Addresses {
		if _, _, err := netutil.SplitHostPort(strings.TrimSpace(a), DefaultLANPort); err != nil {
			return nil, failure.Newf(failure.Invalid, "retry_join: %w", err)
		}
	}
	if cfg.Interval <= 0 {
		cfg.Interval = DefaultRetryInterval
	}
	r := &RetryJoin{pool: pool, cfg: cfg, log: pool.log}
	r.progress.Set(JoinProgress{Pool: pool.Kind()})
	return r, nil
}

// Progress holds the current progress.
func (r *RetryJoin) Progress() *watchable.Value[JoinProgress] { return &r.progress }

// Run calls ready immediately, joins, and then waits until ctx is done. It fails only if retry_max is exceeded. The
// pool must be running.
func (r *RetryJoin) Run(ctx context.Context, ready func()) error {
	ready()
	for rejoin := false; ctx.Err() == nil; rejoin = true {
		if err := r.joinWithBackoff(ctx, rejoin); err != nil && ctx.Err() == nil {
			return err
		}
		r.pushPullWithServers(ctx)
		r.monitorUntilRejoinNeeded(ctx)
	}
	return nil
}

// pushPullWithServers makes a server exchange member lists with the other servers. A restart resets its incarnation
// number, so a server that remembers the previous tags ignores the new ones until this agent has seen and refuted them.
// If the Raft ID has changed, the leader would not add this server until then.
func (r *RetryJoin) pushPullWithServers(ctx context.Context) {
	if !r.pool.cfg.Identity.Server || r.pool.Kind() != LAN {
		return
	}
	for _, s := range r.pool.members.otherServers() {
		if s.Status == StatusAlive {
			r.pool.joiner.pushPullIfReachable(ctx, s.GossipAddr)
		}
	}
}

func (r *RetryJoin) joinWithBackoff(ctx context.Context, rejoin bool) error {
	addrs, previous := slices.Clone(r.cfg.Addresses), r.pool.PreviousMembers()
	if rejoin {
		for _, s := range r.pool.members.otherServers() {
			addrs = append(addrs, s.GossipAddr)
		}
	}
	if len(addrs)+len(previous)+len(r.cfg.Sources) == 0 {
		return nil
	}
	names := slices.Concat(addrs, previous)
	for _, s := range r.cfg.Sources {
		names = append(names, s.Name)
	}
	r.log.Info("joining gossip pool", "pool", r.pool.Kind().String(), "addresses", formatTruncatedList(names, ","))
	r.publishProgress(JoinProgress{State: JoinTrying})
	start, delay := time.Now(), min(firstRetry, r.cfg.Interval)
	if rejoin && !r.pool.cfg.Identity.Server {
		// All client agents lose their servers together, and the first one that finds them tells the others.
		spread := time.Duration(r.pool.Size()) * pushPullDelayPerMember
		if !backoff.Sleep(ctx, rand.N(spread+1)) {
			return ctx.Err()
		}
		delay = min(max(delay, spread), r.cfg.Interval)
	}
	for attempt := 1; ; attempt++ {
		done := r.pool.joiner.trackActiveJoin()
		targets, report, err := r.joinAddrsElseSources(ctx, slices.Concat(addrs, sampleAddrs(previous, maxPreviousPerAttempt)))
		done()
		if err != nil {
			return err
		}
		if report.joined > 0 {
			r.publishProgress(JoinProgress{State: JoinDone, Attempts: attempt})
			r.log.Info("joined gossip pool", "pool", r.pool.Kind().String(), "attempt", attempt,
				"members", r.pool.Size())
			return nil
		}
		if !rejoin && r.isRetryMaxExceeded(start, report) {
			r.publishProgress(JoinProgress{State: JoinGaveUp, Attempts: attempt, Failures: report.failures})
			return failure.Newf(failure.Unavailable, "retry_max exceeded: failed to join any retry_join address within %s: %w", time.Since(start).Round(time.Second), &JoinError{Failures: report.failures})
		}
		wait := addJitter(delay)
		delay = min(2*delay, r.maxBackoff(report, time.Since(start)))
		// An agent that has lost its servers is useless until it finds the next ones. Cloud providers limit requests.
		if rejoin && !report.nameTaken && len(r.cfg.Sources) == 0 {
			delay = min(delay, max(rejoinRetry, time.Duration(r.pool.Size())*pushPullDelayPerMember))
		}
		r.reportFailedAttempt(attempt, report, wait)
		if err := r.sleepUnlessTargetJoins(ctx, wait, targets); err != nil {
			return err
		}
	}
}

func (r *RetryJoin) maxBackoff(report joinReport, elapsed time.Duration) time.Duration {
	switch {
	case !report.nameTaken:
		return r.cfg.Interval
	case elapsed < nameTakenGrace:
		return min(nameTakenRetry, r.cfg.Interval)
	default:
		return min(nameTakenRetrySlow, r.cfg.Interval)
	}
}

// monitorUntilRejoinNeeded blocks until the agent has to rejoin or ctx is done.
func (r *RetryJoin) monitorUntilRejoinNeeded(ctx context.Context) {
	p := r.pool
	delay := separatedRetry
	if p.Kind() == WAN || !p.cfg.Identity.Server {
		// The join may be complete with only the servers of this datacenter, or with only other client agents.
		delay = firstRetry
	}
	separated := time.NewTimer(delay)
	defer separated.Stop()
	for known := false; ctx.Err() == nil; {
		_, changed := p.members.changes.Watch()
		isolated, filterChanged := p.filter.IsolatedSince().Watch()
		if !isolated.IsZero() {
			for _, c := range p.NameConflicts() {
				if c.Rejected == p.admission.localAddress() {
					p.joiner.pushPullIfReachable(ctx, c.Holder)
				}
			}
			backoff.Sleep(ctx, max(time.Until(isolated.Add(isolationTime)), nameTakenRetry))
			return
		}
		alive := slices.ContainsFunc(p.members.otherServers(), func(s Server) bool { return s.Status == StatusAlive })
		if known && !alive && !p.cfg.Identity.Server {
			return
		}
		known = known || alive
		select {
		case <-changed:
		case <-filterChanged:
		case <-separated.C:
			if (p.cfg.Identity.Server || !alive) && len(p.joiner.joinMissing(ctx, r.cfg.Addresses, nil)) > 0 {
				delay = min(2*delay, separatedRetry)
			} else {
				delay = separatedRetry
			}
			separated.Reset(delay)
		case <-ctx.Done():
		}
	}
}

// joinAddrsElseSources joins addrs. If none succeeds, it queries the sources and joins their addresses.
func (r *RetryJoin) joinAddrsElseSources(ctx context.Context, addrs []string) ([]joinTarget, joinReport, error) {
	targets, report := r.pool.resolver.resolveTargets(ctx, addrs)
	report, err := r.joinUnlessAlreadyMember(ctx, targets, report)
	if err != nil || report.joined > 0 || len(r.cfg.Sources) == 0 {
		return targets, report, err
	}
	found, failures := discoverJoinAddrs(ctx, r.log, r.cfg.Sources)
	more, next := r.pool.resolver.resolveTargets(ctx, found)
	next.self, next.nameTaken = next.self || report.self, report.nameTaken
	next.failures = slices.Concat(report.failures, failures, next.failures)
	next, err = r.joinUnlessAlreadyMember(ctx, more, next)
	return append(targets, more...), next, err
}

// joinUnlessAlreadyMember joins the targets once. If one of them is already an alive member, because it joined this
// agent, that counts as success.
func (r *RetryJoin) joinUnlessAlreadyMember(ctx context.Context, targets []joinTarget, report joinReport) (joinReport, error) {
	if r.pool.joiner.anyTargetIsAliveMember(targets) {
		report.joined = 1
		return report, nil
	}
	return r.pool.joiner.joinTargets(ctx, targets, report)
}

// sleepUnlessTargetJoins waits for delay. It returns early if a target becomes a member because that agent joined this
// one.
func (r *RetryJoin) sleepUnlessTargetJoins(ctx context.Context, delay time.Duration, targets []joinTarget) error {
	timer := time.NewTimer(delay)
	defer timer.Stop()
	for {
		_, changed := r.pool.Changes().Watch()
		if r.pool.joiner.anyTargetIsAliveMember(targets) {
			return ctx.Err()
		}
		select {
		case <-timer.C:
			return nil
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// isRetryMaxExceeded compares elapsed time rather than the number of attempts, because the first attempts come in quick
// succession. A list that contains this agent's address never exceeds retry_max.
func (r *RetryJoin) isRetryMaxExceeded(start time.Time, report joinReport) bool {
	if r.cfg.MaxAttempts <= 0 || report.self || len(r.cfg.Addresses)+len(r.cfg.Sources) == 0 {
		return false
	}
	return time.Since(start) >= time.Duration(r.cfg.MaxAttempts)*r.cfg.Interval
}

// reportFailedAttempt logs a failed attempt and publishes it.
func (r *RetryJoin) reportFailedAttempt(attempt int, report joinReport, wait time.Duration) {
	state := JoinTrying
	if report.self {
		state = JoinAlone
	}
	r.publishProgress(JoinProgress{
		State: state, Attempts: attempt, Failures: report.failures, NextTry: time.Now().Add(wait),
	})
	next := wait.Round(time.Millisecond).String()
	if len(report.failures) == 0 {
		level := slog.LevelDebug
		if attempt == 1 {
			level = slog.LevelInfo
		}
		r.log.Log(context.Background(), level, "no other agents to join yet because all addresses point to this agent",
			"attempt", attempt, "retry_in", next)
		return
	}
	logJoinFailures(r.log, report.failures, "attempt", attempt)
	r.log.Warn("failed to join any agent, will retry", "pool", r.pool.Kind().String(), "attempt", attempt, "retry_in", next)
}

func (r *RetryJoin) publishProgress(p JoinProgress) {
	p.Pool = r.pool.Kind()
	r.progress.Set(p)
}

// addJitter returns d changed by up to a quarter at random, so that agents that start together do not
// dial each other at the same moments.
func addJitter(d time.Duration) time.Duration {
	return d*3/4 + rand.N(d/2+1)
}
