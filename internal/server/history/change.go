package history

import (
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file change.go -o change_gen.go -io=false -tests=false -unexported

// The kinds of changes.
const (
	// Health is a change of a check: passing, warning, critical or maintenance; "" is a check that
	// does not exist. A passing check that is added or removed is no change.
	Health = "health"
	// Service is an instance that was registered or deregistered.
	Service = "service"
	// Member is a change of a member of the gossip pool: alive, leaving, left or failed.
	Member = "member"
	// Leader is a server that gained or lost leadership.
	Leader = "leader"
	// Configuration is a server that was added to the Raft configuration, removed from it, promoted or demoted.
	Configuration = "configuration"
)

// Change is one change. Its fields are the public JSON.
type Change struct {
	// Time is the time on the server that recorded the change.
	Time time.Time `msg:"t"`
	Kind string    `msg:"k"`
	Node string    `msg:"n"`
	// Service, ServiceID and Check identify the changed service or check; empty for others.
	Service   string `msg:"s,omitempty" json:",omitempty"`
	ServiceID string `msg:"i,omitempty" json:",omitempty"`
	Check     string `msg:"c,omitempty" json:",omitempty"`
	CheckName string `msg:"m,omitempty" json:",omitempty"`
	// Before and After are the states; "" means that the object did not exist.
	Before string `msg:"b"`
	After  string `msg:"a"`
	// Reason is the first line of the check's output, or the reason of the maintenance.
	Reason string `msg:"r,omitempty" json:",omitempty"`
}

// objectKey returns the key of the object that changed.
func (c *Change) objectKey() string {
	id := c.Check
	if c.Kind == Service {
		id = c.ServiceID
	}
	return strings.ToLower(c.Node) + "/" + id
}

// isVisibleTo reports whether auth is allowed to read the change.
func (c *Change) isVisibleTo(auth authz.Authorizer) bool {
	if c.Kind == Configuration {
		return auth.Allow(authz.Operator, "", authz.Read)
	}
	return auth.Allow(authz.Node, c.Node, authz.Read) && (c.Service == "" || auth.Allow(authz.Service, c.Service, authz.Read))
}

// transferRequest requests another server's history.
type transferRequest struct {
	// From and To limit the time of the changes; a zero From has no limit.
	From time.Time `msg:"f"`
	To   time.Time `msg:"t"`
}

// transferChunk is one message of the response. The first one has no changes.
type transferChunk struct {
	// Begin is the time at which the server's history begins.
	Begin   time.Time `msg:"b"`
	Changes []Change  `msg:"c"`
}

var transferStream = rpc.Stream[transferRequest, transferChunk]{Name: "history.read"}
