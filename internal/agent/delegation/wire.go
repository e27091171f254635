package delegation

import "github.com/ctl-sh/ctl/internal/cluster/rpc"

//go:generate go tool -modfile=../../../scripts/tools/go.mod msgp -file wire.go -o wire_gen.go -io=false -tests=false

// Request is an HTTP request to the agent of a node.
type Request struct {
	Node   string `msg:"n"`
	Method string `msg:"m"`
	// URI is the percent-encoded path, with the query if there is one.
	URI string `msg:"u"`
}

// Redemption is what an agent sends to the issuer of a credential that it has received.
type Redemption struct {
	Credential string  `msg:"c"`
	Request    Request `msg:"r"`
	// Service is the name of the local service that the request addresses by its ID, if any.
	Service string `msg:"s,omitempty"`
	// Streaming is set if the response is already being streamed, which it may be for longer than Lifetime.
	Streaming bool `msg:"t,omitempty"`
}

// Grant is the response to a Redemption.
type Grant struct {
	// Accessor and Description identify the operator's token, for errors and the audit log.
	Accessor    string `msg:"a,omitempty"`
	Description string `msg:"d,omitempty"`
	// Permissions are those that the request needs and the token has.
	Permissions []Permission `msg:"p,omitempty"`
	// Secret is the token that the agent is to use, if the request sets one.
	Secret string `msg:"s,omitempty"`
}

// Permission allows an access to one resource, or with Prefix to all whose names begin with Name.
type Permission struct {
	Resource string `msg:"r"`
	Name     string `msg:"n,omitempty"`
	Prefix   bool   `msg:"p,omitempty"`
	Write    bool   `msg:"w,omitempty"`
}

// redeemMethod is authorized by the credential.
var redeemMethod = rpc.Method[Redemption, Grant]{Name: "credential.redeem", Callers: rpc.Agents}
