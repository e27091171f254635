package agent

import (
	"context"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// newClientStreamAPI returns the change stream endpoint of a client agent, which relays the topics from a server.
func (a *Agent) newClientStreamAPI(rt *config.Runtime, f *forward.Forwarder, topics []endpoint.Topics) *streamapi.API {
	return &streamapi.API{
		NodeName:       rt.NodeName,
		Authz:          a.acls,
		Local:          streamAdapter{a},
		StateTopics:    topics,
		CheckReachable: newDatacenterProbe(a.apiWithCallerToken()),
		Upstream: func(ctx context.Context, req *streamapi.Request, receive func([]byte) error) error {
			receiveChunk := func(c *streamapi.Chunk) error { return receive(c.Lines) }
			return f.StreamToServer(ctx, func(ctx context.Context, addr string) error {
				return rpc.OpenStream(ctx, a.pool, addr, streamapi.Stream, req, receiveChunk)
			})
		},
	}
}

// newServerStreamAPI returns the change stream endpoint of a server, which relays only other datacenters' topics.
func (a *Agent) newServerStreamAPI(
	rt *config.Runtime, f *forward.Forwarder, topics []endpoint.Topics, hub *stream.Hub,
) *streamapi.API {
	return &streamapi.API{
		NodeName:       rt.NodeName,
		Authz:          a.acls,
		Permissions:    a.acls.PermissionsVersion,
		Local:          streamAdapter{a},
		StateTopics:    topics,
		Hub:            hub,
		WaitForState:   a.server.Reader().AwaitComplete,
		Raft:           a.server.Raft(),
		CheckReachable: newDatacenterProbe(a.apiWithCallerToken()),
		Upstream: func(ctx context.Context, req *streamapi.Request, receive func([]byte) error) error {
			remoteReq := *req
			remoteReq.Token = a.acls.TokenForRemoteDC(req.Token)
			receiveChunk := func(c *streamapi.Chunk) error { return receive(c.Lines) }
			open := func(ctx context.Context, pool *rpc.Pool, addr string) error {
				return rpc.OpenStream(ctx, pool, addr, streamapi.Stream, &remoteReq, receiveChunk)
			}
			return f.StreamToDatacenter(ctx, req.Datacenter, open)
		},
	}
}

// newServerSubscriber returns the function with which a server serves subscriptions, its own and other agents'. It
// relays those for other datacenters.
func (a *Agent) newServerSubscriber(
	rt *config.Runtime, f *forward.Forwarder, topics []endpoint.Topics, hub *stream.Hub,
) streamapi.SubscribeFunc {
	local := &streamapi.Subscriptions{
		Hub:         hub,
		Reader:      a.server.Reader(),
		OpenList:    topics[slices.IndexFunc(topics, func(t endpoint.Topics) bool { return t.OpenList != nil })].OpenList,
		Permissions: a.acls.PermissionsVersion,
	}
	remote := streamapi.NewRemoteSubscriber(f)
	return func(ctx context.Context, req *streamapi.SubscribeRequest, receive func(*streamapi.Update) error) error {
		if req.Datacenter == "" || strings.EqualFold(req.Datacenter, rt.Datacenter) {
			return local.Serve(ctx, req, receive)
		}
		remoteReq := *req
		remoteReq.Token = a.acls.TokenForRemoteDC(req.Token)
		return remote(ctx, &remoteReq, receive)
	}
}

// streamRPCHandler returns the handler that serves the change stream to other agents.
func streamRPCHandler(api *streamapi.API) rpc.Registration {
	serve := func(ctx context.Context, req *streamapi.Request, send func(*streamapi.Chunk) error) error {
		sendLines := func(lines []byte) error { return send(&streamapi.Chunk{Lines: lines}) }
		return api.ServeRPC(ctx, rpc.HostOf(ctx), req, sendLines)
	}
	return rpc.HandleStream(streamapi.Stream, serve)
}

// newDatacenterProbe returns a function that fails if no server of a datacenter responds through transport.
func newDatacenterProbe(transport client.Transport) func(ctx context.Context, datacenter string) error {
	api := client.New(transport)
	return func(ctx context.Context, datacenter string) error {
		_, err := api.Get(ctx, "/v1/status/leader", client.Options{Datacenter: datacenter, Stale: true}, nil)
		return client.StripStatus(err)
	}
}

// streamAdapter exposes the agent to its change stream. It implements streamapi.Local.
type streamAdapter struct{ a *Agent }

// Datacenter implements streamapi.Local.
func (v streamAdapter) Datacenter() string { return v.a.rt.Load().Datacenter }

// Members implements streamapi.Local.
func (v streamAdapter) Members(wan bool) ([]gossip.Member, <-chan struct{}) {
	p := v.a.lan
	if wan {
		p = v.a.wan
	}
	if p == nil {
		return nil, nil
	}
	_, changed := p.Changes().Watch()
	return p.Members(), changed
}

// Subscribe implements streamapi.Local.
func (v streamAdapter) Subscribe(level string, json bool) (*logging.Subscription, error) {
	return v.a.cfg.Logs.Subscribe(level, json)
}
