package remoteops

import "github.com/ctl-sh/ctl/internal/cluster/rpc"

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file wire.go -o wire_gen.go -io=false -tests=false

// The acts.
const (
	maintenance = "maintenance"
	monitor     = "monitor"
)

// Request is a request to act on a node.
type Request struct {
	Act  string `msg:"a"`
	Node string `msg:"n"`
	// Token is a credential for this request, or "". Agents of older versions send the secret of the token. The agent of
	// the node adds no default.
	Token string `msg:"t,omitempty"`
	// Agent is the node of the asked agent, and Client the address of its client.
	Agent  string `msg:"g,omitempty"`
	Client string `msg:"c,omitempty"`
	// Direct requests that a server does not ask other servers.
	Direct bool `msg:"d,omitempty"`

	// Enable starts maintenance mode, of the service with the ID Service or, if that is empty, of the node.
	Enable  bool   `msg:"e,omitempty"`
	Reason  string `msg:"r,omitempty"`
	Service string `msg:"s,omitempty"`

	// Level and JSON select the lines of the log. With Check, the request is only checked.
	Level string `msg:"l,omitempty"`
	JSON  bool   `msg:"j,omitempty"`
	Check bool   `msg:"k,omitempty"`
}

// Part is a part of the answer. The first one has no lines: the agent of the node has accepted the request.
type Part struct {
	// Lines are whole lines of the log.
	Lines []byte `msg:"l,omitempty"`
	// Absent is whether the answering server has no connection to the agent of the node.
	Absent bool `msg:"a,omitempty"`
}

// method is the call of every step.
var method = rpc.Stream[Request, Part]{Name: "node.act", Callers: rpc.Agents}
