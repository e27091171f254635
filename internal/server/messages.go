package server

import (
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/rpc"
)

//go:generate go tool -modfile=../../scripts/tools/go.mod msgp -file messages.go -unexported -o messages_gen.go -io=false -tests=false

// emptyRequest is the body of an RPC without arguments.
type emptyRequest struct{}

// bootstrapRequest proposes that a server join a new cluster. Without servers it only queries whether the server
// belongs to a cluster.
type bootstrapRequest struct {
	Proposer string   `msg:"p"`            // Raft ID
	Servers  []string `msg:"s"`            // Raft IDs of all servers in the new cluster, sorted
	Cluster  string   `msg:"cl,omitempty"` // ID of the new cluster
}

// bootstrapResponse contains the promise, or the reason why the server gives none.
type bootstrapResponse struct {
	Promised bool `msg:"ok"`
	HasState bool `msg:"st"` // the server already belongs to a cluster
	// Keep is true if the server's cluster has other servers or data.
	Keep     bool   `msg:"k,omitempty"`
	Starting bool   `msg:"sg,omitempty"` // the server does not know yet whether it belongs to one
	Reason   string `msg:"r,omitempty"`
	Format   uint64 `msg:"f,omitempty"` // the newest log format that it supports; see package cluster
}

// logProgress is a server's position in the log.
type logProgress struct {
	LastContact time.Duration `msg:"lc"` // time since the leader's last message; negative if there was none
	LastTerm    uint64        `msg:"lt"`
	LastIndex   uint64        `msg:"li"`
	Format      uint64        `msg:"f,omitempty"` // the newest log format that it supports
	// ID is the Raft ID of the responding server. Older versions leave it empty.
	ID string `msg:"id,omitempty"`
}

// hashRequest requests the hash of a server's state at a mark in the log.
type hashRequest struct {
	Index uint64 `msg:"i"`
}

// hashResponse contains the hash; Sum is empty if the server has no hash for the mark.
type hashResponse struct {
	Sum []byte `msg:"s"`
}

// RPC methods between servers, except those of consensus and httpapi.
var (
	methodBootstrap = rpc.Method[bootstrapRequest, bootstrapResponse]{Name: "server.bootstrap"}
	methodHash      = rpc.Method[hashRequest, hashResponse]{Name: "server.state-hash"}
	methodProgress  = rpc.Method[emptyRequest, logProgress]{Name: "server.progress"}
)
