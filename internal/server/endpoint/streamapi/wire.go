package streamapi

import "github.com/ctl-sh/ctl/internal/cluster/rpc"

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
