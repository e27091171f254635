package streamapi

import (
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/server/stream"
)

//go:generate go tool -modfile=../../../../scripts/tools/go.mod msgp -file wire.go -o wire_gen.go -io=false -tests=false

// Request is the request for a stream of topics from a server.
type Request struct {
	// Topics are topic names; those in Have resume at position From.
	Topics []string `msg:"t"`
	Have   []string `msg:"h"`
	From   string   `msg:"f"`
	Token  string   `msg:"k"`
	// Datacenter is the datacenter whose topics are requested; empty means the server's.
	Datacenter string `msg:"d"`
}

// Chunk is one or more whole lines of a stream.
type Chunk struct {
	Lines []byte `msg:"l"`
}

// Stream is the name of the RPC method that ServeRPC implements.
var Stream = rpc.Stream[Request, Chunk]{Name: "changes.stream", Callers: rpc.Agents}

// SubscribeRequest subscribes to a list, such as the instances of a service.
type SubscribeRequest struct {
	// Kind, Name, Peer, TranslateOutside and Token are those of an [endpoint.ListQuery].
	Kind             string `msg:"k"`
	Name             string `msg:"n"`
	Peer             string `msg:"p,omitempty"`
	TranslateOutside string `msg:"o,omitempty"`
	Token            string `msg:"t,omitempty"`
	// Datacenter is the datacenter of the list; empty means the server's.
	Datacenter string `msg:"d,omitempty"`
	// Stale starts from the server's current state. Otherwise the subscription starts with a linearizable read.
	Stale bool `msg:"s,omitempty"`
	// Wait is the duration of the subscription, which the server limits and jitters like that of a blocking query. If it
	// is not positive, only the current state is sent.
	Wait time.Duration `msg:"w,omitempty"`
	// Digests are the concatenated [stream.Digest] values of the first items that the agent has, at most MaxDigests.
	Digests []byte `msg:"h,omitempty"`
}

// Update turns the list that the agent has into a newer one.
type Update struct {
	Edits []stream.Edit `msg:"e,omitempty"`
	// More is set if the edits continue in the next Update. They must be applied together.
	More bool `msg:"m,omitempty"`
	// The other fields correspond to the headers of a response with the new list.
	Index       uint64        `msg:"i"`
	Restored    uint64        `msg:"r,omitempty"`
	Filtered    bool          `msg:"f,omitempty"`
	KnownLeader bool          `msg:"l,omitempty"`
	LastContact time.Duration `msg:"c,omitempty"`
}

// Subscribe is the RPC method that [Subscriptions.Serve] implements.
var Subscribe = rpc.Stream[SubscribeRequest, Update]{Name: "changes.subscribe", Callers: rpc.Agents}
