package remoteops

import "github.com/ctl-sh/ctl/internal/cluster/rpc"

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file wire.go -o wire_gen.go -io=false -tests=false

// Operations.
const (
	opMaintenance = "maintenance"
	opMonitor     = "monitor"
)

// Request is a request for an operation on a node.
type Request struct {
	Operation string `msg:"a"`
	Node      string `msg:"n"`
	// Token is a credential for this request, or "". Agents of older versions send the token's secret. The target agent
	// adds no default token.
	Token string `msg:"t,omitempty"`
	// Agent is the origin agent's node, and Client the address of its client.
	Agent  string `msg:"g,omitempty"`
	Client string `msg:"c,omitempty"`
	// Direct forbids a server to forward the request to other servers.
	Direct bool `msg:"d,omitempty"`

	// Enable starts maintenance mode, of the service with the ID Service or, if that is empty, of the node.
	Enable  bool   `msg:"e,omitempty"`
	Reason  string `msg:"r,omitempty"`
	Service string `msg:"s,omitempty"`

	// Level and JSON select the log lines. With Check, the request is only validated.
	Level string `msg:"l,omitempty"`
	JSON  bool   `msg:"j,omitempty"`
	Check bool   `msg:"k,omitempty"`
}

// ResponseChunk is one message of the response stream. The first one has no lines: it signals that the target agent has
// accepted the request.
type ResponseChunk struct {
	// Lines are complete log lines.
	Lines []byte `msg:"l,omitempty"`
	// Absent is true if the responding server has no connection to the target agent.
	Absent bool `msg:"a,omitempty"`
}

// streamMethod is the RPC that every hop uses.
var streamMethod = rpc.Stream[Request, ResponseChunk]{Name: "node.act", Callers: rpc.Agents}
