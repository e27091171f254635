package identity

import (
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Recovery identifies the last time that an operator replaced the servers of the cluster with raft/peers.json. It is
// zero if that never happened. Servers exchange Raft messages only if theirs are equal, because the servers that were
// removed may still form a quorum of the old configuration.
type Recovery struct {
	// Generation increases with each recovery of the cluster.
	Generation uint64 `json:"generation"`
	// Voters and NonVoters are the Raft IDs in the file, sorted and separated by spaces.
	Voters    string `json:"voters"`
	NonVoters string `json:"non_voters,omitempty"`
}

func (r Recovery) includesServer(raftID string) bool {
	return slices.Contains(strings.Fields(r.Voters+" "+r.NonVoters), raftID)
}

// SetRecovery records a recovery of this server, and returns when it is on disk. complete is whether the log has the
// new configuration.
func (s *Store) SetRecovery(r Recovery, complete bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.current.Get()
	id.Recovery, id.Recovering = r, !complete
	return s.save(id)
}

// Superseded is closed when the leader of a cluster that was recovered without this server has contacted it. The
// server's log may then contradict the cluster's, and it can only continue as a new server.
func (s *Store) Superseded() <-chan struct{} { return s.superseded }

// checkRecoveryOrSupersedeLocked fails with Conflict unless this server can accept Raft messages from p, which is in
// its cluster.
func (s *Store) checkRecoveryOrSupersedeLocked(p Peer) error {
	id := s.current.Get()
	const advice = "stop the listed servers, write the same raft/peers.json on each, and start them"
	switch {
	case p.Recovery == id.Recovery:
		return nil
	case p.Recovery.Generation < id.Recovery.Generation && !id.Recovery.includesServer(p.Server):
		return failure.Newf(failure.Conflict, "server %s was removed from the cluster by raft/peers.json", p.Server)
	case p.Recovery.Generation > id.Recovery.Generation && !p.Recovery.includesServer(id.Server):
		// Only a leader sends Raft messages to a server that is not in the file, so the recovery has succeeded.
		if p.Cluster == id.Cluster {
			s.supersede()
		}
		return failure.Newf(failure.Conflict, "server %s was removed from the cluster by raft/peers.json", id.Server)
	default:
		return failure.Newf(failure.Conflict, "servers %s and %s were not recovered from the same peers.json file; %s", id.Server, p.Server, advice)
	}
}
