package consensus

import (
	"context"

	"github.com/hashicorp/raft"
)

// ReadIndex returns the index for which ReadBarrier waits.
func (n *Node) ReadIndex(ctx context.Context) (uint64, error) {
	r, err := n.currentRunState()
	if err != nil {
		return 0, err
	}
	return r.reads.waitForReadIndex(ctx)
}

// TrustLeadership injects a fault: the leader serves reads without confirming its leadership.
func (n *Node) TrustLeadership() { n.trustLeadership = true }

// OnProbation reports whether the Node is on probation.
func (n *Node) OnProbation() bool { return n.run.Load().elections.probation.Load() != nil }

// WrapLogs makes the Node use the log store that wrap returns.
func (n *Node) WrapLogs(wrap func(raft.LogStore) raft.LogStore) { n.wrapLogs = wrap }
