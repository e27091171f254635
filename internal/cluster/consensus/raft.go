package consensus

import "github.com/hashicorp/raft"

// Raft returns the underlying hashicorp/raft node, for raft-autopilot. It is nil before Run is ready and after it has
// returned.
func (n *Node) Raft() *raft.Raft {
	if r := n.run.Load(); r != nil {
		return r.raft
	}
	return nil
}
