package server

import (
	"context"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
)

// RPC methods of package consensus.
var (
	methodReadIndex = rpc.Method[consensus.ReadIndexRequest, consensus.ReadIndexResponse]{Name: "raft.read-index"}
	methodTerm      = rpc.Method[consensus.TermRequest, consensus.TermReply]{Name: "raft.term"}
	methodReplace   = rpc.Method[consensus.ReplaceRequest, consensus.ReplaceReply]{Name: "raft.replace-leader"}
)

// peerClient implements consensus.Peers over the connections between servers.
type peerClient struct{ pool *rpc.Pool }

// ReadIndex implements consensus.Peers.
func (p peerClient) ReadIndex(ctx context.Context, leader string, req consensus.ReadIndexRequest) (consensus.ReadIndexResponse, error) {
	resp, err := rpc.Call(ctx, p.pool, leader, methodReadIndex, &req)
	if err != nil {
		return consensus.ReadIndexResponse{}, err
	}
	return *resp, nil
}

// Term implements consensus.Peers.
func (p peerClient) Term(ctx context.Context, addr string, req consensus.TermRequest) (consensus.TermReply, error) {
	req.KnowsReplicas = true
	resp, err := rpc.Call(ctx, p.pool, addr, methodTerm, &req)
	if err != nil {
		return consensus.TermReply{}, err
	}
	return *resp, nil
}

// Replace implements consensus.Peers.
func (p peerClient) Replace(ctx context.Context, addr string, req consensus.ReplaceRequest) (consensus.ReplaceReply, error) {
	resp, err := rpc.Call(ctx, p.pool, addr, methodReplace, &req)
	if err != nil {
		return consensus.ReplaceReply{}, err
	}
	return *resp, nil
}
