package peerlink

import (
	"github.com/tinylib/msgp/msgp"

	"github.com/ctl-sh/ctl/internal/state/peering"
)

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file messages.go -o messages_gen.go -io=false -tests=false

// Hello is the first message from the dialing cluster.
type Hello struct {
	// PeerID is the ID of the peering in the accepting cluster.
	PeerID string `msg:"id"`
	// Secret is the peering token's secret. It is sent only to establish the peering.
	Secret string `msg:"s,omitempty"`
	// From is the dialing cluster.
	From peering.Cluster `msg:"f"`
}

// Welcome is the response to a Hello. If Refused or Follower is set, the connection is closed.
type Welcome struct {
	// From is the accepting cluster, and Addresses are its servers.
	From      peering.Cluster `msg:"f"`
	Addresses []string        `msg:"a,omitempty"`
	// Refused is the human-readable reason for rejecting the connection. Denied is true if a new token is necessary,
	// Ended if the peering no longer exists.
	Refused string `msg:"r,omitempty"`
	Denied  bool   `msg:"d,omitempty"`
	Ended   bool   `msg:"e,omitempty"`
	// Follower is true if the server is not its cluster's leader. Leader is the leader's address, or "".
	Follower bool   `msg:"fo,omitempty"`
	Leader   string `msg:"l,omitempty"`
}

// Message is any later message, in both directions. An empty one is a heartbeat.
type Message struct {
	// From contains the sender's cluster after a change, such as a new root.
	From *peering.Cluster `msg:"f"`
	// Addresses are the sender's servers after a change.
	Addresses []string `msg:"a,omitempty"`
	// Services contains changes of exported services. Senders stay far below the limit, which prevents a message of
	// empty ones from needing a hundred times its size in memory.
	Services []*Service `msg:"s,omitempty,limit=65536"`
	// Listed is true if Names contains all exported services.
	Listed bool     `msg:"li,omitempty"`
	Names  []string `msg:"n,omitempty"`
	// Ended is true if the sender has deleted the peering.
	Ended bool `msg:"e,omitempty"`
}

// Service is a change of an exported service.
type Service struct {
	Name string `msg:"n"`
	// Listed is true if Keys contains all instances.
	Listed bool          `msg:"li,omitempty"`
	Keys   []peering.Key `msg:"k,omitempty"`
	// Put contains new and changed instances, each an encoded peering.Instance, and Remove the deleted ones. The
	// receiver decodes one instance after the other: a message of empty ones would need a thousand times its size.
	Put    []msgp.Raw    `msg:"i,omitempty"`
	Remove []peering.Key `msg:"r,omitempty"`
	// Proxies is peering.ImportedService.Proxies.
	Proxies string `msg:"x,omitempty"`
}
