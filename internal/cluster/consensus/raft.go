package consensus

import "github.com/hashicorp/raft"

// Raft returns the node of hashicorp/raft, for raft-autopilot. It is nil before Run is ready and
// after it has ended.
func (n *Node) Raft() *raft.Raft {
	if r := n.run.Load(); r != nil {
		return r.raft
	}
	return nil
}
