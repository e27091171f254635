package roll

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/dirlock"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	// stateKey holds the state as JSON. It is also the lock: only its owner changes it, always with check-and-set.
	stateKey = "ctl/roll/state"
	// heartbeatKey changes every heartbeatInterval while the owner runs. Another run may take over after silenceLimit.
	heartbeatKey      = "ctl/roll/heartbeat"
	heartbeatInterval = 2 * time.Second
	silenceLimit      = 15 * time.Second
	// killTime is how long a supervisor usually needs to kill its command after the run has exited.
	killTime = time.Second
	// clockMargin allows for the time that a command takes to exit, and for clock skew between operators' hosts.
	clockMargin = 30 * time.Second
	// lockDirPrefix starts the name of owner.Dir.
	lockDirPrefix = "ctl-roll-"
)

// state is the progress of a roll. Other versions of ctl may resume it, so fields are only added.
type state struct {
	// Owner is the run that holds the lock; nil if it has exited.
	Owner                 *owner `json:",omitempty"`
	Started               time.Time
	Selector, CommandHash string
	// Pending lists the nodes that are not finished, including Current. Done counts the others.
	Pending []node
	Done    int
	Current *turn `json:",omitempty"`
	// Skipped names the nodes of -skip, and LeftDrained those of them that were skipped during their turn.
	Skipped, LeftDrained []string `json:",omitempty"`
	// Failing holds the result of formatFailing for the finished nodes that had failing checks, by name.
	Failing map[string]string `json:",omitempty"`
	// CommandDeadline is set while the command may be running. The command is terminated at that time.
	CommandDeadline time.Time `json:",omitzero"`
}

// isValid reports whether a roll could have stored s. Anyone who can write the key could otherwise put text of their
// choice into the command.
func (s *state) isValid() bool {
	lacksIP := func(n node) bool { return net.ParseIP(n.Address) == nil }
	if t := s.Current; t != nil && (lacksIP(t.Node) || !s.isPending(t.Node.Name)) {
		return false
	}
	return s.CommandHash != "" && !slices.ContainsFunc(s.Pending, lacksIP)
}

func (s *state) formatProgress() string {
	return fmt.Sprintf("%d of %s done", s.Done, cli.Pluralize(s.Done+len(s.Pending), "node", "nodes"))
}

// turn is the progress of one node.
type turn struct {
	Node   node
	Before baseline
	// FailingBefore is the result of formatFailing before the node was drained.
	FailingBefore string `json:",omitempty"`
	// Voter is set for a server that must vote again.
	Voter bool
	// Drained is set from before a roll enables maintenance mode until after it has disabled it.
	Drained bool
	// CommandStarted and CommandDone mean that the command may have run, and that it need not run again.
	CommandStarted, CommandDone bool
	// AgentStarted is the agent's start time before the command. Only a different value proves a restart.
	AgentStarted string
	// TimedOut means that the node did not recover in time.
	TimedOut bool
}

// owner identifies a run.
type owner struct {
	Host string
	PID  int
	// Dir is a unique directory on Host that the process keeps locked.
	Dir string
}

func (o *owner) String() string { return fmt.Sprintf("process %d on %s", o.PID, o.Host) }

// commandMarker returns the path of a file that exists from before the command starts until it has exited. If the run
// is killed, the supervisor removes the file.
func (o *owner) commandMarker() string { return filepath.Join(o.Dir, "command") }

// newOwner returns the identity of this run, and the lock on its directory.
func newOwner() (*owner, *dirlock.Lock, error) {
	host, _ := os.Hostname() // only a hint: Dir is unique
	dir, err := os.MkdirTemp("", lockDirPrefix)
	if err != nil {
		return nil, nil, err
	}
	lock, err := dirlock.Acquire(dir)
	return &owner{host, os.Getpid(), dir}, lock, err
}

// probeProcess reports whether the owner is a process on this host and, if so, whether it is running.
func (o *owner) probeProcess() (local, running bool) {
	// Dir comes from the KV store, and Acquire writes to it.
	if host, _ := os.Hostname(); o.Host != host || !strings.HasPrefix(filepath.Base(o.Dir), lockDirPrefix) {
		return false, false
	}
	if file, err := os.Lstat(filepath.Join(o.Dir, dirlock.FileName)); err != nil || !file.Mode().IsRegular() {
		return false, false
	}
	lock, err := dirlock.Acquire(o.Dir)
	if err != nil {
		held := failure.Is(err, failure.Conflict)
		return held, held
	}
	_ = lock.Unlock() // nothing to flush
	return true, false
}

// removeDir removes the directory of a local owner that no longer holds the lock.
func (o *owner) removeDir() {
	if local, running := o.probeProcess(); local && !running {
		os.Remove(filepath.Join(o.Dir, dirlock.FileName))
		os.Remove(o.commandMarker())
		os.Remove(o.Dir)
	}
}

var errLockLost = failure.New(failure.Conflict,
	"The roll lost its lock: another roll took over, or key "+stateKey+" was changed.")

// readKey is getKey with a timeout and an error for the operator.
func (r *roller) readKey(ctx context.Context, key string, stale bool) ([]byte, uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	value, index, err := r.cluster.getKey(ctx, key, stale)
	if err != nil {
		return nil, 0, cli.Failf("Error reading key %s: %w", key, err)
	}
	return value, index, nil
}

// loadState reads the stored state into r.state, which is nil if there is none.
func (r *roller) loadState(ctx context.Context, stale bool) error {
	value, index, err := r.readKey(ctx, stateKey, stale)
	if err != nil {
		return err
	}
	r.state, r.stored = nil, value
	if index == 0 {
		return nil
	}
	s := &state{}
	if err := json.Unmarshal(value, s); (err != nil || !s.isValid()) && !r.abort {
		return cli.FailKindf(failure.Conflict, "Key %s does not contain the state of a roll. Run `ctl roll -abort` to "+
			"delete it.", stateKey)
	}
	r.state = s
	return nil
}

// awaitLock loads the state, and returns once neither the previous run nor its command can still be running.
func (r *roller) awaitLock(ctx context.Context) error {
	var previous *owner
	var firstBeat uint64
	var silentSince time.Time
	for announced := ""; ; backoff.Sleep(ctx, pollInterval) {
		if err := r.loadState(ctx, false); err != nil || r.state == nil || r.state.Owner == nil {
			return err
		}
		_, beat, err := r.readKey(ctx, heartbeatKey, false)
		if err != nil {
			return err
		}
		s := r.state
		if previous == nil {
			previous, firstBeat, silentSince = s.Owner, beat, time.Now()
		}
		local, running := previous.probeProcess()
		silence, safeAt := time.Since(silentSince), s.CommandDeadline.Add(clockMargin)
		_, err = os.Lstat(previous.commandMarker())
		commandExited, limit := local && errors.Is(err, os.ErrNotExist), silenceLimit
		if local {
			limit = killTime
		}
		var text string
		switch {
		case running, *s.Owner != *previous, !local && beat != firstBeat:
			r.state = nil // its drained node is not this run's to report
			return cli.FailKindf(failure.Conflict, "Another roll is running (%v, %s). Wait for it to finish, or "+
				"interrupt it.", s.Owner, s.formatProgress())
		case commandExited, silence >= limit && (r.force || time.Now().After(safeAt)):
			return nil
		case local && silence < limit:
			continue
		case silence < limit:
			text = fmt.Sprintf("Checking whether another roll (%v) is still running.", previous)
		default:
			text = fmt.Sprintf("The other roll stopped responding, but its command may run until %s. Waiting until "+
				"then. If you know that the command has exited, press Ctrl-C and add -force.",
				safeAt.Local().Format(time.TimeOnly))
		}
		if text != announced {
			r.report("", text)
			announced = text
		}
	}
}

// saveState is writeState with retries.
func (r *roller) saveState(ctx context.Context) error {
	return r.retry(ctx, r.patience(), r.writeState)
}

// writeState stores r.state, or deletes the key if it is nil. It fails with errLockLost if anyone else has changed the
// key since this run read or wrote it.
func (r *roller) writeState(ctx context.Context) error {
	var value []byte
	if r.state != nil {
		var err error
		if value, err = json.Marshal(r.state); err != nil {
			return err
		}
	}
	current, index, err := r.cluster.getKey(ctx, stateKey, false)
	switch {
	case err != nil:
		return err
	case bytes.Equal(current, value):
	// An earlier write may have been applied without a response.
	case !bytes.Equal(current, r.stored) && !isOwnedBy(current, r.self):
		return errLockLost
	default:
		if ok, err := r.cluster.casKey(ctx, stateKey, value, index); !ok {
			return cmp.Or(err, errors.New("key "+stateKey+" was changed concurrently"))
		}
	}
	r.stored = value
	return nil
}

func isOwnedBy(value []byte, o *owner) bool {
	var s struct{ Owner *owner }
	return json.Unmarshal(value, &s) == nil && s.Owner != nil && *s.Owner == *o
}

// sendHeartbeats shows that this run is alive until ctx is done or the lock is lost, which it reports. Failed requests
// do not lose the lock: the command may be what ends the outage.
func (r *roller) sendHeartbeats(ctx context.Context) (lost bool) {
	for !lost && backoff.Sleep(ctx, heartbeatInterval) {
		ctx, cancel := context.WithTimeout(ctx, silenceLimit/3)
		value, _, err := r.cluster.getKey(ctx, stateKey, false)
		if lost = err == nil && !isOwnedBy(value, r.self); !lost {
			r.setHeartbeat(ctx, []byte(time.Now().UTC().Format(time.RFC3339Nano)))
		}
		cancel()
	}
	return lost
}

// setHeartbeat sets the heartbeat key, or deletes it if value is nil. Safety does not depend on the key, so errors are
// ignored.
func (r *roller) setHeartbeat(ctx context.Context, value []byte) {
	if _, index, err := r.cluster.getKey(ctx, heartbeatKey, false); err == nil {
		_, _ = r.cluster.casKey(ctx, heartbeatKey, value, index)
	}
}

// run takes the lock, rolls the pending nodes and releases the lock.
func (r *roller) run(ctx context.Context) error {
	self, dirLock, err := newOwner()
	if err != nil {
		return cli.Failf("Error creating a temporary directory: %w", err)
	}
	var releaseErr error
	defer func() {
		_ = dirLock.Unlock() // nothing to flush
		// While the state names this run, the directory shows the next one that it has exited.
		if releaseErr == nil || errors.Is(releaseErr, errLockLost) {
			self.removeDir()
		}
	}()
	s, previous := r.state, r.state.Owner
	r.self, s.Owner, s.CommandDeadline = self, self, time.Time{}
	switch err = r.saveState(ctx); {
	case errors.Is(err, errLockLost):
		r.state = nil
		return cli.FailKindf(failure.Conflict, "Another roll started after the plan was made. Nothing was changed.")
	case err != nil:
		err = cli.Failf("Error acquiring the lock: %w", err)
	default:
		if previous != nil {
			previous.removeDir()
		}
		err = r.rollWithHeartbeats(ctx)
	}
	if errors.Is(err, errLockLost) {
		return err
	}
	if releaseErr = r.releaseLock(ctx, err == nil); err != nil {
		return err
	}
	r.reportEnd(s)
	if releaseErr != nil {
		return cli.Failf("Error releasing the lock: %w. Run `ctl roll -abort` to release it.", releaseErr)
	}
	return nil
}

// releaseLock stores the state without an owner, or deletes it if there is nothing to resume. It works even if ctx is
// done.
func (r *roller) releaseLock(ctx context.Context, finished bool) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	s := r.state
	s.Owner, s.CommandDeadline = nil, time.Time{}
	if finished || s.Done == 0 && s.Current == nil && len(s.LeftDrained) == 0 {
		r.state = nil
	}
	r.setHeartbeat(ctx, nil)
	return r.saveState(ctx)
}

func (r *roller) rollWithHeartbeats(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		if r.sendHeartbeats(ctx) {
			cancel(errLockLost)
		}
	}()
	err := r.rollPending(ctx)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	cancel(nil)
	<-stopped
	return err
}
