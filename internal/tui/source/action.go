package source

import "time"

// Action is a change that the operator requests: one of the types below.
type Action interface {
	// Command returns the equivalent command line, quoted for a shell.
	Command() string
	// Describe describes the change, without a final period.
	Describe() string
}

// MaintainNode enables or disables maintenance mode for a node, through the node's own agent.
type MaintainNode struct {
	Node   string
	Enable bool
	Reason string
}

// MaintainService enables or disables maintenance mode for an instance in the same way.
type MaintainService struct {
	Node, ID string
	Enable   bool
	Reason   string
}

// DeregisterService deregisters an instance: on the agent of its node if Local is set, otherwise
// from the catalog. Do sets Local itself; set it before if the command line is shown.
type DeregisterService struct {
	Node, ID string
	Local    bool
}

// DeregisterNode removes a node with its services and checks from the catalog. If its agent is
// running, it registers them again.
type DeregisterNode struct{ Node string }

// PutKey writes a key. Unless Unconditional is set, it is a check-and-set: it fails with Conflicted
// if the key's ModifyIndex is not Index; 0 means that the key must not exist.
type PutKey struct {
	Key           string
	Value         []byte
	Flags         uint64
	Index         uint64
	Unconditional bool
}

// DeleteKey deletes a key, with the same condition.
type DeleteKey struct {
	Key           string
	Index         uint64
	Unconditional bool
}

// DeleteTree deletes all keys with a prefix, which must not be empty.
type DeleteTree struct {
	Prefix string
	// Count is the number of keys that the operator has confirmed; if there are more or fewer,
	// nothing is deleted. Zero disables this check.
	Count int
}

// ForceLeave marks a failed member as left.
type ForceLeave struct {
	Member string
	Prune  bool
}

// Join joins the agent to a member.
type Join struct {
	Address string
	WAN     bool
}

// TransferLeader transfers leadership to the server with the id; "" means any voter. Name is only
// displayed.
type TransferLeader struct{ ID, Name string }

// RemovePeer removes the server with the id from Raft. Name is only displayed.
type RemovePeer struct{ ID, Name string }

// DestroySession destroys a session and releases its locks.
type DestroySession struct{ ID string }

// ReleaseLock unlocks a key, if the session still holds it. The value remains.
type ReleaseLock struct{ Key, Session string }

// ActionResult is the result of an Action.
type ActionResult struct {
	Action Action
	// Text describes the result, without a final period.
	Text string
	Took time.Duration
}

// DNSQuestion is a DNS query.
type DNSQuestion struct {
	// Name is the name to look up, such as web.service.consul.
	Name string
	// Type is the record type, such as A or SRV; "" queries A, AAAA and SRV.
	Type string
	// Server is the address of the DNS server, host:port; "" is the agent.
	Server string
}

// DNSResponse is a DNS response.
type DNSResponse struct {
	Question DNSQuestion
	// Server is the address of the server that responded.
	Server string
	Took   time.Duration
	// Code is the response code such as NOERROR or NXDOMAIN.
	Code      string
	Truncated bool
	// Size is the length of the response in bytes.
	Size                      int
	Answers, Extra, Authority []DNSRecord
}

// DNSRecord is a record of a response.
type DNSRecord struct {
	Name, Type string
	TTL        time.Duration
	// Data is the record data in zone file format.
	Data string
	// Instance is "node/id" of the instance to which the record belongs, or "" if it is unknown.
	Instance string
}
