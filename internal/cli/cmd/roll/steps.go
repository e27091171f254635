package roll

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	pollInterval = 250 * time.Millisecond
	// requestTimeout limits one attempt. It is shorter than silenceLimit, so that an attempt that follows a write of
	// the state ends before another run can take over.
	requestTimeout = 10 * time.Second
	// maxTimeout is the maximum of -timeout.
	maxTimeout = 24 * time.Hour
	// settleAfterRestart and settleWithoutRestart are the minimum times for which a node must stay healthy. The second
	// is longer, because the command may have returned before the agent stopped.
	settleAfterRestart   = 3 * time.Second
	settleWithoutRestart = 10 * time.Second
	// gossipDelay is the time that gossip is given to spread an agent's start time, so that a restart just before the
	// command is not mistaken for its result.
	gossipDelay = time.Second
	// reportInterval is how long a wait lasts before its reason is reported, and the minimum time between reports.
	reportInterval = 5 * time.Second
)

// roller performs one run: plan, then run. It passes the errors of both to explainExit.
type roller struct {
	*options
	cluster cluster
	// report prints a line about the named node, or about the roll if name is "".
	report func(name, text string)
	// execute runs the command. It returns errExpired if the command was terminated at the deadline.
	execute func(ctx context.Context, n node, deadline time.Time) error
	// undoCommand is the ctl command that ends a node's maintenance mode.
	undoCommand string

	state  *state
	stored []byte // the value of stateKey that this run last read or wrote
	self   *owner // nil until this run tries to take the lock
	// unconfirmed is set while the outcome of a change of maintenance mode is unknown.
	unconfirmed bool
}

// patience returns how long a step other than recovery retries. By default it outlasts an election.
func (o *options) patience() time.Duration { return min(o.timeout, 30*time.Second) }

func withTimeout(ctx context.Context, attempt func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	return attempt(ctx)
}

// errSettling is the error of an attempt that found nothing wrong, but must be repeated.
var errSettling = errors.New("the node did not stay healthy for long enough; increase -timeout or lower -settle")

// retry repeats attempt until it succeeds, and reports what it is waiting for. After limit it returns the last error.
func (r *roller) retry(ctx context.Context, limit time.Duration, attempt func(context.Context) error) error {
	start := time.Now()
	reportedAt, reported := start, ""
	for {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		err := withTimeout(ctx, attempt)
		if err == nil || errors.Is(err, errLockLost) || ctx.Err() != nil || time.Since(start) >= limit ||
			client.StatusCode(err) == http.StatusRequestEntityTooLarge {
			return err
		}
		if !errors.Is(err, errSettling) && err.Error() != reported && time.Since(reportedAt) >= reportInterval {
			reportedAt, reported = time.Now(), err.Error()
			r.reportStep("waiting: %v", err)
		}
		backoff.Sleep(ctx, pollInterval)
	}
}

// reportStep reports the progress of the first pending node.
func (r *roller) reportStep(format string, args ...any) {
	if s := r.state; s != nil && len(s.Pending) > 0 {
		name := s.Pending[0].Name
		prefix := fmt.Sprintf("[%d/%d] %s: ", s.Done+1, s.Done+len(s.Pending), name)
		r.report(name, prefix+fmt.Sprintf(format, args...))
	}
}

// rollPending rolls the pending nodes, until the first failure.
func (r *roller) rollPending(ctx context.Context) error {
	for s := r.state; len(s.Pending) > 0 && !r.abort; {
		if err := r.rollNext(ctx); err != nil {
			return cli.Failf("The roll stopped at node %s: %w", s.Pending[0].Name, err)
		}
		s.removePending(s.Current.Node.Name)
		s.Current = nil
		s.Done++
		if len(s.Pending) > 0 { // otherwise the state is deleted
			if err := r.saveState(ctx); err != nil {
				return cli.Failf("Error saving the progress: %w", err)
			}
		}
	}
	return nil
}

// rollNext finishes the current turn or, if there is none, that of the next node.
func (r *roller) rollNext(ctx context.Context) error {
	start := time.Now()
	if t := r.state.Current; t != nil && t.TimedOut {
		// The operator has fixed either the node, or something that the command installs.
		t.TimedOut = false
		t.CommandDone = t.CommandDone && withTimeout(ctx, func(ctx context.Context) error {
			_, err := r.checkRecovered(ctx, &recovery{})
			return err
		}) == nil
	}
	if t := r.state.Current; t == nil || !t.CommandDone {
		if err := r.drain(ctx); err != nil {
			return err
		}
		if err := r.runCommand(ctx); err != nil {
			return err
		}
	}
	restarted, err := r.awaitRecovery(ctx)
	if err != nil {
		return err
	}
	if err := r.undrain(ctx); err != nil {
		return fmt.Errorf("cannot end maintenance mode: %w", err)
	}
	t := r.state.Current
	var failing string
	// Alias checks, such as those of sidecars, can pass only now.
	err = r.retry(ctx, r.timeout, func(ctx context.Context) error {
		h, err := r.cluster.readNode(ctx, t.Node.Name)
		if err != nil {
			return err
		}
		failing = h.formatFailing()
		return h.compareWith(t.Before)
	})
	if err != nil {
		t.TimedOut = ctx.Err() == nil
		return failure.Newf(failure.Timeout, "the node is unhealthy after leaving maintenance mode: %w", err)
	}
	r.recordRecovery(failing, restarted)
	r.reportStep("done in %v", time.Since(start).Round(time.Second))
	return nil
}

// recordRecovery reports the health of the current node, and saves its failing checks for the summary.
func (r *roller) recordRecovery(failing string, restarted bool) {
	s, status := r.state, "healthy"
	if failing != "" {
		if s.Failing == nil {
			s.Failing = map[string]string{}
		}
		s.Failing[s.Current.Node.Name] = failing
		status = "checks are failing: " + failing
		if failing == s.Current.FailingBefore {
			status = "checks are failing as before: " + failing
		}
	}
	if restarted {
		r.reportStep("%s after the agent restarted", status)
	} else {
		r.reportStep("%s; no agent restart was seen", status)
	}
}

// beginTurn selects the next node unless there is a current one, checks that the cluster can do without it, and sets
// r.state.Current. It returns the node's health, or nil if the node is down after an earlier command.
func (r *roller) beginTurn(ctx context.Context) (*nodeHealth, error) {
	m, err := r.cluster.readMembership(ctx)
	if err != nil {
		return nil, err
	}
	s := r.state
	s.sortPending(m)
	n, t := s.Pending[0], s.Current
	n = cmp.Or(m.nodes[n.Name], n) // its address may have changed
	h, err := r.cluster.readNode(ctx, n.Name)
	if err != nil {
		return nil, err
	}
	if err := r.checkRemovable(ctx, m, n.Name, h); err != nil {
		return nil, err
	}
	if err := r.checkReachable(ctx, m, n); err != nil {
		if t != nil && t.CommandStarted && (h.isDrained() || !m.alive[n.Name]) {
			return nil, nil // the command may be what starts the agent
		}
		return nil, err
	}
	if t == nil {
		server := m.raftServer(n.Name)
		t = &turn{Before: h.baseline(), FailingBefore: h.formatFailing(), Voter: server != nil && server.Voter}
	}
	t.Node, t.Drained = n, h.isDrainedByRoll()
	s.Current = t
	return h, nil
}

// drain begins a turn, and returns once the node serves no traffic and is not the leader.
func (r *roller) drain(ctx context.Context) error {
	limit := r.patience()
	var h *nodeHealth
	err := r.retry(ctx, limit, func(ctx context.Context) (err error) {
		h, err = r.beginTurn(ctx)
		return err
	})
	if err != nil || h == nil {
		return err
	}
	t := r.state.Current
	var serving baseline
	if !h.isDrained() {
		if err := r.setMaintenance(ctx, true); err != nil {
			return fmt.Errorf("cannot enable maintenance mode: %w", err)
		}
		r.reportStep("drained")
		serving = h.baseline()
	}
	var wait time.Duration
	if len(h.baseline().Healthy) > 0 && t.Drained {
		wait = r.drainWait
	}
	if r.expectRestart {
		wait = max(wait, gossipDelay)
	}
	backoff.Sleep(ctx, wait)
	// Another node may have failed meanwhile. The drained one is then needed, so that is not retried.
	var declined error
	err = r.retry(ctx, limit, func(ctx context.Context) error {
		m, err := r.cluster.readMembership(ctx)
		if err != nil {
			return err
		}
		err = r.checkMinHealthy(ctx, m, t.Node.Name, serving)
		if cli.ExitCode(err) == cli.ExitUnhealthy {
			declined = err
			return nil
		}
		if err != nil {
			return err
		}
		return r.stepDown(ctx)
	})
	if err = cmp.Or(declined, err); err != nil && !t.CommandStarted && r.undrain(ctx) == nil {
		r.state.Current = nil
	}
	return err
}

// stepDown succeeds if the servers can do without the current node and it is not their leader. Otherwise it transfers
// leadership, preferably to a server that will not be restarted. A single server remains the leader.
func (r *roller) stepDown(ctx context.Context) error {
	name := r.state.Current.Node.Name
	m, err := r.cluster.readMembership(ctx)
	if err != nil {
		return err
	}
	if err := r.checkFailureTolerance(m, name); err != nil {
		return err
	}
	others := m.otherVoters(name)
	if m.servers.Leader.Node != name || len(others) == 0 {
		return nil
	}
	isFinished := func(s *health.Server) bool { return !r.state.isPending(s.Node) }
	target := others[max(0, slices.IndexFunc(others, isFinished))]
	if err := r.cluster.transferLeadership(ctx, target.ID); err != nil {
		return fmt.Errorf("cannot transfer leadership to %s: %w", target.Node, err)
	}
	r.reportStep("transferred leadership to %s", target.Node)
	backoff.Sleep(ctx, time.Second) // agents still send requests to the previous leader
	return errors.New("the node is still the leader")
}

// setMaintenance changes the current node's maintenance mode, and waits until the catalog shows the change.
func (r *roller) setMaintenance(ctx context.Context, enable bool) error {
	t := r.state.Current
	t.Drained, r.unconfirmed = true, true
	return r.retry(ctx, r.patience(), func(ctx context.Context) error {
		// This records the node before it is drained, and confirms the lock.
		if err := r.writeState(ctx); err != nil {
			return err
		}
		if err := r.cluster.setMaintenance(ctx, t.Node, enable); err != nil {
			return err
		}
		h, err := r.cluster.readNode(ctx, t.Node.Name)
		if err != nil || h.isDrained() != enable {
			return cmp.Or(err, errors.New("the catalog does not show the change; check the agent log"))
		}
		t.Drained, r.unconfirmed = h.isDrainedByRoll(), false
		return nil
	})
}

// undrain ends the current node's maintenance mode, unless an operator has enabled it.
func (r *roller) undrain(ctx context.Context) error {
	t, byOperator := r.state.Current, false
	err := r.retry(ctx, r.patience(), func(ctx context.Context) error {
		h, err := r.cluster.readNode(ctx, t.Node.Name)
		if err == nil && h.isDrained() {
			t.Drained = h.isDrainedByRoll()
			byOperator = !t.Drained
		}
		return err
	})
	switch {
	case err != nil:
		return err
	case byOperator:
		r.reportStep("stays in maintenance mode, which an operator enabled")
	case t.Drained:
		return r.setMaintenance(ctx, false)
	}
	return nil
}

// runCommand runs the command for the current node.
func (r *roller) runCommand(ctx context.Context) error {
	s, t := r.state, r.state.Current
	err := r.retry(ctx, r.patience(), func(ctx context.Context) error {
		m, err := r.cluster.readMembership(ctx)
		if err != nil {
			return err
		}
		if started, ok := m.started[t.Node.Name]; ok {
			t.AgentStarted = started
		} else if !t.CommandStarted { // an earlier command may have left the agent stopped
			return errNotRunning
		}
		return nil
	})
	if err != nil {
		return err
	}
	t.CommandStarted, s.CommandDeadline = true, time.Now().Add(r.timeout)
	if err := r.saveState(ctx); err != nil {
		return err
	}
	marker := r.self.commandMarker()
	if err := os.WriteFile(marker, nil, 0o600); err != nil {
		return err
	}
	defer os.Remove(marker)
	r.reportStep("running the command")
	err = r.execute(ctx, t.Node, s.CommandDeadline)
	s.CommandDeadline = time.Time{}
	switch {
	case errors.Is(err, errExpired):
		return failure.Newf(failure.Timeout,
			"the command did not finish within -timeout (%v) and was terminated", r.timeout)
	case err != nil:
		return fmt.Errorf("the command failed: %w", err)
	}
	t.CommandDone = true
	return nil
}

// recovery is what has been observed of one agent process.
type recovery struct {
	started      string // as in membership
	minIndex     uint64 // the leader's last index when the process was first seen; a server must reach it
	healthySince time.Time
}

// checkRecovered returns the health of the current node, or an error that says why it has not recovered. It resets seen
// if the agent process has changed.
func (r *roller) checkRecovered(ctx context.Context, seen *recovery) (*nodeHealth, error) {
	t := r.state.Current
	m, err := r.cluster.readMembership(ctx)
	if err != nil {
		return nil, err
	}
	if err := m.checkQuorum(); err != nil {
		return nil, err
	}
	if !m.alive[t.Node.Name] {
		return nil, errors.New("the agent has not rejoined the cluster")
	}
	t.Node = m.nodes[t.Node.Name]
	if started := m.started[t.Node.Name]; started != seen.started || seen.minIndex == 0 {
		*seen = recovery{started: started, minIndex: m.servers.Leader.LastIndex}
	}
	switch {
	case !r.expectRestart || seen.started != t.AgentStarted:
	case seen.started == "":
		return nil, errors.New("it is unknown whether the agent has restarted, because its version does not report " +
			"its start time; upgrade the agent, or omit -expect-restart")
	default:
		return nil, errors.New("the agent has not restarted")
	}
	switch s := m.raftServer(t.Node.Name); {
	case !t.Node.Server && !t.Voter:
	case s == nil || t.Voter && !s.Voter:
		return nil, errors.New("the server has not regained its place in the Raft configuration")
	case s.LastIndex == 0:
		return nil, errors.New("the server does not respond")
	case !m.isCaughtUp(s) || s.LastIndex < seen.minIndex:
		return nil, errors.New("the server has not caught up with the leader")
	}
	h, err := r.cluster.readNode(ctx, t.Node.Name)
	if err != nil {
		return nil, err
	}
	return h, h.compareWith(t.Before)
}

// awaitRecovery waits until the current node has stayed healthy, with one agent process, for the settle time.
func (r *roller) awaitRecovery(ctx context.Context) (restarted bool, err error) {
	t := r.state.Current
	var seen recovery
	err = r.retry(ctx, r.timeout, func(ctx context.Context) error {
		h, err := r.checkRecovered(ctx, &seen)
		// This can fail for as long as the node is down, if it is the only server or the only agent that ctl can use.
		if writeErr := r.writeState(ctx); err == nil || errors.Is(writeErr, errLockLost) {
			err = writeErr
		}
		since := cmp.Or(seen.healthySince, time.Now())
		settled := err == nil && time.Since(since) >= r.settleTime(h, seen.started != t.AgentStarted)
		if settled || err == nil && seen.healthySince.IsZero() { // an agent logs every forwarded probe
			if err = r.cluster.probe(ctx, t.Node); err != nil {
				err = fmt.Errorf("the agent does not respond: %w", err)
			}
		}
		switch {
		case err != nil:
			seen.healthySince = time.Time{}
		case !settled:
			seen.healthySince, err = cmp.Or(seen.healthySince, time.Now()), errSettling
		}
		return err
	})
	switch {
	case ctx.Err() != nil || errors.Is(err, errLockLost):
		return false, cmp.Or(context.Cause(ctx), err)
	case err != nil:
		t.TimedOut = true
		return false, failure.Newf(failure.Timeout, "the node did not recover within -timeout (%v): %w", r.timeout, err)
	}
	return seen.started != t.AgentStarted, nil
}

// settleTime returns how long the current node must stay healthy.
func (r *roller) settleTime(h *nodeHealth, restarted bool) time.Duration {
	switch {
	case r.settle >= 0:
		return r.settle
	case restarted:
		return max(h.checkPeriod(), min(settleAfterRestart, r.timeout/2))
	}
	return max(h.checkPeriod(), min(settleWithoutRestart, r.timeout/2))
}
