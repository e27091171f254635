package schedule

import (
	"errors"
	"fmt"
	"time"
)

// errStuck is returned when the cluster does not get ready for an operation.
var errStuck = errors.New("the cluster did not get back to where it can lose a server")

// quorum permits steps to destroy the data of a server, or the server itself, as long
// as a correct cluster survives it: a majority of the voters must keep what it stored.
//
// It counts by Raft ids: an id whose data was destroyed counts as lost until it is no
// voter any more, or until the server that still has this id has caught up.
type quorum struct {
	agents *supervisor
	probe  *prober
	record *recorder
	// lost has the Raft ids whose data was destroyed, and whether each was seen as a
	// voter since. The turn of agents guards it.
	lost map[string]bool
}

// destroy calls act, which destroys the data of a server, as soon as that is permitted
// and ready reports true; nil is always ready. act runs within agents.exclusively.
func (q *quorum) destroy(s *Server, ready func() bool, act func() error) error {
	var last error
	end := time.Now().Add(wholeBound)
	for time.Now().Before(end) && q.probe.ctx.Err() == nil && !q.record.violated() {
		acted := false
		err := q.agents.exclusively(func() error {
			if ready != nil && !ready() {
				return errors.New("the cluster is not ready for the step")
			}
			id, voter, err := q.mayLose(s)
			if err != nil {
				return err
			}
			if id != "" {
				q.lost[id] = voter
			}
			acted = true
			return act()
		})
		if acted {
			return err
		}
		last = err
		time.Sleep(time.Second)
	}
	return fmt.Errorf("%w: %w", errStuck, last)
}

// mayLose returns the Raft id of the server and whether it has a vote, or why its data
// must not be destroyed now. A server without a vote may get one after its data is lost.
func (q *quorum) mayLose(s *Server) (id string, voter bool, err error) {
	leader := q.probe.leader()
	if leader == nil {
		return "", false, errors.New("no leader")
	}
	// The write makes sure that this leader leads, with this configuration.
	if !q.probe.put(leader, "probe/account", q.probe.clock().String()) {
		return "", false, errors.New("the leader accepts no write")
	}
	peers, ok := q.probe.peers(leader)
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
		voters++
		_, isLost := q.lost[p.ID]
		if isLost && q.probe.raftID(p.Address) == p.ID && q.probe.caughtUp(p.Address) {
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
