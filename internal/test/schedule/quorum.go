package schedule

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// errStuck is returned when the cluster does not get ready for an operation.
var errStuck = errors.New("the cluster did not get back to where it can lose a server")

// quorumGuard permits steps to destroy a server or its data as long as a correct cluster survives it: a majority of the
// voters must keep what it stored.
//
// It counts by Raft ID: an ID whose data was destroyed counts as lost until it is no longer a voter, or until the
// server that still has this ID has caught up.
type quorumGuard struct {
	agents *supervisor
	probe  *prober
	record *recorder
	// lost holds the Raft IDs whose data was destroyed, and whether each was seen as a voter since. The supervisor's
	// lock guards it.
	lost map[string]bool
}

// destroyWhenSafe calls fn, which destroys a server's data, as soon as that is safe and ready reports true; nil is
// always ready. fn runs within agents.withLock.
func (q *quorumGuard) destroyWhenSafe(s *Server, ready func() bool, fn func() error) error {
	var last error
	deadline := time.Now().Add(convergeBound)
	for time.Now().Before(deadline) && q.probe.ctx.Err() == nil && !q.record.hasViolations() {
		ran := false
		err := q.agents.withLock(func() error {
			if ready != nil && !ready() {
				return errors.New("the cluster is not ready for the step")
			}
			id, voter, err := q.checkSafeToLose(s)
			if err != nil {
				return err
			}
			if id != "" {
				q.lost[id] = voter
			}
			ran = true
			return fn()
		})
		if ran {
			return err
		}
		last = err
		time.Sleep(time.Second)
	}
	return fmt.Errorf("%w: %w", errStuck, last)
}

// checkSafeToLose returns the server's Raft ID and whether it is a voter, or an error if its data must not be destroyed
// now. A non-voter may be promoted after its data is lost.
func (q *quorumGuard) checkSafeToLose(s *Server) (id string, voter bool, err error) {
	leader := q.probe.findLeader()
	if leader == nil {
		return "", false, errors.New("no leader")
	}
	// The write confirms that this server is still the leader, with this configuration.
	if !q.probe.putKey(leader, "probe/account", q.probe.clock().String()) {
		return "", false, errors.New("the leader accepts no write")
	}
	peers, ok := q.probe.raftPeers(leader)
	if !ok {
		return "", false, errors.New("the leader does not return the peers")
	}
	addr := s.raftAddr()
	id = q.probe.raftID(addr)
	voters, lost := 0, 0
	present := map[string]bool{}
	for _, p := range peers {
		present[p.ID] = true
		if !p.Voter {
			continue
		}
		if slices.ContainsFunc(q.probe.cluster.replicas(), func(r *Server) bool { return r.raftAddr() == p.Address }) {
			return "", false, fmt.Errorf("the voter at %s is about to be demoted", p.Address)
		}
		voters++
		_, isLost := q.lost[p.ID]
		if isLost && q.probe.raftID(p.Address) == p.ID && q.probe.isCaughtUp(p.Address) {
			delete(q.lost, p.ID)
			isLost = false
		}
		if isLost {
			q.lost[p.ID] = true
		}
		if p.Address == addr {
			id, voter = p.ID, true
		}
		if isLost || p.Address == addr {
			lost++
		}
	}
	for known, wasVoter := range q.lost {
		if wasVoter && !present[known] {
			delete(q.lost, known)
		}
	}
	if voter && lost > (voters-1)/2 {
		return "", false, fmt.Errorf("%d of %d voters would have lost their data", lost, voters)
	}
	return id, voter, nil
}
