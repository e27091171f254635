package api

import "time"

// This file has the responses of routes under /v1/ctl/, which Consul does not have.

// ServiceSummary counts a service's instances by health, which is the worst status among an instance's own checks and
// its node's.
type ServiceSummary struct {
	Name        string
	Kind        string
	Tags        []string
	Instances   int
	Passing     int
	Warning     int
	Critical    int
	Maintenance int // number of critical instances in maintenance mode
}

// AddressOwner is the owner of an IP address: a node or, if no node has it, a service. The zero value means that there is
// none.
type AddressOwner struct {
	Node    string `json:",omitempty"`
	Service string `json:",omitempty"`
}

// CriticalCheck is a critical check with the time at which it became critical.
type CriticalCheck struct {
	Node        string
	CheckID     string
	Name        string
	ServiceID   string
	ServiceName string
	Since       time.Time
	Seconds     int64 // time in this state
}

// Removal is an entry in the list of removals.
type Removal struct {
	ServiceID string `json:",omitempty"`
	CheckID   string `json:",omitempty"`
	Removed   time.Time
}

// NodeMember is the leader's view of the gossip member with a node's name.
type NodeMember struct {
	ID, Address string
	Alive       bool
}

// Blocked is a service, a check or the whole agent, whose changes do not reach the catalog.
type Blocked struct {
	// Node is the name of this node if the whole agent is blocked. The IDs are empty then.
	Node string `json:",omitempty"`
	// ServiceID and ServiceName are empty for a check of the node.
	ServiceID   string
	ServiceName string
	// CheckID is empty for the service itself.
	CheckID string
	// Reason is the error of the rejected write, or of resolving the token.
	Reason string
	// OutOfSync is true if the catalog has rejected the last write, so that the catalog is outdated. Otherwise the
	// token no longer exists, and the next write will be rejected.
	OutOfSync bool
	// Deregistered is true if the rejected write is a deregistration. Only ServiceID or only CheckID is then known.
	Deregistered bool
}

// MirrorStatus is a mirror's status in the response.
type MirrorStatus struct {
	// Datacenter is the source, Prefix the prefix of its keys, and TargetPrefix the prefix of the replicas.
	Datacenter, Prefix, TargetPrefix string
	Keys                             int
	// Lag is how long, in seconds, the replicas may have differed from the source, as measured by the leader; 0 if they
	// are in sync.
	Lag float64
	// Written and Deleted count the keys changed since the leader was elected.
	Written, Deleted int
	// Error is the reason why the last attempt failed; empty if it succeeded.
	Error string
}

// ACLPhase reports how far a cluster's ACL rollout has progressed.
type ACLPhase struct {
	// Phase is "off", "permissive" or "enforcing".
	Phase string
	// Configured is true if the servers set acl.enabled in their configuration, in which case there are no phases.
	Configured bool
}

// History is the list of changes that the servers keep.
type History struct {
	// Begin is the start of the history and Now the time of the response, both by the server's clock.
	Begin, Now time.Time
	// Changes are sorted by time, oldest first.
	Changes []Change
}

// Change is a change to a check, an instance, a member, the leader or the Raft configuration.
type Change struct {
	Time      time.Time
	Kind      string
	Node      string
	Service   string `json:",omitempty"`
	ServiceID string `json:",omitempty"`
	Check     string `json:",omitempty"`
	CheckName string `json:",omitempty"`
	// Before and After are the states; "" means that the object did not exist.
	Before string
	After  string
	Reason string `json:",omitempty"`
}
