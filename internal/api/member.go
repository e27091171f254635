package api

// Values of the tag "role" of a member of the gossip pool.
const (
	RoleServer = "consul"
	RoleClient = "node"
)

// TagReadReplica is the gossip tag that has the value "1" on a read replica.
const TagReadReplica = "read_replica"

// IsReadReplica reports whether a member with these gossip tags is a read replica.
func IsReadReplica(tags map[string]string) bool {
	return tags["role"] == RoleServer && tags[TagReadReplica] == "1"
}

// Reasons why one agent cannot read another's gossip messages, from the reporting agent's point of view.
const (
	RejectedOtherKey    = "other-key"    // encrypted with a key that this agent does not have
	RejectedNoLocalKey  = "no-key-here"  // encrypted, but this agent has no key
	RejectedNoRemoteKey = "no-key-there" // not encrypted, but this agent has a key
	RejectedUnreadable  = "unreadable"   // unknown message, perhaps encrypted
)

// Reasons why the reporting agent and another did not join, although they could read each other's messages.
const (
	RejectedOtherCluster = "other-cluster"   // the agent belongs to another cluster
	RejectedCopiedData   = "copied-data-dir" // an alive member with another name has this agent's node ID
	RejectedNameReserved = "name-kept"       // the previous agent with this name failed recently and may return
)

// TagStarted is the gossip tag with the time at which a member's agent started, in Unix milliseconds. Older agents do
// not publish it.
const TagStarted = "started"
