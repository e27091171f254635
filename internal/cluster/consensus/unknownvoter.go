package consensus

import (
	"slices"
	"strconv"

	"github.com/hashicorp/raft"
)

// rewriteUnknownCandidateID lets this server vote for a candidate that is not a voter in this server's configuration.
// The entry that made it a voter may be only in the candidate's newer log, and Raft compares only the logs of
// candidates. hashicorp/raft always rejects such a candidate, so if only these two servers are left, they would never
// elect a leader. rewriteUnknownCandidateID replaces the ID in the request with that of a known voter.
func rewriteUnknownCandidateID(r *raft.Raft, voteRequest any) {
	var header *raft.RPCHeader
	var term, index uint64
	switch c := voteRequest.(type) {
	case *raft.RequestVoteRequest:
		header, term, index = &c.RPCHeader, c.LastLogTerm, c.LastLogIndex
	case *raft.RequestPreVoteRequest:
		header, term, index = &c.RPCHeader, c.LastLogTerm, c.LastLogIndex
	default:
		return
	}
	servers := r.GetConfiguration().Configuration().Servers
	votes := func(s raft.Server) bool { return s.Suffrage == raft.Voter }
	known := slices.ContainsFunc(servers, func(s raft.Server) bool { return votes(s) && string(s.ID) == string(header.ID) })
	voter := slices.IndexFunc(servers, votes)
	if known || voter < 0 {
		return
	}
	lastIndex := r.LastIndex()
	lastTerm, err := strconv.ParseUint(r.Stats()["last_log_term"], 10, 64)
	if err == nil && (term > lastTerm || term == lastTerm && index > lastIndex) {
		header.ID = []byte(servers[voter].ID)
	}
}
