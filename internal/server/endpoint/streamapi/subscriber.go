package streamapi

import (
	"context"

	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
)

// SubscribeFunc runs a subscription: it calls receive with each Update until the server ends the subscription, ctx is
// done or receive fails. receive may keep the Update but must not modify it. The errors are those of
// [Subscriptions.Serve] and of [rpc.OpenStream]; a server of an older version fails with Unsupported.
type SubscribeFunc func(ctx context.Context, req *SubscribeRequest, receive func(*Update) error) error

// NewRemoteSubscriber returns a SubscribeFunc that subscribes at the server that f selects.
func NewRemoteSubscriber(f *forward.Forwarder) SubscribeFunc {
	return func(ctx context.Context, req *SubscribeRequest, receive func(*Update) error) error {
		return f.StreamWithFailover(ctx, req.Datacenter, func(ctx context.Context, pool *rpc.Pool, addr string) error {
			return rpc.OpenStream(ctx, pool, addr, Subscribe, req, receive)
		})
	}
}
