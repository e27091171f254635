package rpc

import (
	"context"

	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"
)

// callInfo describes a call for the text and the kind of its error.
type callInfo struct {
	name, addr string
	write      bool
	waits      bool
}

// Call calls m on the server at addr (host:port) and returns the response. It blocks until the response arrives, ctx is
// done, or the connection fails. It never retries. req must not be changed before Call returns.
//
// An error has the kind that the handler gave it, or one of these:
//
//   - failure.Unavailable: the call was certainly not run, or it is a read.
//   - failure.OutcomeUnknown: m.Write is set, and the request may have been sent, but no response
//     arrived; also if ctx is done.
//   - failure.Timeout: the deadline of a read has passed.
//   - failure.TooLarge: the request or the response exceeds a limit.
//   - failure.Unsupported: the server does not know m.
func Call[Req, Resp any, PReq interface {
	*Req
	codec.Message
}, PResp interface {
	*Resp
	codec.Message
}](ctx context.Context, p *Pool, addr string, m Method[Req, Resp], req *Req) (*Resp, error) {
	if size := PReq(req).Msgsize(); size > p.cfg.MaxRequestBytes {
		return nil, failure.Newf(failure.TooLarge, "%s: request of %d bytes exceeds the limit of %d", m.Name, size, p.cfg.MaxRequestBytes)
	}
	resp := new(Resp)
	if err := p.invoke(ctx, callInfo{name: m.Name, addr: addr, write: m.Write, waits: m.Waits}, PReq(req), PResp(resp)); err != nil {
		return nil, err
	}
	return resp, nil
}

func (p *Pool) invoke(ctx context.Context, c callInfo, req, resp codec.Message) error {
	p.cfg.Metrics.Calls.Inc()
	n, err := p.connFor(c.addr)
	switch {
	case err != nil:
	case c.waits:
		err = n.callUnary(ctx, c, req, resp)
	default:
		err = n.callOnPooledStream(ctx, c, req, resp)
	}
	if err != nil {
		p.cfg.Metrics.Failed.Inc()
	}
	return err
}

// callUnary makes a unary gRPC call, which has a stream of its own.
func (n *connection) callUnary(ctx context.Context, c callInfo, req, resp codec.Message) error {
	// gRPC sets the peer once the last attempt has a stream on a connection, that is, once
	// its header is queued for sending. gRPC itself retries a stream that the server refused
	// without processing it.
	var to peer.Peer
	if err := n.Invoke(ctx, "/"+serviceName+"/"+c.name, req, resp, grpc.Peer(&to)); err != nil {
		return fromGRPCStatus(ctx, c, err, to.Addr != nil)
	}
	return nil
}
