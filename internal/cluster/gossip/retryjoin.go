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
	// firstRetry is the pause after the first failed attempt. Agents that start together find each
	// other within this time; agents of Consul wait for retry_interval.
	firstRetry = 250 * time.Millisecond
	// rejoinRetry is the longest pause of a client agent of a small cluster that has lost all servers.
	rejoinRetry = 3 * time.Second
	// heldRetry and heldRetryLater are the longest pauses while another agent has this agent's
	// name. If this agent moved, its old address has the name until the other members notice the
	// move, which takes seconds. After heldSoon the holder is probably another machine, and
	// frequent attempts would be a waste.
	heldRetry      = time.Second
	heldRetryLater = 10 * time.Second
	heldSoon       = 30 * time.Second
	// isolationTime is how long this agent stays isolated after it yielded its name. By then the
	// other members have noticed, and have admitted the agent that has the name.
	isolationTime = 90 * time.Second
	// separatedRetry is the time between two attempts of a server to reach addresses that no alive
	// member has. Less costs connections to machines that no longer exist; more leaves servers
	// separated for longer that restarted in two groups.
	separatedRetry = 30 * time.Second
	// previousTried is how many of the members in the snapshot file an attempt contacts. One alive
	// member is enough, and all agents of a large cluster may start together.
	previousTried = 16
	// DefaultRetryInterval is the default of retry_interval.
	DefaultRetryInterval = 30 * time.Second
)

// RetryJoinConfig has the addresses of the first members, and the times between attempts.
type RetryJoinConfig struct {
	// Addresses are the retry_join addresses. They may contain this agent's own.
	Addresses []string
	// Sources return further addresses. An attempt asks them only if it reaches none of the known
	// addresses, because sources may be slow or fail.
	Sources []Source
	// Interval is the longest pause between attempts (retry_interval).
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
	Pool Kind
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
		return fmt.Sprintf("joining the %s pool: attempt %d reached none of %s", p.Pool, p.Attempts, p.addresses())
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

func (p JoinProgress) addresses() string {
	addrs := make([]string, len(p.Failures))
	for i, f := range p.Failures {
		addrs[i] = f.Addr
	}
	return abridge(addrs, ", ")
}

// RetryJoin joins a pool after the start, and repeats that until it has reached another agent.
//
// The pauses between attempts are short at first and grow to the interval, so that agents that
// start together form a pool at once. The join is complete when an address of the list belongs to
// an alive member, even if that member joined this agent. The members in the snapshot file count as
// addresses, too; each attempt selects some at random. An agent that finds only itself in its list continues, and retry_max does not
// apply.
//
// RetryJoin joins again, without a limit, after the agent yielded its name, and when a client agent
// has no alive server left: the servers may have new addresses or belong to a rebuilt cluster.
//
// A server also continues to try the addresses of its list that no alive member has. After a restart of
// all servers, some may have joined each other while the others were down, and Serf does not look for
// members that had failed before the restart.
type RetryJoin struct {
	pool     *Pool
	cfg      RetryJoinConfig
	log      *slog.Logger
	progress watchable.Value[JoinProgress]
}

// NewRetryJoin returns an Invalid error if an address has a wrong form.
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

// Run calls ready at once, joins, and then waits for ctx to end. It fails only if retry_max is
// exceeded. The pool must run.
func (r *RetryJoin) Run(ctx context.Context, ready func()) error {
	ready()
	for again := false; ctx.Err() == nil; again = true {
		if err := r.join(ctx, again); err != nil && ctx.Err() == nil {
			return err
		}
		r.awaitLoss(ctx)
	}
	return nil
}

func (r *RetryJoin) join(ctx context.Context, again bool) error {
	addrs, previous := slices.Clone(r.cfg.Addresses), r.pool.Previous()
	if again {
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
	r.log.Info("joining pool", "pool", r.pool.Kind().String(), "addresses", abridge(names, ","))
	r.publish(JoinProgress{State: JoinTrying})
	start, pause := time.Now(), min(firstRetry, r.cfg.Interval)
	for attempt := 1; ; attempt++ {
		done := r.pool.joiner.begin()
		targets, report, err := r.round(ctx, slices.Concat(addrs, sample(previous, previousTried)))
		done()
		if err != nil {
			return err
		}
		if report.joined > 0 {
			r.publish(JoinProgress{State: JoinDone, Attempts: attempt})
			r.log.Info("joined pool", "pool", r.pool.Kind().String(), "attempt", attempt,
				"members", r.pool.Size())
			return nil
		}
		if !again && r.exceeded(start, report) {
			r.publish(JoinProgress{State: JoinGaveUp, Attempts: attempt, Failures: report.failures})
			return failure.Newf(failure.Unavailable, "retry_max exceeded: none of the retry_join addresses could be "+
				"joined in %s: %w", time.Since(start).Round(time.Second), &JoinError{Failures: report.failures})
		}
		wait := jitter(pause)
		pause = min(2*pause, r.longestPause(report, time.Since(start)))
		// An agent that has lost its servers is useless until it finds the next ones. Cloud providers limit requests.
		if again && !report.held && len(r.cfg.Sources) == 0 {
			pause = min(pause, max(rejoinRetry, time.Duration(r.pool.Size())*exchangePausePerMember))
		}
		r.report(attempt, report, wait)
		if err := r.wait(ctx, wait, targets); err != nil {
			return err
		}
	}
}

func (r *RetryJoin) longestPause(report joinReport, elapsed time.Duration) time.Duration {
	switch {
	case !report.held:
		return r.cfg.Interval
	case elapsed < heldSoon:
		return min(heldRetry, r.cfg.Interval)
	default:
		return min(heldRetryLater, r.cfg.Interval)
	}
}

// awaitLoss blocks until the agent has to join again, or ctx ends.
func (r *RetryJoin) awaitLoss(ctx context.Context) {
	p := r.pool
	pause := separatedRetry
	if p.Kind() == WAN {
		// Servers of this datacenter complete the join although others may be missing.
		pause = firstRetry
	}
	separated := time.NewTimer(pause)
	defer separated.Stop()
	for known := false; ctx.Err() == nil; {
		_, changed := p.members.changes.Watch()
		isolated, filterChanged := p.filter.IsolatedSince().Watch()
		if !isolated.IsZero() {
			for _, c := range p.NameConflicts() {
				if c.Refused == p.admission.address() {
					p.joiner.visit(ctx, c.Holder)
				}
			}
			backoff.Sleep(ctx, max(time.Until(isolated.Add(isolationTime)), heldRetry))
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
			if p.cfg.Identity.Server && len(p.joiner.missing(ctx, r.cfg.Addresses, nil)) > 0 {
				pause = min(2*pause, separatedRetry)
			} else {
				pause = separatedRetry
			}
			separated.Reset(pause)
		case <-ctx.Done():
		}
	}
}

// round joins the addresses. If none succeeds, it asks the sources and joins theirs.
func (r *RetryJoin) round(ctx context.Context, addrs []string) ([]target, joinReport, error) {
	targets, report := r.pool.resolver.resolve(ctx, addrs)
	report, err := r.attempt(ctx, targets, report)
	if err != nil || report.joined > 0 || len(r.cfg.Sources) == 0 {
		return targets, report, err
	}
	found, failures := askSources(ctx, r.log, r.cfg.Sources)
	more, next := r.pool.resolver.resolve(ctx, found)
	next.self, next.held = next.self || report.self, report.held
	next.failures = slices.Concat(report.failures, failures, next.failures)
	next, err = r.attempt(ctx, more, next)
	return append(targets, more...), next, err
}

// attempt joins the targets once. If one of them is already an alive member, because it joined this
// agent, that counts as success.
func (r *RetryJoin) attempt(ctx context.Context, targets []target, report joinReport) (joinReport, error) {
	if r.pool.joiner.knows(targets) {
		report.joined = 1
		return report, nil
	}
	return r.pool.joiner.joinTargets(ctx, targets, report)
}

// wait pauses between attempts. It returns early if a target becomes a member, because that agent
// joined this one.
func (r *RetryJoin) wait(ctx context.Context, pause time.Duration, targets []target) error {
	timer := time.NewTimer(pause)
	defer timer.Stop()
	for {
		_, changed := r.pool.Changes().Watch()
		if r.pool.joiner.knows(targets) {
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

// exceeded reports whether retry_max is used up. It compares times, not the number of attempts,
// because the first attempts follow each other quickly. Lists with an address of this agent never
// exceed it.
func (r *RetryJoin) exceeded(start time.Time, report joinReport) bool {
	if r.cfg.MaxAttempts <= 0 || report.self || len(r.cfg.Addresses)+len(r.cfg.Sources) == 0 {
		return false
	}
	return time.Since(start) >= time.Duration(r.cfg.MaxAttempts)*r.cfg.Interval
}

// report logs a failed attempt and publishes it.
func (r *RetryJoin) report(attempt int, report joinReport, wait time.Duration) {
	state := JoinTrying
	if report.self {
		state = JoinAlone
	}
	r.publish(JoinProgress{
		State: state, Attempts: attempt, Failures: report.failures, NextTry: time.Now().Add(wait),
	})
	next := wait.Round(time.Millisecond).String()
	if len(report.failures) == 0 {
		level := slog.LevelDebug
		if attempt == 1 {
			level = slog.LevelInfo
		}
		r.log.Log(context.Background(), level, "no other agent to join yet: every address is that of this agent",
			"attempt", attempt, "next_try_in", next)
		return
	}
	logFailures(r.log, report.failures, "attempt", attempt)
	r.log.Warn("no agent joined; will retry", "pool", r.pool.Kind().String(), "attempt", attempt, "next_try_in", next)
}

func (r *RetryJoin) publish(p JoinProgress) {
	p.Pool = r.pool.Kind()
	r.progress.Set(p)
}

// jitter returns d changed by up to a quarter at random, so that agents that start together do not
// dial each other at the same moments.
func jitter(d time.Duration) time.Duration {
	return d*3/4 + rand.N(d/2+1)
}
